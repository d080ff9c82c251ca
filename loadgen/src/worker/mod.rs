//! The state of one load generator thread: the operations in flight on its connections, and their results.
//!
//! An operation is sent when it is due, and counted when its reply arrives. If it is refused or its connection is lost,
//! it waits and is sent again. It counts as failed once the time for retries is over.
//!
//! ```text
//! due ──► in flight ──answer──► counted
//!            │  ▲
//!   refused, │  │ after a wait
//!   lost     ▼  │
//!          waiting ──too long──► counted as failed
//! ```
//!
//! This module does no I/O. The `sockets` module reads and writes the sockets, and passes in the received bytes and the
//! current time. With `--client`, the `library` module makes the calls and passes in their results.

mod calls;
mod checking;
mod ending;
mod overdue;
mod recent_writes;
mod sending;
mod source;

use core::time::Duration;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use ahash::AHashMap;
use bytes::Bytes;
use rand::rngs::SmallRng;
use rondo_client::Routing;
use rondo_client::routing::Target;
use rondo_client::session::Answer;
use rondo_wire::now::Instant;

use crate::limits::{OUT_BYTES_MAX, TOGETHER_MAX};
use crate::plan::Plan;
use crate::random;
use crate::results::tally::{Kind, NOT_SENT, Tally, UNREACHABLE};
use crate::transport::dialogue::Dialogue;
use crate::transport::routes::Routes;
use crate::workload::pacing::Pacing;
use crate::workload::value::Stamp;
pub(crate) use calls::{Call, CallKind};
use recent_writes::RecentWrites;
use source::OperationSource;

/// The state of one operation, such as a get or a put. It lasts from the scheduled start to the final result, across
/// all retries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operation {
    kind: Kind,
    /// The operation's key index and sequence number. A write stores both in its value's header, for later
    /// verification.
    stamp: Stamp,
    /// The seed of the value that is written.
    content: u64,
    /// When the first attempt was scheduled to be sent, in nanoseconds since the start of the run. Latency is measured
    /// from this time.
    intended: u64,
    /// The deadline for retries, in nanoseconds since the start.
    retry_until: u64,
    /// When the current attempt times out, in nanoseconds since the start.
    overdue_at: u64,
    /// The number of the current attempt, counted from 1.
    attempt: u32,
    /// Whether an earlier attempt of this write ended with an unknown outcome.
    is_suspect: bool,
}

/// The protocol state and output buffer of one connection. A `WorkerSlot` outlives its socket: it is reused when a lost
/// connection is opened again.
#[derive(Debug, Default)]
pub(crate) struct WorkerSlot {
    pub(crate) dialogue: Option<Dialogue<Operation>>,
    /// Bytes that wait to be sent.
    pub(crate) out: Vec<u8>,
}

impl WorkerSlot {
    /// Returns true if this connection has `depth` requests in flight or is disconnected.
    fn is_full(&self, depth: usize) -> bool {
        self.dialogue.as_ref().is_none_or(|dialogue| dialogue.in_flight() >= depth)
    }

    /// Returns the protocol state and the output buffer if this connection can accept another request. For that, the
    /// connection must be open, have fewer than `depth` requests in flight, and have space in its buffer.
    fn with_room(&mut self, depth: usize) -> Option<(&mut Dialogue<Operation>, &mut Vec<u8>)> {
        let dialogue = self.dialogue.as_mut().filter(|dialogue| dialogue.in_flight() < depth)?;
        (self.out.len() <= OUT_BYTES_MAX).then_some((dialogue, &mut self.out))
    }
}

#[derive(Debug)]
pub(crate) struct Worker {
    plan: Arc<Plan>,
    /// The client id for register changes; `None` unless the keyspace holds registers.
    changer: Option<u64>,
    routing: Arc<Routing>,
    routes: Routes,
    targets: Vec<Target>,
    /// The number of connections to each node shard. `slots` holds all connections; those to shard `targets[t]` start
    /// at index `t * slots_per_target`.
    slots_per_target: usize,
    pub(crate) slots: Vec<WorkerSlot>,
    /// The indices of the connections with new output that the thread has not written to the socket yet.
    pub(crate) to_send: Vec<usize>,
    /// The calls of the client library that the thread has not made yet.
    pub(crate) calls: Vec<Call>,
    /// The operations whose calls have not returned, by sequence number.
    called: AHashMap<u64, Operation>,
    /// A round-robin counter that spreads requests over the connections to a shard. Used only at a fixed rate (open
    /// loop).
    next_slot: usize,
    /// For each node shard, the index of the connection that currently gets new requests. It advances when that
    /// connection is full. Used only without a fixed rate (closed loop).
    filled_slots: Vec<usize>,
    pub(crate) source: OperationSource,
    /// The random numbers for arrivals, which a seed repeats.
    arrivals: SmallRng,
    /// The random numbers whose use depends on timing.
    jitter: SmallRng,
    pacing: Option<Pacing>,
    /// Whether backpressure is blocking new requests: too many are in flight, or no connection is open.
    is_held: bool,
    /// When backpressure last stopped blocking new requests, in nanoseconds since the start of the run.
    held_until: u64,
    expiry_at: u64,
    /// Operations waiting for a retry, keyed by retry time and sequence number, each with its last failure.
    retries: BTreeMap<(u64, u64), (Operation, &'static str)>,
    /// For each register with a write in progress, the writes that wait for it. A register refuses the changes of a
    /// client that arrive out of order.
    queued: AHashMap<u64, VecDeque<Operation>>,
    /// The key indices of the batches in progress, by sequence number.
    batches: AHashMap<u64, Vec<u64>>,
    /// The causal context that each read-modify-write operation has read and will send with its write. Keyed by the
    /// operation's sequence number.
    seen: AHashMap<u64, Bytes>,
    /// The number of operations that are in flight or waiting for a retry.
    active: usize,
    begun: usize,
    /// The sequence number of the latest operation.
    sequence: u64,
    is_done: bool,
    /// Whether the time is over, so that nothing is sent or retried.
    is_over: bool,
    /// When an operation last succeeded, in nanoseconds since the start of the run.
    pub(crate) last_done_at: u64,
    last_failed_at: u64,
    /// Whether the measurement period has ended.
    is_past_end: bool,
    /// The start time of the run, on the clock used for the connections' request deadlines.
    clock_at_start: Instant,
    /// The wall clock at the start of the run, in nanoseconds since 1970.
    wall_clock_at_start: u64,
    /// Statistics collected since the last progress report. Counts only operations scheduled within the measurement
    /// period.
    recent: Tally,
    /// Statistics collected since the last progress report. Counts the operations of the warm-up, and those that
    /// `measured` already has.
    recent_beside: Tally,
    /// Cumulative statistics for the current window. Each progress report adds `recent` to them.
    measured: Tally,
    /// `None` unless reads must see the acknowledged writes.
    recent_writes: Option<RecentWrites>,
    pub(crate) record_lines: Vec<u8>,
    /// Reusable buffer for the key of the request being sent, prefixed with its keyspace.
    routed: Vec<u8>,
}

impl Worker {
    pub(crate) fn new(plan: Arc<Plan>, thread: usize, routing: Arc<Routing>) -> Worker {
        let mut targets = Vec::new();
        let routes = Routes::new(&routing, &plan.common, &mut targets);
        let own = plan.part_of_thread(thread);
        // Use the thread index as the client id, so that every run reuses the same ids. A register can track only a few
        // clients for duplicate detection. Reuse is safe because later runs have higher sequence numbers.
        let changer = plan.expectations.has_registers.then_some(thread as u64);
        let source = OperationSource::new(plan.clone(), thread);
        let pacing = plan.run().and_then(|run| {
            Some(Pacing::new(
                run.arrivals,
                run.rate? * source.rate_factor / own.count as f64,
                own.index as usize,
                own.count as usize,
            ))
        });
        let slots_per_target = plan.connections_per_target(targets.len());
        let mut worker = Worker {
            changer,
            routing,
            routes,
            targets,
            slots_per_target,
            slots: Vec::new(),
            to_send: Vec::new(),
            calls: Vec::new(),
            called: AHashMap::new(),
            next_slot: 0,
            filled_slots: Vec::new(),
            source,
            pacing,
            arrivals: random::stream(plan.seed, !own.index),
            jitter: random::stream(!plan.seed, own.index),
            is_held: false,
            held_until: 0,
            expiry_at: 0,
            retries: BTreeMap::new(),
            queued: AHashMap::new(),
            batches: AHashMap::new(),
            seen: AHashMap::new(),
            active: 0,
            begun: 0,
            sequence: 0,
            is_done: false,
            is_over: false,
            last_done_at: 0,
            last_failed_at: 0,
            is_past_end: false,
            clock_at_start: Instant::default(),
            wall_clock_at_start: 0,
            recent: Tally::default(),
            recent_beside: Tally::default(),
            measured: Tally::default(),
            routed: Vec::new(),
            recent_writes: plan.expectations.order.map(RecentWrites::new),
            record_lines: Vec::new(),
            plan,
        };
        worker.add_slots();
        worker
    }

    /// Records the start of the run on the clock that is used for request deadlines.
    pub(crate) fn set_clock_at_start(&mut self, clock: Instant) {
        self.clock_at_start = clock;
    }

    /// Records the start of the run in nanoseconds since 1970.
    pub(crate) fn set_wall_clock_at_start(&mut self, wall_clock: u64) {
        self.wall_clock_at_start = wall_clock;
    }

    /// Allocates connection state for the node shards that were newly added to `targets`.
    fn add_slots(&mut self) {
        self.slots.resize_with(self.targets.len() * self.slots_per_target, WorkerSlot::default);
        self.filled_slots.resize(self.targets.len(), 0);
    }

    /// Returns the node and shard to which the connection at index `slot` leads.
    pub(crate) fn target(&self, slot: usize) -> Target {
        self.targets[slot / self.slots_per_target].clone()
    }

    /// Registers the newly opened connection at index `slot`, with its protocol state `dialogue`. If its handshake
    /// delivered a newer or more complete topology, switches to that topology. This may add connections, which the
    /// caller must open.
    pub(crate) fn opened(&mut self, slot: usize, dialogue: Dialogue<Operation>) {
        if let Some(routing) = dialogue.routing().filter(|routing| routing.is_better_than(&self.routing)) {
            self.routes = Routes::new(routing, &self.plan.common, &mut self.targets);
            self.routing = Arc::new(routing.clone());
            self.add_slots();
        }
        self.slots[slot].dialogue = Some(dialogue);
    }

    /// Handles a lost connection: retries or fails its operations in flight.
    pub(crate) fn closed(&mut self, slot: usize, cause: &io::Error, now: u64) {
        let Some(mut dialogue) = self.slots[slot].dialogue.take() else {
            return self.recent.record_message(UNREACHABLE, &format!("{}: {cause}", self.target(slot).address));
        };
        self.slots[slot].out.clear();
        self.measured.connections_lost += 1;
        self.measured.late_answers += dialogue.late_answers();
        let error = self.connection_lost(slot, cause);
        for operation in dialogue.close() {
            self.failed(operation, &error, now);
        }
    }

    /// Returns the results of the window that ends now.
    pub(crate) fn take_window(&mut self) -> Tally {
        self.count_recent();
        core::mem::take(&mut self.measured)
    }

    /// Returns the results of the last window.
    pub(crate) fn sum_up(&mut self) -> Tally {
        let open = self.slots.iter().filter_map(|slot| slot.dialogue.as_ref());
        self.measured.late_answers += open.map(Dialogue::late_answers).sum::<u64>();
        self.take_window()
    }

    /// True if requests start on a schedule, not in response to replies.
    pub(crate) fn is_open_loop(&self) -> bool {
        self.pacing.is_some()
    }

    /// True as soon as one connection is open. The client library opens its connections on demand.
    pub(crate) fn is_connected(&self) -> bool {
        self.plan.common.client || self.slots.iter().any(|slot| slot.dialogue.is_some())
    }

    /// The number of requests whose scheduled time has passed but that are still unsent. Only requests scheduled before
    /// the end of the measurement period count.
    pub(crate) fn backlog(&self, now: u64) -> u64 {
        let end = self.plan.schedule_end();
        self.pacing.as_ref().map_or(0, |pacing| pacing.backlog(now.min(end.saturating_sub(1))))
    }

    /// Returns true once no more operations will start and all started ones have ended.
    pub(crate) fn is_finished(&self) -> bool {
        self.is_done && self.active == 0
    }

    /// Returns the next time at which a new request or a retry must be sent. While backpressure blocks new requests,
    /// only retries count. New requests then wait for a reply or a connection, not for a timer.
    pub(crate) fn next_due(&self) -> Option<u64> {
        let planned = self.pacing.as_ref().filter(|_| !self.is_done && !self.is_held).map(Pacing::next_due);
        let again = self.retries.first_key_value().map(|((at, _), _)| *at);
        planned.into_iter().chain(again).min()
    }

    /// Returns this thread's results since the previous call, and resets them.
    pub(crate) fn take_recent(&mut self) -> Tally {
        self.count_recent();
        core::mem::take(&mut self.recent_beside)
    }

    fn count_recent(&mut self) {
        let recent = core::mem::take(&mut self.recent);
        self.measured.add(&recent);
        self.recent_beside.add(&recent);
    }

    /// Does the timed work of one event loop iteration: handles attempts that have timed out, and sends the retries and
    /// new operations that are due.
    pub(crate) fn turn(&mut self, now: u64) {
        if self.plan.window().1 <= now && !self.is_past_end {
            self.is_past_end = true;
            self.measured.behind = self.backlog(now);
        }
        self.expire(now);
        while let Some(retry) = self.retries.first_entry().filter(|retry| retry.key().0 <= now || self.is_over) {
            let (mut operation, failure) = retry.remove();
            if self.is_over {
                self.end_failed(operation, failure, now);
                continue;
            }
            if failure == NOT_SENT {
                // The write has waited for its register, and begins only now.
                operation.stamp.sequence = self.next_sequence(now);
            }
            self.send(operation, None, now);
        }
        self.begin_more(None, now);
    }

    /// Processes the bytes received on the connection at index `slot`, then starts further operations. In a closed
    /// loop, the new operations replace the completed ones.
    ///
    /// # Errors
    /// The bytes violate the protocol; the connection must be closed.
    pub(crate) fn receive(&mut self, slot: usize, mut bytes: &[u8], now: u64, clock: Instant) -> io::Result<()> {
        while let Some(dialogue) = &mut self.slots[slot].dialogue {
            if let Some((operation, found)) = dialogue.next_found(&mut bytes)? {
                self.found(slot, operation, &found, now)?;
            } else if let Some(completed) = dialogue.next_completed(&mut bytes, clock)? {
                if let (Dialogue::Redis(session), Answer::Data(Err(error))) = (dialogue, &completed.answer) {
                    self.recent.record_message(error.kind(), &session.last_error);
                }
                self.completed(completed, now);
            } else {
                break;
            }
        }
        // Start no operations before the run has begun; until then, `now` is 0.
        if now != 0 {
            self.begin_more(Some(slot), now);
        }
        Ok(())
    }

    /// Starts new operations until the limit on requests in flight is reached or no connection is open. In an open
    /// loop, only operations whose scheduled time has come are started.
    fn begin_more(&mut self, slot: Option<usize>, now: u64) {
        let end = self.plan.schedule_end();
        let room = self.slots.len() * self.plan.depth();
        let mut together = 0;
        while !self.is_done {
            if self.pacing.as_ref().map_or(now, Pacing::next_due) >= end {
                self.is_done = true;
                return;
            }
            // A closed loop begins its operations without a connection too, so that an outage fails them.
            if self.active >= room || (self.is_open_loop() && !self.is_connected()) {
                self.is_held = true;
                return;
            }
            if core::mem::take(&mut self.is_held) {
                self.held_until = now;
                if self.plan.callers_leave {
                    self.drop_due_before(now);
                    continue;
                }
            }
            let intended = match &mut self.pacing {
                Some(pacing) => pacing.take_due(now, &mut self.arrivals),
                None => Some(now),
            };
            let Some(intended) = intended else { return };
            let Some((kind, key_index)) = self.source.next() else {
                self.is_done = true;
                return;
            };
            if together % TOGETHER_MAX == 0 {
                self.next_slot += 1;
            }
            together += 1;
            self.begin(kind, key_index, intended, slot, now);
        }
    }

    fn begin(&mut self, kind: Kind, key_index: u64, intended: u64, slot: Option<usize>, now: u64) {
        let sequence = self.next_sequence(now);
        self.begun += 1;
        self.active += 1;
        let nanos = &self.plan.nanos;
        let leaves_at = intended + nanos.timeout;
        let operation = Operation {
            kind,
            stamp: Stamp { key_index, sequence },
            content: if kind.writes() { self.source.draw_content() } else { 0 },
            intended,
            retry_until: if self.plan.callers_leave { leaves_at } else { now.saturating_add(nanos.retry_for) },
            overdue_at: 0,
            attempt: 1,
            is_suspect: false,
        };
        if self.is_open_loop() {
            let lag = Duration::from_nanos(now.saturating_sub(intended.max(self.held_until)));
            self.tally_of(&operation).lags.record(lag);
        }
        if matches!(kind, Kind::BatchGet | Kind::BatchPut) {
            let more = (1..self.plan.workload.batch_size).map(|_| self.source.draw_key(kind));
            self.batches.insert(sequence, core::iter::once(key_index).chain(more).collect());
        } else if self.is_queued_by_key(kind) {
            match self.queued.entry(key_index) {
                Entry::Occupied(mut queue) => return queue.get_mut().push_back(operation),
                Entry::Vacant(free) => free.insert(VecDeque::new()),
            };
        }
        self.send(operation, slot, now);
    }

    fn is_queued_by_key(&self, kind: Kind) -> bool {
        self.changer.is_some() && matches!(kind, Kind::Put | Kind::Modify | Kind::Delete)
    }

    /// Derives a sequence number from the wall clock, so that later writes have higher numbers even across runs.
    fn next_sequence(&mut self, now: u64) -> u64 {
        self.sequence = (self.sequence + 1).max(self.wall_clock_at_start + now);
        self.sequence
    }

    /// Refreshes the estimates of the servers' clocks.
    pub(crate) fn read_clocks(&mut self, now: u64) {
        let clock = self.clock_at_start + Duration::from_nanos(now);
        for (number, WorkerSlot { dialogue, out }) in self.slots.iter_mut().enumerate() {
            let Some(dialogue) = dialogue else { continue };
            dialogue.read_clock(clock, out);
            self.to_send.push(number);
        }
    }
}
