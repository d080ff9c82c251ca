//! The storage through its public interface.

#[macro_use]
extern crate rondo_time_limit;

mod backup;
mod compression;
mod crash_states;
mod disk_health;
mod each_file;
mod engines;
mod full_disk;
mod golden;
mod lost_files;
mod new_directory;
mod node_dir;
mod pace;
mod planted;
mod ranges;
mod read_errors;
mod recovery;
mod relayout;
mod reuse;
mod runs;
mod scan;
mod scrub;
mod shard_store;
mod sorted_store;
mod sorted_store_crash;
mod sorted_store_model;
mod std_disk;
mod store_worker;
#[expect(dead_code, reason = "the encrypted suites use the rest")]
mod support;

use rondo_storage::Keyring;

/// The keys for all files that the suites create. `encrypted.rs` runs some of the suites with others.
fn keyring() -> Keyring {
    Keyring::PLAIN
}
