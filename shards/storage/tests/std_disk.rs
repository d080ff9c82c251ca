//! A shard on a real directory: log, checkpoint into runs, restart.

use rondo_storage::{Engine, Lsn, RecoverOptions, StoreLimits, WalLimits};
use tempfile::TempDir;

use crate::support::{Shard, small_options};

#[test]
fn half_of_a_shard_comes_back_from_runs_and_half_from_the_log() {
    let dir = TempDir::new().expect("a directory");
    let wal = WalLimits { segment_bytes: 1 << 20, reserve_bytes: 0 };
    let options = RecoverOptions { store: StoreLimits::default(), wal, ..small_options() };
    let object = |key| vec![key as u8; if key < 50 { 50_000 } else { 100 }];
    let (mut shard, mut sorted) = Shard::open_in(dir.path(), Engine::Sled, options);
    shard.put_all(0..50, object);
    let segments = shard.writer.segments();
    shard.checkpoint(&mut *sorted).expect("written");
    assert!(segments > 2 && shard.writer.segments() == 1, "{segments} then {}", shard.writer.segments());
    shard.put_all(50..80, object);
    drop((shard, sorted));

    let (mut shard, sorted) = Shard::open_in(dir.path(), Engine::Sled, options);
    assert_eq!((shard.recovered.report.records_replayed, shard.recovered.store.last_lsn()), (30, Lsn(80)));
    assert!((0..80).all(|key| shard.get(&*sorted, key) == Some(object(key))));
}
