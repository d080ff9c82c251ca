//! A varied workload on one shard (a *life*), with a record of which versions must and may be readable after a power
//! cut at any point.

use super::power_cut::{AtPowerCut, Change, contents_of};
use super::traced::{Files, TracedDisk};
use super::{Dice, Seen, Shard, small_options};
use rondo_storage::{MemorySortedStore, StorageError, finish_checkpoint, run_ready, write_checkpoint};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::pin;
use std::task::{Context, Waker};

/// The number of keys in the workload.
pub const KEYS: u64 = 12;

/// The n-th version of a key. Its pattern is 31 bytes long, so that no sector is like its neighbour.
pub fn object(key: u64, version: u64, bytes: usize) -> Vec<u8> {
    let pattern: [u8; 31] = core::array::from_fn(|at| (key * 7 + version * 31 + at as u64) as u8);
    let mut object = version.to_le_bytes().to_vec();
    object.extend_from_slice(&pattern.repeat(bytes / pattern.len() + 1)[..bytes]);
    object
}

/// The version of an object, which is checked byte for byte.
pub fn version(key: u64, found: &[u8]) -> u64 {
    let version = u64::from_le_bytes(found[..8].try_into().expect("eight bytes"));
    assert_eq!(found, object(key, version, found.len() - 8), "key {key} is not as any version of it was");
    version
}

/// The expected state at one position in the trace.
#[derive(Clone, Debug)]
pub struct Mark {
    pub at: usize,
    /// The newest version of each key that was acknowledged.
    pub acknowledged: BTreeMap<u64, u64>,
    /// The highest version written to any key.
    pub issued: u64,
    /// Keys and versions of all removals in the workload.
    pub removed: BTreeSet<(u64, u64)>,
    pub sorted: MemorySortedStore,
}

impl Mark {
    /// The version of the key's newest removal up to `issued`; 0 if there is none.
    pub fn newest_absence(&self, key: u64, issued: u64) -> u64 {
        self.removed.range((key, 0)..=(key, issued)).next_back().map_or(0, |(_, version)| *version)
    }
}

/// A running shard on a traced disk, with the expected state at each point.
pub struct Life {
    pub disk: TracedDisk,
    pub sorted: MemorySortedStore,
    pub marks: Vec<Mark>,
    pub shard: Shard,
    acknowledged: BTreeMap<u64, u64>,
    removed: BTreeSet<(u64, u64)>,
    issued: u64,
    appended: Vec<(u64, u64)>,
}

impl Life {
    pub fn begin() -> Life {
        let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
        let shard = Shard::open(&disk, &mut sorted, small_options()).expect("fresh");
        let mut life = Life {
            disk,
            sorted,
            marks: Vec::new(),
            shard,
            acknowledged: BTreeMap::new(),
            removed: BTreeSet::new(),
            issued: 0,
            appended: Vec::new(),
        };
        let (acknowledged, removed) = Default::default();
        life.marks.push(Mark { at: 0, acknowledged, issued: 0, removed, sorted: MemorySortedStore::new() });
        life.mark();
        life
    }

    pub fn mark(&mut self) {
        let (acknowledged, sorted) = (self.acknowledged.clone(), self.sorted.clone());
        let removed = self.removed.clone();
        self.marks.push(Mark { at: self.disk.trace_len(), acknowledged, issued: self.issued, removed, sorted });
    }

    /// Appends a new version of a key, without writing it.
    pub fn append(&mut self, key: u64, bytes: usize) {
        self.issued += 1;
        self.shard.append(key, object(key, self.issued, bytes));
        self.appended.push((key, self.issued));
    }

    /// Appends the removal of a key, which is a version of it, too.
    pub fn remove(&mut self, key: u64) {
        self.issued += 1;
        self.shard.remove(key);
        self.removed.insert((key, self.issued));
        self.marks.iter_mut().for_each(|mark| mark.removed = self.removed.clone());
        self.appended.push((key, self.issued));
    }

    /// Writes the appended records. A failed batch is retried, up to `tries` attempts in all.
    pub fn commit(&mut self, tries: usize, from_reserve: bool) -> Result<(), StorageError> {
        self.mark();
        while let Some(mut batch) = self.shard.recovered.store.take_batch() {
            for left in (0..tries).rev() {
                let writer = &mut self.shard.writer;
                let written = run_ready(async {
                    if from_reserve { writer.write_from_reserve(batch).await } else { writer.write(batch).await }
                });
                match written {
                    Ok(upto) => {
                        self.shard.recovered.store.committed(upto);
                        break;
                    }
                    Err(failure) if left == 0 => return Err(failure.error),
                    Err(failure) => batch = failure.batch,
                }
            }
        }
        self.acknowledged.extend(self.appended.drain(..));
        self.mark();
        Ok(())
    }

    pub fn put(&mut self, key: u64, bytes: usize) {
        self.append(key, bytes);
        self.commit(4, false).expect("written");
    }

    /// Runs a checkpoint, with up to `tries` attempts for its second half.
    pub fn checkpoint(&mut self, tries: usize) -> Result<(), StorageError> {
        let Some(frozen) = self.shard.recovered.store.freeze() else { return Ok(()) };
        write_checkpoint(&mut self.sorted, &frozen).expect("memory does not fail");
        self.mark();
        for left in (0..tries).rev() {
            let Shard { housekeeper, recovered, .. } = &mut self.shard;
            match run_ready(finish_checkpoint(housekeeper, &mut recovered.manifest, &frozen)) {
                Ok(()) => break,
                Err(error) if left == 0 => return Err(error),
                Err(_) => {}
            }
        }
        self.shard.recovered.store.checkpointed(frozen.last_lsn());
        Ok(())
    }

    /// Runs a checkpoint and prepares the next segment, while the writer writes one batch of `bytes` bytes. Each call of
    /// `is_writers_turn` selects which of the two makes the next change on the disk.
    pub fn checkpoint_beside_put(&mut self, bytes: usize, mut is_writers_turn: impl FnMut() -> bool) {
        let frozen = self.shard.recovered.store.freeze().expect("there are records");
        write_checkpoint(&mut self.sorted, &frozen).expect("memory does not fail");
        self.append(0, bytes);
        self.mark();
        let (disk, Shard { writer, housekeeper, recovered }) = (&self.disk, &mut self.shard);
        let batch = recovered.store.take_batch().expect("one was appended");
        let (mut written, mut is_finished) = (None, false);
        disk.set_yielding(true);
        {
            let mut write = pin!(writer.write(batch));
            let mut finish = pin!(async {
                finish_checkpoint(housekeeper, &mut recovered.manifest, &frozen).await.expect("finished");
                housekeeper.prepare_spare().await.expect("prepared");
            });
            let context = &mut Context::from_waker(Waker::noop());
            while written.is_none() || !is_finished {
                if written.is_some() || !is_finished && !is_writers_turn() {
                    is_finished = finish.as_mut().poll(context).is_ready();
                } else if let std::task::Poll::Ready(upto) = write.as_mut().poll(context) {
                    written = Some((upto.expect("written"), disk.trace_len()));
                }
            }
        }
        disk.set_yielding(false);
        let (upto, at) = written.expect("the loop has waited for it");
        recovered.store.committed(upto);
        recovered.store.checkpointed(frozen.last_lsn());
        self.acknowledged.extend(self.appended.drain(..));
        self.mark();
        self.marks.last_mut().expect("just made").at = at;
    }

    /// Restarts the shard without a power cut.
    pub fn restart(&mut self) {
        self.shard = Shard::open(&self.disk, &mut self.sorted, small_options()).expect("opened");
        assert!(!self.shard.recovered.report.has_lost(), "{:?}", self.shard.recovered.report);
        self.mark();
    }
}

/// A workload with puts, removals, checkpoints, new segments, failures of every kind, a full disk with its reserve, a
/// clean stop and a restart.
pub fn eventful() -> Life {
    let mut life = Life::begin();
    for key in 0..KEYS {
        life.append(key, 300 + 400 * key as usize);
        if key % 3 == 2 {
            life.commit(4, false).expect("written");
        }
    }
    life.checkpoint(3).expect("checkpointed");
    life.remove(1);
    life.remove(10);
    for key in 0..5 {
        life.put(key, 9000);
    }
    life.remove(3);
    life.disk.fail(1, io::ErrorKind::Other); // The sync of the next batch.
    life.put(5, 700);
    life.disk.fail(0, io::ErrorKind::Other); // The write of the next batch.
    life.put(6, 5000);
    life.disk.fail(1, io::ErrorKind::Other);
    life.disk.fail(5, io::ErrorKind::Other); // The sync of a batch, and again in the segment after it.
    life.put(7, 100);
    life.checkpoint(3).expect("checkpointed");
    for _ in 0..5 {
        life.put(8, 7000);
    }
    life.append(9, 17_000);
    life.disk.fail(0, io::ErrorKind::StorageFull); // The creation of the next segment.
    life.append(10, 10);
    life.commit(4, false).expect("written");
    life.append(11, 20_000);
    life.commit(4, false).expect("written");
    life.append(0, 4_000);
    life.disk.fail(0, io::ErrorKind::StorageFull);
    life.commit(4, true).expect("written into the reserve");
    assert!(run_ready(life.shard.writer.refill_reserve()).expect("no trouble"));
    life.checkpoint(3).expect("checkpointed");
    // As on a full disk: free the spare segment first, then half of the reserve.
    assert!(!run_ready(life.shard.writer.give_room(true)).expect("no trouble"));
    assert!(run_ready(life.shard.writer.give_room(true)).expect("no trouble"));
    life.shard.housekeeper.keep_spare(false);
    life.put(1, 50);
    life.remove(9);
    life.commit(4, false).expect("written");
    life.shard.seal().expect("sealed");
    life.restart();
    life.put(2, 60);
    life.put(3, 4000);
    life.remove(2);
    life.commit(4, false).expect("written");
    life.restart();
    life.put(4, 10);
    life
}

/// Reads each key: `None` if it is unreadable, 0 if absent, otherwise its version.
pub fn read_all(shard: &mut Shard, sorted: &MemorySortedStore) -> Vec<Option<u64>> {
    let look = |key: u64| match shard.look(sorted, key) {
        Seen::Object(found) => Some(version(key, &found)),
        Seen::Absent => Some(0),
        Seen::Unreadable => None,
    };
    (0..KEYS).map(look).collect()
}

/// Iterates over the points for a power cut in a trace: before the first change, and after each one.
pub fn power_cuts<'a>(before: &Files, trace: &'a [Change]) -> impl Iterator<Item = (usize, AtPowerCut)> + use<'a> {
    let mut contents = contents_of(before);
    (0..=trace.len()).map(move |at| {
        if let Some(change) = at.checked_sub(1).and_then(|at| trace.get(at)) {
            change.apply(&mut contents);
        }
        (at, AtPowerCut(contents.clone()))
    })
}

/// The sorted store after a power cut: unflushed entries survive at random.
pub fn after_power_cut(sorted: &MemorySortedStore, dice: &mut Dice) -> MemorySortedStore {
    let mut after = sorted.clone();
    let kept = dice.roll(3);
    after.crash(|_| kept == 2 || (kept == 1 && dice.roll(2) == 0));
    after
}
