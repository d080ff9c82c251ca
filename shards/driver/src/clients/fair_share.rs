//! Limits the gets in progress of each connection while gets are slow, so that a deep pipeline waits in its own socket.
//!
//! The disk, the links and the peers all serve gets in the order of their arrival. One connection with a thousand gets
//! in progress would make every other connection wait for all of them. A fixed low limit would cost a pipeline its
//! throughput, so the limit follows the latency: it halves while gets are slow, and grows while they are not. It
//! applies only while another connection is active, because otherwise no client gains from it.
//!
//! Equal shares are not enough. A program sends all its requests for a shard over one connection. Beside sixteen
//! flooding connections it would get a seventeenth of the shard, and if it needs more, its backlog grows until its
//! requests time out. It then has the deepest pipeline of all, so only its past tells it from the flood. A connection
//! that has recently made do with few gets in progress is therefore *steady*:
//! 1. It may have [`GETS_SHARE_STEADY`] gets in progress, whatever the share.
//! 2. While it is active and the shard is crowded, the share of the others falls below its usual minimum.
//! 3. It stops being steady if it keeps reaching its limit for [`STEADY_FOR`].

use core::time::Duration;

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::ticket::Ticket;

use super::limits::{
    GETS_CROWDED, GETS_SHARE_CROWDED, GETS_SHARE_MIN, GETS_SHARE_STEADY, GETS_SLOW_AFTER, NEIGHBOUR_ACTIVE_FOR,
    SHARE_INTERVAL, STEADY_AFTER_GETS, STEADY_FOR,
};

/// The recent use that one connection has made of its share.
#[derive(Debug, Default)]
pub(super) struct ShareUse {
    /// The gets that it has started since its pipeline was last deep.
    shallow_gets: u32,
    steady_until: Instant,
    is_steady: bool,
}

impl ShareUse {
    /// The number of gets that this connection may have in progress, if others may have `share`.
    #[inline]
    pub(super) fn gets_max(&self, share: usize) -> usize {
        if self.is_steady { share.max(GETS_SHARE_STEADY) } else { share }
    }
}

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
    /// Until when a steady connection counts as active.
    steady_active_until: Instant,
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
            steady_active_until: never,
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

    /// Records that a connection has started a get, and has `gets` in progress with it.
    #[inline]
    pub(super) fn on_get_started(&mut self, usage: &mut ShareUse, gets: usize, now: Instant) {
        let deep_from = if usage.is_steady { GETS_SHARE_STEADY } else { self.gets_max().min(GETS_SHARE_MIN) };
        usage.shallow_gets = if gets < deep_from { usage.shallow_gets.saturating_add(1) } else { 0 };
        if STEADY_AFTER_GETS <= usage.shallow_gets && !is_planted(Planted::EqualShares) {
            usage.steady_until = now + STEADY_FOR;
        }
        usage.is_steady = now < usage.steady_until;
        if usage.is_steady {
            self.steady_active_until = now + NEIGHBOUR_ACTIVE_FOR;
        }
    }

    /// Records the answer to a get.
    #[inline]
    pub(super) fn on_get(&mut self, timings: RequestTimings, now: Instant) {
        self.latencies += timings.answered - timings.begun;
        self.gets += 1;
        if SHARE_INTERVAL <= now - self.changed_at {
            self.share = self.next_share(now);
            (self.latencies, self.gets, self.changed_at) = (Duration::ZERO, 0, now);
        }
    }

    fn next_share(&self, now: Instant) -> usize {
        let are_slow = GETS_SLOW_AFTER * self.gets <= self.latencies;
        // By Little's law, the latencies of an interval divided by its length are the mean number of gets in progress.
        let is_crowded = (now - self.changed_at) * GETS_CROWDED <= self.latencies;
        if !are_slow {
            (self.share + self.share.div_ceil(GETS_SHARE_MIN)).min(CONNECTION_IN_FLIGHT_MAX)
        } else if GETS_SHARE_MIN < self.share {
            (self.share / 2).max(GETS_SHARE_MIN)
        } else if is_crowded && now < self.steady_active_until {
            (self.share - 1).max(GETS_SHARE_CROWDED)
        } else {
            (self.share + 1).min(GETS_SHARE_MIN)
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

    /// Starts one get a millisecond for `millis`, each as number `gets` in progress, and returns the connection's limit.
    fn start_gets(share: &mut FairShare, usage: &mut ShareUse, now: &mut Instant, gets: usize, millis: u32) -> usize {
        for _ in 0..millis {
            *now = *now + MILLI;
            share.on_get_started(usage, gets, *now);
        }
        usage.gets_max(GETS_SHARE_MIN)
    }

    #[test]
    fn a_connection_is_steady_from_a_shallow_past_until_it_keeps_reaching_its_limit() {
        let (share, usage, now) = (&mut FairShare::default(), &mut ShareUse::default(), &mut Instant(1));
        assert_eq!(start_gets(share, usage, now, GETS_SHARE_MIN, 1000), GETS_SHARE_MIN);
        assert_eq!(start_gets(share, usage, now, GETS_SHARE_MIN - 1, STEADY_AFTER_GETS), GETS_SHARE_STEADY);
        assert_eq!(start_gets(share, usage, now, GETS_SHARE_STEADY - 1, 10_000), GETS_SHARE_STEADY);
        assert_eq!(start_gets(share, usage, now, GETS_SHARE_STEADY, 1000), GETS_SHARE_STEADY);
        assert_eq!(start_gets(share, usage, now, GETS_SHARE_STEADY, 10_000), GETS_SHARE_MIN);
    }

    #[test]
    fn only_a_steady_neighbour_on_a_crowded_shard_lowers_the_share_below_its_minimum() {
        let (share, usage, now) = (&mut FairShare::default(), &mut ShareUse::default(), &mut Instant(1));
        assert_eq!(run(share, now, &[1, 2], MILLI * 40), GETS_SHARE_MIN);
        start_gets(share, usage, now, 1, STEADY_AFTER_GETS);
        assert_eq!(run(share, now, &[1, 2], MILLI * 40), GETS_SHARE_CROWDED);
        start_gets(share, usage, now, 1, 1);
        assert_eq!(run(share, now, &[1, 2], MILLI * 10), GETS_SHARE_MIN, "20 gets in progress are no crowd");
    }
}
