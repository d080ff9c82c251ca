//! A short search, and the histories that were kept.

#[macro_use]
extern crate rondo_time_limit;

use core::time::Duration;
use std::fs;
use std::path::Path;

use rondo_storage::planted::plant;
use rondo_store_model::{History, KNOWN_FAULTS, OTHER_BUGS, Search, play, shrink};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/histories");
const SEARCH: Search =
    Search { first_seed: 0, histories: 3000, threads: 2, cpu_max: Duration::MAX, failures_max: 1, planted: None };

fn read(path: &Path) -> History {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    text.parse().unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn a_whole_store_holds_what_a_map_holds() {
    let searched = SEARCH.run();
    if let Some(failure) = searched.failures.first() {
        panic!("{failure:?}\n{}", shrink(History::draw(failure.seed)));
    }
    assert_eq!(searched.histories, SEARCH.histories);
}

#[test]
fn no_kept_history_has_a_fault() {
    let files: Vec<_> =
        fs::read_dir(DIRECTORY).expect("it exists").map(|entry| entry.expect("listed").path()).collect();
    for file in &files {
        assert_eq!(play(&read(file)), None, "{}", file.display());
    }
    assert!(KNOWN_FAULTS.len() + OTHER_BUGS.len() <= files.len());
}

#[test]
fn each_planted_bug_fails_the_history_of_its_name() {
    for bug in KNOWN_FAULTS.into_iter().chain(OTHER_BUGS) {
        let history = read(&Path::new(DIRECTORY).join(format!("{bug:?}.jsonl")));
        plant(Some(bug));
        let fault = play(&history);
        plant(None);
        assert!(fault.is_some(), "{bug:?} is not found; `rondo-store-model run --plant {bug:?}` saves a new history");
    }
}

#[test]
fn a_failure_shrinks_to_a_short_text_that_fails_without_its_seed() {
    let planted = Some(rondo_storage::planted::StorageBug::PurgeUncoversOlder);
    let seed = Search { threads: 1, planted, ..SEARCH }.run().failures[0].seed;
    plant(planted);
    let text = shrink(History::draw(seed)).to_string();
    let history: History = text.replace('\n', "\r\n").parse().expect("its own text");
    let fault = play(&history);
    plant(None);
    assert!(fault.is_some() && history.operations() <= 30 && play(&history).is_none(), "{text}");
}
