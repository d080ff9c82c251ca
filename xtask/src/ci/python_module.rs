//! Checks the Rust code of the Python package, which is outside the workspace.

use crate::proc::{cargo, output, target};

pub fn check() -> Result<(), String> {
    let manifest = "--manifest-path=client/python/Cargo.toml";
    output(cargo().args(["fmt", "--check", manifest]))?;
    // The profile and the directory of the wheel, whose build scripts have run.
    let mut clippy = cargo();
    clippy.args(["clippy", "--quiet", "--locked", manifest, "--", "-Dwarnings"]);
    output(clippy.env("CARGO_TARGET_DIR", target().join("python"))).map(drop)
}
