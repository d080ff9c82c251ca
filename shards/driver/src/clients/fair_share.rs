//! Limits the gets in progress of each connection while gets are slow, so that a deep pipeline waits in its own socket.
//!
//! The disk, the links and the peers all serve gets in the order of their arrival. One connection with a thousand gets
//! in progress would make every other connection wait for all of them. A fixed low limit would cost a pipeline its
//! throughput, so the limit follows the latency: it halves while gets are slow, and grows while they are not. It
//! applies only while another connection is active, because otherwise no client gains from it.

use core::time::Duration;

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::ticket::Ticket;

use super::limits::{GETS_SHARE_MIN, GETS_SLOW_AFTER, NEIGHBOUR_ACTIVE_FOR, SHARE_INTERVAL};

#[derive(Debug)]
pub(super) struct FairShare {
    /// The gets that a connection may have in progress while it has a neighbour.
    share: usize,
    changed_at: Instant,
    /// The sum of the latencies of the gets since `changed_at`, and their number.
    latencies: Duration,
    gets: u32,
    /// The connection that has started the latest request, and when.
    latest: Option<(Ticket, Instant)>,
    /// Until when at least two connections count as active.
    contended_until: Instant,
    is_contended: bool,
}

impl Default for FairShare {
    fn default() -> FairShare {
        let (never, share) = (Instant::default(), CONNECTION_IN_FLIGHT_MAX);
        FairShare {
            share,
            changed_at: never,
            latencies: Duration::ZERO,
            gets: 0,
            latest: None,
            contended_until: never,
            is_contended: false,
        }
    }
}

impl FairShare {
    /// The number of gets in progress at which a connection starts no further request. Such a connection goes on with
    /// its next answer.
    #[inline]
    pub(super) fn gets_max(&self) -> usize {
        if self.is_contended && !is_planted(Planted::NoFairShare) { self.share } else { CONNECTION_IN_FLIGHT_MAX }
    }

    /// Records that `client` has started a request.
    #[inline]
    pub(super) fn on_request(&mut self, client: Ticket, now: Instant) {
        if let Some((other, at)) = self.latest.replace((client, now))
            && other != client
        {
            self.contended_until = at + NEIGHBOUR_ACTIVE_FOR;
        }
        self.is_contended = now < self.contended_until;
    }

    /// Records the answer to a get.
    #[inline]
    pub(super) fn on_get(&mut self, timings: RequestTimings, now: Instant) {
        self.latencies += timings.answered - timings.begun;
        self.gets += 1;
        if SHARE_INTERVAL <= now - self.changed_at {
            let are_slow = GETS_SLOW_AFTER * self.gets <= self.latencies;
            let share = if are_slow { self.share / 2 } else { self.share + self.share / GETS_SHARE_MIN };
            self.share = share.clamp(GETS_SHARE_MIN, CONNECTION_IN_FLIGHT_MAX);
            (self.latencies, self.gets, self.changed_at) = (Duration::ZERO, 0, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    /// Runs one get a millisecond for each of `clients`, for half a second.
    fn run(share: &mut FairShare, now: &mut Instant, clients: &[u64], latency: Duration) -> usize {
        for _ in 0..500 {
            *now = *now + MILLI;
            for client in clients {
                share.on_request(Ticket::from_u64(*client), *now);
                share.on_get(RequestTimings { begun: *now, own_copy: *now, answered: *now + latency }, *now);
            }
        }
        share.gets_max()
    }

    #[test]
    fn the_limit_holds_only_while_gets_are_slow_and_another_connection_is_active() {
        let (share, now) = (&mut FairShare::default(), &mut Instant(1));
        assert_eq!(run(share, now, &[1], MILLI * 40), CONNECTION_IN_FLIGHT_MAX);
        assert_eq!(run(share, now, &[1, 2], MILLI * 40), GETS_SHARE_MIN);
        assert_eq!(run(share, now, &[1, 2], MILLI), CONNECTION_IN_FLIGHT_MAX);
        assert_eq!(run(share, now, &[1, 2], MILLI * 40), GETS_SHARE_MIN);
        (0..2).for_each(|_| _ = run(share, now, &[2], MILLI * 40));
        assert_eq!(run(share, now, &[2], MILLI * 40), CONNECTION_IN_FLIGHT_MAX);
    }
}
