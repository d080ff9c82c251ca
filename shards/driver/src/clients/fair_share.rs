//! Limits the requests in progress of each connection while requests are slow, so that a deep pipeline waits in its own
//! socket.
//!
//! The core, the disk, the links and the peers all serve requests in the order of their arrival. One connection with a
//! thousand requests in progress would make every other connection wait for all of them. A fixed low limit would cost a
//! pipeline its throughput, so there are two limits that follow the latency. Each falls quickly while requests are slow, and
//! grows while they are not.
//!
//! The *share of gets* is the same for all connections. It applies while another connection is active, because
//! otherwise no client gains from it.
//!
//! Equal shares are not enough. A program sends all its requests for a shard over one connection. Beside sixteen
//! flooding connections it would get a seventeenth of the shard, and if it needs more, its backlog grows until its
//! requests time out. It then has the deepest pipeline of all, so only its past tells it from the flood. A connection
//! that has recently made do with few requests in progress is therefore *steady*:
//! 1. It may have [`GETS_SHARE_STEADY`] gets in progress, whatever the share.
//! 2. While it is active, the *bulk share* limits the gets and writes of the connections that have had a deep pipeline
//!    and are not steady. That share falls while requests queue, down to one request. All floods together keep
//!    [`REQUESTS_CROWDED`] requests in progress, or half as many as the other connections, and take turns.
//! 3. It stops being steady if it keeps reaching its limit for [`STEADY_FOR`].
//!
//! A limited connection cannot show that it needs little, so its standing lasts as long as the crowd does. Equal
//! programs must therefore not fall on different sides by chance. The depth that makes a connection bulk is well above
//! the one that lets it become steady, and bulk connections are never limited to less than a third of a shard.
//!
//! No share applies while the shard is *congested*: slow although few requests are in progress, as when some are large or
//! the core is scarce. A count of requests says nothing then, and would keep the backlog of a cheap program out of sight
//! of [admission control](crate::admission), which shares the shard by cost.

use core::time::Duration;

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;

use super::latencies::Latencies;
use super::limits::{
    BULK_DEPTH_MIN, BULK_SHARE_DIVISOR_MAX, GETS_SHARE_MIN, GETS_SHARE_STEADY, GETS_SLOW_AFTER, NEIGHBOUR_ACTIVE_FOR,
    REQUESTS_CROWDED, SHARE_INTERVAL, STEADY_AFTER_REQUESTS, STEADY_FOR,
};

/// The limits on the requests in progress of a connection. At its limit, a connection goes on with its next answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Shares {
    gets: usize,
    /// The limit on gets and writes together, for a connection with a deep pipeline that is not steady.
    bulk: usize,
}

impl Shares {
    pub(super) const FREE: Shares = Shares { gets: CONNECTION_IN_FLIGHT_MAX, bulk: CONNECTION_IN_FLIGHT_MAX };
}

/// The recent use that one connection has made of its share.
#[derive(Debug, Default)]
pub(super) struct ShareUse {
    /// The requests that it has started since its pipeline was last deep.
    shallow_requests: u32,
    steady_until: Instant,
    standing: Standing,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Standing {
    /// The connection has not become steady, and has never had [`BULK_DEPTH_MIN`] requests in progress.
    #[default]
    New,
    Steady,
    Bulk,
}

impl ShareUse {
    /// True if the connection may start a request beside the `gets` and `writes` that it has in progress.
    #[inline]
    pub(super) fn has_room(&self, shares: Shares, gets: usize, writes: usize) -> bool {
        match self.standing {
            Standing::New => gets < shares.gets.max(BULK_DEPTH_MIN),
            Standing::Steady => gets < shares.gets.max(GETS_SHARE_STEADY),
            Standing::Bulk => gets < shares.gets && gets + writes < shares.bulk,
        }
    }
}

#[derive(Debug)]
pub(super) struct FairShare {
    /// The shares while a connection has a neighbour, or a steady one.
    contended: Shares,
    /// The shares as of the latest request.
    current: Shares,
    is_congested: bool,
    changed_at: Instant,
    gets: Latencies,
    writes: Latencies,
    /// The connection that has started the latest request, and when.
    latest: Option<(Ticket, Instant)>,
    /// Until when at least two connections count as active.
    contended_until: Instant,
    /// Until when a steady connection counts as active.
    steady_active_until: Instant,
    /// The part of the current interval's latencies that is of bulk connections, in nanoseconds.
    bulk_nanos: u64,
}

impl Default for FairShare {
    fn default() -> FairShare {
        let never = Instant::default();
        FairShare {
            contended: Shares::FREE,
            current: Shares::FREE,
            is_congested: false,
            changed_at: never,
            gets: Latencies::default(),
            writes: Latencies::default(),
            latest: None,
            contended_until: never,
            steady_active_until: never,
            bulk_nanos: 0,
        }
    }
}

impl FairShare {
    #[inline]
    pub(super) fn shares(&self) -> Shares {
        self.current
    }

    pub(super) fn set_congested(&mut self, is_congested: bool) {
        self.is_congested = is_congested;
    }

    /// True if the shard is congested, and at least two connections are active.
    pub(super) fn has_suffering_neighbours(&self, now: Instant) -> bool {
        self.is_congested && now < self.contended_until
    }

    #[inline]
    pub(super) fn on_active(&mut self, client: Ticket, now: Instant) {
        if let Some((other, at)) = self.latest.replace((client, now))
            && other != client
        {
            self.contended_until = at + NEIGHBOUR_ACTIVE_FOR;
        }
    }

    /// Records that `client` has started a request, and has `depth` in progress with it.
    #[inline]
    pub(super) fn on_request(&mut self, client: Ticket, usage: &mut ShareUse, depth: usize, now: Instant) {
        self.on_active(client, now);
        let deep_from = match usage.standing {
            Standing::New => GETS_SHARE_MIN,
            Standing::Steady => GETS_SHARE_STEADY,
            Standing::Bulk => self.current.bulk.min(GETS_SHARE_MIN),
        };
        usage.shallow_requests = if depth < deep_from { usage.shallow_requests.saturating_add(1) } else { 0 };
        if STEADY_AFTER_REQUESTS <= usage.shallow_requests {
            usage.steady_until = now + STEADY_FOR;
        }
        if now < usage.steady_until {
            (usage.standing, self.steady_active_until) = (Standing::Steady, now + NEIGHBOUR_ACTIVE_FOR);
        } else if usage.standing == Standing::Steady || BULK_DEPTH_MIN <= depth {
            usage.standing = Standing::Bulk;
        }
        self.current = self.shares_at(now);
    }

    /// Records the answer to a get of the connection with this `usage`.
    #[inline]
    pub(super) fn on_get(&mut self, usage: &ShareUse, timings: RequestTimings, now: Instant) {
        let nanos = self.gets.add(timings);
        self.on_answer(usage, nanos, now);
    }

    /// Like [`FairShare::on_get`], for a write.
    #[inline]
    pub(super) fn on_write(&mut self, usage: &ShareUse, timings: RequestTimings, now: Instant) {
        let nanos = self.writes.add(timings);
        self.on_answer(usage, nanos, now);
    }

    #[inline]
    fn shares_at(&self, now: Instant) -> Shares {
        let is_contended = now < self.contended_until;
        if is_contended && !self.is_congested { self.contended } else { Shares::FREE }
    }

    #[inline]
    fn on_answer(&mut self, usage: &ShareUse, nanos: u64, now: Instant) {
        if usage.standing == Standing::Bulk {
            self.bulk_nanos += nanos;
        }
        if self.changed_at + SHARE_INTERVAL <= now {
            self.adjust(now);
        }
    }

    #[inline(never)]
    fn adjust(&mut self, now: Instant) {
        let Shares { gets, bulk } = &mut self.contended;
        if let Some(mean) = self.gets.mean() {
            *gets = if GETS_SLOW_AFTER <= mean { (*gets / 2).max(GETS_SHARE_MIN) } else { grown(*gets) };
        }
        // By Little's law, the latencies of an interval divided by its length are the mean number in progress.
        let of_bulk = Duration::from_nanos(core::mem::take(&mut self.bulk_nanos));
        let of_others = self.gets.sum() + self.writes.sum() - of_bulk;
        let allowed = (of_others / 2).max((now - self.changed_at) * REQUESTS_CROWDED);
        let are_queued = self.gets.are_queued() || self.writes.are_queued();
        let is_protecting = now < self.steady_active_until;
        *bulk = match (of_bulk.as_nanos() / allowed.as_nanos()) as usize {
            _ if !is_protecting => Shares::FREE.bulk,
            // Each step takes as long as the queue, so halving alone would need half a second when a flood begins.
            excess @ 1.. if are_queued => (*bulk / excess.clamp(2, BULK_SHARE_DIVISOR_MAX)).max(1),
            _ => grown(*bulk),
        };
        self.gets.end_interval(now);
        self.writes.end_interval(now);
        (self.changed_at, self.current) = (now, self.shares_at(now));
    }
}

fn grown(share: usize) -> usize {
    (share + share.div_ceil(GETS_SHARE_MIN)).min(CONNECTION_IN_FLIGHT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);
    const MAX: usize = CONNECTION_IN_FLIGHT_MAX;

    /// A shard, and its time.
    #[derive(Default)]
    struct Played(FairShare, Instant);

    impl Played {
        /// Runs one get a millisecond for each of `clients`, for half a second.
        fn gets(&mut self, clients: &[u64], latency: Duration) -> Shares {
            for _ in 0..500 {
                self.1 = self.1 + MILLI;
                for client in clients {
                    self.0.on_request(Ticket::from_u64(*client), &mut ShareUse::default(), 1, self.1);
                    self.0.on_get(&ShareUse::default(), self.timings(latency), self.1);
                }
            }
            self.0.shares()
        }

        /// Runs `rate` writes of bulk connections a millisecond, for half a second.
        fn writes(&mut self, rate: usize, latency: Duration) -> Shares {
            self.writes_beside(rate, 0, latency)
        }

        /// The same, beside `others` writes a millisecond of other connections.
        fn writes_beside(&mut self, rate: usize, others: usize, latency: Duration) -> Shares {
            let (bulk, other) = (ShareUse { standing: Standing::Bulk, ..ShareUse::default() }, ShareUse::default());
            for _ in 0..500 {
                self.1 = self.1 + MILLI;
                (0..rate).for_each(|_| self.0.on_write(&bulk, self.timings(latency), self.1));
                (0..others).for_each(|_| self.0.on_write(&other, self.timings(latency), self.1));
            }
            self.0.on_request(Ticket::from_u64(9), &mut ShareUse::default(), 1, self.1);
            self.0.shares()
        }

        /// Starts one request a millisecond for `millis`, each as number `depth` in progress.
        fn start(&mut self, usage: &mut ShareUse, depth: usize, millis: u32) -> Standing {
            for _ in 0..millis {
                self.1 = self.1 + MILLI;
                self.0.on_request(Ticket::from_u64(1), usage, depth, self.1);
            }
            usage.standing
        }

        fn timings(&self, latency: Duration) -> RequestTimings {
            RequestTimings { begun: self.1, own_copy: self.1, answered: self.1 + latency }
        }
    }

    #[test]
    fn the_share_of_gets_holds_only_while_they_are_slow_and_another_connection_is_active() {
        let mut shard = Played::default();
        assert_eq!(shard.gets(&[1], MILLI * 40).gets, MAX);
        assert_eq!(shard.gets(&[1, 2], MILLI * 40).gets, GETS_SHARE_MIN);
        assert_eq!(shard.gets(&[1, 2], MILLI).gets, MAX);
        assert_eq!(shard.gets(&[1, 2], MILLI * 40).gets, GETS_SHARE_MIN);
        (0..2).for_each(|_| _ = shard.gets(&[2], MILLI * 40));
        assert_eq!(shard.gets(&[2], MILLI * 40).gets, MAX);
    }

    #[test]
    fn a_congested_shard_has_no_shares() {
        let mut shard = Played::default();
        for (is_congested, share) in [(true, MAX), (false, GETS_SHARE_MIN)] {
            shard.0.set_congested(is_congested);
            assert_eq!(shard.gets(&[1, 2], MILLI * 40).gets, share);
        }
    }

    #[test]
    fn a_connection_is_steady_from_a_shallow_past_until_it_keeps_reaching_its_limit() {
        let (mut shard, usage) = (Played::default(), &mut ShareUse::default());
        assert_eq!(shard.start(usage, GETS_SHARE_MIN - 1, STEADY_AFTER_REQUESTS - 1), Standing::New);
        assert_eq!(shard.start(usage, BULK_DEPTH_MIN - 1, 1000), Standing::New);
        assert_eq!(shard.start(usage, BULK_DEPTH_MIN, 1), Standing::Bulk);
        assert_eq!(shard.start(usage, GETS_SHARE_MIN - 1, STEADY_AFTER_REQUESTS), Standing::Steady);
        assert_eq!(shard.start(usage, GETS_SHARE_STEADY - 1, 10_000), Standing::Steady);
        assert_eq!(shard.start(usage, GETS_SHARE_STEADY, 1000), Standing::Steady);
        assert_eq!(shard.start(usage, GETS_SHARE_STEADY, 10_000), Standing::Bulk);
    }

    #[test]
    fn only_a_queue_on_a_crowded_shard_with_a_steady_connection_lowers_the_bulk_share() {
        let (mut shard, usage) = (Played::default(), &mut ShareUse::default());
        let mut beside_steady = |shard: &mut Played, rate, latency| {
            shard.start(usage, 1, STEADY_AFTER_REQUESTS);
            shard.writes(rate, latency).bulk
        };
        assert_eq!(beside_steady(&mut shard, 10, MILLI * 8), MAX, "the disk is slow, but nothing queues");
        assert_eq!(beside_steady(&mut shard, 10, MILLI * 20), 1);
        shard.writes(1, MILLI);
        assert_eq!(beside_steady(&mut shard, 1, MILLI * 10), MAX, "ten writes in progress are no crowd");
        assert_eq!(beside_steady(&mut shard, 10, MILLI * 10), 1);
        (0..2).for_each(|_| _ = shard.writes(10, MILLI * 10));
        assert_eq!(shard.gets(&[2, 3], MILLI * 40).bulk, MAX, "the steady connection has left");
    }

    #[test]
    fn bulk_connections_keep_half_as_many_requests_in_progress_as_the_others() {
        for (others, share) in [(15, 1), (25, MAX)] {
            let mut shard = Played::default();
            shard.writes(1, MILLI);
            shard.start(&mut ShareUse::default(), 1, STEADY_AFTER_REQUESTS);
            assert_eq!(shard.writes_beside(10, others, MILLI * 10).bulk, share);
        }
    }

    #[test]
    fn the_bulk_share_spares_new_and_steady_connections() {
        let shares = Shares { gets: GETS_SHARE_MIN, bulk: 1 };
        let has_room =
            |standing, gets, writes| ShareUse { standing, ..ShareUse::default() }.has_room(shares, gets, writes);
        assert!(has_room(Standing::Bulk, 0, 0) && !has_room(Standing::Bulk, 0, 1) && !has_room(Standing::Bulk, 1, 0));
        assert!(has_room(Standing::New, BULK_DEPTH_MIN - 1, 0) && !has_room(Standing::New, BULK_DEPTH_MIN, 0));
        assert!(has_room(Standing::Steady, GETS_SHARE_STEADY - 1, 100));
    }
}
