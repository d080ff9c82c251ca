//! The linters of the sources that are not Rust: Python, Go, Java and the workflows.

use std::process::Command;

use tempfile::TempDir;

use crate::clients::native_clients::{CLIENTS, go, has_tools, java_files, succeed};
use crate::sources::packaging::check;
use crate::support::python::python_with;

#[test]
#[ignore = "second tier: needs ruff and mypy"]
fn python_passes_ruff_and_mypy() {
    for folder in ["python", "conformance"] {
        let cache = format!("--cache-dir={}/mypy-{folder}", env!("CARGO_TARGET_TMPDIR"));
        let commands =
            [&["ruff", "check", "--no-cache"][..], &["ruff", "format", "--check", "--no-cache"], &["mypy", &cache]];
        for words in commands {
            let Some(mut python) = python_with(words[0]) else { return };
            succeed(python.arg("-m").args(words).current_dir(format!("{CLIENTS}/{folder}")));
        }
    }
    // This folder has tests only, so mypy does not check it.
    for words in [&["check"][..], &["format", "--check"]] {
        let Some(mut python) = python_with("ruff") else { return };
        succeed(python.args(["-m", "ruff"]).args(words).args(["--no-cache", "tests/machines/kubernetes"]));
    }
}

#[test]
#[ignore = "second tier: needs Go"]
fn go_passes_gofmt_and_vet() {
    if !has_tools(&["go version"]) {
        return;
    }
    for module in ["go", "conformance/adapters/go"].map(|module| format!("{CLIENTS}/{module}")) {
        assert_eq!(succeed(Command::new("gofmt").arg("-l").arg(&module)), "", "these files need gofmt");
        succeed(&mut go(module, &["vet", "./..."]));
    }
    // The programs of the benchmarks need libraries from Debian, so each is vetted when its benchmark builds it.
    let benchmarks = concat!(env!("CARGO_MANIFEST_DIR"), "/xtask/src/bench");
    assert_eq!(succeed(Command::new("gofmt").args(["-l", benchmarks])), "", "these files need gofmt");
}

#[test]
#[ignore = "second tier: needs a JDK"]
fn java_compiles_without_a_warning() {
    if !has_tools(&["javac --release 17 --version"]) {
        return;
    }
    let classes = TempDir::new().expect("a directory");
    let mut javac = Command::new("javac");
    javac.args(["--release", "17", "-encoding", "UTF-8", "-Xlint:all", "-Werror", "-d"]).arg(classes.path());
    for folder in ["java/src/main/java/rondo/client", "java/src/test/java/rondo/client", "conformance/adapters/java"] {
        javac.args(java_files(folder));
    }
    succeed(&mut javac);
}

#[test]
#[ignore = "second tier: needs a linter"]
fn the_workflows_pass_actionlint() {
    check("actionlint", &[], ".github/workflows/ci.yml", ("runs-on:", "run-on:"));
    check("actionlint", &[], ".github/workflows/release.yml", ("matrix.runner", "matrix.machine"));
}
