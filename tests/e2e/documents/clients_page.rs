//! Runs the Redis programs of `docs/clients.md`, in each language that this machine has.

use std::fs;
use std::process::Command;

use crate::support::python::python_with;
use crate::support::{TestCluster, skip};

const PAGE: &str = include_str!("../../../docs/clients.md");
/// The output of each program.
const OUTPUT: &str = "ada\n1\nlocked for 30 s\n";

/// The last program for a language, for this node.
fn program(language: &str, cluster: &TestCluster) -> String {
    let begin = format!("```{language}\n");
    let (_, rest) = PAGE.rsplit_once(&begin).expect("the page has a program for it");
    let (program, _) = rest.split_once("\n```").expect("it ends");
    let node = &cluster.nodes()[0];
    program.replace("localhost", &node.http.ip().to_string()).replace("6379", &node.redis.port().to_string())
}

/// Runs the program for a language as `file`, against a node of its own.
fn check(language: &str, mut command: Command, file: &str) {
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
        Ok(output) => assert_eq!(String::from_utf8_lossy(&output.stdout), OUTPUT, "{output:?}"),
        Err(error) => skip(&format!("the {language} program of the manual: {error}")),
    }
}

#[test]
#[ignore = "second tier: needs redis-py"]
fn the_python_program_works() {
    let Some(python) = python_with("redis") else { return };
    check("python", python, "a.py");
}

#[test]
#[ignore = "second tier: needs ioredis"]
fn the_javascript_program_works() {
    check("js", Command::new("node"), "a.js");
}

#[test]
#[ignore = "second tier: needs PHP"]
fn the_php_program_works() {
    check("php", Command::new("php"), "a.php");
}
