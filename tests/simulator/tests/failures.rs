//! Replays the files in `failures`: runs that have failed once, and runs that show a planted bug to a checker.

use std::fs;

use rondo_simulator::planted::Bug;
use rondo_simulator::replay::Replay;

fn replays() -> Vec<(String, Replay)> {
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/failures")).expect("the directory exists");
    let read = |file: std::io::Result<fs::DirEntry>| {
        let path = file.expect("the directory is readable").path();
        let replay = Replay::parse(&fs::read_to_string(&path).expect("the file is text"));
        (path.display().to_string(), replay.unwrap_or_else(|what| panic!("{}: {what}", path.display())))
    };
    files.map(read).collect()
}

#[test]
fn each_kept_failure_can_be_read() {
    assert!(!replays().is_empty());
}

#[test]
#[ignore = "second tier: slow"]
fn no_kept_failure_returns() {
    for (file, replay) in replays().into_iter().filter(|(_, replay)| replay.shows.is_none()) {
        assert_eq!(replay.play(replay.seeds().start, false).violation, None, "cargo simulate scenario {file} --trace");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn each_checker_finds_its_planted_bug_and_nothing_without_it() {
    for (file, replay) in replays() {
        let Some((bug, checker)) = &replay.shows else { continue };
        let violation = |seed, bug| Bug::with(bug, || replay.play(seed, false)).violation;
        let is_found = |seed: &u64| violation(*seed, Some(*bug)).is_some_and(|found| found.checker == checker);
        let seed = replay.seeds().find(is_found).unwrap_or_else(|| panic!("{file} does not show its bug"));
        assert_eq!(violation(seed, None), None, "{file}, seed {seed}");
    }
}
