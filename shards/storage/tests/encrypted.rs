//! Runs the recovery, power-cut and relayout suites again on encrypted files.

#[macro_use]
extern crate rondo_time_limit;

mod compression;
mod crash_states;
#[expect(dead_code, reason = "the other suites use the rest")]
mod engines;
mod full_disk;
mod lost_files;
mod new_directory;
mod ranges;
mod read_errors;
mod recovery;
mod relayout;
mod reuse;
mod runs;
mod sorted_store_crash;
mod support;

use rondo_storage::Keyring;
use support::Dice;
use support::life::{Life, power_cuts};
use support::traced::TracedDisk;

/// The keys for all files that the suites create.
fn keyring() -> Keyring {
    Keyring::of_test()
}

#[test]
fn the_files_of_these_suites_are_encrypted() {
    let life = Life::begin();
    let files = life.disk.files();
    assert!(!files.is_empty() && files.values().all(|bytes| bytes.starts_with(b"RONDOENC")));
}

/// A start with a new first cluster key rewraps the keys of all files.
#[test]
fn no_power_cut_while_keys_are_wrapped_again_loses_a_file() {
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
