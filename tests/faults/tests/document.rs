//! Checks that `docs/faults.md` lists every fault. The experiments themselves are steps of `cargo xtask ci`.

#[macro_use]
extern crate rondo_time_limit;

use std::path::Path;
use std::process::Command;

#[test]
fn the_document_has_every_fault_that_is_made_and_every_test_of_a_disk_in_trouble() {
    let read = |path| std::fs::read_to_string(Path::new("../..").join(path)).expect("the file is there");
    let document = read("docs/faults.md");
    // Compare only the table headers and the target of each row; the other cells are measurements.
    let rows = |text: &str| -> Vec<String> {
        let tables = text.lines().filter(|line| line.starts_with("| "));
        tables
            .map(|line| if line.starts_with("| hit") { line.to_owned() } else { line.split('|').take(2).collect() })
            .collect()
    };
    let written = document.split("<!--").nth(1).expect("there is a matrix");
    let mut command = Command::new(env!("CARGO_BIN_EXE_rondo-faults"));
    let output = command.args(["matrix", "--faults=0", "--cuts=0"]).output().expect("the program runs");
    assert_eq!(
        rows(written),
        rows(&String::from_utf8_lossy(&output.stdout)),
        "run `rondo-faults matrix --write docs/faults.md`"
    );
    for test in read("tests/e2e/disk_faults/mod.rs").split("#[test]").skip(1) {
        let name = test.split_once("\nfn ").and_then(|(_, rest)| rest.split('(').next()).expect("a test has a name");
        assert!(document.contains(&format!("`{name}`")), "docs/faults.md does not name {name}");
    }
}
