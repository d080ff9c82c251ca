//! The version of this program, and the commit that it was built from.

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// An abbreviated hash, or `unknown`: see `build.rs`.
pub(crate) const COMMIT: &str = env!("RONDO_REVISION");
pub(crate) const WITH_COMMIT: &str = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("RONDO_REVISION"), ")");
