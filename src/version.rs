//! The version of this program, and the commit that it was built from.

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// An abbreviated hash, or `unknown`: see `build.rs`.
pub(crate) const COMMIT: &str = env!("RONDO_REVISION");
/// The commit is the build metadata of a semantic version.
pub(crate) const WITH_COMMIT: &str = concat!(env!("CARGO_PKG_VERSION"), "+", env!("RONDO_REVISION"));
