//! The production shard, wrapped in a simulated disk, store and network.
//!
//! This module replaces the node's executors: it performs the driver's outputs, polls the log when a disk operation
//! ends, and steps the store worker when the world schedules it. The shard's external effects are collected in an
//! [`Output`]; the world decides their routing and latency.

mod clients;
mod output;

use core::time::Duration;

use bytes::{Bytes, BytesMut};
use rondo_driver::background::TurnCpu;
use rondo_driver::clients::Clients;
use rondo_driver::{LogDone, LogHousekeeper, LogTask, LogWriter, Outputs, ShardLog, ShardParts};
use rondo_protocol::access::PeerCredentials;
use rondo_protocol::cluster::LinkAction;
use rondo_protocol::cluster::links::{Caller, DialFailure};
use rondo_protocol::node::PeerShard;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange, VNode};
use rondo_protocol::shard_core::ShardCore;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::{PeerHello, encode_envelope};
use rondo_storage::catalogue::MemoryHome;
use rondo_storage::limits::STORE_QUEUE_MAX;
use rondo_storage::sorted_store::FlushTask;
use rondo_storage::{
    CpuBudget, DeviceLimiter, DiskCondition, Limiters, ShardSizes, SortedStore, SortedStoreError, StoreWorker,
    WalLimits, Wound, WoundCause,
};

use crate::catalogue;
use crate::checkers::runs::Content;
use crate::disk::{SimDisk, Work, poll};
use crate::history::Key;
use crate::outbox::PeerOutbox;
use crate::store::SharedStore;
use crate::store_cost::{SlowReads, StoreCost};

pub use output::{LinkCommand, Output};

/// The connection limit of a shard. It exceeds the number of clients.
const CONNECTIONS_MAX: usize = 100;
/// Each run per key beyond [`RUNS_FREE`] delays one MiB of log by this long, which is 1 ms for each KiB.
const WRITE_DELAY_PER_RUN: Duration = Duration::from_secs(1);
const RUNS_FREE: u64 = 3;
/// The bytes that a backup reads between two charges of a shard. They take 4 ms at the lowest spare rate.
const JOB_BYTES: u64 = 128 << 10;

pub struct SimShard {
    /// The shard's node and index.
    pub place: PeerShard,
    pub driver: rondo_driver::Shard,
    pub clients: Clients,
    pub outbox: PeerOutbox,
    writer: LogHalf<LogWriter<SimDisk>>,
    housekeeper: LogHalf<LogHousekeeper<SimDisk>>,
    /// Each shard has a disk of its own here.
    device: DeviceLimiter,
    cpu: CpuBudget,
    pub worker: StoreWorker,
    pub reads: SlowReads,
    /// The CPU time that the budget is charged for a step of repair.
    pub repair_cpu: Duration,
    /// The pending flush task, which a real node runs on another thread.
    task: Option<FlushTask>,
    /// The result of that task, until the worker gets it.
    task_result: Option<Result<(), SortedStoreError>>,
    pub is_compaction_planned: bool,
    /// Whether the store has been overloaded since a checker last reset this flag.
    pub was_overloaded: bool,
    sorted: SharedStore,
    disk: SimDisk,
    outputs: Outputs,
}

/// The writer or the housekeeper of a log. It is moved into `work` while a task runs.
struct LogHalf<T> {
    idle: Option<Box<T>>,
    work: Option<Work<(Box<T>, LogDone)>>,
}

impl<T> LogHalf<T> {
    fn new(half: T) -> LogHalf<T> {
        LogHalf { idle: Some(Box::new(half)), work: None }
    }

    fn begin(&mut self, work: impl FnOnce(Box<T>) -> Work<(Box<T>, LogDone)>) {
        self.work = Some(work(self.idle.take().expect("it has one task at a time")));
    }

    fn poll(&mut self) -> Option<LogDone> {
        let (half, done) = poll(self.work.as_mut()?)?;
        (self.idle, self.work) = (Some(half), None);
        Some(done)
    }
}

impl SimShard {
    /// Creates a shard from its recovered state.
    pub fn new(
        parts: ShardParts,
        disk: SimDisk,
        sorted: SharedStore,
        home: &MemoryHome,
        limits: WalLimits,
    ) -> SimShard {
        let place = PeerShard { node: parts.actor.node, shard: parts.index };
        let (shards, now) = (parts.introduction.shards, parts.now);
        let (writer, housekeeper) = ShardLog::resume(disk.clone(), &parts.recovered, limits).split(disk.clone());
        let mut driver = rondo_driver::Shard::new(parts);
        driver.watch_appends();
        driver.take_shortcuts();
        let mut clients = Clients::new(place.shard, CONNECTIONS_MAX);
        clients.set_layout(driver.view().ring.bits(), shards);
        clients.set_users(driver.view(), now);
        SimShard {
            place,
            driver,
            clients,
            outbox: PeerOutbox::default(),
            writer: LogHalf::new(writer),
            housekeeper: LogHalf::new(housekeeper),
            device: DeviceLimiter::default(),
            cpu: CpuBudget::default(),
            repair_cpu: Duration::ZERO,
            worker: StoreWorker::new(Box::new(catalogue::open(sorted.clone(), home))),
            reads: SlowReads::default(),
            task: None,
            task_result: None,
            is_compaction_planned: false,
            was_overloaded: false,
            sorted,
            disk,
            outputs: Outputs::new(),
        }
    }

    pub fn core(&self) -> &ShardCore {
        self.driver.core()
    }

    /// Whether the shard is in sync, as its node reports to operators and clients.
    pub fn is_in_sync(&self) -> bool {
        let stats = self.core().stats();
        stats.vnodes_wounded == 0 && stats.pairs_behind == stats.pairs_put_off
    }

    /// Whether the shard has a wound in the virtual node of `key`.
    pub fn is_wounded_at(&self, key: &ObjectKey) -> bool {
        let vnode = self.core().view().ring.vnode(key.token());
        self.core().wounded_vnodes().any(|wounded| wounded == vnode)
    }

    /// Whether no request is in flight and the log is idle.
    pub fn is_drained(&self) -> bool {
        self.core().in_flight() == 0 && self.driver.is_log_idle()
    }

    /// The shard's copy of a key, from memory or the store. For the end of a run, when nothing is in progress.
    pub fn copy_of(&mut self, key: &ObjectKey) -> Option<EncodedObject> {
        let sorted = &self.sorted;
        self.driver.look_up(key, |token, routed| sorted.find(token, routed))
    }

    /// The current objects in `tokens`. Unlike [`SimShard::copy_of`], this leaves no trace in the cache.
    pub fn objects(&self, tokens: TokenRange) -> Content {
        let runs = self.sorted.content();
        let stored = runs.range((tokens.first, Bytes::new())..).take_while(|((token, _), _)| *token <= tokens.last);
        let mut objects: Content = stored.map(|(key, stored)| (key.clone(), stored.clone())).collect();
        for (token, routed, stored) in self.driver.store().unflushed(tokens) {
            let key = (token, Bytes::copy_from_slice(&routed));
            match stored {
                Some(stored) => objects.insert(key, stored),
                None => objects.remove(&key),
            };
        }
        objects
    }

    /// The tokens whose data is damaged or lost, and not yet repaired. The shard itself may not know that yet.
    pub fn damaged_tokens(&self) -> Vec<TokenRange> {
        let mut ranges = self.sorted.damaged_tokens();
        ranges.extend(self.driver.store().wounds().iter().map(Wound::tokens));
        ranges
    }

    /// Returns a test for [`SimShard::damaged_tokens`].
    pub fn damage(&self) -> impl Fn(Token) -> bool + use<> {
        let ranges = self.damaged_tokens();
        move |token| ranges.iter().any(|range| range.contains(token))
    }

    /// True if the core repairs a loss in `vnode`.
    pub fn is_wounded(&self, vnode: VNode) -> bool {
        self.core().wounded_vnodes().any(|wounded| wounded == vnode)
    }

    /// Reads these keys as a scrub does, and reports the unreadable ones to the driver as wounds.
    pub fn scrub(&mut self, now: Now, keys: &[ObjectKey], output: &mut Output) {
        let sorted = self.sorted.clone();
        self.turn(now, output, |driver, now, out| {
            let damaged = keys.iter().filter(|key| sorted.get(key.token(), key.routed()).is_err());
            let wounds = damaged.map(|key| Wound {
                from: key.token(),
                to: key.token(),
                upto: driver.store().committed_lsn(),
                keys: Some(1),
                cause: WoundCause::StoreRot,
                what: "rotted".to_owned(),
                found_at_unix: 0,
            });
            let wounds: Vec<Wound> = wounds.collect();
            if !wounds.is_empty() {
                driver.add_wounds(now, wounds, out);
            }
        });
    }

    /// Runs a timer tick, which also reports the free disk space to the driver.
    pub fn tick(&mut self, now: Now, output: &mut Output) {
        let look = self.disk.look();
        self.clients.release_replies();
        self.outbox.delay.expire();
        self.turn(now, output, |driver, now, out| driver.tick(now, look, out));
    }

    /// Accepts a link from a peer, if the peer is admitted. Returns the link's ticket and the handshake reply.
    /// [`SimShard::go_on`] performs the resulting outputs.
    pub fn accept(
        &mut self,
        now: Now,
        hello: PeerHello,
        credentials: &PeerCredentials,
    ) -> Result<(Ticket, Caller), DialFailure> {
        let version = self.driver.judge(&hello, credentials).map_err(|reject| reject.reason)?;
        Ok((self.driver.accept_link(now, (hello.greeting, version)), (self.driver.greeting(now), version)))
    }

    /// Handles a message from a peer.
    pub fn on_message(&mut self, now: Now, link: Ticket, from: PeerShard, bytes: &Bytes, output: &mut Output) {
        let mut said = BytesMut::from(&bytes[..]);
        let heard = self.turn(now, output, |driver, now, out| driver.on_message(now, (link, from), &mut said, out));
        if heard.is_err() || !said.is_empty() {
            output.broken = Some(format!("{from:?} sent what cannot be read: {heard:?}"));
        }
    }

    /// Handles the peer's graceful close of a link. All pending messages for the peer have been sent.
    pub fn on_farewell(&mut self, now: Now, link: Ticket, output: &mut Output) {
        self.turn(now, output, |driver, now, _| driver.link_ended(now, link));
        self.turn(now, output, |driver, now, _| driver.link_closed(now, link));
    }

    /// The time until the store worker's next step. `None` if it waits for a request or for the end of its task.
    pub fn next_store_step(&mut self, now: Now) -> Option<Duration> {
        self.reads.wait(now.instant).or_else(|| self.worker.next_step(since_start(now)))
    }

    /// Runs one step of the store worker, unless it is still reading a page.
    pub fn store_step(&mut self, cost: StoreCost, now: Now, output: &mut Output) {
        if self.reads.wait(now.instant).is_none() {
            self.worker.step(since_start(now));
        }
        self.on_worker_answers(cost, now, output);
    }

    /// Takes the worker's next flush task, if any. Returns true if there was a new one.
    pub fn take_store_task(&mut self) -> bool {
        let task = self.worker.take_task();
        let is_new = task.is_some();
        self.task = task.or(self.task.take());
        is_new
    }

    /// Runs the flush task until the power cut stops it, and discards its result.
    pub fn interrupt_store_task(&mut self) {
        drop(self.task.take().map(|task| task()));
    }

    pub fn run_store_task(&mut self) {
        self.task_result = self.task.take().map(|task| task());
    }

    /// Passes the result of the flush task to the worker.
    pub fn end_store_task(&mut self, now: Now, output: &mut Output) {
        let Some(result) = self.task_result.take() else { return };
        self.worker.task_done(result, since_start(now));
        self.check_catalogue(output);
        self.on_worker_answers(StoreCost::default(), now, output);
    }

    fn check_catalogue(&self, output: &mut Output) {
        let unlisted = catalogue::find_unlisted(self.worker.store(), self.driver.view().sweeps.horizon.time.0);
        output.broken = output.broken.take().or(unlisted);
    }

    fn on_worker_answers(&mut self, cost: StoreCost, now: Now, output: &mut Output) {
        while let Some(answer) = self.worker.take_answer() {
            output.read_time += self.reads.push(answer, cost, now.instant);
        }
        while let Some(answer) = self.reads.take_due(now.instant) {
            self.turn(now, output, |driver, now, out| driver.store_answered(now, answer, out));
        }
    }

    /// Calls the driver and performs the resulting outputs.
    pub fn turn<T>(
        &mut self,
        now: Now,
        output: &mut Output,
        call: impl FnOnce(&mut rondo_driver::Shard, Now, &mut Outputs) -> T,
    ) -> T {
        let outcome = call(&mut self.driver, now, &mut self.outputs);
        self.go_on(now, output);
        outcome
    }

    /// Ends the turn: performs the driver's outputs until no more work can be done immediately.
    pub fn go_on(&mut self, now: Now, output: &mut Output) {
        loop {
            self.was_overloaded |= self.driver.store().is_overloaded();
            self.driver.end_turn(now, &mut self.outputs);
            for effect in core::mem::take(&mut self.outputs) {
                self.perform(now, effect, output);
            }
            // The first poll starts the first disk operation. Only a task without disk I/O completes at once.
            let Some(done) = self.poll_log() else { break };
            self.outbox.delay.expire();
            self.driver.log_done(now, done, &mut self.outputs);
        }
        if self.driver.wants_limiters(now) {
            self.share_limiters(now, output);
        }
        self.outbox.end_turn(self.driver.store().has_pending(), output);
        while let Some(client) = self.clients.next_listed(now.instant) {
            let bytes = Bytes::copy_from_slice(self.clients.outgoing(client));
            self.clients.sent(client, bytes.len(), now.instant);
            output.told.push((client, bytes));
        }
        self.note_appends(output);
        output.shortcuts.extend(self.driver.take_shortcuts());
    }

    fn share_limiters(&mut self, now: Now, output: &mut Output) {
        // A simulation stores too little to reach the spare rate, so a job uses the rate up.
        self.device.charge_spare(JOB_BYTES, since_start(now));
        output.repair_turns += usize::from(self.driver.core().has_repair_work());
        let limiters = Limiters { device: &mut self.device, cpu: &mut self.cpu, now: since_start(now) };
        self.driver.share_limiters(now, TurnCpu { background: self.repair_cpu, available: 1.0 }, limiters);
    }

    fn perform_link(&mut self, now: Now, action: LinkAction) {
        let command = match action {
            LinkAction::Dial { to, address, at } => {
                LinkCommand::Dial(address, Box::new(self.driver.hello(now, to, at)), self.driver.expected_key(to))
            }
            LinkAction::Say { link, epoch, message } => {
                let links = self.driver.links();
                let Some(state) = links.states().find(|state| state.link == Some(link)) else { return };
                let (stamp, clock) = (Stamp::new(epoch, now), links.clock(state.peer.node));
                let mut bytes = Vec::new();
                encode_envelope(links.version(link), stamp, &clock, &message, &mut bytes);
                let may_come_twice = !matches!(message, PeerMessage::Forward { .. });
                LinkCommand::Message { link, bytes: Bytes::from(bytes), message, may_come_twice }
            }
            LinkAction::Drain { link } => LinkCommand::Drain(link),
            LinkAction::Break { link } => LinkCommand::Break(link),
            // The driver has notified the core.
            LinkAction::NotForwarded { .. } | LinkAction::Replaced { .. } | LinkAction::Changed { .. } => return,
        };
        self.outbox.push(command);
    }

    fn perform(&mut self, now: Now, effect: rondo_driver::Output, output: &mut Output) {
        use rondo_driver::Output as Driver;
        match effect {
            Driver::Reply { origin, reply, timings } => output.replies.push((origin, reply, timings)),
            Driver::Changes { origin, outcome } => output.changes.push((origin, outcome)),
            Driver::Standby { origin, outcome } => output.standby.push((origin, *outcome)),
            Driver::KeyInspected { .. } => output.broken = Some("a roll call that nobody asked for".to_owned()),
            Driver::Link(action) => self.perform_link(now, action),
            Driver::Log(task) => self.begin_log(task),
            Driver::Read { id, pages } => output.reads.push((id, pages)),
            Driver::Store(mut request) if self.worker.waiting() < STORE_QUEUE_MAX => {
                self.reads.limit(&mut request);
                self.worker.ask(request);
            }
            Driver::Store(request) => self.driver.take_back(request),
            Driver::Measure => {
                // The check reads the whole store, so a large one has it only after each change.
                if !self.reads.is_large() && self.task_result.is_none() {
                    self.check_catalogue(output);
                }
                let mut store = self.sorted.sizes();
                // Merges take no time here, so the store never asks for a delay by itself.
                store.write_delay_per_mib = WRITE_DELAY_PER_RUN * store.runs_per_key.saturating_sub(RUNS_FREE) as u32;
                self.driver.measured(Some(ShardSizes { store, ..ShardSizes::default() }));
            }
            Driver::Keep(durable_state) => output.keep = Some(durable_state),
            Driver::Adopt(topology) => output.adopted.push(*topology),
            Driver::Decided { .. } => {} // Nothing in the simulation waits for this.
            Driver::Call { .. } | Driver::CallEnded { .. } => {
                output.broken = Some("a call that nobody made".to_owned());
            }
        }
    }

    fn begin_log(&mut self, task: LogTask) {
        match task {
            LogTask::Writer(task) => self.writer.begin(|mut writer| {
                Box::pin(async move {
                    let done = writer.perform(task).await;
                    (writer, done)
                })
            }),
            LogTask::Housekeeping(task) => self.housekeeper.begin(|mut housekeeper| {
                Box::pin(async move {
                    let done = housekeeper.perform(task).await;
                    (housekeeper, done)
                })
            }),
        }
    }

    fn poll_log(&mut self) -> Option<LogDone> {
        self.writer.poll().or_else(|| self.housekeeper.poll())
    }

    /// Adds the appended objects to `output`, and checks that a full disk accepts only tombstones.
    fn note_appends(&mut self, output: &mut Output) {
        let is_full = self.driver.disk_report().condition == DiskCondition::Full;
        for (key, object) in self.driver.take_appends() {
            output.deletes_on_full += u64::from(is_full && object.is_deleted());
            // Siblings may remain next to a tombstone, so only last-write-wins keys can be checked.
            let is_lww = Key::of(&key).is_some_and(|key| key.lww);
            if is_full && is_lww && !object.is_deleted() {
                output.broken = Some(format!("{:?} took a value though its disk was full", self.place));
            }
            output.appended.push((key, object));
        }
    }
}

/// The time as the store worker counts it.
fn since_start(now: Now) -> Duration {
    now.instant - Instant::default()
}
