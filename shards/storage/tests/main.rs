//! The storage through its public interface.

#[macro_use]
extern crate rondo_time_limit;

mod accepted_losses;
mod backup;
mod compression;
mod cpu_budget;
mod crash_states;
mod disk_health;
mod dropped;
mod each_file;
mod encrypted;
mod engines;
mod forgotten;
mod full_disk;
mod golden;
mod increments;
mod left_out;
mod lost_files;
mod new_directory;
mod node_dir;
mod pace;
mod planted;
mod ranges;
mod read_errors;
mod recovery;
mod relayout;
mod replayed;
mod reuse;
mod runs;
mod scan;
mod scrub;
mod shard_store;
mod sorted_store;
mod sorted_store_crash;
mod std_disk;
mod store_worker;
mod support;
mod unpublished;

use std::cell::Cell;

use rondo_storage::Keyring;

/// Makes all tests of this program encrypt their files.
const ENCRYPT_ALL: &str = "RONDO_TEST_ENCRYPTED";

thread_local! {
    /// Whether the current test encrypts its files.
    static ENCRYPTS: Cell<bool> = Cell::new(std::env::var_os(ENCRYPT_ALL).is_some());
}

/// The keys for all files that the suites create.
fn keyring() -> Keyring {
    if ENCRYPTS.get() { Keyring::of_test() } else { Keyring::PLAIN }
}
