//! The steps of `cargo xtask ci`, in their order.

use super::second_tier::Group;
use super::{advisories, first_command, machines, planted_features, python_module};
use crate::{dist, instructions, style};
use Action::{Call, Cargo, CargoWithoutTools, Ignored, Release, TestBuild};
use Scheduling::{Background, Foreground, Waiting};

/// One check, or a build for later checks.
pub struct Step {
    pub name: &'static str,
    pub scheduling: Scheduling,
    pub action: Action,
    /// The steps that build the programs of this one.
    pub needs: &'static [&'static str],
    /// The one kind of run that has this step, or `None` if both have it.
    pub only_in: Option<Scope>,
}

/// The two kinds of run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// The checks for each change. They make no release build.
    Gate,
    /// All checks.
    Full,
}

/// When a step runs. No step of the foreground starts before all earlier steps have ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scheduling {
    /// In its turn, at normal priority.
    Foreground,
    /// Likewise, but it mostly waits, and so leaves CPU time to the background.
    Waiting,
    /// Ahead of its turn and at low priority, once a waiting step runs. Its result must not depend on time.
    Background,
}

pub enum Action {
    /// Cargo, with these arguments.
    Cargo(&'static str),
    /// Cargo, for tests that may use only the programs of [`super::base_tools`].
    CargoWithoutTools(&'static str),
    /// These tests of the second tier.
    Ignored(Group),
    /// A program that the step `build` builds, and its arguments.
    TestBuild(&'static str, &'static str),
    /// A program that the step `checked` builds, and its arguments.
    Release(&'static str, &'static str),
    Call(fn() -> Result<(), String>),
}

const fn step(name: &'static str, scheduling: Scheduling, action: Action) -> Step {
    Step { name, scheduling, action, needs: &[], only_in: None }
}

/// A step of the full run alone.
const fn full(name: &'static str, scheduling: Scheduling, action: Action) -> Step {
    step(name, scheduling, action).only_in(Scope::Full)
}

impl Step {
    const fn after(self, needs: &'static [&'static str]) -> Step {
        Step { needs, ..self }
    }

    const fn only_in(self, scope: Scope) -> Step {
        Step { only_in: Some(scope), ..self }
    }
}

/// The tests of the catalogue, which run on each engine of the build. They are too short to repay an optimised build.
/// The other packages have no library to test: they are named for their features, so that dependencies are shared.
macro_rules! rocksdb_tests {
    ($arguments:literal) => {
        Cargo(concat!(
            "test --lib --features rondo-storage/rocksdb -p rondo-storage -p rondo -p rondo-loadgen -p rondo-faults \
             -p xtask --config=profile.dev.package.rondo-storage.opt-level=0 \
             --config=profile.dev.package.rondo-wire.opt-level=0 \
             --config=profile.dev.package.rondo-protocol.opt-level=0 ",
            $arguments
        ))
    };
}

/// All steps. They compile the dependencies four times: for the tests, a first look, a release and the lints.
pub const STEPS: &[Step] = &[
    step("format", Foreground, Cargo("fmt --all --check")),
    step("style", Foreground, Call(style::check)),
    step("features", Foreground, Call(planted_features::check)),
    full("advisories", Foreground, Call(advisories::check)),
    step("build", Foreground, Cargo("test --workspace --no-run -q")),
    step("linters", Foreground, Ignored(Group::Linters)),
    step("released", Foreground, Ignored(Group::Released)),
    step("slow-tests", Foreground, Ignored(Group::Slow)),
    // The README's command.
    step("tests", Waiting, CargoWithoutTools("test --workspace --no-fail-fast")),
    step("few-seeds", Background, TestBuild("rondo-simulator", "run --seeds SEEDS --from FROM"))
        .after(&["build"])
        .only_in(Scope::Gate),
    // Without dev-dependencies, which may enable features that the programs fail to declare.
    full("release", Background, Cargo("build --release -q")),
    full("dist", Background, Call(dist::for_tests)),
    full("second-tier", Waiting, Ignored(Group::WithTools)).after(&["dist"]),
    full("troubles", Foreground, Ignored(Group::Troubles)),
    full("checked", Background, Cargo("build-checked -q")),
    full("quick", Background, Cargo("build --profile quick -q")),
    full("readme", Foreground, Call(first_command::check)).after(&["quick"]),
    full("chart", Foreground, Call(machines::chart)).after(&["build"]),
    full("instructions", Foreground, Call(instructions::check)),
    full("damage", Foreground, Release("rondo-faults", "damage --faults 500 --engine both --seed FROM"))
        .after(&["checked"]),
    full(
        "power-cuts",
        Foreground,
        Release("rondo-faults", "power-cuts --cuts 5 --engine both --seed FROM --rondo target/debug/rondo"),
    )
    .after(&["build", "checked"]),
    full("faults-planted", Foreground, Release("rondo-faults", "planted")).after(&["checked"]),
    full("seeds", Background, Release("rondo-simulator", "run --seeds SEEDS --from FROM --every-probe"))
        .after(&["checked"]),
    full("retiming", Background, Release("rondo-simulator", "retiming --seeds 100 --from FROM")).after(&["checked"]),
    full("store-model", Background, Release("rondo-store-model", "run --histories 200000 --from FROM000000"))
        .after(&["checked"]),
    full("store-planted", Background, Release("rondo-store-model", "planted --starts 1 --from FROM000000"))
        .after(&["checked"]),
    full("site-model", Background, Release("rondo-site-model", "--depth 4")).after(&["checked"]),
    full("backlog", Background, Release("rondo-simulator", "backlog")).after(&["checked"]),
    full("objective", Background, Release("rondo-simulator", "objective --quick")).after(&["checked"]),
    full("gossip", Background, Release("rondo-simulator", "gossip")).after(&["checked"]),
    full("planted", Background, Release("rondo-simulator", "planted")).after(&["checked"]),
    full("loom", Background, Call(machines::loom)),
    full("foreign-clients", Background, Call(machines::foreign_clients)),
    // These builds come last, because they lock the directory for which the tests above would have to wait.
    step("clippy", Background, Cargo("clippy --workspace --all-targets -q -- -D warnings")),
    step("python-clippy", Background, Call(python_module::check)),
    step("doc", Background, Cargo("doc --workspace --no-deps -q --config build.rustdocflags=[\"-Dwarnings\"]")),
    // The crates are not built again: `package` would compile each one anew.
    step(
        "package",
        Background,
        Cargo(
            "package -q --allow-dirty --no-verify -p rondo-checksum -p rondo-prefetch -p rondo-wire -p rondo-protocol \
             -p rondo-client",
        ),
    ),
    full("rocksdb-build", Background, rocksdb_tests!("--no-run -q")),
    full("rocksdb", Foreground, rocksdb_tests!("catalogue::")),
];
