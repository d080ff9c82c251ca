//! Runs the recovery, power-cut and relayout suites again on encrypted files, and tests the change of keys.

use std::process::Command;

use crate::support::Dice;
use crate::support::life::{Life, power_cuts};
use crate::support::traced::TracedDisk;
use crate::{ENCRYPT_ALL, ENCRYPTS, keyring};

const SUITES: [&str; 12] = [
    "compression::",
    "crash_states::",
    "full_disk::",
    "lost_files::",
    "new_directory::",
    "ranges::",
    "read_errors::",
    "recovery::",
    "relayout::",
    "reuse::",
    "runs::",
    "sorted_store_crash::",
];

#[test]
#[ignore = "second tier: repeats other suites"]
fn the_suites_pass_on_encrypted_files() {
    let mut suites = Command::new(std::env::current_exe().expect("the test program"));
    suites.arg("--include-ignored").args(SUITES).arg("encrypted::files_are_encrypted_if_the_environment_asks_for_it");
    let output = suites.env(ENCRYPT_ALL, "1").output().expect("it starts");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}");
    for suite in SUITES {
        assert!(printed.contains(&format!("test {suite}")), "{suite} has no test");
    }
}

#[test]
fn files_are_encrypted_if_the_environment_asks_for_it() {
    let files = Life::begin().disk.files();
    let is_asked_for = std::env::var_os(ENCRYPT_ALL).is_some();
    assert!(!files.is_empty() && files.values().all(|bytes| bytes.starts_with(b"RONDOENC") == is_asked_for));
}

/// A start with a new first cluster key rewraps the keys of all files.
#[test]
fn no_power_cut_while_keys_are_wrapped_again_loses_a_file() {
    ENCRYPTS.set(true);
    let mut life = Life::begin();
    (0..8).for_each(|key| life.put(key, 9000));
    life.checkpoint(1).expect("checkpointed");
    let (before, mut dice) = (life.disk.files(), Dice(1));
    let contents = |disk: &TracedDisk| disk.paths().iter().map(|path| disk.content(path)).collect::<Vec<_>>();
    let (disk, expected) = (TracedDisk::with(&before), contents(&life.disk));
    let keyring = keyring();
    let key = &keyring.keys().expect("they are encrypted").all()[1];
    disk.paths().iter().for_each(|path| disk.wrap_again(path, key));
    assert!(disk.files().iter().all(|(path, bytes)| before[path] != *bytes), "each has another head");
    for (at, cut) in power_cuts(&before, &disk.trace()) {
        for files in cut.states(&mut dice).into_iter().chain([cut.garbled()]) {
            assert!(contents(&TracedDisk::with(&files)) == expected, "after change {at}");
        }
    }
}
