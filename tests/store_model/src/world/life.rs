//! The state of one life of the shard, from a start to the end of its process.

use core::sync::atomic::AtomicU64;
use core::time::Duration;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use rondo_storage::catalogue::CataloguedStore;
use rondo_storage::limits::CatalogueLimits;
use rondo_storage::sorted_store::FlushTask;
use rondo_storage::testing::BackupChain;
use rondo_storage::{
    Batch, ColdGet, Compacted, CompressionSettings, DictionaryLimits, DropMarking, Keyring, Lsn, Manifest, PageRead,
    RecoverOptions, Recovered, RunLimits, RunStore, ShardStore, SortedStore, SortedStoreError, StoreAnswer,
    StoreLimits, StoreRequest, StoreWorker, WalHousekeeper, WalLimits, WalWriter, Wound, recover, run_ready,
};

use super::Site;
use super::actors::Housekeeping;
use super::bulk::Bulk;
use super::observer::Sight;
use super::repair::Repair;
use super::restart::Doom;
use crate::disk::ModelDisk;
use crate::model::LARGE;
use crate::play::note;

pub(super) type Merge = Box<dyn FnOnce() -> io::Result<Compacted>>;

const WAL: WalLimits = WalLimits { segment_bytes: 40 << 10, reserve_bytes: 16 << 10 };

pub(super) struct Life {
    pub(super) store: ShardStore,
    pub(super) writer: WalWriter<ModelDisk>,
    pub(super) housekeeper: WalHousekeeper<ModelDisk>,
    pub(super) manifest: Manifest,
    /// A second handle on the runs of `worker`.
    pub(super) runs: RunStore<ModelDisk>,
    pub(super) worker: StoreWorker,
    /// The last record of the last checkpoint whose run the executor has heard of.
    pub(super) written_upto: Lsn,
    /// The horizon that the store thread has set last.
    pub(super) applied_horizon: Arc<AtomicU64>,
    pub(super) repair: Repair,
    pub(super) queues: Queues,
    pub(super) bulk: Bulk,
    pub(super) marking: DropMarking,
    pub(super) doom: Option<Doom>,
    pub(super) sight: Sight,
}

/// The work that is on its way between the actors.
#[derive(Default)]
pub(super) struct Queues {
    /// The store thread's time.
    pub(super) now: Duration,
    pub(super) refused: Option<Batch>,
    /// The log is durable up to here, and the executor does not know yet.
    pub(super) logged: Option<Lsn>,
    pub(super) housekeeping: Option<Housekeeping>,
    pub(super) requests: VecDeque<StoreRequest>,
    pub(super) answers: VecDeque<StoreAnswer>,
    pub(super) flush: Option<FlushTask>,
    pub(super) flushed: Option<Result<(), SortedStoreError>>,
    pub(super) merge: Option<Merge>,
    pub(super) is_merging: bool,
    pub(super) gets: Vec<(ColdGet, PageRead)>,
    pub(super) awaits_filter: bool,
}

impl Life {
    /// Starts the shard. `applied_horizon` is that of the previous life.
    pub(super) fn begin(site: &mut Site, applied_horizon: u64) -> Result<Box<Life>, String> {
        site.lives += 1;
        if site.setup.encrypts_from.is_some_and(|life| life <= site.lives) {
            site.home.device().keyring = Keyring::of_test();
        }
        let runs = site.open_runs(&site.home).map_err(|error| error.to_string())?;
        let mut sorted: Box<dyn SortedStore> = Box::new(runs.handle());
        if site.setup.has_catalogue {
            let limits =
                CatalogueLimits { space_bytes: 1 << 20, tiny_keys_max: 6, sample_max: 4, step_keys: 8, step_names: 4 };
            let keyring = site.home.device().keyring.clone();
            sorted = Box::new(CataloguedStore::open(sorted, Box::new(site.catalogue.clone()), limits, &keyring));
        }
        let recovered = run_ready(recover(&site.home, &mut *sorted, site.recover_options()));
        let Recovered { store, position, manifest, report, .. } = recovered.map_err(|error| error.to_string())?;
        note!("the start replays up to {}, above a checkpoint at {}", store.last_lsn(), manifest.upto);
        report.wounds.iter().for_each(note_wound);
        if core::mem::replace(&mut site.lineage, manifest.lineage) != manifest.lineage {
            site.backups = BackupChain::default();
        }
        sorted.set_compression(site.compression());
        [applied_horizon, site.horizon].into_iter().for_each(|horizon| sorted.set_horizon(horizon));
        sorted.set_full(site.is_full);
        let writer = WalWriter::resume(site.home.clone(), position, WAL);
        Ok(Box::new(Life {
            housekeeper: writer.housekeeper(site.home.clone()),
            writer,
            manifest,
            runs,
            worker: StoreWorker::new(sorted),
            written_upto: store.checkpointed_lsn(),
            applied_horizon: Arc::new(site.horizon.into()),
            repair: Repair::of(store.wounds()),
            store,
            queues: Queues::default(),
            bulk: Bulk::default(),
            marking: DropMarking::default(),
            doom: None,
            sight: Sight::default(),
        }))
    }
}

impl Site {
    pub(super) fn open_runs(&self, home: &ModelDisk) -> io::Result<RunStore<ModelDisk>> {
        let setup = &self.setup;
        let limits = RunLimits {
            piece_bytes: setup.piece_bytes,
            runs_merged: setup.runs_merged,
            stretch_bytes: setup.stretch_bytes,
            dictionaries: DictionaryLimits {
                dictionary_bytes: 200,
                sample_bytes: 300,
                training_interval_bytes: 20_000,
            },
        };
        RunStore::in_shard(home.runs(), home.clone(), limits, setup.index_bytes[self.lives as usize % 2])
    }

    pub(super) fn recover_options(&self) -> RecoverOptions {
        let store = StoreLimits {
            memtable_bytes_max: self.setup.memtable_bytes[self.lives as usize % 2],
            cache_bytes_max: self.setup.cache_bytes,
            log_bytes_max: 1 << 30,
            pending_bytes_max: 1 << 30,
        };
        let (salt, unix_seconds) = (self.lives << 32, self.lives);
        RecoverOptions { salt, unix_seconds, store, wal: WAL, ..RecoverOptions::new(self.setup.vnode_bits) }
    }

    pub(super) fn compression(&self) -> CompressionSettings {
        self.compresses.then(|| (LARGE.as_bytes().to_vec(), 1)).into_iter().collect()
    }
}

pub(super) fn note_wound(Wound { from, to, upto, what, .. }: &Wound) {
    note!("a wound in {:06x}..{:06x} up to {upto}: {what}", from.0 >> 104, to.0 >> 104);
}
