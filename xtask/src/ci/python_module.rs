//! Checks the Rust code of the Python package, which is outside the workspace.

use crate::proc::{cargo, output, target};

pub fn check() -> Result<(), String> {
    let manifest = "--manifest-path=client/python/Cargo.toml";
    output(cargo().args(["fmt", "--check", manifest]))?;
    // The directory of the workspace and of the wheel, where most dependencies are compiled already.
    let mut clippy = cargo();
    clippy.args(["clippy", "--quiet", "--locked", manifest, "--", "-Dwarnings"]);
    output(clippy.env("CARGO_TARGET_DIR", target())).map(drop)
}
