//! Checks the packaging files, each with its own tool, as far as this machine allows.
//!
//! The manifests are not run, but their linters, their seccomp profile and the flags in them are. `artifacts` runs the
//! image and the package.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use crate::support::{TestCluster, rondo, skip};

/// Runs a checker. Prints a skip and returns `None` if it is not installed.
fn run(program: &str, arguments: &[&str]) -> Option<Output> {
    let output = Command::new(program).args(arguments).output();
    output.inspect_err(|error| skip(&format!("{program}: {error}"))).ok()
}

fn write(directory: &Path, name: &str, text: &str) -> String {
    let path = directory.join(name);
    std::fs::write(&path, text).expect("the file is written");
    path.to_str().expect("the path is text").to_owned()
}

fn read(file: &str) -> String {
    std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Asserts that the checker accepts `file`, and rejects it after `good` is replaced by `bad`.
pub fn check(program: &str, arguments: &[&str], file: &str, (good, bad): (&str, &str)) {
    let directory = tempfile::tempdir().expect("a directory");
    let text = read(file);
    assert!(text.contains(good), "{file} has no {good:?}");
    let name = Path::new(file).file_name().and_then(|name| name.to_str()).expect("it has a name");
    let spoilt = write(directory.path(), name, &text.replacen(good, bad, 1));
    let Some(output) = run(program, &[arguments, &[file]].concat()) else { return };
    assert!(output.status.success(), "{output:?}");
    let output = run(program, &[arguments, &[&spoilt]].concat()).expect("it is installed");
    assert!(!output.status.success(), "{program} does not see {bad:?} in {file}");
}

#[test]
#[ignore = "second tier: needs a linter"]
fn the_dockerfile_pleases_its_linter() {
    check("hadolint", &[], "Dockerfile", ("rust:1.95-bookworm", "rust"));
}

#[test]
#[ignore = "second tier: needs a linter"]
fn the_manifests_fit_the_schemas_of_kubernetes() {
    check("kubernetes-validate", &["--strict"], "packaging/kubernetes.yaml", ("replicas:", "replica:"));
    check("kubernetes-validate", &["--strict"], "packaging/kubernetes-guard.yaml", ("validations:", "validation:"));
}

#[test]
#[ignore = "second tier: needs a linter"]
fn the_unit_makes_sense_to_systemd_and_is_hardened() {
    let directory = tempfile::tempdir().expect("a directory");
    // The program that the unit starts must exist.
    let unit = read("packaging/rondo.service").replace("/usr/bin/rondo", env!("CARGO_BIN_EXE_rondo"));
    let good = write(directory.path(), "rondo.service", &unit);
    let bad = write(directory.path(), "bad.service", &unit.replace("Type=notify", "Type=notified"));
    let Some(output) = run("systemd-analyze", &["verify", &good]) else { return };
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let output = run("systemd-analyze", &["verify", &bad]).expect("it is installed");
    assert!(!output.stderr.is_empty(), "it does not see a type that does not exist");
    // From 0 to 10; an ordinary service has 9.
    let security = ["security", "--offline=true", "--threshold=20", &good];
    let output = run("systemd-analyze", &security).expect("it is installed");
    assert!(output.status.success(), "{output:?}");
}

/// `cargo install --git` does not read the checkout's `.cargo/config.toml`.
#[test]
fn the_manual_gives_cargo_install_the_settings_of_the_libraries() {
    let config: toml::Table = read(".cargo/config.toml").parse().expect("it is TOML");
    let variables = config["env"].as_table().expect("it is a table");
    let manual = read("docs/install.md");
    for (name, value) in variables.iter().filter(|(name, _)| *name != "RUST_TEST_THREADS") {
        let setting = format!("{name}={}", value.as_str().expect("it is text"));
        let place = if name.starts_with("ROCKSDB_") { "--features rocksdb" } else { "cargo install --locked --git" };
        assert!(manual.lines().any(|line| line.contains(place) && line.contains(&setting)), "{setting}");
    }
}

#[test]
fn no_package_of_a_release_is_optimised_less() {
    let manifest: toml::Table = read("Cargo.toml").parse().expect("it is TOML");
    for name in ["release", "dist"] {
        let profile = manifest["profile"][name].to_string();
        assert!(!profile.contains("opt-level") && !profile.contains(r#"lto = "off""#), "{name}: {profile}");
    }
}

#[test]
fn the_debian_package_depends_on_the_programs_that_its_unit_calls() {
    let (unit, control) = (read("packaging/rondo.service"), read("packaging/debian/control"));
    let depends = control.lines().find_map(|line| line.strip_prefix("Depends: ")).expect("it has dependencies");
    let commands = unit.lines().filter(|line| line.starts_with("Exec")).filter_map(|line| line.split_once('='));
    for program in commands.filter_map(|(_, command)| command.split(' ').next()).filter(|it| *it != "/usr/bin/rondo") {
        let (_, package) = [("/bin/kill", "procps")]
            .into_iter()
            .find(|(known, _)| *known == program)
            .unwrap_or_else(|| panic!("name the package of {program} here"));
        assert!(depends.split(", ").any(|dependency| dependency == package), "{program} needs {package}");
    }
}

#[test]
fn the_node_understands_the_flags_that_the_manifests_give_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let kubernetes = read("packaging/kubernetes.yaml").replace("$(POD)", "rondo-1").replace("$(NAMESPACE)", "shop");
    let kubernetes = kubernetes.replace("$(CORES)", "1").replace("$(ZONE)", "eu-west-1a");
    let kubernetes =
        kubernetes.lines().filter_map(|line| line.trim().strip_prefix("- ")).filter(|it| it.starts_with("--"));
    let key = write(directory.path(), "cluster.key", &"ab".repeat(32));
    std::fs::set_permissions(&key, Permissions::from_mode(0o600)).expect("it is ours");
    let compose = read("grafana/compose.yaml").replace("$$HOSTNAME", "n1");
    let (_, compose) = compose.split_once("exec rondo serve").expect("it starts nodes");
    let compose = compose.split("\n\n").next().expect("their flags").split_whitespace();
    for (flags, advertised, any) in [
        (kubernetes.collect::<Vec<_>>(), "rondo-1.rondo.shop.svc:7600", "[::]"),
        (compose.collect(), "n1:7600", "0.0.0.0"),
    ] {
        // Beyond loopback a node needs the cluster key, which both give in the environment.
        let mut command = Command::new(env!("CARGO_BIN_EXE_rondo"));
        command.args(["serve", "--print-config"]).args(flags);
        assert!(!command.output().expect("it starts").status.success());
        let output = command.env("RONDO_CLUSTER_KEY_FILE", &key).output().expect("it starts");
        assert!(output.status.success(), "{output:?}");
        let said = String::from_utf8_lossy(&output.stdout);
        for setting in [format!("advertise = \"{advertised}\""), format!("http-listen = \"{any}:7603\"")] {
            assert!(said.contains(&setting), "no {setting} in {said}");
        }
    }
    assert!(rondo(&["config", "check", "packaging/rondo.toml"]).status.success());
}

#[test]
fn a_pod_takes_its_rack_from_the_label_that_spreads_it_and_does_not_start_without_one() {
    let manifests = read("packaging/kubernetes.yaml");
    let label =
        manifests.lines().find_map(|line| line.trim().strip_prefix("- topologyKey: ")).expect("pods are spread");
    let variable = manifests.lines().find(|line| line.contains("name: ZONE,")).expect("it is defined");
    assert!(variable.contains(&format!("metadata.labels['{label}']")) && manifests.contains("- --rack=$(ZONE)"));
    let refused = rondo(&["serve", "--print-config", "--data=unused", "--rack="]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains(r#"the rack "" is not allowed"#), "{refused:?}");
}

#[test]
fn http_is_answered_under_every_name_that_kubernetes_resolves() {
    let manifests = read("packaging/kubernetes.yaml");
    let hosts: Vec<&str> = manifests
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- --http-hosts="))
        .flat_map(|it| it.split(','))
        .collect();
    let services: Vec<&str> = manifests
        .split("\n---\n")
        .filter(|manifest| manifest.contains("\nkind: Service\n"))
        .filter_map(|manifest| manifest.split_once("\n  name: ")?.1.lines().next())
        .collect();
    assert_eq!(services.len(), 2);
    for name in services.into_iter().chain(["$(POD).rondo"]) {
        for domain in ["", ".$(NAMESPACE)", ".$(NAMESPACE).svc", ".$(NAMESPACE).svc.cluster.local"] {
            assert!(hosts.contains(&&*format!("{name}{domain}")), "{name}{domain} is missing in {hosts:?}");
        }
    }
}

#[test]
fn the_health_check_of_a_container_finds_its_node_wherever_it_listens() {
    assert!(read("Dockerfile").contains("CMD [\"rondo\", \"health\"]"));
    let mut cluster = TestCluster::start(1, 1);
    let pid = cluster.node(0).pid().to_string();
    let output = rondo(&["health", "--pid", &pid]);
    assert!(output.status.success(), "{output:?}");
    cluster.node(0).kill();
    assert_eq!(rondo(&["health", "--pid", &pid]).status.code(), Some(3));
}

/// Starts a node under `program`, and uses it. Returns its log, or `None` if libseccomp is missing.
fn log_of_a_working_node(program: &[&str]) -> Option<String> {
    let trial = run(program[0], &[&program[1..], &["true"]].concat())?;
    if String::from_utf8_lossy(&trial.stderr).contains("libseccomp.so.2") {
        skip("seccomp profile: libseccomp is not installed");
        return None;
    }
    let mut cluster = TestCluster::lay_out(1, 2);
    cluster.node(0).launch_under(program);
    cluster.node(0).wait_until_ready();
    assert!(cluster.rondo(&["put", "greeting", "hello"]).status.success(), "{}", cluster.node(0).log());
    assert_eq!(cluster.rondo(&["get", "greeting"]).stdout, b"hello");
    cluster.node(0).stop();
    Some(cluster.node(0).log())
}

#[test]
#[ignore = "second tier: needs Python and libseccomp"]
fn the_seccomp_profile_lets_a_node_work_with_io_uring() {
    let log = log_of_a_working_node(&["python3", "tests/e2e/support/under_seccomp.py", "packaging/seccomp.json"]);
    assert!(log.is_none_or(|log| !log.contains("io_uring is not available")));
}

#[test]
#[ignore = "second tier: needs Python and libseccomp"]
fn a_node_works_where_io_uring_is_forbidden_and_logs_that_once() {
    let directory = tempfile::tempdir().expect("a directory can be created");
    // EPERM as from Docker, ENOSYS as from podman.
    for (call, errno) in
        [("io_uring_setup", 1), ("io_uring_setup", 38), ("io_uring_enter", 1), ("io_uring_register", 1)]
    {
        let profile = read("packaging/seccomp.json").replace(call, "no_such_call");
        let profile = profile.replace("\"defaultErrnoRet\": 1", &format!("\"defaultErrnoRet\": {errno}"));
        let profile = write(directory.path(), "forbidding.json", &profile);
        let Some(log) = log_of_a_working_node(&["python3", "tests/e2e/support/under_seccomp.py", &profile]) else {
            return;
        };
        assert_eq!(log.matches("io_uring is not available").count(), 1, "{call}: {log}");
        assert!(log.contains(&format!("os error {errno}")), "{call}: {log}");
    }
}

#[test]
fn a_node_works_with_too_little_locked_memory_for_glommio() {
    let Some(log) = log_of_a_working_node(&["prlimit", "--memlock=262144"]) else { return };
    assert_eq!(log.matches("using the fallback task scheduler").count(), 1, "{log}");
}
