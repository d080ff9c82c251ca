//! Recovery: rebuilds a usable store from a shard's files on disk.
//!
//! ```text
//! manifest, wounds ──► select segments ──► each: header, batches, end ──► memtable (or sorted store, if there is too much)
//!                                            └─ damaged ─► keep the good records around it; the others become wounds
//! no damage ──► continue as it is          damage ──► everything into the sorted store, wounds, manifest, bad files set aside
//! ```
//! Recovery reads the manifest and the list of *wounds* (ranges with lost data), and then replays the log segments into
//! the memtable. If the log is damaged, the intact records are written to the sorted store, and the bad files are
//! quarantined.
//!
//! No acknowledged record is lost silently. A torn batch at the end of the log is cut off, but was never acknowledged.
//! Everything else that is missing is recorded as a wound. Recovery is idempotent: after a crash it simply runs again.

mod directory;
mod losses;
mod replay;
mod segments;
mod settle;

pub(crate) use directory::segment_ids;

use crate::catalogue::NamedValues;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::limits::{StoreLimits, WalLimits};
use crate::manifest::Manifest;
use crate::shard_store::ShardStore;
use crate::sorted_store::{PageLimits, ScanPage, SortedStore};
use crate::wal::WalPosition;
use crate::wounds::Wound;
use rondo_protocol::ring::TokenRange;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoverOptions {
    /// The shard that the directory must belong to.
    pub shard: u16,
    /// A salt for the log's checksums; any number that differs between starts (a clock, a random number). See
    /// [`WalPosition::salt`].
    pub salt: u64,
    /// The current time, in seconds since 1970. It is used to name quarantined files and to timestamp data losses.
    pub unix_seconds: u64,
    /// The ring has `2^vnode_bits` virtual nodes.
    pub vnode_bits: u8,
    /// True if no other node can hold data that belongs to this shard. A new, empty directory then counts as complete,
    /// and need not be filled from other replicas.
    pub lacks_nothing: bool,
    pub store: StoreLimits,
    pub wal: WalLimits,
}

impl RecoverOptions {
    /// Options for the only shard of a single-node cluster, with default limits.
    pub fn new(vnode_bits: u8) -> RecoverOptions {
        RecoverOptions {
            shard: 0,
            salt: 7,
            unix_seconds: 1,
            vnode_bits,
            lacks_nothing: true,
            store: StoreLimits::default(),
            wal: WalLimits::default(),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveryReport {
    /// True if the directory was empty, so that the shard is new.
    pub is_fresh: bool,
    pub segments: usize,
    /// The number of log records replayed into the memtable.
    pub records_replayed: u64,
    /// The number of log records skipped because the sorted store already has them.
    pub records_skipped: u64,
    /// The number of log records that recovery wrote to the sorted store instead of leaving them in the memtable. This
    /// happens if the memtable fills up or the log is damaged.
    pub records_checkpointed: u64,
    /// The number of lost log records that were, or may have been, acknowledged. It includes records whose keys were
    /// written again later.
    pub records_lost: u64,
    /// Where the log's torn end was cut off: path, byte offset, reason.
    pub torn_tail: Option<(String, u64, String)>,
    /// The number of log segments removed because they were not needed or had no intact batch.
    pub segments_removed: usize,
    /// The data losses found during this recovery.
    pub wounds: Vec<Wound>,
    /// Files and directories that were set aside: the new path and the reason.
    pub set_aside: Vec<(String, String)>,
    /// Descriptions of the damage that was repaired without losing data.
    pub repaired: Vec<String>,
}

impl RecoveryReport {
    /// True if recovery found that acknowledged data was lost. The node then needs a new incarnation number, even after
    /// a clean stop, so that it never reuses a version ID.
    pub fn has_lost(&self) -> bool {
        self.records_lost > 0 || !self.wounds.is_empty()
    }
}

#[derive(Debug)]
pub struct Recovered {
    pub store: ShardStore,
    /// The position at which the log continues. Pass it to `WalWriter::resume`.
    pub position: WalPosition,
    pub manifest: Manifest,
    pub report: RecoveryReport,
    /// The small metadata values, such as repair progress, saved by [`crate::StoreJob::keep_value`]. A value may be
    /// missing or outdated, but is never corrupt.
    pub values: NamedValues,
}

/// Recovers a shard from its directory `disk` and its sorted store. An empty directory is initialised.
///
/// # Errors
/// [`StorageError::Foreign`] if the directory belongs to another shard or format version. In that case nothing is
/// changed.
pub async fn recover<D: Disk>(
    disk: &D,
    sorted: &mut dyn SortedStore,
    options: RecoverOptions,
) -> Result<Recovered, StorageError> {
    let mut report = RecoveryReport::default();
    let directory = directory::open(disk, sorted, &options, &mut report).await?;
    let manifest = &directory.manifest;
    let mut on_disk = segments::find(disk, &directory, &options, &mut report).await?;
    let mut last_bytes = segments::drop_empty_end(disk, &mut on_disk, manifest, &mut report).await?;
    let one = PageLimits { entries_max: 1, bytes_max: 1 };
    let is_empty = sorted.scan(TokenRange::ALL, one, false)? == ScanPage::default();
    let mut store = ShardStore::new(options.store, options.vnode_bits, manifest.upto, manifest.hlc_bound, is_empty);
    store.add_recorded_wounds(directory.wounds.iter().cloned());
    let mut replay = replay::Replay::new(sorted, store, manifest, report)?;
    replay.begin(&on_disk, manifest);
    for place in 0..on_disk.live.len() {
        let cut = on_disk.live.get(place + 1).map(|next| next.header.first_lsn);
        let bytes = match last_bytes.take_if(|_| cut.is_none()) {
            Some(bytes) => bytes,
            None => segments::read(disk, &mut on_disk.live[place]).await?,
        };
        replay.segment(&mut on_disk.live[place], &bytes, cut);
    }
    replay.close(&on_disk);
    if let Some(error) = replay.failure.take() {
        return Err(error);
    }
    // Count the existing log segments towards the log size that triggers a checkpoint. Skip the last one, whose bytes
    // are counted as they are written.
    let ended = on_disk.live.iter().rev().skip(1);
    replay.store.count_log_files(ended.map(|live| live.header.bytes).sum());
    let awaits_encryption = on_disk.live.iter().any(|live| live.awaits_encryption);
    let mut recovered = settle::settle(disk, replay, directory, on_disk, &options).await?;
    // An unencrypted log ends with the next checkpoint. If there is nothing to write, it can be removed at once.
    if awaits_encryption && !settle::remove_spent_log(disk, &mut recovered).await {
        recovered.store.want_checkpoint();
    }
    if let Some(store) = sorted.catalogue() {
        recovered.values = store.values();
        if recovered.report.has_lost() && !recovered.report.is_fresh {
            store.doubt(&[TokenRange::ALL]);
        }
    }
    Ok(recovered)
}
