//! Runs the programs of `docs/clients.md`, in each language that this machine has.

use std::fs;
use std::process::Command;

use crate::support::python::python_with;
use crate::support::{TestCluster, skip};

const PAGE: &str = include_str!("../docs/clients.md");
/// The output of the programs that use a Redis client.
const WITH_REDIS: &str = "ada\n1\nlocked for 30 s\n";
/// The output of the programs that use HTTP.
const WITH_HTTP: &str = "ada\n";

/// The program for a language, for this node.
fn program(language: &str, cluster: &TestCluster) -> String {
    let begin = format!("```{language}\n");
    let (_, rest) = PAGE.split_once(&begin).expect("the page has a program for it");
    let (program, _) = rest.split_once("\n```").expect("it ends");
    let node = &cluster.nodes()[0];
    program
        .replace("localhost", &node.http.ip().to_string())
        .replace("6379", &node.redis.port().to_string())
        .replace("7603", &node.http.port().to_string())
}

/// Runs the program for a language as `file`, against a node of its own.
fn check(language: &str, mut command: Command, file: &str, expected: &str) {
    let cluster = TestCluster::start(1, 1);
    let directory = cluster.directory.path();
    let modules = concat!(env!("CARGO_MANIFEST_DIR"), "/target/tools/node_modules");
    fs::write(directory.join(file), program(language, &cluster)).expect("written");
    let lacks_client = |text: &[u8]| {
        let text = String::from_utf8_lossy(text);
        ["Cannot find module 'ioredis'", "Class \"Redis\" not found"].iter().any(|what| text.contains(what))
    };
    match command.arg(file).current_dir(directory).env("NODE_PATH", modules).output() {
        Ok(output) if lacks_client(&output.stderr) || lacks_client(&output.stdout) => {
            skip(&format!("the {language} program of the manual: its Redis client is not installed"));
        }
        Ok(output) => assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}"),
        Err(error) => skip(&format!("the {language} program of the manual: {error}")),
    }
}

#[test]
#[ignore = "second tier: needs redis-py"]
fn the_python_program_works() {
    let Some(python) = python_with("redis") else { return };
    check("python", python, "a.py", WITH_REDIS);
}

#[test]
#[ignore = "second tier: needs ioredis"]
fn the_javascript_program_works() {
    check("js", Command::new("node"), "a.js", WITH_REDIS);
}

#[test]
#[ignore = "second tier: needs PHP"]
fn the_php_program_works() {
    check("php", Command::new("php"), "a.php", WITH_REDIS);
}

#[test]
#[ignore = "second tier: needs Go"]
fn the_go_program_works() {
    let mut go = Command::new("go");
    go.arg("run");
    check("go", go, "a.go", WITH_HTTP);
}

#[test]
#[ignore = "second tier: needs Java"]
fn the_java_program_works() {
    check("java", Command::new("java"), "Store.java", WITH_HTTP);
}
