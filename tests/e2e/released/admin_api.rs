//! The admin commands across versions, and the golden file with the answers of the last release.

use std::path::Path;

use rondo_common::admin_api::spec::{golden, golden_path};
use serde_json::Value;

use super::{LAST, released, run, said, unpack_program};
use crate::admin_api::breaches;
use crate::admin_api::tour::Tour;
use crate::support::{TestCluster, eventually};

/// Commands that leave the members as they are.
const COMMANDS: [&str; 12] = [
    "status",
    "cluster status",
    "cluster leave n2",
    "cluster advise",
    "keyspace list",
    "keyspace alter carts --read one",
    "top --once",
    "hotkeys",
    "log-level",
    "damage list",
    "scrub --share 100",
    "repair",
];

fn run_commands(program: &Path, cluster: &TestCluster) {
    let admin = cluster.nodes()[0].admin.to_string();
    // `status` and `cluster status` exit with 6 while the cluster settles.
    let succeeds = |words: &[&str]| eventually(|| run(program, words).status.success());
    for command in COMMANDS {
        let words: Vec<&str> = command.split(' ').chain(["--admin", &admin]).collect();
        assert!(succeeds(&words), "{command}: {:?}", run(program, &words));
    }
    let backups = cluster.directory.path().join("more-backups").display().to_string();
    assert!(said(program, &["backup", "create", "--to", &backups, "--admin", &admin]).contains(" records, "));
}

/// With `RONDO_GOLDEN=write`, this test writes the golden file if it is missing.
#[test]
#[ignore = "second tier: needs the released programs"]
fn released_nodes_serve_the_commands_and_answer_as_their_golden_file() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(3, 1);
    let old = unpack_program(&folder, cluster.directory.path());
    (0..3).for_each(|node| cluster.node(node).program.clone_from(&old));
    let tour = Tour::start(&mut cluster);
    run_commands(Path::new(env!("CARGO_BIN_EXE_rondo")), &cluster);
    let answers = tour.finish(&mut cluster);
    if std::env::var("RONDO_GOLDEN").is_ok_and(|mode| mode == "write") && !golden_path().exists() {
        let line = |(name, answer): (&String, &Value)| format!("\"{name}\": {answer}");
        let text = answers.iter().map(line).collect::<Vec<_>>().join(",\n");
        let text = text.replace(&cluster.directory.path().display().to_string(), "/srv");
        std::fs::write(golden_path(), format!("{{\n{text}\n}}\n")).expect("written");
    }
    for (name, recorded) in golden() {
        assert_eq!(breaches(&recorded, &answers[&name], ""), [""; 0], "{name}");
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn released_commands_work_against_this_version() {
    let Some(folder) = released(LAST) else { return };
    let cluster = TestCluster::start(3, 1);
    run_commands(&unpack_program(&folder, cluster.directory.path()), &cluster);
}
