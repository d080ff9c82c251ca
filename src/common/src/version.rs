//! The version of this program, and the commit that it was built from.

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The abbreviated hash of the commit that this program was built from, or `unknown`. It is set by `build.rs`.
pub const COMMIT: &str = env!("RONDO_REVISION");
/// The version with the commit hash appended as semver build metadata: `VERSION+COMMIT`.
pub const WITH_COMMIT: &str = concat!(env!("CARGO_PKG_VERSION"), "+", env!("RONDO_REVISION"));
/// `release` if the whole program is optimised, and otherwise `debug`.
pub const PROFILE: &str = env!("RONDO_PROFILE");
