//! The Rust client's examples, run against a cluster as their first lines say.

use std::process::Command;

use crate::support::{REGISTERS, TestCluster};

#[test]
fn examples_of_the_client_do_what_they_say() {
    // `rondo dev` has this keyspace.
    let mut cluster = TestCluster::start_with(3, 1, REGISTERS);
    let address = cluster.node(0).client.to_string();
    // A line of each, in the second run too: what the first has left does no harm.
    let said = [
        ("first_steps", "there is no keyspace of that name: nothing was written"),
        ("blocking", "Some(b\"was here, 3\")"),
        ("registers", "released: true"),
        ("siblings", "2 versions: "),
        ("batch", "atlantis: None"),
    ];
    let folder = std::fs::read_dir("client/examples").expect("it is there");
    assert_eq!(folder.count(), said.len(), "each example is run here");
    for (example, line) in said.into_iter().chain(said) {
        let run = ["run", "--quiet", "--package", "rondo-client", "--example", example, "--", &address];
        let output = Command::new(env!("CARGO")).args(run).output().expect("cargo runs");
        let text = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && text.contains(line), "{example}: {text}{errors}");
    }
}
