//! Installs what `cargo xtask dist` has made outside the checkout, and runs the README's first commands with each.
//!
//! Each script runs in namespaces of its own, so it can use the default ports and leaves no process or mount behind.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::python::python_with;
use crate::support::skip;

const CHECKOUT: &str = env!("CARGO_MANIFEST_DIR");

/// The artifact whose name ends with `ending`. Reports a skipped test if there is none.
pub fn artifact(ending: &str) -> Option<PathBuf> {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("artifacts");
    let mut files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let found = files.find(|file| file.to_string_lossy().ends_with(ending));
    if found.is_none() {
        skip(&format!("*{ending}: `cargo xtask dist` has not made it"));
    }
    found
}

#[track_caller]
fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}:\n{said}");
    said
}

/// Runs `tests/e2e/artifacts/SCRIPT.sh` on the artifact, in an empty directory.
fn install(script: &str, ending: &str, tools: &[&str]) {
    let Some(artifact) = artifact(ending) else { return };
    let unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    let is_possible =
        |words: &[&str]| Command::new(words[0]).args(&words[1..]).output().is_ok_and(|it| it.status.success());
    let has_tools = tools.iter().all(|tool| is_possible(&[tool, "--version"])) && is_possible(&["ip", "-V"]);
    if !has_tools || !is_possible(&[&unshare[..], &["true"]].concat()) {
        return skip(&format!("{script}: needs root, namespaces, ip and {tools:?}"));
    }
    let directory = TempDir::new().expect("a directory");
    let mut command = Command::new("timeout");
    command
        .args(["--signal=KILL", "400"])
        .args(unshare)
        .args(["bash", "-eux"])
        .arg(format!("{CHECKOUT}/tests/e2e/artifacts/{script}.sh"));
    command
        .arg(artifact)
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("VERSION", env!("CARGO_PKG_VERSION"));
    succeed(command.current_dir(&directory));
}

#[test]
#[ignore = "second tier: needs the artifacts"]
fn the_checksums_cover_all_artifacts() {
    let Some(sums) = artifact("SHA256SUMS") else { return };
    let directory = sums.parent().expect("it is in a directory");
    let checked = succeed(Command::new("sha256sum").arg("--check").arg(&sums).current_dir(directory));
    assert_eq!(checked.lines().count() + 1, std::fs::read_dir(directory).expect("it is there").count());
}

#[test]
#[ignore = "second tier: needs the artifacts and root"]
fn the_archive_runs_on_a_system_without_any_library() {
    install("archive", "-linux.tar.gz", &["curl"]);
}

#[test]
#[ignore = "second tier: needs the artifacts, root and buildah"]
fn the_image_gives_a_node_that_its_host_can_use() {
    install("image", "-image.tar", &["curl", "buildah"]);
}

#[test]
#[ignore = "second tier: needs the artifacts, root and systemd-nspawn"]
fn the_debian_package_runs_under_systemd() {
    install("deb", ".deb", &["curl", "systemd-nspawn"]);
}

#[test]
#[ignore = "second tier: needs the artifacts and pytest"]
fn the_wheel_passes_its_tests_against_the_archive() {
    let (Some(wheel), Some(archive)) = (artifact(".whl"), artifact("-linux.tar.gz")) else { return };
    let (Some(mut pip), Some(mut pytest)) = (python_with("pip"), python_with("pytest")) else { return };
    let directory = TempDir::new().expect("a directory");
    succeed(Command::new("tar").arg("-xzf").arg(archive).arg("--strip-components=1").current_dir(&directory));
    succeed(pip.args(["-m", "pip", "install", "--no-index", "--target=site"]).arg(wheel).current_dir(&directory));
    pytest.args(["-B", "-m", "pytest", "-q", "-p", "no:cacheprovider", &format!("{CHECKOUT}/client/python/tests")]);
    pytest.env("PYTHONPATH", directory.path().join("site")).env("RONDO", directory.path().join("rondo"));
    succeed(pytest.env("PYTHONSAFEPATH", "1").current_dir("/"));
}

#[test]
fn everything_that_names_the_version_agrees() {
    for file in [
        "client/python/Cargo.toml",
        "packaging/helm/rondo/Chart.yaml",
        "packaging/helm/rondo/values.yaml",
        "packaging/kubernetes.yaml",
        "packaging/kubernetes-loadgen.yaml",
        "CHANGELOG.md",
        "README.md",
    ] {
        let text = std::fs::read_to_string(file).expect("it is there");
        assert!(text.contains(env!("CARGO_PKG_VERSION")), "{file}");
    }
}
