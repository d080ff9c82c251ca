//! The Rust client's examples, run against a cluster as their first lines say.

#[path = "../../../client/examples/batch.rs"]
mod batch;
#[path = "../../../client/examples/blocking.rs"]
mod blocking;
#[path = "../../../client/examples/first_steps.rs"]
mod first_steps;
#[path = "../../../client/examples/registers.rs"]
mod registers;
#[path = "../../../client/examples/siblings.rs"]
mod siblings;
#[path = "../../../client/examples/watch.rs"]
mod watch;

use std::process::Command;

use crate::support::{REGISTERS, TestCluster};

/// Names the example that a child process runs.
const EXAMPLE: &str = "RONDO_EXAMPLE";

fn run_example(name: &str) {
    match name {
        "batch" => batch::main().expect("it succeeds"),
        "blocking" => blocking::main().expect("it succeeds"),
        "first_steps" => first_steps::main().expect("it succeeds"),
        "registers" => registers::main().expect("it succeeds"),
        "siblings" => siblings::main().expect("it succeeds"),
        "watch" => watch::main().expect("it succeeds"),
        other => panic!("{other} is not an example"),
    }
}

/// The examples read their first argument and print, so each runs in a child process: this test program once more.
#[test]
fn examples_of_the_client_do_what_they_say() {
    if let Ok(name) = std::env::var(EXAMPLE) {
        return run_example(&name);
    }
    // `rondo dev` has this keyspace.
    let mut cluster = TestCluster::start_with(3, 1, REGISTERS);
    let address = cluster.node(0).client.to_string();
    // An expected output line of each example. The second run shows that leftover data does no harm.
    let said = [
        ("first_steps", "there is no keyspace of that name: nothing was written"),
        ("blocking", "Some(b\"was here, 3\")"),
        ("registers", "released: true"),
        ("siblings", "2 versions: "),
        ("batch", "atlantis: None"),
        ("watch", "the cached page is gone"),
    ];
    let folder = std::fs::read_dir("client/examples").expect("it is there");
    assert_eq!(folder.count(), said.len(), "each example is run here");
    for (example, line) in said.into_iter().chain(said) {
        // To the test harness the address is a filter that matches no test.
        let arguments =
            [&address, "clients::client_examples::examples_of_the_client_do_what_they_say", "--exact", "--nocapture"];
        let mut command = Command::new(std::env::current_exe().expect("a test has a path"));
        let output = command.args(arguments).env(EXAMPLE, example).output().expect("it starts");
        let text = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && text.contains(line), "{example}: {text}{errors}");
    }
}

#[test]
fn the_page_on_watches_quotes_its_example() {
    let blocks =
        include_str!("../../../docs/watch.md").split("```rust\n").skip(1).filter_map(|rest| rest.split("```").next());
    assert_eq!(blocks.filter(|block| include_str!("../../../client/examples/watch.rs").contains(block)).count(), 3);
}
