//! Runs the conformance suite with each of the four clients, and the tests and READMEs of those for Go and Java.

#[path = "../../../client/conformance/adapters/rust.rs"]
mod rust_adapter;

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::released::{LAST, released, unpack_program};
use crate::support::python::python_with;
use crate::support::{REGISTERS, TestCluster, skip};

pub const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/client");
const GO_MODULE: &str = "rondo.example/rondo.git/client/go";
const DEBIAN_MAVEN: &str = "/usr/share/maven-repo";
/// The output of the program in each README.
const README_OUTPUT: &str = "ada\ninvoice is 1\n";
/// Set in the child process that is the adapter of the Rust client.
const IS_ADAPTER: &str = "RONDO_CONFORMANCE_ADAPTER";
/// These options shorten the start of a JVM.
const QUICK_JVM: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// Returns the standard output.
#[track_caller]
pub fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let (printed, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?}:\n{printed}\n{errors}");
    printed.into_owned()
}

/// Reports a skipped test unless all commands succeed.
pub fn has_tools(commands: &[&str]) -> bool {
    let works = |command: &&&str| Command::new("sh").args(["-c", command]).output().is_ok_and(|it| it.status.success());
    let missing = commands.iter().find(|command| !works(command));
    missing.inspect(|command| skip(&format!("a client's tests: `{command}` fails"))).is_none()
}

/// The file of `cargo xtask dist` whose name ends with `ending`.
fn artifact(ending: &str) -> Option<PathBuf> {
    let files = fs::read_dir(Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("artifacts")).into_iter().flatten();
    let found = files.flatten().map(|entry| entry.path()).find(|file| file.to_string_lossy().ends_with(ending));
    if found.is_none() {
        skip(&format!("*{ending}: `cargo xtask dist` has not made it"));
    }
    found
}

/// Runs the conformance suite with the adapter that `adapter` starts.
fn conform(adapter: &Command) {
    play(adapter, Path::new(env!("CARGO_BIN_EXE_rondo")), "");
}

/// Runs the cart, the lock and the watch beside a killed and a hung node of the last release.
fn survive_failures_of_released_nodes(adapter: &Command) {
    let Some(folder) = released(LAST) else { return };
    let directory = TempDir::new().expect("a directory");
    play(adapter, &unpack_program(&folder, directory.path()), "survive a killed node and a hung one");
}

/// Runs the scenarios whose title contains `only`, with nodes of the program `rondo`.
fn play(adapter: &Command, rondo: &Path, only: &str) {
    let Some(mut runner) = python_with("tomllib") else { return }; // Python 3.11
    runner
        .arg("-B")
        .arg(format!("{CLIENTS}/conformance/runner"))
        .arg("--rondo")
        .arg(rondo)
        .args(["--only", only, "--"]);
    runner.envs(adapter.get_envs().filter_map(|(name, value)| Some((name, value?))));
    succeed(runner.arg(adapter.get_program()).args(adapter.get_args()));
}

/// Writes the first program of a client's README to `file`, with the address of `cluster`.
fn write_readme_program(language: &str, cluster: &TestCluster, file: &Path) {
    let readme = fs::read_to_string(format!("{CLIENTS}/{language}/README.md")).expect("it is there");
    let (_, rest) = readme.split_once(&format!("```{language}\n")).expect("it has a program");
    let (program, _) = rest.split_once("```").expect("the program ends");
    assert!(program.contains("127.0.0.1:7600"));
    fs::write(file, program.replace("127.0.0.1:7600", &cluster.addresses()[0])).expect("written");
}

pub fn go(directory: impl AsRef<Path>, arguments: &[&str]) -> Command {
    let mut go = Command::new("go");
    go.args(arguments).current_dir(directory).envs([("GOPROXY", "off"), ("GOTOOLCHAIN", "local")]);
    go.env("GOFLAGS", "-buildvcs=false -modcacherw");
    go
}

/// A Go program outside the checkout, which takes the module from a git repository as the README says.
struct GoProgram(TempDir);

impl GoProgram {
    fn new(write_main: impl FnOnce(&Path)) -> GoProgram {
        let program = GoProgram(TempDir::new().expect("a directory"));
        let [repository, sources, settings] = ["git", "program", "gitconfig"].map(|name| program.0.path().join(name));
        [&repository.join("client"), &sources].map(fs::create_dir_all).into_iter().for_each(|made| made.expect("made"));
        succeed(Command::new("cp").arg("-r").arg(format!("{CLIENTS}/go")).arg(repository.join("client")));
        let only_files = "[protocol]\nallow = never\n[protocol \"file\"]\nallow = always\n";
        let rewrite = format!("[url \"file://{}\"]\ninsteadOf = https://rondo.example/rondo\n", repository.display());
        fs::write(&settings, rewrite + only_files).expect("written");
        let commit = "git init -q && git add . && git -c user.name=test -c user.email=t@rondo.example commit -qm all";
        succeed(Command::new("sh").args(["-c", commit]).current_dir(repository).env("GIT_CONFIG_GLOBAL", &settings));
        write_main(&sources.join("main.go"));
        succeed(&mut program.go(&["mod", "init", "shop"]));
        succeed(&mut program.go(&["mod", "edit", &format!("-require={GO_MODULE}@HEAD")]));
        succeed(&mut program.go(&["mod", "tidy"]));
        program
    }

    fn go(&self, arguments: &[&str]) -> Command {
        let [sources, settings, modules] = ["program", "gitconfig", "modules"].map(|name| self.0.path().join(name));
        let mut go = go(sources, arguments);
        go.env("GOPRIVATE", "rondo.example").env("GIT_CONFIG_GLOBAL", settings).env("GOMODCACHE", modules);
        go
    }
}

fn java(class_path: impl AsRef<OsStr>) -> Command {
    let mut java = Command::new("java");
    java.args(QUICK_JVM).arg("-ea").arg("-cp").arg(class_path);
    java
}

pub fn java_files(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(format!("{CLIENTS}/{directory}")).expect("it is there");
    entries.flatten().map(|entry| entry.path()).collect()
}

#[test]
#[ignore = "second tier: needs Python"]
fn the_rust_client_conforms() {
    if std::env::var_os(IS_ADAPTER).is_some() {
        // The harness has left its own line open.
        println!();
        return rust_adapter::main();
    }
    let mut adapter = Command::new(std::env::current_exe().expect("the test program"));
    adapter.args(["--exact", "clients::native_clients::the_rust_client_conforms", "--ignored", "--nocapture"]);
    conform(adapter.env(IS_ADAPTER, "1"));
}

#[test]
#[ignore = "second tier: needs the artifacts"]
fn the_python_client_conforms() {
    let (Some(wheel), Some(mut pip), Some(mut python)) = (artifact(".whl"), python_with("pip"), python_with("sys"))
    else {
        return;
    };
    let site = TempDir::new().expect("a directory");
    succeed(pip.args(["-m", "pip", "install", "--no-index", "--target"]).arg(site.path()).arg(wheel));
    conform(python.arg(format!("{CLIENTS}/conformance/adapters/python_adapter.py")).env("PYTHONPATH", site.path()));
}

#[test]
#[ignore = "second tier: needs Go and git"]
fn the_go_module_from_a_git_repository_conforms_without_data_races() {
    if !has_tools(&["go version", "git --version", "gcc --version"]) {
        return;
    }
    let program = GoProgram::new(|file| {
        fs::copy(format!("{CLIENTS}/conformance/adapters/go/main.go"), file).expect("copied");
    });
    succeed(program.go(&["build", "-race", "-o", "../adapter"]).envs([("CGO_ENABLED", "1"), ("CC", "gcc")]));
    let adapter = Command::new(program.0.path().join("adapter"));
    conform(&adapter);
    survive_failures_of_released_nodes(&adapter);
}

#[test]
#[ignore = "second tier: needs Go"]
fn the_go_client_passes_its_tests_and_examples() {
    if !has_tools(&["go version"]) {
        return;
    }
    let cluster = TestCluster::start_with(1, 2, REGISTERS);
    succeed(go(format!("{CLIENTS}/go"), &["test", "-count=1", "./..."]).env("RONDO_ADDR", &cluster.addresses()[0]));
}

#[test]
#[ignore = "second tier: needs Go and git"]
fn the_go_readme_works_with_the_module_from_a_git_repository() {
    if !has_tools(&["go version", "git --version"]) {
        return;
    }
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let program = GoProgram::new(|file| write_readme_program("go", &cluster, file));
    assert_eq!(succeed(&mut program.go(&["run", "."])), README_OUTPUT);
}

#[test]
#[ignore = "second tier: needs the artifacts and a JDK"]
fn the_jar_conforms_and_passes_its_tests_and_its_readme() {
    let Some(jar) = artifact(".jar").filter(|_| has_tools(&["javac --release 17 --version"])) else { return };
    let cluster = TestCluster::start_with(1, 2, REGISTERS);
    let classes = TempDir::new().expect("a directory");
    let readme = classes.path().join("Shop.java");
    write_readme_program("java", &cluster, &readme);
    let mut javac = Command::new("javac");
    javac.args(QUICK_JVM.map(|option| format!("-J{option}"))).args(["-encoding", "UTF-8", "-Xlint:all", "-Werror"]);
    javac.arg("-cp").arg(&jar).arg("-d").arg(classes.path()).arg(readme);
    succeed(javac.args(java_files("java/src/test/java/rondo/client")).args(java_files("conformance/adapters/java")));

    // The README's program sees only what the module exports.
    let mut shop = java(classes.path());
    shop.arg("--module-path").arg(&jar).args(["--add-modules", "rondo.client", "Shop"]);
    assert_eq!(succeed(&mut shop), README_OUTPUT);
    let class_path = std::env::join_paths([&jar, classes.path()]).expect("paths without colons");
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/protocol/tests/golden");
    succeed(java(&class_path).args(["rondo.client.AllTests", golden, &cluster.addresses()[0]]));
    drop(cluster);
    conform(java(&class_path).arg("Adapter"));
    survive_failures_of_released_nodes(java(&class_path).arg("Adapter"));
}

#[test]
#[ignore = "second tier: needs Maven with Debian's plugins"]
fn maven_builds_the_module_from_the_pom() {
    if !has_tools(&["command -v mvn", &format!("ls {DEBIAN_MAVEN}/org/apache/maven/plugins/maven-jar-plugin")]) {
        return;
    }
    let directory = TempDir::new().expect("a directory");
    let [project, repository] = ["java", "repository"].map(|name| directory.path().join(name));
    succeed(Command::new("cp").arg("-r").arg(format!("{CLIENTS}/java")).arg(&project));
    // Maven may write to its repository, so it gets one that has links to Debian's files.
    succeed(Command::new("cp").args(["-rsL", DEBIAN_MAVEN]).arg(&repository));
    let mut maven = Command::new("mvn");
    maven.args(["--offline", "--batch-mode", "package"]).arg(format!("-Dmaven.repo.local={}", repository.display()));
    succeed(maven.current_dir(&project).env("MAVEN_OPTS", QUICK_JVM.join(" ")));
    let mut describe = java("");
    describe.arg("--module-path").arg(project.join(format!("target/rondo-client-{}.jar", env!("CARGO_PKG_VERSION"))));
    assert!(succeed(describe.args(["--describe-module", "rondo.client"])).contains("exports rondo.client"));
}

#[test]
fn the_go_and_java_clients_name_the_version_of_the_workspace() {
    for file in ["go/dial.go", "java/pom.xml", "java/README.md", "java/src/main/java/rondo/client/Connection.java"] {
        let text = fs::read_to_string(format!("{CLIENTS}/{file}")).expect("it is there");
        assert!(text.contains(env!("CARGO_PKG_VERSION")), "{file}");
    }
}
