//! A scrub reports every injected fault with its location, and reports nothing for intact data.

use bytes::Bytes;
use rondo_protocol::ring::Token;
use rondo_storage::scrub::{
    ScrubOptions, Scrubbed, check_shard_files, check_shard_log, check_shard_store, forget_scrub_position,
};
use rondo_storage::testing::table_of;
use rondo_storage::{
    Engine, JobProgress, LossAcceptance, Lsn, Manifest, RecoverOptions, RunStore, STORE_DIR, SegmentId, SortedEntry,
    StdDisk, StoreLimits, WalLimits, Wound, WoundCause, Wounds, damaged_keys, run_ready, write_checkpoint,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::keyring;
use crate::support::{Shard, small_options, token};

fn check_store(path: &Path, known: &Wounds) -> Scrubbed {
    check_shard_store(
        path,
        &keyring(),
        known,
        ScrubOptions::default(),
        &JobProgress::default(),
        &AtomicBool::new(false),
    )
}

#[test]
fn a_damaged_object_is_named_and_becomes_a_wound_once_until_it_is_written_again() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    shard(directory.path());
    let sound = check_store(directory.path(), &Wounds::default());
    assert_eq!((sound.objects, sound.damaged, sound.cut_short), (1000, 0, None), "{:?}", sound.damage);
    let store = directory.path().join(STORE_DIR);
    rot(directory.path(), 5);

    let found = check_store(directory.path(), &Wounds::default());
    assert_eq!((found.objects, found.damaged), (1000, 1), "{}", said(&found));
    assert!(said(&found).contains(&format!("token {:032x}", token(5))), "{}", said(&found));
    assert!(!said(&found).contains("key-5"), "the text reaches the log");
    assert_eq!(found.damage[0].routed.as_deref(), Some(&b"key-5"[..]));
    let [wound] = &found.wounds[..] else { panic!("{:?}", found.wounds) };
    assert_eq!((wound.from, wound.to, wound.upto, wound.keys), (token(5), token(5), Lsn(6), Some(1)));
    let mut known = Wounds::default();
    known.add(wound.clone());
    let again = check_store(directory.path(), &known);
    assert_eq!((again.damaged, again.wounds.len()), (1, 0), "it is still damaged, and known to be");

    let mut runs = RunStore::on(StdDisk::open(&store, &keyring()).expect("a disk")).expect("a store");
    let object = Bytes::from_static(b"again");
    let entry = SortedEntry { token: token(5), routed: b"key-5", object: Some(&object), lsn: Lsn(5000) };
    write_checkpoint(&mut runs, &table_of([entry], Lsn(5000))).expect("written");
    assert_eq!(check_store(directory.path(), &Wounds::default()).damaged, 0, "nobody needs it any more");
}

#[test]
fn the_key_of_a_wound_has_a_name_and_is_not_found_again_once_its_loss_is_accepted() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    shard(path);
    rot(path, 5);
    let wounds = Wounds::from(check_store(path, &Wounds::default()).wounds);
    let disk = StdDisk::open(path, &keyring()).expect("it is there");
    let mut manifest = run_ready(Manifest::read(&disk)).expect("sound").expect("there");
    run_ready(wounds.note(&disk, &mut manifest)).expect("noted");
    assert_eq!(damaged_keys(path, &keyring(), &wounds).expect("read"), [(token(5), b"key-5".to_vec())].into());

    let acceptance = LossAcceptance::plan(path, &keyring()).expect("read");
    assert_eq!(acceptance.wounds(), &wounds);
    acceptance.apply(Engine::Sled).expect("applied");
    let again = check_store(path, &Wounds::default());
    assert_eq!(again.damaged, 0, "{}", said(&again));
    let (mut shard, sorted) = Shard::open_in(path, Engine::Sled, small_options());
    assert!(shard.recovered.store.wounds().is_empty());
    assert_eq!([5, 6, 2999].map(|key| shard.get(&*sorted, key).is_some()), [false, true, true]);
}

#[test]
fn a_scheduled_scrub_reports_a_wound_at_once_and_continues_where_it_was_interrupted() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    shard(path);
    let mut keys: Vec<u64> = (0..1000).collect();
    keys.sort_by_key(|key| token(*key));
    rot(path, keys[300]);
    let resume = || {
        let stop = AtomicBool::new(false);
        let interrupt = |_: &[Wound]| stop.store(true, Ordering::Release);
        let options = ScrubOptions { resumes: true, on_wounds: Some(&interrupt), ..ScrubOptions::default() };
        check_shard_store(path, &keyring(), &Wounds::default(), options, &JobProgress::default(), &stop)
    };
    let first = resume();
    assert!((300..1000).contains(&first.objects), "{}", first.objects);
    assert_eq!(check_store(path, &Wounds::default()).objects, 1000, "another scrub checks everything");

    let mut runs = RunStore::on(StdDisk::open(path.join(STORE_DIR), &keyring()).expect("a disk")).expect("a store");
    let object = Bytes::from_static(b"later");
    let entry = SortedEntry { token: token(5000), routed: b"key-5000", object: Some(&object), lsn: Lsn(5000) };
    write_checkpoint(&mut runs, &table_of([entry], Lsn(5000))).expect("written");
    let rest = resume();
    assert_eq!((first.objects + rest.objects, rest.damaged, rest.wounds.len()), (1000, 1, 0), "{}", said(&rest));
    assert_eq!(resume().objects, 0, "this shard has ended, while others may not have");

    forget_scrub_position(path, &keyring()).expect("removed");
    assert_eq!(resume().objects, first.objects);
    fs::write(path.join(STORE_DIR).join("scrubbed"), "nonsense").expect("writable");
    assert_eq!(resume().objects, first.objects);
}

#[test]
fn a_resumed_manual_scrub_checks_changed_and_new_runs_and_names_each_place_once() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    shard(path);
    let mut keys: Vec<u64> = (0..1000).collect();
    keys.sort_by_key(|key| token(*key));
    rot(path, keys[300]);
    let resume = |is_interrupted: bool| {
        let stop = AtomicBool::new(false);
        let interrupt = |_: &[Wound]| stop.store(is_interrupted, Ordering::Release);
        let options = ScrubOptions { rest_times: 0, resumes: true, covers_changes: true, on_wounds: Some(&interrupt) };
        check_shard_store(path, &keyring(), &Wounds::default(), options, &JobProgress::default(), &stop)
    };
    let (first, rest) = (resume(true), resume(false));
    assert_eq!((rest.earlier.objects, rest.objects), (first.objects, 1000 - first.objects));
    assert_eq!((rest.damaged, &rest.damage[0].place), (1, &first.damage[0].place));

    rot(path, keys[0]);
    let mut runs = RunStore::on(StdDisk::open(path.join(STORE_DIR), &keyring()).expect("a disk")).expect("a store");
    let object = Bytes::from_static(b"later");
    let entry = SortedEntry { token: token(5000), routed: b"key-5000", object: Some(&object), lsn: Lsn(5000) };
    write_checkpoint(&mut runs, &table_of([entry], Lsn(5000))).expect("written");
    let (resumed, whole) = (resume(false), check_store(path, &Wounds::default()));
    assert_eq!((whole.objects, whole.damaged), (1001, 2));
    assert_eq!((resumed.earlier.objects + resumed.objects, resumed.damaged), (1001, 2), "{}", said(&resumed));
}

#[test]
fn the_position_of_a_released_version_keeps_its_findings_and_skips_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    shard(path);
    let body = "RONDO scrubbed 1\n{\"run\":100,\"token\":0,\"last_run\":99,\"damaged\":3}\n";
    let file = format!("{body}crc32c {:08x}\n", rondo_checksum::crc32c(body.as_bytes()));
    fs::write(path.join(STORE_DIR).join("scrubbed"), file).expect("writable");
    let (options, stop) = (ScrubOptions { resumes: true, ..ScrubOptions::default() }, AtomicBool::new(false));
    let found = check_shard_store(path, &keyring(), &Wounds::default(), options, &JobProgress::default(), &stop);
    assert_eq!((found.objects, found.damaged), (1000, 3));
}

/// Changes a byte of the record of `key` in the runs of a [`shard`].
fn rot(shard_path: &Path, key: u64) {
    let stored = [&token(key).0.to_be_bytes()[..], format!("key-{key}").as_bytes(), &[key as u8; 100]].concat();
    let files = fs::read_dir(shard_path.join(STORE_DIR)).expect("a store").map(|file| file.expect("a file").path());
    let found = files.filter(|path| path.is_file()).find_map(|path| {
        let bytes = fs::read(&path).expect("readable");
        Some((path, bytes.windows(stored.len()).position(|window| window == stored)?))
    });
    let (run, at) = found.expect("the record");
    flip(&run, at + 20);
}

/// A shard on a real disk: some checkpointed records, then a log of several segments.
fn shard(path: &Path) -> Vec<PathBuf> {
    let wal = WalLimits { segment_bytes: 64 * 1024, reserve_bytes: 0 };
    let options = RecoverOptions { store: StoreLimits::default(), wal, ..small_options() };
    let (mut shard, mut sorted) = Shard::open_in(path, Engine::Sled, options);
    for key in 0..3000 {
        shard.append(key, vec![key as u8; 100]);
        if key % 50 == 49 {
            shard.commit().expect("the disk takes it");
        }
        if key == 999 {
            shard.checkpoint(&mut *sorted).expect("the store takes it");
        }
    }
    let names = fs::read_dir(path.join("wal")).expect("listable").map(|entry| entry.expect("readable").file_name());
    let mut ids: Vec<SegmentId> = names.filter_map(|name| SegmentId::parse(&name.to_string_lossy())).collect();
    ids.sort();
    ids.into_iter().map(|id| path.join(id.path())).collect()
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("readable");
    bytes[at] ^= 4;
    fs::write(path, bytes).expect("writable");
}

fn said(found: &Scrubbed) -> String {
    found.damage.iter().map(|damage| format!("{}: {}\n", damage.place, damage.what)).collect()
}

#[test]
fn rot_in_a_closed_segment_is_named_and_the_open_one_is_left_alone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let segments = shard(directory.path());
    assert!(segments.len() >= 4, "{segments:?}");
    let never = AtomicBool::new(false);
    let sound = check_shard_log(directory.path(), &keyring(), 0, &never);
    assert_eq!((sound.files, sound.damaged), (segments.len() as u64 - 1, 0), "{}", said(&sound));
    flip(&segments[1], 20_000);
    flip(segments.last().expect("there are some"), 9_000);
    let found = check_shard_log(directory.path(), &keyring(), 0, &never);
    assert_eq!(found.damaged, 1, "{}", said(&found));
    let name = segments[1].file_name().expect("it has a name").to_string_lossy().into_owned();
    assert!(said(&found).contains(&name), "{}", said(&found));
    fs::remove_file(&segments[2]).expect("removable");
    let found = check_shard_log(directory.path(), &keyring(), 0, &never);
    assert_eq!(found.damaged, 2, "the rot, and the missing segment: {}", said(&found));
    let truncated = fs::read(&segments[0]).expect("readable");
    fs::write(&segments[0], &truncated[..truncated.len() / 2]).expect("writable");
    assert_eq!(check_shard_log(directory.path(), &keyring(), 0, &never).damaged, 3);
}

#[test]
fn a_bad_copy_of_the_manifest_is_named() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    shard(directory.path());
    let sound = check_shard_files(directory.path(), &keyring());
    assert_eq!(sound.damaged, 0, "{}", said(&sound));
    flip(&directory.path().join("manifest.copy"), 20);
    assert!(said(&check_shard_files(directory.path(), &keyring())).contains("manifest.copy"));
}

#[test]
fn noted_wounds_are_there_after_a_restart() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    shard(directory.path());
    let disk = StdDisk::open(directory.path(), &keyring()).expect("it is there");
    let mut manifest = run_ready(Manifest::read(&disk)).expect("sound").expect("there");
    let mut wounds = Wounds::default();
    let what = "damaged".to_owned();
    let cause = WoundCause::StoreRot;
    wounds.add(Wound {
        from: Token(7 << 100),
        to: Token(7 << 100),
        upto: Lsn(1000),
        keys: Some(1),
        cause,
        what,
        found_at_unix: 77,
    });
    run_ready(wounds.note(&disk, &mut manifest)).expect("noted");
    assert!(manifest.is_wounded);
    assert_eq!(run_ready(Wounds::read(&disk)).expect("sound"), wounds);
    assert_eq!(check_shard_files(directory.path(), &keyring()).damaged, 0);
}
