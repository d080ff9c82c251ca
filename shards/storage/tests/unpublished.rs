//! A restart changes no key: a run that was never published does not count, whatever has failed before.

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::testing::{import_at, records_of, table_of};
use rondo_storage::{Keyring, Lsn, RunLimits, RunStore, SortedEntry, SortedStore, StdDisk, write_checkpoint};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::support::hooked::{DiskCall, HookedDisk};

/// Once `is_armed` is set, the next sync of the directory fails. So do later syncs, renames and removals, until
/// `is_failing` is cleared.
#[derive(Default)]
struct Fault {
    is_armed: AtomicBool,
    is_failing: AtomicBool,
}

impl Fault {
    fn admit(&self, call: DiskCall<'_>) -> io::Result<()> {
        if call == DiskCall::SyncDir && self.is_armed.swap(false, Ordering::Relaxed) {
            self.is_failing.store(true, Ordering::Relaxed);
        }
        let fails = self.is_failing.load(Ordering::Relaxed) && !matches!(call, DiskCall::Create(_));
        if fails { Err(io::Error::from_raw_os_error(5)) } else { Ok(()) }
    }
}

fn write(store: &mut dyn SortedStore, token: u128, object: Option<&Bytes>, lsn: u64) {
    let entry = SortedEntry { token: Token(token), routed: b"\x01\0akey", object, lsn: Lsn(lsn) };
    write_checkpoint(store, &table_of([entry], Lsn(lsn))).expect("the disk works");
}

#[test]
fn a_deleted_key_does_not_return_with_the_file_of_a_failed_fill() {
    let folder = tempfile::tempdir().expect("a folder");
    let fault = Arc::new(Fault::default());
    let hook = Arc::clone(&fault);
    let disk = HookedDisk::new(folder.path(), move |call| hook.admit(call));
    let open = || RunStore::with_limits(disk.clone(), RunLimits::default(), usize::MAX).expect("opened");
    let (mut store, object, large) = (open(), Bytes::from_static(b"value"), Bytes::from(vec![7; 8 << 20]));
    // The oldest run is large, so that the merge below leaves it alone.
    write(&mut store, 1000, Some(&large), 1);

    fault.is_armed.store(true, Ordering::Relaxed);
    let filled = SortedEntry { token: Token(5), routed: b"\x01\0akey", object: Some(&object), lsn: Lsn(0) };
    assert!(store.import(import_at(records_of([filled]), TokenRange::new(0, 99)))().is_err(), "the sync fails");
    fault.is_failing.store(false, Ordering::Relaxed);

    // The key arrives in another way, and is deleted. Twelve small runs make a merge due.
    write(&mut store, 5, Some(&object), 2);
    write(&mut store, 5, None, 3);
    (4..24).for_each(|lsn| write(&mut store, 2000 + u128::from(lsn), Some(&object), lsn));
    store.compact().expect("the disk works");
    assert_eq!(store.get(Token(5), b"\x01\0akey"), Ok(None));

    drop(store);
    assert_eq!(open().get(Token(5), b"\x01\0akey"), Ok(None), "the deleted key is back after a restart");
}

/// Version 0.5.0 goes on after it has failed to remove such a file.
#[test]
fn a_run_that_the_inventory_has_passed_over_is_set_aside() {
    let folder = tempfile::tempdir().expect("a folder");
    let open = || RunStore::on(StdDisk::open(folder.path(), &Keyring::PLAIN).expect("a disk")).expect("opened");
    let (mut store, object) = (open(), Bytes::from_static(b"value"));
    write(&mut store, 5, Some(&object), 1);
    let unpublished = std::fs::read(folder.path().join("run-00000001-00000001-00000001")).expect("the run");
    store.drop_ranges(&[TokenRange::ALL])().expect("dropped");
    write(&mut store, 6, Some(&object), 2);
    drop(store);
    // The drop has written number 2, and the checkpoint number 3.
    std::fs::write(folder.path().join("run-00000003-00000003-00000001"), unpublished).expect("written");

    let store = open();
    assert_eq!((store.get(Token(5), b"\x01\0akey"), store.losses()), (Ok(None), Vec::new()));
    assert!(store.get(Token(6), b"\x01\0akey").expect("readable").is_some());
}
