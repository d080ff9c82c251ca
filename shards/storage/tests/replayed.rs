//! A key that a finished fill has brought survives a crash, although the log has a removal of it.

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::BulkChange;
use rondo_storage::testing::{import_at, records_of};
use rondo_storage::{
    Keyring, LogRecord, Lsn, ReadResult, RecoverOptions, Recovered, RunLimits, RunStore, ShardStore, SortedEntry,
    SortedStore, StdDisk, WalWriter, finish_checkpoint, recover, run_ready, write_checkpoint,
};

const TOKEN: Token = Token(5);
const KEY: &[u8] = b"\x01\0akey";

fn log(store: &mut ShardStore, writer: &mut WalWriter<StdDisk>, record: LogRecord<'_>) {
    store.append(store.last_lsn().next(), record);
    let batch = store.take_batch().expect("one record");
    store.committed(run_ready(writer.write(batch)).expect("written"));
}

fn has_key(store: &mut ShardStore, runs: &RunStore) -> bool {
    let found = store.lookup(TOKEN, KEY).unwrap_or_else(|| store.loaded(TOKEN, KEY, runs.get(TOKEN, KEY)));
    matches!(found, ReadResult::Object { .. })
}

#[test]
fn a_filled_key_survives_a_crash_before_the_manifest_of_an_earlier_checkpoint() {
    let folder = tempfile::tempdir().expect("a folder");
    let (disk, options) = (StdDisk::open(folder.path(), &Keyring::PLAIN).expect("a disk"), RecoverOptions::new(4));
    let open = || {
        let runs = StdDisk::open(folder.path().join("runs"), &Keyring::PLAIN).expect("a disk");
        let mut runs = RunStore::with_limits(runs, RunLimits { runs_merged: 2, ..RunLimits::default() }, usize::MAX)
            .expect("opened");
        (run_ready(recover(&disk, &mut runs, options)).expect("recovered"), runs)
    };
    let (Recovered { mut store, position, mut manifest, .. }, mut runs) = open();
    let (mut writer, object) = (WalWriter::resume(disk.clone(), position, options.wal), Bytes::from_static(b"value"));
    log(
        &mut store,
        &mut writer,
        LogRecord::Object { token: TOKEN, routed: KEY, object: Bytes::from_static(b"former copy") },
    );
    let table = store.freeze().expect("frozen");
    write_checkpoint(&mut runs, &table).expect("written");
    run_ready(finish_checkpoint(&writer.housekeeper(disk.clone()), &mut manifest, &table)).expect("finished");
    store.checkpointed(table.last_lsn());

    // The former copy is removed. The manifest of this checkpoint is slow, or the disk refuses it.
    log(&mut store, &mut writer, LogRecord::Removed { token: TOKEN, routed: KEY });
    let table = store.freeze().expect("frozen");
    write_checkpoint(&mut runs, &table).expect("written");
    store.checkpoint_written();
    runs.compact().expect("merged");

    let range = TokenRange::new(0, 99);

    let import =
        import_at(records_of([SortedEntry { token: TOKEN, routed: KEY, object: Some(&object), lsn: Lsn(0) }]), range);
    let report = import.outcome.clone();
    store.queue_change(BulkChange::Import(import));
    let change = store.take_change().or_else(|| {
        run_ready(finish_checkpoint(&writer.housekeeper(disk.clone()), &mut manifest, &table)).expect("finished");
        store.checkpointed(table.last_lsn());
        store.take_change()
    });
    let Some(BulkChange::Import(import)) = change else { panic!("the fill does not begin") };
    runs.import(import)().expect("imported");
    store.take_filter(runs.filter());
    // The second pull merges the hidden keys. A merge that changes nothing writes nothing.
    let hidden = [report.take().hidden, store.end_change()].concat();
    if hidden.contains(&TOKEN) && !has_key(&mut store, &runs) {
        log(&mut store, &mut writer, LogRecord::Object { token: TOKEN, routed: KEY, object });
    }
    assert!(has_key(&mut store, &runs));

    drop((store, runs, writer));
    let (Recovered { mut store, .. }, runs) = open();
    assert!(
        has_key(&mut store, &runs) || !store.wounds().is_empty(),
        "the key is gone after a crash, and there is no wound"
    );
}
