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
//!    arrive meanwhile form the next batch. `next_write` and `log_done` assert this.
//! 4. The core receives `Event::Durable` only for synced records. `send_to_core` asserts that the log has reported
//!    them. The simulator's checkers `acknowledged` and `shown` detect a reply that precedes its sync.
//! 5. After the log is sealed, the core receives only requests, and refuses them. A later write would be lost, and the
//!    next start could assign its dot to another version (checker `dots`). `append` asserts that no record follows.
//! 6. The requests in flight are within their bound after each turn. An idle shard has no request left, and no record
//!    that is not durable (checker `limits`).

mod own_copies;
mod peer_messages;
mod reports;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use rondo_protocol::causality::{ActorId, Hlc};
use rondo_protocol::cluster::{LinkAction, Links};
use rondo_protocol::effect::Record;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::event::LoadResult;
use rondo_protocol::node::{PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::EncodedObject;
use rondo_protocol::repair::RepairLimits;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::Boot;
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::topology::{BackupAge, DurableState};
use rondo_protocol::trouble::Troubles;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::SyncState;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::{ClientRequest, Effect, Effects, Event, ShardCore};
use rondo_storage::{DiskHealth, LogRecord, ReadResult, Recovered, Room, ShardStore, WoundCause};

use crate::calls::Calls;
use crate::cluster::control::{Control, Rate};
use crate::cluster::introduction::{Introduction, LINK_LOOK_INTERVAL};
use crate::cluster::link_delays::LinkDelays;
use crate::cluster::quotas::QuotaExchange;
use crate::disk::DiskLook;
use crate::disk::device_reads::DeviceReads;
use crate::disk::device_share::DeviceShare;
use crate::jobs::{Jobs, losses_of, ranges_of};
use crate::limits::IDLE_TICK_INTERVAL;
use crate::log::tasks::LogState;
use crate::log::write_throttle::WriteThrottle;
use crate::output::{Output, Outputs};
use crate::store::bulk::BulkRequests;
use crate::store::catalogue::CatalogueJobs;
use crate::store::checkpoint::Checkpoint;
use crate::store::cold_reads::ColdReads;
use crate::store::cursors::CursorSaver;
use crate::store::delete_flush::DeleteFlush;
use crate::store::maintenance::Maintenance;
use crate::store::overwrites::Floor;
use crate::store::shortcuts::Shortcut;
use crate::store::sibling_keys::SiblingKeys;

/// All state of one shard, the part of a node that runs on one CPU core. Sockets, threads and files are owned by the
/// caller.
#[derive(Debug)]
pub struct Shard {
    pub(crate) index: ShardIndex,
    pub(crate) core: ShardCore,
    pub(crate) store: ShardStore,
    pub(crate) device_reads: DeviceReads,
    pub(crate) device: DeviceShare,
    pub(crate) cold_reads: ColdReads,
    pub(crate) bulk: BulkRequests,
    pub(crate) log: LogState,
    pub(crate) throttle: WriteThrottle,
    pub(crate) checkpoint: Checkpoint,
    pub(crate) floor: Floor,
    /// The epoch of the compression settings that the store has.
    pub(crate) compression_epoch: Arc<AtomicU64>,
    pub(crate) disk: DiskHealth,
    pub(crate) room: Room,
    pub(crate) jobs: Jobs,
    pub(crate) maintenance: Maintenance,
    pub(crate) cursor_saver: CursorSaver,
    pub(crate) delete_flush: DeleteFlush,
    pub(crate) catalogue: CatalogueJobs,
    pub(crate) introduction: Introduction,
    pub(crate) sync: SyncState,
    /// The health problems of all shards of this node, combined.
    pub(crate) node_troubles: Troubles,
    /// The health problems of all other cluster members, combined.
    pub(crate) troubles_of_others: Troubles,
    pub(crate) backup_age: BackupAge,
    pub(crate) links: Links,
    /// Reusable buffer for the decoded messages of a peer.
    pub(crate) heard: Vec<(Stamp, PeerMessage)>,
    pub(crate) links_looked: Instant,
    /// Pending actions on the connections to peers, as decided by [`Links`].
    pub(crate) link_actions: Vec<LinkAction>,
    /// The node's control plane (gossip and topology agreement); `None` on all shards but the first.
    pub(crate) control: Option<Control>,
    pub(crate) calls: Calls,
    pub(crate) quotas: QuotaExchange,
    pub(crate) sibling_keys: SiblingKeys,
    pub(crate) link_delays: LinkDelays,
    pub(crate) rate: Rate,
    pub(crate) phase: ShardPhase,
    pub(crate) counters: StoreCounters,
    /// Whether the shard was overloaded, as last reported to the protocol core.
    has_told_overload: bool,
    effects: Effects,
    pub(crate) follow_ups: VecDeque<Event>,
    /// The objects appended to the log, recorded for tests. `None` until [`Shard::watch_appends`] starts the recording.
    appends: Option<Vec<(ObjectKey, EncodedObject)>>,
    /// `None` until [`Shard::take_shortcuts`] starts the recording.
    pub(crate) shortcuts: Option<Vec<Shortcut>>,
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

/// The life-cycle phase of a shard. A shard only moves to a later phase.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ShardPhase {
    Serving,
    Draining,
    /// The shard makes the remaining records durable, then ends.
    Stopping,
}

/// Counters of a shard's log and store since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreCounters {
    /// Batches made durable.
    pub wal_syncs: u64,
    /// Bytes appended to the log.
    pub wal_bytes: u64,
    /// The number of failed log batch writes. A failed batch is kept and retried.
    pub wal_refusals: u64,
    /// The time for which backpressure has delayed log batches, in microseconds.
    pub writes_delayed_micros: u64,
    /// The number of times that the disk's health state has changed, for example to full or stalled.
    pub disk_changes: u64,
    /// Failures of the sorted store, each followed by an attempt to reopen it.
    pub store_failures: u64,
    /// Reads that the sorted store could not answer.
    pub lookup_failures: u64,
    /// Copies from peers that were taken as later than the object on the disk, without reading it.
    pub blind_overwrites: u64,
    /// Device reads for gets, and the sum of their latencies in microseconds.
    pub timed_reads: u64,
    pub read_micros: u64,
}

impl Shard {
    pub fn new(parts: ShardParts) -> Shard {
        let ShardParts { index, introduction, actor, view, durable_state, recovered, directory, repair, now } = parts;
        let cursor_saver = CursorSaver::new(&recovered.manifest, now);
        let cursors = cursor_saver.find(&recovered.values);
        let sibling_keys = SiblingKeys::load(&recovered.values);
        let Recovered { store, manifest, .. } = recovered;
        let mut store = store;
        store.check_objects(is_object);
        let mut link_actions = Vec::new();
        let (shards, addresses) = (introduction.shards, introduction.addresses.clone());
        let links = Links::new(index, shards, Arc::clone(&view), addresses, now, &mut link_actions);
        let control = Control::of(index, &introduction, &view, durable_state, repair.sweep_interval, now);
        let mut core = ShardCore::new(Boot {
            shard: index,
            shards: introduction.shards,
            actor,
            hlc_bound: Hlc(store.hlc_bound()),
            recovered: store.last_lsn(),
            salt: recovered.position.salt,
            wounded: ranges_of(store.wounds().iter().filter(|wound| wound.cause != WoundCause::Promises)),
            non_voting: ranges_of(store.wounds().iter().filter(|wound| wound.cause == WoundCause::Promises)),
            cursors,
            repair,
            view,
        });
        core.set_recorded_losses(losses_of(store.wounds()));
        let mut shard = Shard {
            index,
            core,
            store,
            device_reads: DeviceReads::default(),
            device: DeviceShare::default(),
            cold_reads: ColdReads::default(),
            bulk: BulkRequests::default(),
            log: LogState::default(),
            throttle: WriteThrottle::default(),
            checkpoint: Checkpoint { finished_at: now, ..Checkpoint::default() },
            floor: Floor::default(),
            compression_epoch: Arc::default(),
            disk: DiskHealth::default(),
            room: Room::default(),
            jobs: Jobs::new(index, &manifest, directory),
            maintenance: Maintenance::default(),
            cursor_saver,
            delete_flush: DeleteFlush::default(),
            catalogue: CatalogueJobs::default(),
            calls: Calls::new(introduction.life),
            quotas: QuotaExchange::default(),
            sibling_keys,
            link_delays: LinkDelays::default(),
            introduction,
            sync: SyncState::default(),
            node_troubles: Troubles::default(),
            troubles_of_others: Troubles::default(),
            backup_age: BackupAge::default(),
            links,
            heard: Vec::new(),
            links_looked: now,
            link_actions,
            control,
            rate: Rate::default(),
            phase: ShardPhase::Serving,
            counters: StoreCounters::default(),
            has_told_overload: false,
            effects: Effects::new(),
            follow_ups: VecDeque::new(),
            appends: None,
            shortcuts: None,
        };
        shard.notify_horizon();
        shard.notify_compression();
        shard
    }

    /// Passes an event to the core and performs the resulting effects.
    pub fn handle(&mut self, now: Now, event: Event, out: &mut Outputs) {
        self.send_to_core(now, event);
        self.perform_all(now, out);
    }

    /// Handles a client request: answers it from memory, or passes it to the core and performs the resulting effects.
    pub fn handle_request(&mut self, now: Now, request: ClientRequest, out: &mut Outputs) {
        if let Some(reply) = self.answer_request(now, &request) {
            let timings = RequestTimings::at_once(now.instant);
            return out.push(Output::Reply { origin: request.origin, reply, timings });
        }
        self.core.request(now, request, &mut self.effects);
        self.perform_all(now, out);
    }

    /// Passes an event to the protocol core.
    ///
    /// Once the log is closed for shutdown, only client requests are passed on, and the core refuses them. All other
    /// events are dropped, because they could cause a write that is never logged. After a restart, that write's unique
    /// version ID could be assigned again.
    fn send_to_core(&mut self, now: Now, event: Event) {
        debug_assert!(
            !matches!(&event, Event::Durable { upto } if self.store.committed_lsn() < *upto),
            "invariant 4: the core receives `Durable` for a record that the log has not synced"
        );
        if !self.log.is_sealing || matches!(event, Event::Request { .. }) {
            self.core.handle(now, event, &mut self.effects);
        }
    }

    /// Passes a peer's message to the protocol core. If the caller has already looked up the message's key, it passes
    /// the result as `known` to save a lookup; see [`ShardCore::on_message`].
    pub(crate) fn send_message_to_core(
        &mut self,
        now: Now,
        from: (PeerShard, Stamp),
        message: PeerMessage,
        known: Option<LoadResult>,
    ) {
        if !self.log.is_sealing {
            self.core.on_message(now, from, message, known, &mut self.effects);
        }
    }

    /// Runs timeouts and periodic work. Call it every few milliseconds or at [`Shard::next_tick`], and call
    /// [`Shard::end_turn`] afterwards.
    pub fn tick(&mut self, now: Now, look: DiskLook, out: &mut Outputs) {
        self.floor.begin(now, self.core.latest_time());
        self.take_look(now, look, out);
        self.wake(now, out);
        self.look_at_links(now, out);
        self.refresh_filter(out);
        self.maintain(now, out);
        self.save_cursors_if_due(now.instant);
        self.save_sibling_keys(now.instant, false);
        self.tick_catalogue(now);
        self.flush_deletes_if_due(now.instant);
    }

    /// Runs the timeouts that are due, without the periodic work of a tick. Call it at [`Shard::next_wake`].
    pub fn wake(&mut self, now: Now, out: &mut Outputs) {
        if !self.log.is_sealing && self.core.next_deadline().is_some_and(|deadline| deadline <= now.instant) {
            self.core.handle_deadline(now, &mut self.effects);
            self.perform_all(now, out);
        }
    }

    /// When a request must be woken next. A hedge is due within milliseconds, so it cannot wait for a tick.
    #[inline]
    pub fn next_wake(&self) -> Option<Instant> {
        self.core.next_wake().filter(|_| !self.log.is_sealing)
    }

    /// When the next [`Shard::tick`] is due if no event comes first.
    pub fn next_tick(&self, now: Now) -> Instant {
        let deadline = self.core.next_deadline().filter(|_| !self.log.is_sealing);
        let writes = self.writes_wait_until(now.instant);
        let links = (!self.links.is_alone()).then_some(self.links_looked + LINK_LOOK_INTERVAL);
        let wanted = deadline.into_iter().chain(self.next_disk_look(now)).chain(writes).chain(links);
        wanted.fold(now.instant + IDLE_TICK_INTERVAL, Instant::min)
    }

    /// Ends an iteration of the event loop. Emits the work collected during the iteration: operations on the log,
    /// requests to the store, and background jobs.
    pub fn end_turn(&mut self, now: Now, out: &mut Outputs) {
        self.perform_all(now, out);
        self.notify_overload(now, out);
        self.begin_gets(now, out);
        self.cold_reads.flush(out);
        self.bulk.flush(self.store.committed_lsn(), out);
        self.relieve_disk(now);
        self.begin_checkpoint_if_due(now, out);
        self.jobs.begin(self.store.wounds(), out);
        self.begin_log_task(now, out);
        self.end_store_thread(out);
    }

    /// Refuses new client requests; those in progress continue.
    pub fn drain(&mut self) {
        self.core.stop();
        self.phase = self.phase.max(ShardPhase::Draining);
    }

    /// Starts the shutdown: the shard makes all records durable and then ends. See [`Shard::ended`].
    pub fn stop(&mut self) {
        self.drain();
        self.save_cursors();
        self.save_sibling_keys(self.links_looked, true);
        self.phase = ShardPhase::Stopping;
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

    /// Starts recording appended objects for [`Shard::take_appends`], so that tests can check the shard.
    pub fn watch_appends(&mut self) {
        self.appends.get_or_insert_default();
    }

    /// See [`ShardCore::limit_tails`].
    pub fn limit_tails(&mut self, writes: usize) {
        self.core.limit_tails(writes);
    }

    /// Returns the objects appended since the last call.
    pub fn take_appends(&mut self) -> Vec<(ObjectKey, EncodedObject)> {
        self.appends.as_mut().map(core::mem::take).unwrap_or_default()
    }

    /// Returns the current object stored under `key`. Use it only while no operation is in progress. If the key is not
    /// in memory, calls `sorted` to read it from disk.
    pub fn look_up(&mut self, key: &ObjectKey, sorted: impl Fn(u128, &[u8]) -> Option<Bytes>) -> Option<EncodedObject> {
        let found = match self.store.lookup(key.token().0, key.routed()) {
            Some(ReadResult::Object { object, .. }) => Some(object),
            Some(ReadResult::Absent { .. } | ReadResult::Lost | ReadResult::Unreadable) => None,
            None => sorted(key.token().0, key.routed()),
        };
        let object = EncodedObject::decode(found?).ok()?;
        Some(object).filter(|object| !object.purge_at().is_some_and(|purge_at| self.view().is_gone(purge_at)))
    }

    /// Tells the protocol core when overload begins or ends. The core refuses writes while the log or a memtable flush
    /// cannot keep up.
    fn notify_overload(&mut self, now: Now, out: &mut Outputs) {
        let is_overloaded = self.store.is_overloaded();
        if is_overloaded != self.has_told_overload {
            self.has_told_overload = is_overloaded;
            self.handle(now, Event::OverloadChanged { is_overloaded }, out);
        }
    }

    /// Performs all actions (effects) that the protocol core has requested. Repeats until they cause no further ones.
    pub(crate) fn perform_all(&mut self, now: Now, out: &mut Outputs) {
        loop {
            let mut effects = core::mem::take(&mut self.effects);
            effects.drain(..).for_each(|effect| self.perform(now, effect, out));
            debug_assert!(self.effects.is_empty(), "invariant 1: the core was called while effects were performed");
            self.effects = effects;
            if let Some(event) = self.follow_ups.pop_front() {
                self.send_to_core(now, event);
            } else if self.link_actions.is_empty() {
                return;
            } else {
                self.perform_links(now, out);
            }
        }
    }

    fn perform(&mut self, now: Now, effect: Effect, out: &mut Outputs) {
        match effect {
            Effect::Reply { origin, reply, timings } => out.push(Output::Reply { origin, reply, timings }),
            Effect::Changes { origin, outcome } => out.push(Output::Changes { origin, outcome }),
            Effect::KeyInspected { origin, outcome } => out.push(Output::KeyInspected { origin, outcome }),
            Effect::Send {
                to,
                message: ref message @ (PeerMessage::ListKeys { ticket, .. } | PeerMessage::WantChanges { ticket, .. }),
                ..
            } if self.links.version_of(to).is_some_and(|version| version < message.since()) => {
                self.follow_ups.push_back(Event::PeerTooOld { ticket, peer: to });
            }
            Effect::Send { to, epoch, message } => {
                self.links.send(to, epoch, message, now.instant, &mut self.link_actions);
            }
            Effect::Load { ticket, key } => self.load(ticket, &key),
            Effect::Scan { ticket, ranges, whole, keyspace } => self.scan(ticket, &ranges, whole, None, keyspace),
            Effect::ScanSince { ticket, ranges, whole, since } => {
                self.scan(ticket, &ranges, whole, Some(since), None);
            }
            Effect::Ingest { objects } => self.ingest(objects),
            Effect::Import { chunks, time_max } => self.import(now, chunks, time_max),
            Effect::DropRanges { ranges, upto } => self.drop_ranges(ranges, upto),
            Effect::Export { ticket, tokens, keyspaces, bytes_max } => {
                self.export(ticket, *tokens, &keyspaces, bytes_max)
            }
            Effect::Healed { votes } => self.forget_wounds(votes),
            Effect::Append { lsn, record } => self.append(lsn, record),
            Effect::Disconnect { peer } => self.links.disconnect(peer, now.instant, &mut self.link_actions),
        }
    }

    /// Performs the pending link actions: passes link state changes to the core, and all other actions to the caller,
    /// which owns the sockets.
    fn perform_links(&mut self, now: Now, out: &mut Outputs) {
        let mut actions = core::mem::take(&mut self.link_actions);
        for action in actions.drain(..) {
            match action {
                LinkAction::Changed { peer, shards, is_up } => {
                    self.send_to_core(now, Event::LinkChanged { peer, shards, is_up });
                }
                action => out.push(Output::Link(action)),
            }
        }
        self.link_actions = actions;
    }

    fn load(&mut self, ticket: Ticket, key: &ObjectKey) {
        let found = self.store.lookup(key.token().0, key.routed());
        match self.load_result_of(key, found) {
            Some(found) => self.follow_ups.push_back(Event::Loaded { ticket, found }),
            None => self.device_reads.ask(ticket, key),
        }
    }

    /// Converts the result of an in-memory lookup to the protocol core's `LoadResult`. Returns `None` if the key must
    /// be read from disk.
    pub(crate) fn load_result_of(&mut self, key: &ObjectKey, found: Option<ReadResult>) -> Option<LoadResult> {
        Some(match found {
            Some(ReadResult::Object { is_doubtful: true, .. } | ReadResult::Absent { is_doubtful: true })
                if self.log.has_unrecorded_loss || self.is_only_copy(key) =>
            {
                self.unreadable()
            }
            Some(ReadResult::Object { object, lsn, .. }) => {
                LoadResult::Object { object: EncodedObject::from_checked(object), lsn }
            }
            Some(ReadResult::Absent { .. }) => LoadResult::Nothing,
            Some(ReadResult::Lost | ReadResult::Unreadable) => self.unreadable(),
            None if self.cold_reads.has_ended => self.unreadable(),
            None => return None,
        })
    }

    fn append(&mut self, lsn: Lsn, record: Record) {
        debug_assert!(!self.log.is_sealing, "invariant 5: the core appends a record after the log is sealed");
        match &record {
            Record::Object { key, object } => {
                self.appends.iter_mut().for_each(|appends| appends.push((key.clone(), object.clone())));
                self.sibling_keys.on_write(key, Some(object), self.core.view());
                let (token, routed, object) = (key.token().0, key.routed(), object.bytes().clone());
                self.store.append(lsn, LogRecord::Object { token, routed, object });
            }
            Record::Removed { key } => {
                self.sibling_keys.on_write(key, None, self.core.view());
                self.store.append(lsn, LogRecord::Removed { token: key.token().0, routed: key.routed() });
            }
            Record::HlcBound(bound) => self.store.append(lsn, LogRecord::HlcBound(bound.0)),
        }
    }
}

/// True if `bytes` are a valid encoded object. The store calls this once for each object.
fn is_object(bytes: &Bytes) -> bool {
    let checked = EncodedObject::check(bytes);
    checked
        .inspect_err(|error| tracing::error!(%error, "an object read from disk is corrupt and cannot be decoded"))
        .is_ok()
}
