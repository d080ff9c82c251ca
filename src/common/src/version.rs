//! The version of this program, and the commit that it was built from.

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The abbreviated hash of the commit that this program was built from, or `unknown`. It is set by `build.rs`.
pub const COMMIT: &str = env!("RONDO_REVISION");
/// The version with the commit hash appended as semver build metadata: `VERSION+COMMIT`.
pub const WITH_COMMIT: &str = concat!(env!("CARGO_PKG_VERSION"), "+", env!("RONDO_REVISION"));
/// `release` if the whole program is optimised, and otherwise `debug`.
pub const PROFILE: &str = env!("RONDO_PROFILE");

/// The remedy for a node or site that [`is_too_old`].
pub const UPGRADE_STEP: &str = "upgrade it to 0.6.0 first, or stop all nodes and upgrade them together";

/// True if `version` is older than 0.6.0, and so does not work with this program.
pub fn is_too_old(version: &str) -> bool {
    matches!(version.as_bytes(), [b'0', b'.', b'0'..=b'5', b'.', ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_before_0_6_0_are_too_old() {
        assert_eq!(["0.1.0", "0.5.0+75cc1762"].map(is_too_old), [true; 2]);
        assert_eq!(["0.6.0", "0.10.0", "1.0.0", WITH_COMMIT].map(is_too_old), [false; 4]);
    }
}
