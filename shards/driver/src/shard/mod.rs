//! The shard: connects the protocol core with the store, the log and the links.
//!
//! A *turn* is one pass of the event loop:
//!
//! - The caller passes in the inputs that are ready: requests, messages of peers, results of the disk, ticks.
//! - The core handles each event and returns effects. `perform_all` performs those that concern memory, and turns the
//!   others into outputs.
//! - An effect can cause another event, such as a load that finds its key in memory. That event waits in `follow_ups`.
//!   `perform_all` repeats until no effect, follow-up or link action is left.
//! - `end_turn` emits the gathered work: device reads, requests to the store thread, a due checkpoint, and the
//!   tasks for the log. The log comes after the reads, because a read that ends at once can cause an append.
//!
//! Doing the I/O of each effect at once would cost one sync for each write. Passing a follow-up to the core at once
//! would reorder effects: its appends could overtake earlier ones that are not performed yet.
//!
//! Invariants:
//!
//! 1. The core receives no event while its effects are being performed. `perform_all` asserts that no new effect
//!    appears meanwhile.
//! 2. Records reach the store in the order of their sequence numbers, without gaps. `ShardStore::append` asserts this.
//! 3. The log's writer and its housekeeper each have at most one task in progress (`begin_log_task`). Records that
//!    arrive meanwhile form the next batch. `next_write` and `end_task` assert this.
//! 4. The core receives `Event::Durable` only for synced records. `send_to_core` asserts that the log has reported
//!    them. The simulator's checkers `acknowledged` and `shown` detect a reply that precedes its sync.
//! 5. After the log is sealed, the core receives only requests, and refuses them. A later write would be lost, and the
//!    next start could assign its dot to another version (checker `dots`). `append` asserts that no record follows.
//! 6. The requests in flight are within their bound after each turn. An idle shard has no request left, and no record
//!    that is not durable (checker `limits`).
//!
//! This folder only routes between the parts of a shard. Each part keeps its fields private, takes what it needs as
//! arguments, and does not know [`Shard`].

mod control;
mod effects;
mod own_copies;
mod partners;
mod peer_messages;
mod peers;
mod reads;
mod reports;
mod self_checks;
mod standby;
mod store_thread;
mod turn;
mod writes;

use rondo_storage::DropMarking;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::{ActorId, Hlc};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::EncodedObject;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::repair::RepairLimits;
use rondo_protocol::ring::{ObjectKey, Token};
use rondo_protocol::shard_core::Boot;
use rondo_protocol::topology::DurableState;
use rondo_protocol::trouble::Troubles;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::{Effects, Event, ShardCore};
use rondo_storage::{ReadResult, Recovered, ShardStore, WoundCause};

use crate::admission::AdmissionControl;
use crate::background::BackgroundShare;
use crate::calls::Calls;
use crate::cluster::control::{Control, Rate};
use crate::cluster::introduction::Introduction;
use crate::cluster::link_delays::LinkDelays;
use crate::cluster::node_status::NodeStatus;
use crate::cluster::peer_links::PeerLinks;
use crate::cluster::quotas::QuotaExchange;
use crate::counters::StoreCounters;
use crate::disk::DiskMonitor;
use crate::disk::device_reads::DeviceReads;
use crate::jobs::Jobs;
use crate::log::tasks::LogState;
use crate::log::write_throttle::WriteThrottle;
use crate::phase::ShardPhase;
use crate::store::bulk::BulkRequests;
use crate::store::cache_checks::CacheChecks;
use crate::store::catalogue::CatalogueJobs;
use crate::store::checkpoint::Checkpoint;
use crate::store::cold_reads::ColdReads;
use crate::store::compression::CompressionSender;
use crate::store::cursors::CursorSaver;
use crate::store::delete_flush::DeleteFlush;

use crate::store::maintenance::Maintenance;
use crate::store::overwrites::Floor;
use crate::store::peer_bounds::BoundSaver;
use crate::store::shortcuts::{Shortcut, ShortcutRecorder};
use crate::store::sibling_keys::SiblingKeys;
use crate::store::thread::StoreThread;
use crate::store::wounds::{losses_of, ranges_of};
use crate::suspected_range::SuspectedRange;

/// All state of one shard, the part of a node that runs on one CPU core. Sockets, threads and files are owned by the
/// caller.
#[derive(Debug)]
pub struct Shard {
    index: ShardIndex,
    introduction: Introduction,
    phase: ShardPhase,
    counters: StoreCounters,

    admission: AdmissionControl,
    /// The requests and messages of peers since [`Shard::take_steps`].
    steps: u64,
    core: ShardCore,
    effects: Effects,
    follow_ups: VecDeque<Event>,
    /// Whether the shard was overloaded, as last reported to the protocol core.
    has_told_overload: bool,

    log: LogState,
    throttle: WriteThrottle,
    disk: DiskMonitor,
    device_reads: DeviceReads,
    background: BackgroundShare,

    store: ShardStore,
    store_thread: StoreThread,
    cold_reads: ColdReads,
    cache_checks: CacheChecks,
    bulk: BulkRequests,
    checkpoint: Checkpoint,
    floor: Floor,

    jobs: Jobs,
    maintenance: Maintenance,
    catalogue: CatalogueJobs,
    compression: CompressionSender,
    cursor_saver: CursorSaver,
    bound_saver: BoundSaver,
    delete_flush: DeleteFlush,
    drop_marking: DropMarking,
    sibling_keys: SiblingKeys,

    peers: PeerLinks,
    link_delays: LinkDelays,
    /// Reusable buffer for the decoded messages of a peer.
    heard: Vec<(Stamp, PeerMessage)>,
    /// The node's control plane; `None` on all shards but the first.
    control: Option<Control>,
    calls: Calls,
    quotas: QuotaExchange,
    request_troubles: Troubles,
    suspected: SuspectedRange,
    rate: Rate,
    status: NodeStatus,

    /// The objects appended to the log, recorded for tests. `None` until [`Shard::watch_appends`] starts the recording.
    appends: Option<Vec<(ObjectKey, EncodedObject)>>,
    shortcuts: ShortcutRecorder,
}

/// The settings and recovered state from which a shard is built.
#[derive(Debug)]
pub struct ShardParts {
    pub index: ShardIndex,
    pub introduction: Introduction,
    pub actor: ActorId,
    pub view: Arc<ClusterView>,
    /// The persisted state of the topology consensus. Only the node's first shard receives it.
    pub durable_state: Option<DurableState>,
    pub recovered: Recovered,
    /// The shard's directory, which is passed to background jobs.
    pub directory: PathBuf,
    pub repair: RepairLimits,
    pub now: Instant,
}

impl Shard {
    pub fn new(parts: ShardParts) -> Shard {
        let ShardParts { index, introduction, actor, view, durable_state, recovered, directory, repair, now } = parts;
        let cursor_saver = CursorSaver::new(&recovered.manifest, now);
        let cursors = cursor_saver.find(&recovered.values);
        let bound_saver = BoundSaver::load(&recovered.values, now);
        let sibling_keys = SiblingKeys::load(&recovered.values);
        let suspected = SuspectedRange::load(&recovered.values);
        let Recovered { store, manifest, .. } = recovered;
        let mut store = store;
        store.check_objects(is_object);
        let (shards, addresses) = (introduction.shards, introduction.addresses.clone());
        let peers = PeerLinks::new(index, shards, Arc::clone(&view), addresses, now);
        let control = Control::of(index, &introduction, &view, durable_state, repair.sweep_interval, now);
        let mut core = ShardCore::new(Boot {
            shard: index,
            shards: introduction.shards,
            actor,
            hlc_bound: Hlc(store.hlc_bound()),
            has_lost_log: store.wounds().iter().any(|wound| wound.cause.is_loss_of_log()),
            recovered: store.last_lsn(),
            salt: recovered.position.salt,
            wounded: ranges_of(store.wounds().iter().filter(|wound| wound.cause != WoundCause::Promises)),
            non_voting: ranges_of(store.wounds().iter().filter(|wound| wound.cause == WoundCause::Promises)),
            cursors,
            repair,
            view,
        });
        core.set_recorded_losses(losses_of(store.wounds()));
        suspected.saved().into_iter().for_each(|tokens| core.resume_suspicion(tokens));
        let has_lost_past = recovered.report.is_fresh || store.wounds().iter().any(partners::explains_earlier_bound);
        core.await_partners(now, &peers.partners(), bound_saver.saved(), has_lost_past);
        if !recovered.report.is_fresh {
            probe::reach(Probe::ShardRestarted);
            core.await_first_contact();
        }
        let mut shard = Shard {
            index,
            admission: AdmissionControl::default(),
            steps: 0,
            core,
            store,
            device_reads: DeviceReads::default(),
            background: BackgroundShare::default(),
            cold_reads: ColdReads::default(),
            cache_checks: CacheChecks::default(),
            bulk: BulkRequests::default(),
            log: LogState::default(),
            throttle: WriteThrottle::default(),
            checkpoint: Checkpoint::new(now),
            floor: Floor::default(),
            compression: CompressionSender::default(),
            disk: DiskMonitor::default(),

            store_thread: StoreThread::default(),
            jobs: Jobs::new(index, &manifest, directory),
            maintenance: Maintenance::default(),
            cursor_saver,
            bound_saver,
            delete_flush: DeleteFlush::default(),
            drop_marking: DropMarking::default(),
            catalogue: CatalogueJobs::default(),
            calls: Calls::new(introduction.life),
            quotas: QuotaExchange::default(),
            request_troubles: Troubles::default(),
            suspected,
            sibling_keys,
            link_delays: LinkDelays::default(),
            introduction,
            status: NodeStatus::default(),
            peers,
            heard: Vec::new(),
            control,
            rate: Rate::default(),
            phase: ShardPhase::Serving,
            counters: StoreCounters::default(),
            has_told_overload: false,
            effects: Effects::new(),
            follow_ups: VecDeque::new(),
            appends: None,
            shortcuts: ShortcutRecorder::default(),
        };
        shard.notify_horizon();
        shard.compression.send(shard.core.view(), &mut shard.store_thread);
        shard
    }

    /// See [`ShardCore::rewind_clock`].
    pub fn rewind_clock(&mut self, now: Now) -> bool {
        self.core.rewind_clock(now)
    }

    pub fn phase(&self) -> ShardPhase {
        self.phase
    }

    pub fn core(&self) -> &ShardCore {
        &self.core
    }

    pub fn store(&self) -> &ShardStore {
        &self.store
    }

    /// Resizes the object cache by one step towards `bytes_max`. Returns true if further steps are needed; see
    /// [`ShardStore::resize_cache`].
    pub fn resize_cache(&mut self, bytes_max: usize) -> bool {
        self.store.resize_cache(bytes_max)
    }

    pub fn counters(&self) -> &StoreCounters {
        &self.counters
    }

    /// The cluster as this shard knows it.
    pub fn view(&self) -> &Arc<ClusterView> {
        self.core.view()
    }
}

/// Methods with which tests check the shard.
impl Shard {
    /// Starts recording appended objects for [`Shard::take_appends`], so that tests can check the shard.
    pub fn watch_appends(&mut self) {
        self.appends.get_or_insert_default();
    }

    /// Returns the objects appended since the last call.
    pub fn take_appends(&mut self) -> Vec<(ObjectKey, EncodedObject)> {
        self.appends.as_mut().map(core::mem::take).unwrap_or_default()
    }

    /// See [`ShardCore::limit_tails`].
    pub fn limit_tails(&mut self, writes: usize) {
        self.core.limit_tails(writes);
    }

    /// Returns the current object stored under `key`. Use it only while no operation is in progress. If the key is not
    /// in memory, calls `sorted` to read it from disk.
    pub fn look_up(
        &mut self,
        key: &ObjectKey,
        sorted: impl Fn(Token, &[u8]) -> Option<Bytes>,
    ) -> Option<EncodedObject> {
        let found = match self.store.lookup(key.token(), key.routed()) {
            Some(ReadResult::Object { object, .. }) => Some(object),
            Some(ReadResult::Absent { .. } | ReadResult::Lost | ReadResult::Unreadable) => None,
            None => sorted(key.token(), key.routed()),
        };
        let object = EncodedObject::decode(found?).ok()?;
        Some(object).filter(|object| !object.purge_at().is_some_and(|purge_at| self.view().is_gone(purge_at)))
    }

    /// Returns the shortcuts since the last call. The first call starts the recording.
    pub fn take_shortcuts(&mut self) -> Vec<Shortcut> {
        let mut shortcuts = self.shortcuts.take();
        shortcuts.extend(self.core.take_counted_covers().into_iter().map(Shortcut::Counted));
        shortcuts.extend(self.core.take_ended_pulls().into_iter().map(Shortcut::Pulled));
        shortcuts
    }

    /// See [`ShardCore::pull_early`].
    pub fn pull_early(&mut self, now: Now, key: &ObjectKey) {
        self.core.pull_early(key, now.instant);
    }
}

/// True if `bytes` are a valid encoded object. The store calls this once for each object.
fn is_object(bytes: &Bytes) -> bool {
    let checked = EncodedObject::check(bytes);
    checked
        .inspect_err(|error| tracing::error!(%error, "an object read from disk is corrupt and cannot be decoded"))
        .is_ok()
}
