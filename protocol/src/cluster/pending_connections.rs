//! Limits the number of pending connections: those that have not finished their handshake.
//!
//! Within the rate limit, a new connection is always admitted. If too many connections are pending, one is evicted: the
//! oldest from the source address with the most pending connections. So a flood from one address evicts only
//! connections from that address.
//!
//! An IPv6 host can choose the second half of its address, but the first half may be that of a whole data centre. So both
//! count: the most crowded network is evicted from first, and a network leaves a small part of the rate to the others.
//!
//! This module is pure: the caller closes connections, and reports when one has identified itself or is gone.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use crate::now::Instant;
use crate::slab::Slab;
use crate::ticket::Ticket;

/// The limits on one listener's connections that have not finished their handshake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PendingLimits {
    /// Maximum number of pending connections.
    pub room: usize,
    /// Maximum time for which a connection may be pending.
    pub stay: Duration,
    /// Maximum number of new connections per second. A single source address may use at most half of this limit.
    pub rate: u32,
}

/// The decision whether to accept a new connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    Admitted {
        /// The handle of the admitted connection.
        pending: Ticket,
        /// The pending connection that was evicted to make space. The caller must close it.
        evicted: Option<Ticket>,
    },
    /// The rate limit for new connections is exceeded. The caller closes the connection at once.
    TooFast,
}

/// The connections of one listener that have not finished their handshake.
#[derive(Debug)]
pub struct PendingConnections {
    limits: PendingLimits,
    here: Slab<PendingConnection>,
    second: u64,
    arrived: u32,
    /// The number of new connections in the current second, by source address. Limited by [`PendingLimits::rate`].
    arrived_from: BTreeMap<Source, u32>,
    arrived_from_network: BTreeMap<u128, u32>,
}

#[derive(Clone, Copy, Debug)]
struct PendingConnection {
    source: Source,
    since: Instant,
}

/// The source of a connection. The network is the whole IPv4 address, or the /64 prefix of an IPv6 address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Source {
    network: u128,
    host: u64,
}

impl Source {
    fn of(address: IpAddr) -> Source {
        match address.to_canonical() {
            IpAddr::V4(address) => Source { network: u128::from(u32::from(address)), host: 0 },
            IpAddr::V6(address) => {
                Source { network: u128::from(address) >> 64 << 64, host: u128::from(address) as u64 }
            }
        }
    }
}

impl PendingConnections {
    pub fn new(limits: PendingLimits) -> PendingConnections {
        let (here, arrived_from) = (Slab::default(), BTreeMap::new());
        PendingConnections { limits, here, second: 0, arrived: 0, arrived_from, arrived_from_network: BTreeMap::new() }
    }

    /// Decides whether to admit a new connection from `address`.
    pub fn arrive(&mut self, address: IpAddr, now: Instant) -> Admission {
        let source = Source::of(address);
        if !self.count(source, now) {
            return Admission::TooFast;
        }
        let evicted = if self.here.len() < self.limits.room { None } else { self.evict() };
        Admission::Admitted { pending: self.here.insert(PendingConnection { source, since: now }), evicted }
    }

    /// Like [`PendingConnections::arrive`], for a caller that evicts with [`PendingConnections::evict_among`]. Returns
    /// `None` if the rate limit is exceeded.
    pub fn arrive_without_eviction(&mut self, address: IpAddr, now: Instant) -> Option<Ticket> {
        let source = Source::of(address);
        self.count(source, now).then(|| self.here.insert(PendingConnection { source, since: now }))
    }

    /// Evicts up to `count` of `candidates`: those of the most crowded addresses, and otherwise the first ones.
    pub fn evict_among(&mut self, mut candidates: Vec<Ticket>, count: usize) -> Vec<Ticket> {
        let (mut networks, mut sources) = (BTreeMap::<u128, u32>::new(), BTreeMap::<Source, u32>::new());
        for PendingConnection { source, .. } in candidates.iter().filter_map(|pending| self.here.get(*pending)) {
            *networks.entry(source.network).or_default() += 1;
            *sources.entry(*source).or_default() += 1;
        }
        let crowd_of = |one: &PendingConnection| (networks[&one.source.network], sources[&one.source]);
        candidates.sort_by_cached_key(|pending| core::cmp::Reverse(self.here.get(*pending).map(crowd_of)));
        candidates.truncate(count);
        candidates.iter().for_each(|pending| self.leave(*pending));
        candidates
    }

    /// Removes a pending connection that has identified itself or was closed.
    pub fn leave(&mut self, pending: Ticket) {
        self.here.remove(pending);
    }

    /// Forgets the connections that have been pending for too long, and returns them. The caller closes them.
    pub fn take_late(&mut self, now: Instant) -> Vec<Ticket> {
        let stay = self.limits.stay;
        let late: Vec<Ticket> =
            self.here.iter_mut().filter(|(_, one)| stay <= now - one.since).map(|(pending, _)| pending).collect();
        late.iter().for_each(|pending| self.leave(*pending));
        late
    }

    /// Counts a new connection from `source` towards the rate limit. Returns false if the limit is exceeded.
    fn count(&mut self, source: Source, now: Instant) -> bool {
        let second = now.0 / 1_000_000_000;
        if second != self.second {
            (self.second, self.arrived) = (second, 0);
            self.arrived_from.clear();
            self.arrived_from_network.clear();
        }
        let from_there = self.arrived_from.get(&source).copied().unwrap_or(0);
        let (from_network, rate) =
            (self.arrived_from_network.get(&source.network).copied().unwrap_or(0), self.limits.rate);
        if rate <= self.arrived || rate / 2 <= from_there || rate - rate / 8 <= from_network {
            return false;
        }
        self.arrived += 1;
        self.arrived_from.insert(source, from_there + 1);
        self.arrived_from_network.insert(source.network, from_network + 1);
        true
    }

    /// Evicts the oldest pending connection of the most crowded address in the most crowded network.
    fn evict(&mut self) -> Option<Ticket> {
        let mut crowds: BTreeMap<Source, (u32, Instant, Ticket)> = BTreeMap::new();
        for (pending, PendingConnection { source, since }) in self.here.iter_mut() {
            let crowd = crowds.entry(*source).or_insert((0, *since, pending));
            crowd.0 += 1;
            if *since < crowd.1 {
                (crowd.1, crowd.2) = (*since, pending);
            }
        }
        let mut networks: BTreeMap<u128, u32> = BTreeMap::new();
        crowds.iter().for_each(|(source, (count, ..))| *networks.entry(source.network).or_default() += count);
        let (_, (.., oldest)) = crowds.into_iter().max_by_key(|(source, (count, since, _))| {
            (networks[&source.network], *count, core::cmp::Reverse(*since))
        })?;
        self.here.remove(oldest);
        Some(oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: PendingLimits = PendingLimits { room: 4, stay: Duration::from_secs(5), rate: 20 };

    fn at(millis: u64) -> Instant {
        Instant(millis * 1_000_000)
    }

    fn admitted(pending_connections: &mut PendingConnections, address: &str, now: Instant) -> (Ticket, Option<Ticket>) {
        match pending_connections.arrive(address.parse().expect("an address"), now) {
            Admission::Admitted { pending, evicted } => (pending, evicted),
            Admission::TooFast => panic!("{address} was turned away"),
        }
    }

    #[test]
    fn a_crowd_crowds_out_itself() {
        let mut pending_connections = PendingConnections::new(LIMITS);
        let (lone, _) = admitted(&mut pending_connections, "10.0.0.1", at(0));
        let crowd: Vec<Ticket> =
            (1..4).map(|time| admitted(&mut pending_connections, "10.0.0.2", at(time)).0).collect();
        assert_eq!(admitted(&mut pending_connections, "10.0.0.3", at(4)).1, Some(crowd[0]));
        assert_eq!(admitted(&mut pending_connections, "10.0.0.2", at(5)).1, Some(crowd[1]));
        pending_connections.leave(lone);
        assert_eq!(admitted(&mut pending_connections, "10.0.0.1", at(6)).1, None);
    }

    #[test]
    fn hosts_of_one_ipv6_network_are_one_crowd() {
        let mut pending_connections = PendingConnections::new(LIMITS);
        admitted(&mut pending_connections, "::ffff:10.0.0.9", at(0));
        let first = admitted(&mut pending_connections, "2001:db8::1", at(1)).0;
        admitted(&mut pending_connections, "2001:db8::2", at(2));
        admitted(&mut pending_connections, "2001:db8:0:1::1", at(3));
        assert_eq!(admitted(&mut pending_connections, "10.0.0.9", at(4)).1, Some(first));
    }

    #[test]
    fn a_busy_ipv6_host_leaves_its_neighbours_half_of_the_rate_and_their_pending_connections() {
        let mut pending_connections = PendingConnections::new(LIMITS);
        let (calm, _) = admitted(&mut pending_connections, "fd00::1", at(0));
        assert!((0..10).all(|_| admitted(&mut pending_connections, "fd00::2", at(1)).1 != Some(calm)));
        let mut arrive = |address: String| pending_connections.arrive(address.parse().expect("an address"), at(2));
        assert_eq!(arrive("fd00::2".to_owned()), Admission::TooFast);
        let neighbours = (3..30).filter(|host| arrive(format!("fd00::{host}")) != Admission::TooFast).count();
        assert!(neighbours == 7 && arrive("fd00:1::1".to_owned()) != Admission::TooFast, "{neighbours}");
    }

    #[test]
    fn one_address_gets_half_of_a_second_and_the_next_second_begins_anew() {
        let mut pending_connections = PendingConnections::new(LIMITS);
        let address = "10.0.0.1".parse().expect("an address");
        let taken = (0..30).filter(|_| pending_connections.arrive(address, at(10)) != Admission::TooFast).count();
        assert_eq!(taken, 10);
        admitted(&mut pending_connections, "10.0.0.2", at(20));
        admitted(&mut pending_connections, "10.0.0.1", at(1000));
    }

    #[test]
    fn a_silent_connection_is_closed_after_its_timeout() {
        let mut pending_connections = PendingConnections::new(LIMITS);
        let (silent, _) = admitted(&mut pending_connections, "10.0.0.1", at(0));
        admitted(&mut pending_connections, "10.0.0.1", at(100));
        assert_eq!(pending_connections.take_late(at(4999)), []);
        assert_eq!(pending_connections.take_late(at(5000)), [silent]);
        assert_eq!(pending_connections.here.len(), 1);
    }
}
