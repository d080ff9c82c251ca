//! The steps of `cargo xtask ci`, in their order.

use super::{planted_features, python_module};
use crate::{dist, instructions, style};

/// One check.
pub struct Step {
    pub name: &'static str,
    pub action: Action,
}

pub enum Action {
    /// Cargo, with these arguments.
    Cargo(&'static str),
    /// Cargo, for tests that may use only the programs of [`super::base_tools`].
    CargoWithoutTools(&'static str),
    /// A program that the step `release` builds, and its arguments.
    Release(&'static str),
    Call(fn() -> Result<(), String>),
}

impl Step {
    /// The steps that build the programs of this one.
    pub fn needs(&self) -> &'static [&'static str] {
        match self.action {
            Action::Release(command) if command.contains("target/debug") => &["build", "release"],
            Action::Release(_) => &["release"],
            Action::Cargo(_) | Action::CargoWithoutTools(_) | Action::Call(_) => &[],
        }
    }
}

const fn step(name: &'static str, action: Action) -> Step {
    Step { name, action }
}

/// All steps. The commands with `--workspace` use the same features, so they share their build artefacts.
pub const STEPS: &[Step] = &[
    step("format", Action::Cargo("fmt --all --check")),
    step("style", Action::Call(style::check)),
    step("features", Action::Call(planted_features::check)),
    step("build", Action::Cargo("test --workspace --no-run -q")),
    // The README's command.
    step("tests", Action::CargoWithoutTools("test --workspace --no-fail-fast")),
    // The second tier installs these artifacts.
    step("dist", Action::Call(dist::for_tests)),
    // `golden_directories` is skipped because it is not a test: it writes golden files.
    step(
        "second-tier",
        Action::Cargo("test --workspace --no-fail-fast --tests -- --ignored --skip golden_directories::"),
    ),
    // The tests of the catalogue run on each engine of the build. They are too short to repay an optimised build.
    step(
        "rocksdb",
        Action::Cargo(
            "test -p rondo-storage --features rocksdb --lib --config=profile.dev.package.rondo-storage.opt-level=0 \
             --config=profile.dev.package.rondo-protocol.opt-level=0 catalogue::",
        ),
    ),
    step("clippy", Action::Cargo("clippy --workspace --all-targets -q -- -D warnings")),
    step("python-clippy", Action::Call(python_module::check)),
    step("doc", Action::Cargo("doc --workspace --no-deps -q --config build.rustdocflags=[\"-Dwarnings\"]")),
    // Checks without dev-dependencies, which may enable features that the programs fail to declare.
    step("programs", Action::Cargo("check -q -p rondo -p rondo-loadgen")),
    // The crates are not built again: `package` would compile each one anew.
    step(
        "package",
        Action::Cargo(
            "package -q --allow-dirty --no-verify -p rondo-checksum -p rondo-prefetch -p rondo-protocol -p rondo-client",
        ),
    ),
    step("release", Action::Cargo("build-checked -q -p rondo-simulator -p rondo-faults")),
    step("instructions", Action::Call(instructions::check)),
    step("seeds", Action::Release("rondo-simulator run --seeds SEEDS --from FROM")),
    step("planted", Action::Release("rondo-simulator planted")),
    step("damage", Action::Release("rondo-faults damage --faults 500 --engine both")),
    step("power-cuts", Action::Release("rondo-faults power-cuts --cuts 5 --engine both --rondo target/debug/rondo")),
    step("faults-planted", Action::Release("rondo-faults planted")),
];
