//! An incremental backup reads in proportion to the changes since its base, and is right after any history.

use crate::backup::Node;
use crate::engines::{GONE_AT_70, all_entries, large};
use crate::support::traced::TracedDisk;
use crate::support::{Dice, stride};
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::backup::Losses;
use rondo_storage::limits::PURGE_LISTS_BYTES_MIN;
use rondo_storage::testing::{BackupChain, import_of, purged_at, table_of};
use rondo_storage::{
    DictionaryLimits, FrozenMemtable, Lsn, RunLimits, RunStore, SortedEntry, SortedStore, Wound, WoundCause,
    write_checkpoint,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

const LIMITS: RunLimits =
    RunLimits { piece_bytes: 8000, runs_merged: 3, stretch_bytes: 300, dictionaries: DictionaryLimits::DEFAULT };
const KEYS: u64 = 200;

/// Records by key, each with its LSN. `None` is a removal.
type Records = BTreeMap<u64, (u64, Option<Bytes>)>;

fn token(key: u64) -> Token {
    Token(u128::from(key) << 110 | u128::from(key.wrapping_mul(0x9E37_79B9_7F4A_7C15)))
}

fn tokens(keys: Range<u64>) -> TokenRange {
    TokenRange::new(u128::from(keys.start) << 110, (u128::from(keys.end) << 110) - 1)
}

fn table<'a>(records: impl Iterator<Item = (&'a u64, &'a (u64, Option<Bytes>))>, upto: u64) -> Arc<FrozenMemtable> {
    let entries = records.map(|(key, (lsn, object))| SortedEntry {
        token: token(*key),
        routed: b"key",
        object: object.as_ref(),
        lsn: Lsn(*lsn),
    });
    table_of(entries, Lsn(upto))
}

/// Limits under which compaction treats all runs of these tests as equally large, and so merges all of them.
fn alike() -> RunLimits {
    RunLimits { piece_bytes: 4 << 30, ..RunLimits::default() }
}

/// A store with its memtable, and a chain of backups.
struct History {
    dice: Dice,
    limits: RunLimits,
    disk: TracedDisk,
    store: RunStore<TracedDisk>,
    memtable: Records,
    lsn: u64,
    /// Counts the steps. Tombstones and expiry times are made of it, and the horizon follows it.
    time: u64,
    horizon: u64,
    copy: TracedDisk,
    chain: BackupChain<TracedDisk>,
    chain_upto: u64,
}

impl History {
    fn new(seed: u64, limits: RunLimits) -> History {
        let (disk, copy, chain, memtable) = <(TracedDisk, _, _, _)>::default();
        let store = RunStore::with_limits(disk.clone(), limits, usize::MAX).expect("opened");
        History {
            dice: Dice(seed),
            limits,
            disk,
            store,
            memtable,
            lsn: 0,
            time: 1,
            horizon: 0,
            copy,
            chain,
            chain_upto: 0,
        }
    }

    /// Starts from `disk`, without the records that were only in the memtable.
    fn start(&mut self, disk: TracedDisk) {
        self.store = RunStore::with_limits(disk.clone(), self.limits, usize::MAX).expect("opened");
        self.store.set_horizon(self.horizon);
        (self.disk, self.memtable, self.lsn) = (disk, Records::new(), self.store.durable_upto().expect("known").0);
    }

    fn write(&mut self, keys: impl IntoIterator<Item = u64>, object: Option<&[u8]>) {
        for key in keys {
            self.lsn += 1;
            self.memtable.insert(key, (self.lsn, object.map(Bytes::copy_from_slice)));
        }
    }

    fn checkpoint(&mut self) {
        if write_checkpoint(&mut self.store, &table(self.memtable.iter(), self.lsn)).is_ok() {
            self.memtable.clear();
        }
    }

    fn files(&self, prefix: &str) -> Vec<String> {
        self.disk.paths().into_iter().filter(|path| path.starts_with(prefix)).collect()
    }

    /// One change of a node that runs without a fault.
    fn usual_step(&mut self) {
        self.time += 1;
        let keys: Vec<u64> = (0..1 + self.dice.roll(25)).map(|_| self.dice.roll(KEYS)).collect();
        match self.dice.roll(16) {
            0..=2 => self.write(keys, Some(&[&b"value"[..], &large(self.time as u8, 60)].concat())),
            3 => self.write(keys, Some(&purged_at(self.time))),
            // A value that expires later, and the removals of a dropped keyspace.
            4 => self.write(keys, Some(&purged_at(self.time + 30))),
            5 => self.write(keys, None),
            6..=9 => self.checkpoint(),
            10 | 11 => {
                self.horizon = self.time;
                self.store.set_horizon(self.horizon);
            }
            // It fails only if a fault was injected.
            _ => drop(self.store.compact()),
        }
    }

    /// One change that bypasses the log, or one fault.
    fn unusual_step(&mut self) {
        let first = self.dice.roll(KEYS);
        let keys = first..first + 1 + self.dice.roll(30);
        match self.dice.roll(10) {
            0 => {
                let filled: Records =
                    keys.map(|key| (key, (0, Some(format!("filled {}", self.time).into())))).collect();
                drop(self.store.import(import_of(&table(filled.iter(), 0)))());
            }
            1 => drop(self.store.drop_ranges(&[tokens(keys)])()),
            2 => {
                self.write(keys, None);
                let deletes = self.memtable.iter().filter(|(_, (_, object))| object.is_none());
                // Version 0.5.0 writes such a run on a full disk.
                drop(self.store.checkpoint(&table(deletes, 0))());
            }
            3 => {
                self.disk.power_off_after(self.dice.roll(30) as usize);
                self.checkpoint();
                drop(self.store.compact());
                let disk = self.disk.after_power_cut(&mut self.dice);
                self.start(disk);
            }
            4 => self.copy = self.disk.copy(),
            5 => self.start(self.copy.copy()),
            6 => self.run_without_journal(),
            7 => {
                let files = ["journal", "purged-", "lsns-", "bookmark-"].map(|prefix| self.files(prefix)).concat();
                let Some(file) = files.get(first as usize % files.len().max(1)) else { return };
                match self.dice.roll(2) {
                    0 => self.disk.lose(file),
                    _ => self
                        .disk
                        .spoil(file, |bytes| bytes.iter_mut().skip(24).step_by(509).for_each(|byte| *byte ^= 1)),
                }
            }
            8 => {
                self.disk.fail(self.dice.roll(20) as usize, std::io::ErrorKind::Other);
                drop(self.store.compact());
                self.start(self.disk.copy());
            }
            _ => self.store.set_full(first.is_multiple_of(2)),
        }
    }

    /// Changes the store as a version does that leaves the journal as it is.
    fn run_without_journal(&mut self) {
        let kept = ["journal", "purged-", "bookmark-"].map(|prefix| self.files(prefix)).concat();
        let kept: Vec<_> = kept.into_iter().map(|path| (self.disk.content(&path), path)).collect();
        kept.iter().for_each(|(_, path)| self.disk.lose(path));
        self.start(self.disk.copy());
        (0..8).for_each(|_| self.usual_step());
        kept.iter().for_each(|(bytes, path)| self.disk.put_file(path, bytes));
        self.start(self.disk.copy());
    }

    /// Makes the next backup, and tells whether a restore yields the store. Objects behind the horizon count as absent.
    fn back_up(&mut self) -> bool {
        let upto = self.store.durable_upto().expect("known").0;
        if std::mem::replace(&mut self.chain_upto, upto) > upto {
            self.chain = BackupChain::default();
        }
        assert!(self.chain.back_up(&self.store, &TracedDisk::default()).expect("copied").is_empty());
        let counts = |(_, object): &(Token, Bytes)| {
            rondo_protocol::object::purge_at(object).is_none_or(|time| self.horizon < time.0)
        };
        let restored = self.chain.objects().expect("readable").into_iter().map(|(key, stored)| (key.0, stored.object));
        let stored = all_entries(&self.store).into_iter().filter_map(|entry| Some((entry.token, entry.object?)));
        restored.filter(counts).eq(stored.filter(counts))
    }
}

/// Runs a history in which `unusual` of 100 steps are unusual. Returns the compared share of each increment, or the
/// step at which the chain differs from the store.
fn run_history(seed: u64, unusual: u64) -> Result<Vec<f64>, u64> {
    let (mut history, mut shares) = (History::new(seed, LIMITS), Vec::new());
    history.back_up();
    for step in 0..300_u64 {
        if history.dice.roll(100) < unusual {
            history.unusual_step()
        } else {
            history.usual_step()
        }
        if history.dice.roll(5 + seed % 4 * 10) == 0 {
            history.back_up().then_some(()).ok_or(step)?;
            shares.push(history.chain.compared_share);
        }
    }
    Ok(shares)
}

#[test]
#[ignore = "second tier: slow"]
fn a_chain_equals_its_store_after_any_history() {
    let mut shares = Vec::new();
    for seed in (0..60).step_by(stride()) {
        shares.extend(run_history(seed, 12).unwrap_or_else(|step| panic!("seed {seed}, step {step}")));
    }
    for (kind, range) in [("nothing", 0.0..1e-9), ("some ranges", 1e-9..0.9), ("everything", 0.9..1.1)] {
        let count = shares.iter().filter(|share| range.contains(*share)).count();
        assert!(shares.len() < 20 * count, "only {count} of {} increments have compared {kind}", shares.len());
    }
}

#[test]
fn writes_deletes_expiry_and_purges_need_no_comparison() {
    for seed in (0..20).step_by(stride()) {
        let shares = run_history(seed, 0).unwrap_or_else(|step| panic!("seed {seed}, step {step}"));
        assert!(!shares.is_empty() && shares.iter().all(|share| *share == 0.0), "seed {seed}: {shares:?}");
    }
}

#[test]
#[cfg(feature = "planted")]
fn a_journal_that_omits_purges_is_caught() {
    use rondo_storage::planted::{StorageBug, plant};
    plant(Some(StorageBug::IncrementMissesPurges));
    let is_caught = (0..20).any(|seed| run_history(seed, 12).is_err());
    plant(None);
    assert!(is_caught);
}

#[test]
fn a_store_keeps_a_journal_only_while_a_backup_can_use_it() {
    let mut history = History::new(1, RunLimits { runs_merged: 3, ..alike() });
    let journal = |history: &History| ["journal", "purged-", "bookmark-"].map(|prefix| history.files(prefix).len());
    let purge = |history: &mut History, keys: Range<u64>| {
        for object in [Some(&b"value"[..]), Some(b"other"), None] {
            history.write(keys.clone(), object);
            history.checkpoint();
        }
        history.store.compact().expect("merged");
    };
    purge(&mut history, 0..10);
    assert_eq!(journal(&history), [0, 0, 0], "no backup was made");
    assert!(history.back_up());
    purge(&mut history, 0..10);
    assert_eq!(journal(&history), [1, 1, 1]);
    assert!(history.back_up());
    history.write(0..10, Some(b"value"));
    history.checkpoint();
    assert!(history.back_up());
    history.write(10..11, Some(b"value"));
    history.checkpoint();
    assert_eq!(journal(&history), [1, 0, 1], "the backups have the purges");
    purge(&mut history, 0..PURGE_LISTS_BYTES_MIN / 50);
    purge(&mut history, 0..1);
    assert_eq!(journal(&history), [0, 0, 0], "more was purged than a comparison reads");
    assert!(history.back_up() && history.chain.compared_share == 1.0);
}

/// A node with a full backup of 60,000 keys. Their indexes take 3 MB in the store, and as much in the backup.
fn backed_up_node() -> Node {
    let mut node = Node::new();
    node.limits = alike();
    node.write((0..60_000).map(|n| (n, vec![7; 50])));
    node.back_up(&[]);
    node
}

/// Makes an increment, checks what it restores, and returns its records and the bytes that it has read.
fn increment(node: &mut Node) -> (u64, u64) {
    let made = node.back_up(&[]);
    assert!(node.read(&made.id) == (node.contents.clone(), Losses::default()));
    (made.records(), node.read_bytes)
}

#[test]
fn an_increment_of_one_key_reads_a_few_pages_also_after_compaction_has_rewritten_the_store() {
    let mut node = backed_up_node();
    node.write([(5, b"new".to_vec())]);
    let (records, read) = increment(&mut node);
    assert!(records == 1 && read < 128 << 10, "{records} records, {read} bytes");

    // The twelfth run makes compaction merge all of them, and purge the tombstone with the value that it has deleted.
    node.horizon = 70;
    node.write([(30_000, GONE_AT_70.to_vec())]);
    node.contents.retain(|_, (_, object)| object != GONE_AT_70);
    let is_rewritten = |round: &u64| {
        node.write([(50_000 + 4 * round, vec![8; 50])]);
        node.runs(0).len() == 1
    };
    let written = (1..20).find(is_rewritten).expect("all runs are merged");
    let (records, read) = increment(&mut node);
    assert!(records == 1 + written && read < 256 << 10, "{records} records, {read} bytes");
}

#[test]
fn an_increment_reads_in_proportion_to_the_keys_that_compaction_has_spread_over_the_store() {
    for keys in [22, 220] {
        let mut node = backed_up_node();
        (0..11).for_each(|round| {
            node.write((round * keys / 11..(round + 1) * keys / 11).map(|n| (n * 271, vec![8; 1000])))
        });
        assert_eq!(node.runs(0).len(), 1, "{:?}", node.runs(0));
        let (records, read) = increment(&mut node);
        assert!(records == keys && read < (128 << 10) + keys * (24 << 10), "{records} records, {read} bytes");
    }
}

#[test]
fn only_the_range_of_a_fill_is_compared() {
    let mut node = backed_up_node();
    node.fill(70_000..70_004);
    let (records, read) = increment(&mut node);
    assert!(records == 4 && read < 512 << 10, "{records} records, {read} bytes");
}

#[test]
fn a_base_without_a_mark_or_with_a_wound_costs_one_comparison() {
    let (cause, what) = (WoundCause::LogRot, "rot".to_owned());
    let wound =
        Wound { from: Token::MIN, to: Token::MAX, upto: Lsn(u64::MAX), keys: None, cause, what, found_at_unix: 7 };
    for wounds in [vec![], vec![wound]] {
        let mut node = backed_up_node();
        node.write([(5, b"new".to_vec()), (6, Vec::new())]);
        // Version 0.4.0 writes no marks.
        node.writes_marks = !wounds.is_empty();
        node.back_up(&wounds);
        node.writes_marks = true;
        let [first, second] = [(); 2].map(|()| increment(&mut node).1);
        assert!(5 << 20 < first && second < 128 << 10, "{first} bytes, then {second}");
    }
}
