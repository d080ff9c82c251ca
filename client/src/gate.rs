//! The rate limiter with which a client keeps to its user's quota. It knows no rate: it follows the nodes' refusals.
//!
//! ```text
//! open ──rate refusal──► paused ──the pause ends──► windowed ──no rate refusal for 1.5 s──► open
//!                          ▲                           │
//!                          ╰── rate refusal of a request that was sent after the pause
//! ```
//!
//! Each pause begins a generation. The requests in flight at that time are refused for the same reason, so their
//! refusals start no further pause. The window then grows with the answers, as in TCP's slow start.
//!
//! Invariants:
//!
//! 1. An open gate costs a request a few atomic loads, and no lock.
//! 2. Only the first waiter may pass, and each change that could let it pass wakes it.
//! 3. Each waiter also wakes when the gate is due to open. So a call that is not polled delays the others only so long.
//! 4. The queue has one entry for each frame whose caller is waiting, and no request data.
//! 5. No request passes in the last part of its call's timeout, the *reserve*. In an overload the first waiter is always
//!    the oldest that may pass, so the reserve is all the time that a node gets. It follows from the whole timeout: a
//!    share of the time left would shrink with each refusal, until writes end as unknown.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use rondo_wire::message::reply::Refusal;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::error::Error;
use crate::limits::{GATE_BATCH_ITEMS_MIN, GATE_OPENS_AFTER, GATE_PAUSE_MAX};
use crate::mutex::lock;
use crate::retry::reserve_of;

#[derive(Debug)]
pub(crate) struct Gate {
    /// False for a client that reports each refusal to its caller. Its gate is always open.
    is_enabled: bool,
    /// Twice the generation, plus 1 unless the gate is open. It changes only while `state` is locked.
    phase: AtomicU64,
    state: Mutex<GateState>,
}

/// The rank of a request at the gate. Lower ranks go first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Rank {
    /// The request does not wait.
    Exempt,
    /// The request has had a rate refusal.
    Refused,
    New,
}

/// The permission to send one frame. Its items count as unanswered until it is dropped.
#[derive(Debug)]
pub(crate) struct Pass<'a> {
    gate: &'a Gate,
    generation: u64,
    /// The items that count against the window; 0 if the frame has not waited.
    items: usize,
}

#[derive(Debug)]
struct GateState {
    paused_until: Instant,
    opens_at: Instant,
    /// The delay of the latest rate refusal.
    delay: Duration,
    /// The window, in halves of an item.
    half_window: usize,
    /// The unanswered items of this generation.
    unanswered: usize,
    /// The items that the nodes have admitted since the latest pause began.
    admitted: usize,
    /// By rank and order of arrival.
    waiters: BTreeMap<(Rank, u64), Arc<Notify>>,
    arrivals: u64,
}

/// An entry of the queue, which is removed when this is dropped.
struct QueuedCall<'a> {
    gate: &'a Gate,
    key: (Rank, u64),
}

impl Gate {
    pub(crate) fn new(is_enabled: bool) -> Gate {
        let now = Instant::now();
        let state = GateState {
            paused_until: now,
            opens_at: now,
            delay: Duration::ZERO,
            half_window: 0,
            unanswered: 0,
            admitted: 0,
            waiters: BTreeMap::new(),
            arrivals: 0,
        };
        Gate { is_enabled, phase: AtomicU64::new(0), state: Mutex::new(state) }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.phase().1
    }

    /// How many operations of a batch are worth sending at once. More would be refused and sent again, or would
    /// overdraw the quota and delay the renewals of locks.
    pub(crate) fn batch_items_max(&self) -> usize {
        if self.is_open() { usize::MAX } else { (lock(&self.state).half_window / 2).max(GATE_BATCH_ITEMS_MIN) }
    }

    /// Waits until a frame of `items` may be sent. Otherwise it fails with a rate refusal at `deadline`, the end of
    /// the call's `timeout`.
    pub(crate) async fn enter(
        &self,
        items: usize,
        rank: Rank,
        timeout: Duration,
        deadline: Instant,
    ) -> Result<Pass<'_>, Error> {
        let (generation, is_open) = self.phase();
        if is_open || rank == Rank::Exempt {
            return Ok(Pass { gate: self, generation, items: 0 });
        }
        Box::pin(async move {
            let pass_by = deadline - reserve_of(timeout);
            match timeout_at(pass_by, self.wait(items, rank)).await {
                Ok(pass) if Instant::now() < pass_by => return Ok(pass),
                Ok(_) | Err(_) => {}
            }
            sleep_until(deadline).await;
            Err(self.refusal())
        })
        .await
    }

    /// The error of a request that the gate has held back until its deadline.
    pub(crate) fn refusal(&self) -> Error {
        Error::Refused { refusal: Refusal::Busy, retry_after: Some(lock(&self.state).delay) }
    }

    async fn wait(&self, items: usize, rank: Rank) -> Pass<'_> {
        let woken = Arc::new(Notify::new());
        let call = QueuedCall { gate: self, key: lock(&self.state).enqueue(rank, Arc::clone(&woken)) };
        loop {
            match self.try_pass(call.key, items, Instant::now()) {
                Ok(pass) => return pass,
                Err(check_at) => drop(timeout_at(check_at, woken.notified()).await),
            }
        }
    }

    /// Lets the waiter `key` pass, or returns when it must check again.
    fn try_pass(&self, key: (Rank, u64), items: usize, now: Instant) -> Result<Pass<'_>, Instant> {
        let mut state = lock(&self.state);
        let (generation, _) = self.phase();
        if state.opens_at <= now {
            self.phase.store(2 * generation, Ordering::Relaxed);
            return Ok(Pass { gate: self, generation, items: 0 });
        }
        let is_first = state.waiters.keys().next() == Some(&key);
        if is_first && now < state.paused_until {
            return Err(state.paused_until);
        }
        if !is_first || state.half_window <= 2 * state.unanswered {
            return Err(state.opens_at);
        }
        state.unanswered += items;
        Ok(Pass { gate: self, generation, items })
    }

    /// The generation, and whether the gate is open.
    fn phase(&self) -> (u64, bool) {
        let phase = self.phase.load(Ordering::Relaxed);
        (phase / 2, phase.is_multiple_of(2))
    }
}

impl Pass<'_> {
    /// Reports the node's answers to the items: the error of each, or `None`. A lost request has no answers.
    pub(crate) fn answered<'a>(self, answers: impl IntoIterator<Item = Option<&'a Error>>) {
        let (mut admitted, mut delay) = (0, None);
        for asked in answers.into_iter().map(|error| error.and_then(Error::rate_delay)) {
            admitted += usize::from(asked.is_none());
            delay = delay.max(asked);
        }
        if self.gate.is_enabled && (delay.is_some() || !self.gate.is_open()) {
            self.record(admitted, delay, Instant::now());
        }
    }

    fn record(self, admitted: usize, delay: Option<Duration>, now: Instant) {
        let mut state = lock(&self.gate.state);
        let (generation, is_open) = self.gate.phase();
        state.admitted = if is_open { 0 } else { state.admitted } + admitted;
        state.half_window += admitted;
        if let Some(delay) = delay {
            (state.delay, state.opens_at) = (delay, now + GATE_OPENS_AFTER);
            if is_open || generation == self.generation {
                state.paused_until = now + delay.min(GATE_PAUSE_MAX);
                (state.half_window, state.admitted, state.unanswered) = (2 * (state.admitted / 4).max(1), 0, 0);
                self.gate.phase.store(2 * (generation + 1) + 1, Ordering::Relaxed);
            }
        }
        state.wake_first();
    }
}

impl Drop for Pass<'_> {
    fn drop(&mut self) {
        if self.items == 0 {
            return;
        }
        let mut state = lock(&self.gate.state);
        if self.generation == self.gate.phase().0 {
            state.unanswered -= self.items;
            state.wake_first();
        }
    }
}

impl GateState {
    fn enqueue(&mut self, rank: Rank, woken: Arc<Notify>) -> (Rank, u64) {
        self.arrivals += 1;
        self.waiters.insert((rank, self.arrivals), woken);
        (rank, self.arrivals)
    }

    fn wake_first(&self) {
        if let Some(first) = self.waiters.values().next() {
            first.notify_one();
        }
    }
}

impl Drop for QueuedCall<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.gate.state);
        state.waiters.remove(&self.key);
        state.wake_first();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Option<Duration> = Some(millis(50));

    const fn millis(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn queue(gate: &Gate, rank: Rank) -> QueuedCall<'_> {
        QueuedCall { gate, key: lock(&gate.state).enqueue(rank, Arc::default()) }
    }

    fn pass(gate: &Gate, items: usize, now: Instant) -> Result<Pass<'_>, Instant> {
        gate.try_pass(queue(gate, Rank::New).key, items, now)
    }

    /// Passes single items until the window is full.
    fn fill(gate: &Gate, now: Instant) -> Vec<Pass<'_>> {
        core::iter::from_fn(|| pass(gate, 1, now).ok()).collect()
    }

    /// Returns a gate whose first pause ends at the returned time.
    fn paused() -> (Gate, Instant) {
        let (gate, now) = (Gate::new(true), Instant::now());
        pass(&gate, 1, now).expect("it is open").record(0, DELAY, now);
        (gate, now + millis(50))
    }

    #[test]
    fn only_a_refusal_of_the_current_generation_starts_a_pause() {
        let (gate, now) = (Gate::new(true), Instant::now());
        let [first, second] = [1, 1].map(|items| pass(&gate, items, now).expect("it is open"));
        first.record(0, Some(millis(1000)), now);
        second.record(0, DELAY, now + millis(90));
        assert_eq!(pass(&gate, 1, now + millis(99)).err(), Some(now + GATE_PAUSE_MAX));
        pass(&gate, 1, now + millis(100)).expect("the pause is over").record(0, DELAY, now + millis(101));
        assert_eq!(pass(&gate, 1, now + millis(102)).err(), Some(now + millis(151)));
    }

    #[test]
    fn the_window_grows_by_half_of_the_answers_and_restarts_at_a_quarter() {
        let (gate, now) = paused();
        let windows = [(); 6].map(|()| fill(&gate, now).into_iter().map(|pass| pass.record(1, None, now)).count());
        assert_eq!(windows, [1, 2, 3, 4, 6, 9]);
        pass(&gate, 1, now).expect("the window is empty").record(0, DELAY, now);
        assert_eq!(fill(&gate, now + millis(50)).len(), 25 / 4);
    }

    #[test]
    fn a_frame_of_any_size_passes_and_a_cancelled_one_frees_the_window() {
        let (gate, now) = paused();
        let large = pass(&gate, 1024, now).expect("the window is empty");
        assert!(fill(&gate, now).is_empty());
        drop(large);
        assert_eq!(fill(&gate, now).len(), 1);
    }

    #[test]
    fn refused_calls_go_first_and_others_in_order() {
        let (gate, now) = paused();
        let mut calls = Vec::from([Rank::New, Rank::New, Rank::Refused].map(|rank| queue(&gate, rank)));
        for next in [2, 0, 0] {
            let passing = |index: &usize| gate.try_pass(calls[*index].key, 1, now).is_ok();
            assert_eq!(Vec::from_iter((0..calls.len()).filter(passing)), [next]);
            calls.remove(next);
        }
    }

    #[test]
    fn the_gate_opens_although_its_first_waiter_is_not_polled() {
        let (gate, now) = paused();
        let _stuck = queue(&gate, Rank::New);
        let opens_at = pass(&gate, 1, now).expect_err("it is not the first");
        assert_eq!(opens_at, now - millis(50) + GATE_OPENS_AFTER);
        assert!(pass(&gate, 1, opens_at).is_ok() && gate.is_open());
    }

    #[test]
    async fn a_request_does_not_pass_in_the_reserve_of_its_call() {
        let (gate, _) = paused();
        let enter = |left| gate.enter(1, Rank::Refused, millis(60_000), Instant::now() + millis(left));
        assert!(enter(200).await.is_err_and(|error| error.rate_delay() == DELAY));
        assert!(enter(25_000).await.is_ok(), "most of a long timeout can be used");
    }

    #[test]
    fn only_a_rate_refusal_closes_a_gate_and_only_an_enabled_one() {
        for (is_enabled, delay, is_open) in [(true, 49, true), (true, 50, false), (true, 1001, true), (false, 50, true)]
        {
            let gate = Gate::new(is_enabled);
            let refusal = Error::Refused { refusal: Refusal::Busy, retry_after: Some(millis(delay)) };
            pass(&gate, 2, Instant::now()).expect("it is open").answered([None, Some(&refusal)]);
            assert_eq!(gate.is_open(), is_open, "{delay} ms");
        }
    }
}
