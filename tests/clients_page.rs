//! Runs the programs of `docs/clients.md`, in each language that this machine has.

use std::fs;
use std::process::Command;

use crate::support::python::python_with;
use crate::support::{TestCluster, skip};

const PAGE: &str = include_str!("../docs/clients.md");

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

#[test]
fn the_programs_of_the_manual_work() {
    let cluster = TestCluster::start(1, 1);
    let ran = cluster.directory.path();
    let modules = concat!(env!("CARGO_MANIFEST_DIR"), "/target/tools/node_modules");
    let command = |name: &str, arguments: &[&str]| {
        let mut command = Command::new(name);
        command.args(arguments);
        Some(command)
    };
    for (language, file, command, said) in [
        ("python", "a.py", python_with("redis"), "ada\n1\nlocked for 30 s\n"),
        ("js", "a.js", command("node", &[]), "ada\n2\nlocked for 30 s\n"),
        ("php", "a.php", command("php", &[]), "ada\n3\nlocked for 30 s\n"),
        ("go", "a.go", command("go", &["run"]), "ada\n"),
        ("java", "Store.java", command("java", &[]), "ada\n"),
    ] {
        fs::write(ran.join(file), program(language, &cluster)).expect("written");
        let Some(mut command) = command else { continue };
        let output = command.arg(file).current_dir(ran).env("NODE_PATH", modules).output();
        let lacks = |text: &[u8]| {
            let text = String::from_utf8_lossy(text);
            ["Cannot find module 'ioredis'", "Class \"Redis\" not found"].iter().any(|what| text.contains(what))
        };
        match output {
            Ok(output) if lacks(&output.stderr) || lacks(&output.stdout) => {
                skip(&format!("the {language} program of the manual: its Redis client is not installed"));
            }
            Ok(output) => assert_eq!(String::from_utf8_lossy(&output.stdout), said, "{language}: {output:?}"),
            Err(error) => skip(&format!("the {language} program of the manual: {error}")),
        }
    }
}
