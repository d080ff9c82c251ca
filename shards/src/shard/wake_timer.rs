//! The timer that wakes a shard's requests on time, for their hedges and deadlines.
//!
//! One timer serves all requests. Each turn ends by setting it to the earliest wake time. The core rounds these times
//! to milliseconds, so the timer fires at most a thousand times a second.

use core::time::Duration;
use std::rc::Rc;

use rondo_protocol::now::Instant;

use crate::runtime::Rest;
use crate::shard::reactor::SharedReactor;
use crate::shard::turn_meter::TurnWork;

/// The length of a sleep while no request has a wake time.
const UNSET_SLEEP: Duration = Duration::from_secs(3600);
/// The shortest sleep. The task must yield between two wakes, so that the turn can end.
const SLEEP_MIN: Duration = Duration::from_micros(50);

#[derive(Debug, Default)]
pub(super) struct WakeTimer {
    at: Option<Instant>,
    rest: Rc<Rest>,
}

impl WakeTimer {
    /// Makes the timer fire at `wake`, unless it fires earlier already.
    #[inline]
    pub(super) fn set(&mut self, wake: Option<Instant>) {
        if wake.is_some_and(|wake| self.at.is_none_or(|at| wake < at)) {
            self.at = wake;
            self.rest.end();
        }
    }
}

/// Wakes the requests of a shard as long as its executor runs.
pub(crate) async fn wake_loop(reactor: SharedReactor) {
    let rest = reactor.with(|reactor| Rc::clone(&reactor.wake_timer.rest));
    loop {
        let left = reactor.with(|reactor| reactor.wake_timer.at.map(|at| at - reactor.local.clock.instant()));
        let is_set_anew = rest.take(left.unwrap_or(UNSET_SLEEP).max(SLEEP_MIN)).await;
        if !is_set_anew {
            reactor.turn(TurnWork::Timers, |reactor| {
                reactor.wake_timer.at = None;
                reactor.drive(|driver, now, out| driver.wake(now, out));
            });
        }
    }
}
