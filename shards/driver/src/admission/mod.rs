//! Admission control: a shard starts only the requests that it can finish in time.
//!
//! ```text
//! request ──the limit has room, and nothing waits──────────────────────────► started ──► reply
//!    ╰──► queued ──next in the fair order, and the limit has room──────────►    ▲
//!            ╰──too little time left, or last in a lasting excess──► refused: nothing has happened
//! ```
//! Without a limit, the queue of an overloaded shard forms among its started requests: in the links, the log and the
//! disk. There every request is slow, none can be refused with certainty, and a write that runs out of time ends as
//! unknown. So the queue is kept in front of the work.
//!
//! 1. The cost of the started requests is bounded by a limit that follows their latency (`limit`). That latency includes
//!    every wait for a core or a disk, here and at the replicas.
//! 2. Other requests wait. Their senders get equal shares by cost (`queue`).
//! 3. A sender with a deep pipeline is only slowed down: its connection has a bounded number of requests in progress.
//! 4. Other senders wait for each reply, so only their number grows with the load. If more of their requests wait than
//!    half the limit holds, for longer than [`BURST_TOLERATED`], the excess is refused as it arrives. The last ones in the fair
//!    order are refused, so an expensive request goes before a cheap one.
//! 5. A request that would probably end after its deadline is refused.
//!
//! Invariants:
//!
//! 1. Each request is either started or refused, once, and at its deadline at the latest.
//! 2. The requests of one sender start in their order, except for the renewal of a lock.
//! 3. The cost in progress is zero whenever the core has no request. `Shard::end_turn` asserts this.

mod claim;
mod headroom;
mod limit;
pub mod limits;
mod queue;
mod strain;
#[cfg(test)]
mod tests;

use core::time::Duration;

use rondo_protocol::ClientRequest;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::limits::{OVERLOAD_RETRY_AFTER, REQUEST_TIMEOUT_DEFAULT};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ticket::Origin;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{Action, Condition, DataRequest};

use crate::clients::busy;
use crate::output::{Output, Outputs};
pub(crate) use claim::Claim;
pub use headroom::Headroom;
use limit::AdaptiveLimit;
use limits::{
    ACCEPT_PAUSE_MAX, ACCEPT_PAUSE_MIN, BURST_TOLERATED, CONGESTED_AFTER, CONGESTED_LIMIT_MAX, CROWD_PIPELINES_MIN,
    CROWD_SENDERS_MIN, CROWD_WAIT_MIN, CROWDED_FOR, EXPIRY_INTERVAL, WAITING_MAX,
};
use queue::{FairQueue, Priority};
use strain::Strain;

#[derive(Debug, Default)]
pub(crate) struct AdmissionControl {
    limit: AdaptiveLimit,
    queue: FairQueue,
    excess: Excess,
    /// When a crowd of senders last waited.
    crowded_at: Option<Instant>,
    /// A moving average of the waits of the requests that have started from the queue.
    usual_wait: Duration,
    /// How long the oldest input of a client has waited in its socket.
    unread_for: Duration,
    /// The time with a low limit, less the time with a higher one.
    congestion: Duration,
    ticked_at: Instant,
    expired_at: Instant,
    counters: AdmissionCounters,
    strain: Strain,
}

/// Whether more interactive requests wait than half the limit holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Excess {
    #[default]
    None,
    Tolerated {
        since: Instant,
    },
    Refused {
        latest: Instant,
    },
}

/// Counts of a shard's admission control since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AdmissionCounters {
    /// Requests that have waited for the limit and then started, and the sum of their waits in microseconds.
    pub delayed: u64,
    pub delay_micros: u64,
    /// Requests that were refused because of overload.
    pub reads_shed: u64,
    pub writes_shed: u64,
    /// Turns after which a crowd of senders still waited.
    pub crowded_turns: u64,
}

impl AdmissionCounters {
    pub fn shed(&self) -> u64 {
        self.reads_shed + self.writes_shed
    }
}

impl AdmissionControl {
    /// Starts `request` if it need not wait. After `false`, the caller must pass it to [`AdmissionControl::enqueue`].
    #[inline]
    pub(crate) fn try_start(&mut self, request: &ClientRequest, now: Instant) -> bool {
        let claim = Claim::of(request.origin);
        let may_start = self.queue.is_empty() && self.limit.has_room(claim) && !self.is_too_late(request, now);
        if may_start {
            self.limit.on_start(claim);
        }
        may_start
    }

    /// Queues a request, or refuses it or another one.
    #[cold]
    pub(crate) fn enqueue(&mut self, request: ClientRequest, now: Instant, out: &mut Outputs) {
        if self.is_too_late(&request, now) {
            return self.refuse(&request, overloaded(), now, out);
        }
        if WAITING_MAX <= self.queue.len() {
            return self.refuse(&request, busy(), now, out);
        }
        self.queue.push(priority_of(&request), request, now);
    }

    /// Returns the next waiting request that may start, and counts it as started.
    pub(crate) fn next(&mut self, now: Instant, out: &mut Outputs) -> Option<ClientRequest> {
        while let Some((mut request, since)) = self.queue.pop_first_if(|claim| self.limit.has_room(claim)) {
            if is_untimed(&request) {
                request.arrived = now;
            }
            if self.is_too_late(&request, now) {
                self.refuse(&request, overloaded(), now, out);
                continue;
            }
            self.limit.on_start(Claim::of(request.origin));
            self.usual_wait = (self.usual_wait * 31 + (now - since)) / 32;
            self.counters.delayed += 1;
            self.counters.delay_micros += (now - since).as_micros() as u64;
            return Some(request);
        }
        self.refuse_excess(now, out);
        None
    }

    /// Records the reply to a started request.
    #[inline]
    pub(crate) fn on_reply(&mut self, origin: Origin, reply: &DataReply, timings: RequestTimings, now: Now) {
        self.limit.on_reply(Claim::of(origin), reply, timings, now);
    }

    /// Adapts the limit while no request ends, and refuses the waiting requests that run out of time.
    pub(crate) fn tick(&mut self, now: Now, out: &mut Outputs) {
        self.limit.tick(now);
        let passed = now.instant - core::mem::replace(&mut self.ticked_at, now.instant);
        if self.queue.is_empty() {
            self.usual_wait = self.usual_wait.saturating_sub(passed);
        }
        self.strain.on_tick(passed, self.limit.is_saturated());
        self.congestion = if self.limit.cost_max() <= CONGESTED_LIMIT_MAX {
            (self.congestion + passed).min(2 * CONGESTED_AFTER)
        } else {
            self.congestion.saturating_sub(passed)
        };
        if self.queue.is_empty() || now.instant < self.expired_at + EXPIRY_INTERVAL {
            return;
        }
        self.expired_at = now.instant;
        let soon = now.instant + 2 * EXPIRY_INTERVAL;
        for request in self.queue.remove_if(|request| !is_untimed(request) && deadline_of(request, soon) <= soon) {
            self.refuse(&request, overloaded(), now.instant, out);
        }
    }

    /// See [`Strain::end_second`].
    pub(crate) fn end_second(&mut self, runnable_percent: u8, headroom: f64) {
        self.strain.end_second(self.counters, runnable_percent, headroom);
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.strain.is_overloaded()
    }

    pub(crate) fn limit(&self) -> u32 {
        self.limit.cost_max()
    }

    /// Lifts the limit, for a shard that refuses all further requests itself.
    pub(crate) fn open(&mut self) {
        self.limit.lift();
    }

    /// The least time between two new connections, if a crowd has just waited. They would only add to a queue, but clients
    /// that connect for each request must keep the shard busy.
    pub(crate) fn accept_pause(&self, now: Instant) -> Option<Duration> {
        if self.crowded_at? + CROWDED_FOR <= now {
            return None;
        }
        if self.queue.is_empty() && self.unread_for.is_zero() {
            return Some(Duration::ZERO);
        }
        Some((4 * (self.usual_wait + self.unread_for)).clamp(ACCEPT_PAUSE_MIN, ACCEPT_PAUSE_MAX))
    }

    /// Records the wait of the connections that are not read yet. They are a queue in front of this one.
    pub(crate) fn note_unread(&mut self, wait: Duration, now: Instant) {
        self.unread_for = wait;
        if CROWD_WAIT_MIN <= wait {
            self.crowded_at = Some(now);
            self.counters.crowded_turns += 1;
        }
    }

    pub(crate) fn is_congested(&self) -> bool {
        CONGESTED_AFTER <= self.congestion
    }

    pub(crate) fn has_started_requests(&self) -> bool {
        self.limit.in_progress() != 0
    }

    #[inline]
    pub(crate) fn has_waiting(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn waiting(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn counters(&self) -> AdmissionCounters {
        self.counters
    }

    #[inline]
    fn is_too_late(&self, request: &ClientRequest, now: Instant) -> bool {
        let needed = self.limit.time_needed(is_read(&request.request));
        !needed.is_zero() && deadline_of(request, now) < now + needed
    }

    /// Applies rule 4 to the requests that still wait after a turn.
    fn refuse_excess(&mut self, now: Instant, out: &mut Outputs) {
        let (allowed, senders) = (u64::from(self.limit.cost_max() / 2), self.queue.senders());
        let has_many = CROWD_SENDERS_MIN <= senders && allowed <= 2 * self.queue.len() as u64;
        if has_many || CROWD_PIPELINES_MIN <= senders && CROWD_WAIT_MIN <= self.usual_wait {
            self.crowded_at = Some(now);
            self.counters.crowded_turns += 1;
        }
        let has_excess = allowed < self.queue.interactive_cost() && CROWD_SENDERS_MIN <= senders;
        self.excess = self.excess.after(has_excess, now);
        if !matches!(self.excess, Excess::Refused { .. }) {
            return;
        }
        while allowed < self.queue.interactive_cost()
            && CROWD_SENDERS_MIN <= self.queue.senders()
            && let Some(request) = self.queue.pop_last_interactive()
        {
            self.refuse(&request, overloaded(), now, out);
        }
    }

    fn refuse(&mut self, request: &ClientRequest, reply: DataReply, now: Instant, out: &mut Outputs) {
        if is_read(&request.request) {
            self.counters.reads_shed += 1;
        } else {
            self.counters.writes_shed += 1;
        }
        out.push(Output::Reply { origin: request.origin, reply, timings: RequestTimings::at_once(now) });
    }
}

impl Excess {
    /// The state after a turn that has or has not left an excess.
    fn after(self, has_excess: bool, now: Instant) -> Excess {
        match self {
            Excess::Refused { latest } if now < latest + BURST_TOLERATED => {
                Excess::Refused { latest: if has_excess { now } else { latest } }
            }
            _ if !has_excess => Excess::None,
            Excess::Tolerated { since } if since + BURST_TOLERATED <= now => Excess::Refused { latest: now },
            Excess::Tolerated { .. } => self,
            Excess::None | Excess::Refused { .. } => Excess::Tolerated { since: now },
        }
    }
}

/// The refusal of an overloaded shard.
fn overloaded() -> DataReply {
    DataReply::Refused { refusal: Refusal::Busy, retry_after: Some(OVERLOAD_RETRY_AFTER) }
}

fn priority_of(request: &ClientRequest) -> Priority {
    if is_of_held_lock(&request.request) {
        Priority::Urgent
    } else if Claim::of(request.origin).is_interactive {
        Priority::Interactive
    } else {
        Priority::Bulk
    }
}

/// True for the renewal of a lock, which writes the value that it expects, and for its release.
fn is_of_held_lock(request: &DataRequest) -> bool {
    let DataRequest::Change { change, .. } = request else { return false };
    let Condition::Value(holder) = &change.condition else { return false };
    match &change.action {
        Action::Put(value) => value == holder,
        Action::Delete => true,
        Action::Add(_) => false,
    }
}

/// True for a request of a pipeline without a deadline. Its default timeout begins when it starts.
fn is_untimed(request: &ClientRequest) -> bool {
    !Claim::of(request.origin).is_interactive && request.request.options().deadline.instant(request.arrived).is_none()
}

#[inline]
fn deadline_of(request: &ClientRequest, now: Instant) -> Instant {
    request.request.options().deadline.instant(now).unwrap_or(request.arrived + REQUEST_TIMEOUT_DEFAULT)
}

#[inline]
fn is_read(request: &DataRequest) -> bool {
    matches!(request, DataRequest::Get { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. })
}
