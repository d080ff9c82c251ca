//! gRPC with a generated client in Python, on the port of REST.

use std::process::Command;

use crate::support;
use crate::support::python::python_with;
use crate::support::{TestCluster, http_get};

const PROTO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/spec/rondo.proto");

fn run(mut python: Command, arguments: &[&str]) {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/python/grpc_client.py");
    let output = python.arg(program).arg(PROTO).args(arguments).output().expect("python starts");
    let said = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success(), "{}", said.concat());
}

#[test]
#[ignore = "second tier: needs grpcio-tools"]
fn a_generated_client_reads_writes_and_learns_what_is_wrong() {
    let Some(python) = python_with("grpc_tools") else { return };
    let cluster = TestCluster::start(3, 2);
    let admin = cluster.nodes()[0].admin.to_string();
    let created = support::rondo(&["keyspace", "create", "registers", "--policy", "register", "--admin", &admin]);
    assert!(created.status.success(), "{created:?}");
    run(python, &[&cluster.nodes()[1].http.to_string()]);
}

#[test]
#[ignore = "second tier: needs protoc, protoc-gen-go, javac and libprotobuf-java"]
fn the_specification_generates_go_and_java_without_further_options() {
    const JAVA_LIBRARY: &str = "/usr/share/java/protobuf.jar";
    let is_installed = |program: &str| Command::new(program).arg("--version").output().is_ok();
    if !["protoc", "protoc-gen-go"].into_iter().all(is_installed) {
        return support::skip("code for Go and Java: protoc or protoc-gen-go is missing");
    }
    let made = tempfile::tempdir().expect("a directory");
    let succeed = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).current_dir(&made).output().expect("it is installed");
        assert!(output.status.success(), "{output:?}");
    };
    succeed("protoc", &["-I", PROTO.trim_end_matches("rondo.proto"), "--go_out=.", "--java_out=.", "rondo.proto"]);
    let go = std::fs::read_to_string(made.path().join("rondo/v1/rondo.pb.go")).expect("the manual names this place");
    assert!(go.contains("\npackage rondov1\n"));
    if !is_installed("javac") || !std::path::Path::new(JAVA_LIBRARY).exists() {
        return support::skip("compiling the Java code: javac or libprotobuf-java is missing");
    }
    succeed("javac", &["-cp", JAVA_LIBRARY, "rondo/v1/Rondo.java"]);
}

/// The services support reflection, so a tool can call them without the `.proto`.
#[test]
#[ignore = "second tier: needs grpcurl"]
fn grpcurl_finds_its_way() {
    let cluster = TestCluster::start(1, 1);
    let address = cluster.nodes()[0].http.to_string();
    let ask = |request: &str, asked: &str| {
        let output = Command::new("grpcurl").args(["-plaintext", "-d", request, &address, asked]).output()?;
        Ok::<_, std::io::Error>(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let services = match ask("", "list") {
        Ok(services) => services,
        Err(error) => return support::skip(&format!("grpcurl: {error}")),
    };
    assert!(services.lines().any(|service| service == "rondo.v1.KV"), "{services}");
    for (request, asked, said) in [
        ("{}", "grpc.health.v1.Health/Check", "SERVING"),
        (r#"{"key": "YQ==", "value": "aGVsbG8="}"#, "rondo.v1.KV/Put", r#""done": true"#),
        (r#"{"key": "YQ=="}"#, "rondo.v1.KV/Get", "aGVsbG8="),
        (r#"{"key": ""}"#, "rondo.v1.KV/Get", "a key must have 1 to 4096 bytes"),
        (r#"{"keyspace": "none", "key": "YQ=="}"#, "rondo.v1.KV/Get", "there is no keyspace of that name"),
    ] {
        let answer = ask(request, asked).expect("it ran before");
        assert!(answer.contains(said), "{asked} {request}: {answer}");
    }
}

#[test]
#[ignore = "second tier: needs grpcio-tools"]
fn a_closed_cluster_serves_its_users_over_tls() {
    let Some(python) = python_with("grpc_tools") else { return };
    let cluster = TestCluster::start(1, 1);
    let node = &cluster.nodes()[0];
    let admin = node.admin.to_string();
    let order = |arguments: &[&str]| {
        let output = support::rondo(arguments);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text").trim().to_owned()
    };
    order(&["keyspace", "create", "registers", "--policy", "register", "--admin", &admin]);
    let password = order(&["user", "create", "shop", "--write", "*", "--admin-port", &admin]);
    let ca = cluster.directory.path().join("ca.pem");
    std::fs::write(&ca, http_get(node.admin, "/admin/ca").expect("it is public").1).expect("written");
    order(&["user", "remove", "anonymous", "--yes", "--admin-port", &admin]);
    run(python, &[&node.http.to_string(), &ca.display().to_string(), "shop", &password]);
}
