//! Backups return exactly the data that was written, and report any damage to their files.

use crate::keyring;
use bytes::Bytes;
use core::ops::ControlFlow;
use proptest::prelude::*;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::backup::{
    BackupCoverage, BackupError, BackupManifest, Bucket, Chain, CoverKeyspace, CoverMember, ListedFile, Losses, Medium,
    MultipartUpload, Repository, ShardBookmark, ShardPart, ShardSnapshot, backup_id, common_name, copy_shard, place,
    verify_backup,
};
use rondo_storage::bulk::Import;
use rondo_storage::testing::{MemoryBucket, import_of, table_of};
use rondo_storage::{
    Engine, JobProgress, Lsn, NodeDir, NodeDirOptions, PageLimits, RecoverOptions, RelayoutOptions, RunLimits,
    RunStore, STORE_DIR, SortedEntry, SortedStore, StdDisk, StoreConfig, StoreLimits, WalLimits, Wound, WoundCause,
    open_shard, relayout, write_checkpoint,
};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;
use tempfile::TempDir;

const BITS: u8 = 2;
const CLUSTER: u128 = 7;
const SHARDS: u16 = 2;

/// Keys by token and name, each with its record and object.
type Contents = BTreeMap<(Token, Vec<u8>), (u64, Vec<u8>)>;

/// Key `n` of vnode `n % 4`.
fn key(n: u64) -> (Token, Vec<u8>) {
    (Token(u128::from(n % 4) << 126 | u128::from(n) << 64), format!("\x01\0k{n}").into_bytes())
}

fn cover() -> BackupCoverage {
    let member = CoverMember { name: "n1".to_owned(), rack: "r".to_owned(), is_written_off: false };
    let (ttl_millis, ttl_max_millis) = (Some(5000), None);
    let keyspace = CoverKeyspace { name: "k".to_owned(), replicas: 3, write: 2, ttl_millis, ttl_max_millis };
    let owners = vec![0; 1 << BITS];
    BackupCoverage {
        has_filled_keys: true,
        is_unfinished: false,
        settings: None,
        order: None,
        disk: None,
        common: Some(common_name(0)),
        epoch: 7,
        members: vec![member],
        owners,
        keyspaces: vec![keyspace],
    }
}

/// A node's shards, and the backups that are made of them.
pub struct Node {
    home: TempDir,
    repository: Repository,
    pub contents: Contents,
    /// The time up to which compaction purges.
    pub horizon: u64,
    pub limits: RunLimits,
    pub writes_marks: bool,
    /// The bytes that the last backup has read.
    pub read_bytes: u64,
    lsn: u64,
    made: Vec<BackupManifest>,
    begun: u64,
}

impl Node {
    pub fn new() -> Node {
        let home =
            tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir().expect("a directory");
        let medium = Medium::Directory(home.path().join("backups"));
        let repository = Repository::create(medium, &keyring(), CLUSTER).expect("an empty directory");
        let (contents, limits, horizon, read_bytes, lsn, made, begun) = Default::default();
        Node { home, repository, contents, horizon, limits, writes_marks: true, read_bytes, lsn, made, begun }
    }

    fn shard(&self, shard: u16) -> PathBuf {
        self.home.path().join(format!("shard-{shard}"))
    }

    /// The run files of a shard, oldest first.
    pub fn runs(&self, shard: u16) -> Vec<PathBuf> {
        let files = fs::read_dir(self.shard(shard).join(STORE_DIR)).expect("a store");
        let mut runs: Vec<PathBuf> = files.map(|file| file.expect("a file").path()).collect();
        runs.retain(|path| path.to_string_lossy().contains("/run-"));
        runs.sort();
        runs
    }

    /// Checkpoints these writes, and runs the merges that are then due. An empty object stands for a removal.
    pub fn write(&mut self, writes: impl IntoIterator<Item = (u64, Vec<u8>)>) {
        let mut newest = BTreeMap::new();
        for (n, object) in writes {
            self.lsn += 1;
            newest.insert(key(n), (self.lsn, Bytes::from(object)));
        }
        for shard in 0..SHARDS {
            let disk = StdDisk::open(self.shard(shard).join(STORE_DIR), &keyring()).expect("a disk");
            let mut store = RunStore::with_limits(disk, self.limits, usize::MAX).expect("a store");
            store.set_horizon(self.horizon);
            let own = newest.iter().filter(|((token, _), _)| (token.0 >> 126) as u16 % SHARDS == shard);
            let entries = own.map(|((token, routed), (lsn, object))| {
                let object = Some(object).filter(|object| !object.is_empty());
                SortedEntry { token: *token, routed, object, lsn: Lsn(*lsn) }
            });
            write_checkpoint(&mut store, &table_of(entries, Lsn(self.lsn))).expect("written");
            store.compact().expect("merged");
        }
        for (key, (lsn, object)) in newest {
            self.contents.remove(&key);
            self.contents.extend((!object.is_empty()).then(|| (key, (lsn, object.to_vec()))));
        }
    }

    /// Ingests these objects without the log, as a new replica does.
    pub fn fill(&mut self, keys: core::ops::Range<u64>) {
        for n in keys {
            let ((token, routed), object) = (key(n), Bytes::from(format!("filled {n}")));
            let disk = StdDisk::open(self.shard((token.0 >> 126) as u16 % SHARDS).join(STORE_DIR), &crate::keyring())
                .expect("a disk");
            let entry = SortedEntry { token, routed: &routed, object: Some(&object), lsn: Lsn(0) };
            RunStore::on(disk).expect("a store").import(import_of(&table_of([entry], Lsn(0))))().expect("written");
            self.contents.insert((token, routed), (0, object.to_vec()));
        }
    }

    /// Backs up shards that have these wounds. Incremental if a backup exists already.
    pub fn back_up(&mut self, wounds: &[Wound]) -> BackupManifest {
        self.try_backup(wounds).expect("copied")
    }

    fn try_backup(&mut self, wounds: &[Wound]) -> Result<BackupManifest, BackupError> {
        let chain = self.made.last().map(|parent| Chain::resolve(&self.repository, &parent.id).expect("a chain"));
        self.begun += 1;
        let (parent, id) = (self.made.last(), backup_id(1_000_000 * self.begun, "n1"));
        let partial = self.repository.begin(&id, "n1")?;
        let part = |shard: u16| {
            let after = parent.map_or(0, |parent| parent.shards[usize::from(shard)].upto);
            let (upto, wounds) = (self.lsn, wounds.to_vec().into());
            ShardPart { shard, lineage: 9, upto, after, hlc_bound: 44, runs: Vec::new(), wounds, mark: None }
        };
        let mut manifest = BackupManifest {
            id,
            parent: parent.map(|parent| parent.id.clone()),
            created_unix: 1000,
            cluster: format!("{CLUSTER:032x}"),
            node: "n1".to_owned(),
            incarnation: 5,
            vnode_bits: BITS,
            keyspace: None,
            keyspaces: Vec::new(),
            shards: (0..SHARDS).map(part).collect(),
            cover: Some(cover()),
        };
        partial.make_resumable(&manifest);
        let mut bookmarks = Vec::new();
        self.read_bytes = 0;
        for part in &mut manifest.shards {
            let (path, prefix) = (self.shard(part.shard), b"\x01\0k");
            bookmarks.push(ShardBookmark::set(&path, &keyring(), &self.repository, prefix, Lsn(part.upto)));
            let from = ShardSnapshot::take(part.shard, &path, &keyring()).expect("readable");
            let (parents, progress) = (chain.as_ref(), JobProgress::default());
            let copied = copy_shard(from, part.clone(), prefix, parents, &partial, &progress, &false.into())?;
            *part = ShardPart { mark: copied.part.mark.filter(|_| self.writes_marks), ..copied.part };
            self.read_bytes += copied.read_bytes;
        }
        partial.finish(&manifest)?;
        bookmarks.iter().for_each(ShardBookmark::confirm);
        self.made.push(manifest.clone());
        Ok(manifest)
    }

    /// The readable contents of a backup, and its losses.
    pub fn read(&self, id: &str) -> (Contents, Losses) {
        let mut reader = Chain::resolve(&self.repository, id).and_then(|chain| chain.read()).expect("a chain");
        let (mut contents, mut last) = (Contents::new(), None);
        while let Some(entry) = reader.next_entry().expect("it goes on") {
            let place = (entry.token, entry.routed.to_vec());
            assert!(last < Some(place.clone()), "ring order, each key once");
            last = Some(place.clone());
            contents.insert(place, (entry.lsn.0, entry.object.expect("removed keys are left out").to_vec()));
        }
        (contents, reader.losses().clone())
    }

    /// The problems that verifying `id` reports.
    fn problems(&self, id: &str) -> String {
        let verified = verify_backup(&self.repository, id, &mut |_| ());
        assert!(!verified.is_sound(), "the fault was not noticed");
        verified.problems.join("\n")
    }

    /// The run files of a backup.
    fn files(&self, manifest: &BackupManifest) -> Vec<PathBuf> {
        let runs = manifest.shards.iter().flat_map(|part| &part.runs);
        runs.map(|run| self.repository.backup_path(&manifest.id).join(&run.name)).collect()
    }
}

/// Checks that every record read is correct, and that every missing one is in a reported range.
fn check_what_is_left(expected: &Contents, left: &Contents, losses: &Losses) {
    for (key, value) in left {
        assert_eq!(expected.get(key), Some(value), "{key:x?}");
    }
    for ((token, _), _) in expected.iter().filter(|(key, _)| !left.contains_key(*key)) {
        assert!(losses.wounds.covers(*token).is_some(), "{token:032x} is missing in silence: {losses:?}");
    }
}

/// A node with a full backup and an increment.
fn two_backups() -> (Node, [BackupManifest; 2]) {
    let mut node = Node::new();
    node.write((0..100).map(|n| (n, vec![n as u8; 5000])));
    let full = node.back_up(&[]);
    node.write([(3, b"new".to_vec()), (200, b"newer".to_vec()), (5, Vec::new())]);
    let increment = node.back_up(&[]);
    assert_eq!((full.records(), increment.records()), (100, 3));
    (node, [full, increment])
}

fn object() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![1 => Just(Vec::new()), 5 => proptest::collection::vec(any::<u8>(), 1..300)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// For any writes, split anywhere into a full backup and increments, the chain equals the store.
    #[test]
    fn what_is_read_from_a_chain_is_what_was_in_the_store(
        rounds in proptest::collection::vec(proptest::collection::vec((0..40_u64, object()), 0..60), 1..5)
    ) {
        let mut node = Node::new();
        for round in rounds {
            let written = round.len() as u64;
            node.write(round);
            let manifest = node.back_up(&[]);
            prop_assert!(manifest.records() <= written, "it holds what was written since, whatever was merged");
            prop_assert_eq!(node.read(&manifest.id), (node.contents.clone(), Losses::default()));
            let verified = verify_backup(&node.repository, &manifest.id, &mut |_| ());
            prop_assert!(verified.is_sound(), "{:?}", verified.problems);
        }
    }

    /// Changes, zeroes, swaps, truncates or deletes arbitrary parts of a chain's files.
    #[test]
    fn whatever_is_damaged_in_a_chain_nothing_false_is_read_and_nothing_is_missing_in_silence(
        faults in proptest::collection::vec((any::<proptest::sample::Index>(), any::<proptest::sample::Index>(), 1..20_000_usize, 0..5), 1..4),
    ) {
        let (node, [full, increment]) = two_backups();
        let files = [node.files(&full), node.files(&increment)].concat();
        for (file, at, length, kind) in faults {
            let path = file.get(&files);
            let Ok(mut bytes) = fs::read(path) else { continue };
            let at = at.index(bytes.len());
            let end = (at + length).min(bytes.len());
            match kind {
                0 => bytes[at] ^= 0x40,
                1 => bytes[at..end].fill(0),
                2 => bytes[at..end].rotate_left((end - at) / 2),
                3 => bytes.truncate(at.max(1)),
                _ => {
                    fs::remove_file(path).expect("removable");
                    continue;
                }
            }
            fs::write(path, bytes).expect("writable");
        }
        let (left, losses) = node.read(&increment.id);
        check_what_is_left(&node.contents, &left, &losses);
    }
}

#[test]
fn a_manifest_keeps_what_the_cluster_looked_like_in_a_field_that_its_first_readers_know() {
    let mut node = Node::new();
    node.write([(1, b"one".to_vec())]);
    let made = node.back_up(&[]);
    assert_eq!(node.repository.manifest(&made.id).expect("it reads"), made);
    let written = fs::read_to_string(node.repository.backup_path(&made.id).join("manifest")).expect("text");
    assert!(!written.contains("\n  \"cover\""), "unknown fields would be refused");
}

#[test]
fn a_flipped_bit_is_found_wherever_it_is_and_costs_one_record_at_most() {
    let (node, [full, _]) = two_backups();
    let (expected, _) = node.read(&full.id);
    let path = &node.files(&full)[0];
    let whole = fs::read(path).expect("readable");
    for at in (0..whole.len()).step_by(9973) {
        let mut changed = whole.clone();
        changed[at] ^= 0x10;
        fs::write(path, &changed).expect("writable");
        let said = node.problems(&full.id);
        assert!(said.contains("shard-000-0000.run is damaged"), "{said}");
        let (left, losses) = node.read(&full.id);
        check_what_is_left(&expected, &left, &losses);
        let lost = (expected.len() - left.len()) as u64;
        assert!(lost <= 1 && lost == losses.records && losses.withheld == 0, "byte {at}: {losses:?}");
        assert_eq!(said.contains(" at byte "), lost == 1, "{said}");
    }
}

#[test]
fn what_a_lost_increment_may_have_replaced_is_not_taken_from_its_parent() {
    let (node, [full, increment]) = two_backups();
    fs::remove_file(&node.files(&increment)[1]).expect("removable");
    assert!(node.problems(&increment.id).contains("is missing"));
    let (left, losses) = node.read(&increment.id);
    check_what_is_left(&node.contents, &left, &losses);
    assert!(!left.contains_key(&key(3)) && !left.contains_key(&key(5)), "the parent has old values of them");
    assert!(
        losses.records == 2 && losses.withheld > 1,
        "what lies between the two may have been in it, too: {losses:?}"
    );
    assert_eq!(
        node.read(&full.id).0.get(&key(3)),
        Some(&(4, vec![3; 5000])),
        "who wants the old value asks for the parent"
    );
}

#[test]
fn a_backup_leaves_out_dropped_keys_even_without_their_removals() {
    let mut node = Node::new();
    node.write([(0, b"dropped".to_vec()), (1, b"in a shard without a mark".to_vec())]);
    let config = StoreConfig { engine: Engine::Sled, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: keyring() };
    let store = RunStore::open(&node.shard(0).join(STORE_DIR), &config);
    store.and_then(|mut store| store.mark_dropped(&["k".to_owned()])).expect("marked");
    node.write([(2, b"of the later keyspace".to_vec())]);
    let made = node.back_up(&[]);
    assert_eq!(node.read(&made.id).0.into_keys().collect::<Vec<_>>(), [key(1), key(2)]);
}

#[test]
fn foreign_files_and_a_missing_parent_are_named_and_half_a_chain_is_not_read() {
    let (node, [full, increment]) = two_backups();
    fs::write(node.repository.backup_path(&full.id).join("notes.txt"), "mine").expect("writable");
    assert!(node.problems(&full.id).contains("notes.txt is foreign"));
    fs::rename(node.repository.backup_path(&full.id), node.repository.path().join("elsewhere")).expect("moved");
    let said = node.problems(&increment.id);
    assert!(said.contains(&full.id) && said.contains("missing"), "{said}");
    let refused = Chain::resolve(&node.repository, &increment.id).expect_err("half a chain");
    assert!(refused.to_string().contains("cannot be used"), "{refused}");
    assert_eq!(node.repository.list().expect("readable").foreign, ["elsewhere"]);
}

#[test]
fn a_listing_names_missing_parents_and_files_and_needs_no_mark() {
    let (node, [full, increment]) = two_backups();
    let problems = |repository: &Repository| -> Vec<Option<String>> {
        repository.list().expect("readable").backups.into_iter().map(|listed| listed.problem).collect()
    };
    for name in ["repository", "repository.copy"] {
        fs::remove_file(node.repository.path().join(name)).expect("it is there");
    }
    let repository = Repository::open(node.repository.medium().clone(), &keyring()).expect("it has backups");
    assert_eq!(problems(&repository), [None, None]);
    fs::remove_file(&node.files(&full)[0]).expect("it is there");
    let expected =
        ["its file shard-000-0000.run is missing", &format!("its parent backup {} cannot be restored", full.id)];
    assert_eq!(problems(&repository), expected.map(|problem| Some(problem.to_owned())));
    repository.remove(&full.id).expect("writable");
    assert_eq!(problems(&repository), [Some(format!("its parent backup {} is missing", full.id))]);
    let repository = Repository::create(repository.medium().clone(), &keyring(), CLUSTER).expect("it is marked again");
    assert_eq!(
        repository.newest("n1", None, &backup_id(u32::MAX.into(), "n1")).expect("readable").map(|listed| listed.id),
        Some(increment.id)
    );
}

#[test]
fn no_increment_rests_on_a_damaged_chain() {
    let (node, [full, increment]) = two_backups();
    let objection =
        || Chain::resolve(&node.repository, &increment.id).and_then(|chain| chain.why_no_increment(3, &|_| Ok(())));
    assert_eq!(objection().expect("readable"), None);
    let path = &node.files(&full)[0];
    let mut bytes = fs::read(path).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).expect("writable");
    assert!(objection().expect("readable").is_some_and(|why| why.contains("is damaged")));
}

#[test]
fn the_verification_of_a_chain_reports_its_progress_and_can_be_cancelled() {
    let (node, [full, increment]) = two_backups();
    let (chain, verified) = (Chain::resolve(&node.repository, &increment.id).expect("a chain"), Cell::new(0));
    let count = |bytes| {
        verified.set(verified.get() + bytes);
        Ok(())
    };
    assert_eq!(chain.why_no_increment(0, &count).expect("readable"), None);
    assert_eq!(verified.get(), full.bytes() + increment.bytes());
    assert!(matches!(chain.why_no_increment(0, &|_| Err(BackupError::Cut)), Err(BackupError::Cut)));
}

#[test]
fn an_increment_that_only_records_a_dropped_range_can_be_cancelled() {
    let (node, [_, increment]) = two_backups();
    let disk = StdDisk::open(node.shard(0).join(STORE_DIR), &keyring()).expect("a disk");
    RunStore::on(disk).expect("a store").drop_ranges(&[TokenRange::ALL])().expect("dropped");
    let chain = Chain::resolve(&node.repository, &increment.id).expect("a chain");
    let partial = node.repository.begin(&backup_id(9_000_000, "n1"), "n1").expect("begun");
    let from = ShardSnapshot::take(0, &node.shard(0), &keyring()).expect("readable");
    let part = ShardPart { upto: node.lsn, after: node.lsn, ..ShardPart::default() };
    let copied = copy_shard(from, part, b"", Some(&chain), &partial, &JobProgress::default(), &true.into());
    assert!(matches!(copied, Err(BackupError::Cut)), "{copied:?}");
}

#[test]
fn a_backup_to_a_bucket_that_fails_at_any_request_is_resumed_and_holds_the_store() {
    let mut resumed = 0;
    for requests in (1..120).step_by(7) {
        let (mut node, bucket) = (Node::new(), Arc::new(MemoryBucket::default()));
        node.repository = Repository::create(Medium::Bucket(bucket.clone()), &keyring(), CLUSTER).expect("empty");
        node.write((0..200).map(|n| (n, vec![1; 1500])));
        node.back_up(&[]);
        // The resumed backup has to copy removals that are older than its unfinished parent, too.
        node.write((0..200).map(|n| (n, vec![2; if n % 5 == 0 { 0 } else { 1500 }])));
        bucket.fail_after_writes(Some(requests));
        let interrupted = node.try_backup(&[]);
        bucket.fail_after_writes(None);
        let newest = node
            .repository
            .newest("n1", None, &backup_id(u32::MAX.into(), "n1"))
            .expect("readable")
            .expect("there is one");
        let is_resumed = newest.usable().is_none();
        assert!(!is_resumed || interrupted.is_err());
        if is_resumed {
            node.made.push(newest.manifest.expect("an unfinished backup has a manifest"));
        }
        node.write([(7, vec![3; 10])]);
        let last = node.back_up(&[]);
        resumed += usize::from(is_resumed && last.records() < 190);
        assert_eq!(node.read(&last.id), (node.contents.clone(), Losses::default()), "after {requests} writes");
        let listing = node.repository.list().expect("readable");
        assert!(listing.partial.is_empty() && listing.backups.iter().all(|listed| listed.problem.is_none()));
        node.made.iter().for_each(|made| assert!(verify_backup(&node.repository, &made.id, &mut |_| ()).is_sound()));
    }
    assert!(2 < resumed, "only {resumed} backups went on from an unfinished one");
}

#[test]
fn no_failed_upload_goes_unnoticed() {
    // One request fails, and the later ones succeed.
    let is_unsound = |request: usize| {
        let (mut node, bucket) = (Node::new(), Arc::new(MemoryBucket::default()));
        node.repository = Repository::create(Medium::Bucket(bucket.clone()), &keyring(), CLUSTER).expect("empty");
        node.write((0..100).map(|n| (n, vec![1; 1500])));
        bucket.fail_one_write(request);
        let made = node.try_backup(&[]);
        made.is_ok_and(|made| !verify_backup(&node.repository, &made.id, &mut |_| ()).is_sound())
    };
    assert!(!(0..30).any(is_unsound));
}

#[test]
fn a_manifest_that_was_changed_or_is_of_another_version_is_refused_by_name() {
    let (node, [full, _]) = two_backups();
    let path = node.repository.backup_path(&full.id).join("manifest");
    let text = fs::read_to_string(&path).expect("text");
    fs::write(&path, text.replace("\"n1\"", "\"n2\"")).expect("writable");
    assert!(node.problems(&full.id).contains("checksum"));
    let (body, _) = text.rsplit_once("crc32c ").expect("it ends with a checksum");
    let body = body.replace("RONDO backup 3", "RONDO backup 4");
    fs::write(&path, format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()))).expect("writable");
    assert!(node.problems(&full.id).contains("format version 4, this program supports 3"));
}

#[test]
fn a_directory_of_something_else_or_of_another_cluster_is_refused_and_left_alone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fs::write(directory.path().join("thesis.txt"), "dear").expect("writable");
    let refused =
        Repository::create(Medium::Directory(directory.path().into()), &keyring(), CLUSTER).expect_err("foreign");
    assert!(refused.to_string().contains("thesis.txt"), "{refused}");
    let refused = Repository::open(Medium::Directory(directory.path().into()), &keyring()).expect_err("foreign");
    assert!(refused.to_string().contains("is not a rondo backup directory"), "{refused}");
    assert_eq!(fs::read_dir(directory.path()).expect("readable").count(), 1);
    let refused = Repository::create(Node::new().repository.medium().clone(), &keyring(), CLUSTER + 1)
        .expect_err("another cluster's");
    assert!(refused.to_string().contains(&format!("belongs to cluster {CLUSTER:032x}")), "{refused}");
}

#[test]
fn a_backup_that_was_interrupted_is_not_listed_and_the_next_one_cleans_up() {
    let (node, _) = two_backups();
    let begin = |at: u64, of: &str| node.repository.begin(&backup_id(at, of), of).expect("there is room");
    let (partial, others, neighbour) = (begin(9_000_000, "n1"), begin(9_000_000, "n2"), begin(9_000_000, "a-n1"));
    fs::write(partial.path().join("shard-000-0000.run"), "half").expect("writable");
    let listing = node.repository.list().expect("readable");
    assert_eq!((listing.backups.len(), listing.partial.len()), (2, 3));
    begin(9_500_000, "n1").discard();
    assert!(!partial.path().exists() && others.path().exists(), "only a node's own leftovers go");
    assert!(neighbour.path().exists(), "whose name ends alike is another node");
}

#[test]
fn what_a_wound_hides_or_nobody_can_read_is_left_out_and_told() {
    let mut node = Node::new();
    node.write((0..10).map(|n| (n, vec![1; 30])));
    let store = node.shard(0).join(STORE_DIR);
    let (token, routed) = key(4);
    let stored = [&token.0.to_be_bytes()[..], &routed].concat();
    let files = fs::read_dir(store).expect("a store").map(|file| file.expect("a file").path());
    for path in files.filter(|path| path.to_string_lossy().contains("/run-")) {
        let mut bytes = fs::read(&path).expect("readable");
        let at = bytes.windows(stored.len()).position(|window| window == stored).expect("the record");
        bytes[at + stored.len()] ^= 1;
        fs::write(path, bytes).expect("writable");
    }
    let ((from, _), cause, what) = (key(1), WoundCause::LogRot, "rot".to_owned());
    let wound = Wound { from, to: from, upto: Lsn(5), keys: Some(1), cause, what, found_at_unix: 7 };
    let manifest = node.back_up(&[wound]);
    assert_eq!(manifest.records(), 8);
    let losses = manifest.losses().join("\n");
    assert!(losses.contains("shard 0: 1 unreadable objects") && losses.contains("rot (log-rot)"), "{losses}");
    assert!(verify_backup(&node.repository, &manifest.id, &mut |_| ()).is_sound(), "the backup is as it was written");
}

/// The objects of a data directory, as nodes find them with this engine.
fn contents_of(directory: &NodeDir, engine: Engine) -> BTreeMap<(Token, Vec<u8>), Vec<u8>> {
    let mut found = BTreeMap::new();
    for shard in 0..directory.identity().shards {
        let options = RecoverOptions {
            shard,
            salt: 1,
            unix_seconds: 7,
            vnode_bits: BITS,
            lacks_nothing: false,
            store: StoreLimits::default(),
            wal: WalLimits { segment_bytes: 64 * 1024, reserve_bytes: 0 },
        };
        let store = StoreConfig { engine, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: keyring() };
        let open = open_shard(&directory.shard_path(shard), &store, options).expect("it opens");
        let wounds = open.recovered.store.wounds();
        assert_eq!(open.recovered.store.hlc_bound(), 44);
        assert!(wounds.iter().any(|wound| wound.cause == WoundCause::NewDirectory), "it lacks what came later");
        let limits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };
        let page = open.sorted.scan(TokenRange::ALL, limits, true).expect("sound");
        let live = page.entries.into_iter().filter(|entry| !wounds.doubt(entry.token, entry.lsn));
        found.extend(live.filter_map(|entry| Some(((entry.token, entry.routed.to_vec()), entry.object?.to_vec()))));
    }
    found
}

#[test]
fn a_data_directory_made_of_a_chain_has_all_of_it_with_any_engine_and_any_number_of_shards() {
    let (node, [_, increment]) = two_backups();
    let chain = Chain::resolve(&node.repository, &increment.id).expect("a chain");
    let mut expected: BTreeMap<_, _> =
        node.contents.iter().map(|(key, (_, object))| (key.clone(), object.clone())).collect();
    for (name, is_damaged) in [("whole", false), ("damaged", true)] {
        if is_damaged {
            fs::remove_file(&node.files(&increment)[1]).expect("removable");
            let (left, losses) = node.read(&increment.id);
            expected.retain(|key, _| left.contains_key(key));
            assert!(losses.withheld > 0);
        }
        let options = NodeDirOptions {
            cluster_id: CLUSTER,
            node_name: "n1".to_owned(),
            shards: SHARDS,
            engine: Engine::Sled,
            vnode_bits: BITS,
            unix_seconds: 7,
            keyring: keyring(),
        };
        let mut directory = NodeDir::open(&node.home.path().join(name), &options).expect("new");
        directory.create_shard_dirs(1, SHARDS).expect("made");
        let losses = place(&chain, &directory, 0xABCD, &mut |_| ()).expect("placed");
        assert_eq!(losses.is_empty(), !is_damaged);
        for engine in Engine::ALL {
            assert_eq!(contents_of(&directory, engine), expected, "{engine}");
        }
        let (limits, wal) = (StoreLimits::default(), WalLimits::default());
        let options = RelayoutOptions { shards: 3, salt: 5, unix_seconds: 8, limits, wal };
        relayout(&mut directory, &options, &|_| ControlFlow::Continue(())).expect("moved");
        assert_eq!(contents_of(&directory, Engine::Lsm), expected);
    }
}

#[test]
fn what_was_deleted_since_the_parent_and_is_forgotten_does_not_come_back_with_it() {
    let mut node = Node::new();
    node.write((0..8).map(|n| (n, vec![1; 100])));
    node.back_up(&[]);
    node.write([(3, Vec::new())]);
    // Compaction merges the small runs, and drops the removal.
    (0..20).for_each(|round| node.write([(100 + round % 4, vec![2; 100])]));
    let second = node.back_up(&[]);
    assert_eq!(node.read(&second.id), (node.contents.clone(), Losses::default()));
}

#[test]
fn filled_keys_are_in_the_next_backup_whether_it_is_full_or_an_increment() {
    let mut node = Node::new();
    node.fill(0..8);
    node.write([(8, b"written".to_vec())]);
    let full = node.back_up(&[]);
    assert_eq!((full.records(), node.read(&full.id).0), (9, node.contents.clone()));
    node.fill(9..12);
    let increment = node.back_up(&[]);
    assert_eq!((increment.records(), node.read(&increment.id).0), (3, node.contents.clone()));
    assert_eq!(node.back_up(&[]).records(), 0);
}

/// Rolls the node back to empty stores, writes `value` to the first `keys` keys, and makes a backup.
fn import(node: &mut Node, keys: u64, value: &str) -> Result<BackupManifest, BackupError> {
    (0..SHARDS).for_each(|shard| drop(fs::remove_dir_all(node.shard(shard))));
    (node.lsn, node.contents) = (0, Contents::new());
    node.write((0..keys).map(|n| (n, value.into())));
    node.try_backup(&[])
}

#[test]
fn an_increment_after_a_rollback_has_the_new_values_of_reused_record_numbers() {
    let mut node = Node::new();
    import(&mut node, 20, "wrong").expect("copied");
    let increment = import(&mut node, 20, "corrected").expect("copied");
    assert_eq!(node.read(&increment.id), (node.contents.clone(), Losses::default()));
    let shorter = import(&mut node, 10, "again").expect_err("the log ends before that of the parent");
    assert!(matches!(&shorter, BackupError::Parent(why) if why.contains("rolled back")), "{shorter}");
}

#[test]
fn a_run_that_vanished_from_the_store_is_a_loss_and_its_keys_are_not_recorded_as_removed() {
    for vanished in 0..3 {
        let mut node = Node::new();
        node.write((0..20).map(|n| (n, vec![1; 20_000])));
        node.back_up(&[]);
        node.write((20..40).map(|n| (n, vec![2; 500])));
        node.write((30..50).map(|n| (n, vec![3; 10])));
        fs::remove_file(&node.runs(0)[vanished]).expect("each checkpoint has left a run");
        let increment = node.back_up(&[]);
        assert!(increment.losses().concat().contains("was missing"), "run {vanished}: {:?}", increment.losses());
        let (left, _) = node.read(&increment.id);
        let wounds = increment.shards[0].wounds.clone();
        check_what_is_left(&node.contents, &left, &Losses { wounds, ..Losses::default() });
        assert!(increment.shards[0].runs.iter().all(|run| run.records <= 15), "only keys from 20 on: {increment:?}");
    }
}

/// A bucket with larger runs that counts its downloads. Large reads wait until four of them are in flight, once.
#[derive(Debug, Default)]
struct DistantBucket {
    objects: Arc<MemoryBucket>,
    /// The bytes that were read, and the number of large reads that must still begin before any returns.
    reads: Mutex<(u64, usize)>,
    begun: Condvar,
    /// How long a large read waits for the others, and whether one has waited in vain.
    patience: Duration,
    is_serial: AtomicBool,
}

impl DistantBucket {
    /// Creates a node with 9 MB of values, whose backups go to such a bucket.
    fn with_node(keyring: &rondo_storage::Keyring, patience: Duration) -> (Node, Arc<DistantBucket>) {
        let (mut node, bucket) = (Node::new(), Arc::new(DistantBucket { patience, ..DistantBucket::default() }));
        node.repository = Repository::create(Medium::Bucket(bucket.clone()), keyring, CLUSTER).expect("empty");
        node.write((0..3000).map(|n| (n, vec![n as u8; 3000])));
        (node, bucket)
    }

    /// Returns the bytes that `work` downloads.
    fn download(&self, at_once: usize, work: impl FnOnce()) -> u64 {
        *self.reads.lock().expect("no panic") = (0, at_once);
        work();
        self.reads.lock().expect("no panic").0
    }
}

impl Bucket for DistantBucket {
    fn url(&self) -> &str {
        self.objects.url()
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<ListedFile>> {
        self.objects.list(prefix)
    }

    fn read(&self, name: &str, range: core::ops::Range<u64>) -> io::Result<(Bytes, u64)> {
        let (bytes, length) = self.objects.read(name, range)?;
        let mut reads = self.reads.lock().expect("no panic");
        reads.0 += bytes.len() as u64;
        if 100_000 < bytes.len() {
            reads.1 = reads.1.saturating_sub(1);
            self.begun.notify_all();
            let waited = self.begun.wait_timeout_while(reads, self.patience, |reads| 0 < reads.1);
            self.is_serial.fetch_or(waited.expect("no panic").1.timed_out(), Ordering::Relaxed);
        }
        Ok((bytes, length))
    }

    fn write(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.objects.write(name, bytes)
    }

    fn begin_upload(self: Arc<Self>, name: &str) -> io::Result<Box<dyn MultipartUpload>> {
        self.objects.clone().begin_upload(name)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.objects.remove(name)
    }

    fn part_and_run_bytes(&self) -> (usize, u64) {
        (self.objects.part_and_run_bytes().0, 3 << 20)
    }
}

#[test]
fn a_bucket_is_read_once_with_several_requests_in_flight_and_an_increment_reads_little() {
    for keyring in [keyring(), rondo_storage::Keyring::of_test()] {
        let (mut node, bucket) = DistantBucket::with_node(&keyring, Duration::from_secs(60));
        let full = node.back_up(&[]);
        node.write((0..3000).step_by(7).map(|n| (n, vec![1; 3000])));
        let for_increment = bucket.download(0, || {
            let chain = Chain::resolve(&node.repository, &full.id).expect("a chain");
            assert_eq!(chain.why_no_increment(0, &|_| Ok(())).expect("readable"), None);
            node.back_up(&[]);
        });
        assert!(for_increment < full.bytes() / 8, "{for_increment} of {}", full.bytes());
        let (last, stored) = (&node.made[1], node.made.iter().map(BackupManifest::bytes).sum::<u64>());
        let read = bucket.download(4, || assert!(node.read(&last.id) == (node.contents.clone(), Losses::default())));
        assert!(read < stored + stored / 8, "{read} of {stored}");
        assert!(!bucket.is_serial.load(Ordering::Relaxed), "each request waits for the one before it");
        assert!(verify_backup(&node.repository, &full.id, &mut |_| ()).is_sound());
    }
}

#[test]
fn a_filled_run_that_vanished_or_was_replaced_is_a_loss_of_the_backup() {
    for is_replaced in [false, true] {
        let mut node = Node::new();
        node.write((0..20).map(|n| (n, vec![1; 20_000])));
        let (path, ((token, routed), object)) = (node.shard(0).join(STORE_DIR), (key(100), Bytes::from("filled")));
        let config =
            StoreConfig { engine: Engine::Sled, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: keyring() };
        let entry = SortedEntry { token, routed: &routed, object: Some(&object), lsn: Lsn(0) };
        let piece =
            Import { placed_at: Some(TokenRange::new(token.0, token.0 + 1)), ..import_of(&table_of([entry], Lsn(0))) };
        RunStore::open(&path, &config).expect("a store").import(piece)().expect("written");
        assert_eq!(node.back_up(&[]).losses(), [""; 0]);
        let runs = node.runs(0);
        fs::remove_file(&runs[1]).expect("the fill has left a run");
        if is_replaced {
            fs::copy(&runs[0], &runs[1]).expect("copied");
        }
        let losses = node.back_up(&[]).losses();
        assert!(losses.concat().contains("was missing"), "replaced: {is_replaced}: {losses:?}");
    }
}
