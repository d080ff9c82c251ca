//! What a client knows about the node at one address: whether it answers, and how late.
//!
//! The connections report here, not the callers. So a caller's timeout or cancellation does not change what is learnt.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use rondo_wire::lateness::{Awaited, Lateness};
use rondo_wire::now;
use tokio::time::Instant;

use crate::dial::SharedLookUp;
use crate::error::Error;
use crate::limits::ADDRESS_SHUNNED;
use crate::mutex::lock;

/// How a node responds, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Standing {
    /// The node answers, or has not been asked. The duration is how overdue it is, and usually zero.
    Answering(Duration),
    /// The node is overdue by this duration, and has answered nothing for [`Patience::silent_after`].
    Silent(Duration),
    /// A connection could not be opened, or was lost with unanswered requests. The node has not answered since.
    Down,
}

/// The times after which a node counts as late.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Patience {
    pub(crate) hedge_delay: Duration,
    pub(crate) silent_after: Duration,
}

#[derive(Debug)]
pub(crate) struct NodeHealth {
    /// The zero point of the times in `state`.
    created_at: Instant,
    state: Mutex<HealthState>,
    pub(crate) look_up: SharedLookUp,
}

#[derive(Debug, Default)]
struct HealthState {
    lateness: Lateness,
    answered_at: now::Instant,
    /// While the node is down: when a new connection to it is due.
    reconnect_at: Option<now::Instant>,
    /// The error with which a connection was rejected, and the time until which it is returned without a new attempt.
    rejection: Option<(Error, now::Instant)>,
}

/// The unanswered requests of one connection. Dropping it takes them out of the node's count.
#[derive(Debug)]
pub(crate) struct Outstanding {
    node: Arc<NodeHealth>,
    gets: u32,
    writes: u32,
}

impl Standing {
    pub(crate) const TIMELY: Standing = Standing::Answering(Duration::ZERO);

    pub(crate) fn is_answering(self) -> bool {
        matches!(self, Standing::Answering(_))
    }
}

impl NodeHealth {
    pub(crate) fn new(now: Instant) -> Arc<NodeHealth> {
        Arc::new(NodeHealth { created_at: now, state: Mutex::default(), look_up: SharedLookUp::default() })
    }

    pub(crate) fn standing(&self, now: Instant, patience: Patience) -> Standing {
        let (now, state) = (self.clock(now), lock(&self.state));
        let overdue_by = state.lateness.overdue_by(now, patience.hedge_delay);
        if state.reconnect_at.is_some() {
            Standing::Down
        } else if patience.silent_after <= overdue_by.min(now - state.answered_at) {
            Standing::Silent(overdue_by)
        } else {
            Standing::Answering(overdue_by)
        }
    }

    pub(crate) fn on_opened(&self, now: Instant) {
        let mut state = lock(&self.state);
        (state.answered_at, state.reconnect_at, state.rejection) = (self.clock(now), None, None);
    }

    pub(crate) fn on_not_opened(&self, error: &Error, now: Instant) {
        let (until, mut state) = (self.clock(now) + ADDRESS_SHUNNED, lock(&self.state));
        state.reconnect_at = Some(until);
        state.rejection = matches!(error, Error::Rejected { .. }).then(|| (error.clone(), until));
    }

    /// Returns true if the node is down and a new connection is due. The caller must then open one.
    pub(crate) fn take_reconnect(&self, now: Instant) -> bool {
        let (now, mut state) = (self.clock(now), lock(&self.state));
        let due = state.reconnect_at.as_mut().filter(|at| **at <= now);
        due.map(|at| *at = now + ADDRESS_SHUNNED).is_some()
    }

    /// The error with which a connection was rejected, if that was too recently for another attempt.
    pub(crate) fn rejection(&self, now: Instant) -> Option<Error> {
        let state = lock(&self.state);
        state.rejection.as_ref().filter(|(_, until)| self.clock(now) < *until).map(|(error, _)| error.clone())
    }

    fn clock(&self, time: Instant) -> now::Instant {
        now::Instant::default() + time.saturating_duration_since(self.created_at)
    }
}

impl Outstanding {
    pub(crate) fn new(node: Arc<NodeHealth>) -> Outstanding {
        Outstanding { node, gets: 0, writes: 0 }
    }

    pub(crate) fn on_request(&mut self, kind: Awaited, now: Instant) {
        *self.count(kind) += 1;
        lock(&self.node.state).lateness.on_request(kind, self.node.clock(now));
    }

    pub(crate) fn on_answer(&mut self, kind: Awaited, now: Instant) {
        *self.count(kind) -= 1;
        let mut state = lock(&self.node.state);
        state.lateness.on_answer(kind);
        (state.answered_at, state.reconnect_at) = (self.node.clock(now), None);
    }

    /// Marks the node as down if the failed connection leaves requests unanswered.
    pub(crate) fn on_lost(&self, now: Instant) {
        if 0 < self.gets + self.writes {
            lock(&self.node.state).reconnect_at.get_or_insert(self.node.clock(now));
        }
    }

    fn count(&mut self, kind: Awaited) -> &mut u32 {
        match kind {
            Awaited::Get => &mut self.gets,
            Awaited::Write => &mut self.writes,
        }
    }
}

impl Drop for Outstanding {
    fn drop(&mut self) {
        let lateness = &mut lock(&self.node.state).lateness;
        (0..self.gets).for_each(|_| lateness.on_answer(Awaited::Get));
        (0..self.writes).for_each(|_| lateness.on_answer(Awaited::Write));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Patience = Patience { hedge_delay: millis(2), silent_after: millis(50) };

    const fn millis(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn an_overdue_node_is_silent_only_while_it_answers_nothing() {
        let start = Instant::now();
        let node = NodeHealth::new(start);
        let mut connection = Outstanding::new(Arc::clone(&node));
        (0..2).for_each(|_| connection.on_request(Awaited::Get, start));
        assert_eq!(node.standing(start + millis(2), PATIENCE), Standing::TIMELY);
        assert_eq!(node.standing(start + millis(12), PATIENCE), Standing::Answering(millis(10)));
        assert_eq!(node.standing(start + millis(62), PATIENCE), Standing::Silent(millis(60)));
        connection.on_answer(Awaited::Get, start + millis(62));
        assert_eq!(node.standing(start + millis(72), PATIENCE), Standing::Answering(millis(70)));
        drop(connection);
        assert_eq!(node.standing(start + millis(9000), PATIENCE), Standing::TIMELY);
    }

    #[test]
    fn a_node_is_down_from_lost_requests_until_a_new_connection_which_is_tried_once_a_second() {
        let start = Instant::now();
        let node = NodeHealth::new(start);
        let mut connection = Outstanding::new(Arc::clone(&node));
        connection.on_lost(start);
        assert_eq!(node.standing(start, PATIENCE), Standing::TIMELY, "the connection was idle");
        connection.on_request(Awaited::Write, start);
        connection.on_lost(start);
        drop(connection);
        assert_eq!(node.standing(start + millis(9000), PATIENCE), Standing::Down);
        let due = [0, 999, 1000].map(|after| node.take_reconnect(start + millis(after)));
        assert_eq!(due, [true, false, true]);
        node.on_opened(start + millis(1001));
        assert_eq!(node.standing(start + millis(1001), PATIENCE), Standing::TIMELY);
    }
}
