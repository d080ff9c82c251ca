//! Checks that the planted bugs really break the guarantees that the other tests verify.
#![cfg(feature = "planted")]

use rondo_storage::planted::{StorageBug, plant};
use rondo_storage::{Lsn, MemorySortedStore};

use crate::support::power_cut::Change;
use crate::support::traced::TracedDisk;
use crate::support::{Shard, small_options};

#[test]
fn a_torn_tail_is_cut_off() {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("fresh");
    shard.put(1, vec![1; 600]).expect("written");
    disk.spoil("wal/0000000000000001.log", |bytes| bytes[2 * 4096 + 200] ^= 1);
    disk.lose_marks();
    assert_eq!(Shard::open(&disk, &mut sorted, small_options()).expect("cut").recovered.store.last_lsn(), Lsn(0));
}

#[test]
fn a_skipped_sync_acknowledges_what_the_disk_does_not_have() {
    let syncs_of_a_put = |bug| {
        let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
        let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("fresh");
        shard.put(1, vec![1; 600]).expect("written");
        let syncs = || disk.trace().iter().filter(|change| matches!(change, Change::Sync { .. })).count();
        let before = syncs();
        plant(bug);
        shard.put(2, vec![2; 600]).expect("written");
        plant(None);
        syncs() - before
    };
    assert_eq!((syncs_of_a_put(None), syncs_of_a_put(Some(StorageBug::SkipSync))), (1, 0));
}
