//! The simulated network: connections ("lines") between shards of different nodes.
//!
//! A connection opens when one side dials. Its messages may be delayed, lost or, if the profile allows it, reordered.
//! In a partition connections go silent, and each side must detect that: the production link code decides when a peer
//! has failed.
//!
//! With a bandwidth, each direction of a connection has a queue without a limit. No message passes another there, as
//! in the buffers of kernels and routers.

use core::num::NonZeroU64;
use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::now::Instant;
use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;

use crate::coverage::Coverage;
use crate::fault::{FaultKind, Seat};
use crate::profile::NetworkMix;
use crate::random::{Permille, Random};
use crate::shard_life::ShardLife;

/// The share of packets that a lossy link loses, and TCP's first wait before it sends one again, which then doubles.
const PACKET_LOSS: Permille = Permille(100);
const RETRANSMIT_AFTER: Duration = Duration::from_millis(200);
/// The losses of one packet. More would break the link, which partitions cover.
const RETRANSMITS_MAX: u32 = 2;
/// The interval at which a receiver reads the parts of a message that takes long to arrive.
const PART_INTERVAL: Duration = Duration::from_millis(250);

/// All connections, and the network faults that affect them.
#[derive(Debug)]
pub struct Network {
    nodes: usize,
    mix: NetworkMix,
    random: Random,
    lines: Slab<Line>,
    /// Maps a shard and its link ticket to a connection end.
    ends: BTreeMap<(ShardLife, u64), End>,
    /// The blocked directions: a matrix indexed by sender and receiver.
    closed: Vec<bool>,
    bytes_a_second: Option<NonZeroU64>,
    /// The node whose links lose packets. The connections deliver them late, and in order.
    pub lossy: Option<Seat>,
    /// When the last message arrives that a partition has held back.
    pub held_until: Instant,
}

/// The number of a node's current life (process start), or `None` if it is not serving.
pub type Life = Option<u64>;

/// One end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct End {
    pub line: Ticket,
    /// Whether this is the end that dialled.
    pub is_caller: bool,
}

#[derive(Clone, Copy, Debug)]
struct Line {
    caller: Side,
    called: Side,
}

#[derive(Clone, Copy, Debug)]
struct Side {
    of: ShardLife,
    /// The shard's ticket for the connection, while it holds one.
    link: Option<Ticket>,
    /// The arrival time of the last message in flight to this side.
    last: Instant,
    /// When the queue towards this side is empty.
    sent_until: Instant,
}

impl End {
    /// The other end of the same connection.
    #[must_use]
    pub fn other(self) -> End {
        End { is_caller: !self.is_caller, ..self }
    }
}

impl Line {
    fn side(&mut self, end: End) -> &mut Side {
        if end.is_caller { &mut self.caller } else { &mut self.called }
    }
}

impl Network {
    /// Creates a network without connections or partitions.
    pub fn new(nodes: usize, mix: NetworkMix, random: Random) -> Network {
        let (lines, ends, closed) = (Slab::default(), BTreeMap::new(), vec![false; nodes * nodes]);
        Network { nodes, mix, random, lines, ends, closed, bytes_a_second: None, lossy: None, held_until: Instant(0) }
    }

    /// Blocks or unblocks the direction from `from` to `to`.
    pub fn set_closed(&mut self, from: Seat, to: Seat, closed: bool) {
        let place = self.place(from, to);
        self.closed[place] = closed;
    }

    pub fn is_closed(&self, from: Seat, to: Seat) -> bool {
        self.closed[self.place(from, to)]
    }

    /// Removes all partitions.
    pub fn reconnect(&mut self) {
        self.closed.fill(false);
        self.lossy = None;
    }

    /// Ends all network faults. Only the base latency remains.
    pub fn calm_down(&mut self) {
        self.reconnect();
        self.stop_random_faults();
        self.bytes_a_second = None;
    }

    pub fn set_bandwidth(&mut self, kbits: NonZeroU64) {
        self.bytes_a_second = NonZeroU64::new(kbits.get().saturating_mul(125));
    }

    /// The bandwidth of each direction of a connection, if it has a limit.
    pub fn bytes_a_second(&self) -> Option<NonZeroU64> {
        self.bytes_a_second
    }

    /// Stops the random loss, duplication and delay of messages. Partitions remain.
    pub fn stop_random_faults(&mut self) {
        self.mix = NetworkMix { latency: self.mix.latency, ..NetworkMix::default() };
    }

    /// Creates a connection from `caller` to `called` and returns the caller's end.
    pub fn dial(&mut self, caller: ShardLife, called: ShardLife) -> End {
        let side = |of| Side { of, link: None, last: Instant(0), sent_until: Instant(0) };
        let line = self.lines.insert(Line { caller: side(caller), called: side(called) });
        End { line, is_caller: true }
    }

    /// Binds a shard's link ticket to this end. Returns false if the connection has been removed.
    pub fn name(&mut self, end: End, link: Ticket) -> bool {
        let Some(line) = self.lines.get_mut(end.line) else { return false };
        let side = line.side(end);
        side.link = Some(link);
        self.ends.insert((side.of, link.to_u64()), end);
        true
    }

    /// The end that is bound to this link ticket of a shard.
    pub fn end_of(&self, of: ShardLife, link: Ticket) -> Option<End> {
        self.ends.get(&(of, link.to_u64())).copied()
    }

    /// The shard at this end, and its link ticket.
    pub fn holder(&mut self, end: End) -> Option<(ShardLife, Option<Ticket>)> {
        let side = self.lines.get_mut(end.line)?.side(end);
        Some((side.of, side.link))
    }

    /// Closes this end. The connection is removed once both ends are closed.
    pub fn hang_up(&mut self, end: End) {
        let Some(line) = self.lines.get_mut(end.line) else { return };
        let side = line.side(end);
        if let Some(link) = side.link.take() {
            self.ends.remove(&(side.of, link.to_u64()));
        }
        if line.caller.link.is_none() && line.called.link.is_none() {
            self.lines.remove(end.line);
        }
    }

    /// Closes all of a node's ends after a power cut. Returns the remote ends that are still open.
    pub fn cut_off(&mut self, seat: Seat) -> Vec<End> {
        let ends: Vec<End> = self.ends.iter().filter(|((of, _), _)| of.seat == seat).map(|(_, end)| *end).collect();
        ends.iter().for_each(|end| self.hang_up(*end));
        ends.into_iter().map(End::other).filter(|end| self.lines.get(end.line).is_some()).collect()
    }

    /// The arrival time of a control message (handshake or close). These arrive in order and are lost only in a
    /// partition.
    pub fn signal(&mut self, now: Instant, to: End) -> Option<Instant> {
        let (from, seat) = self.way(to)?;
        let time = self.random.time(self.mix.latency.0, self.mix.latency.1);
        let side = self.lines.get_mut(to.line)?.side(to);
        side.last = side.last.max(now + time);
        let arrival = side.last;
        (!self.closed[self.place(from, seat)]).then_some(arrival)
    }

    /// Queues a message of `bytes` bytes for this end. Returns when its last byte is sent, and when earlier parts arrive.
    pub fn enqueue(&mut self, now: Instant, to: End, bytes: usize) -> (Instant, Vec<Instant>) {
        let Some(rate) = self.bytes_a_second else { return (now, Vec::new()) };
        let is_open = self.way(to).is_some_and(|(from, seat)| !self.is_closed(from, seat));
        let Some(line) = self.lines.get_mut(to.line).filter(|_| is_open) else { return (now, Vec::new()) };
        let side = line.side(to);
        let begun = side.sent_until.max(now);
        side.sent_until = begun + Duration::from_nanos(bytes as u64 * 1_000_000_000 / rate);
        let parts = (1..).map(|part| begun + PART_INTERVAL * part).take_while(|time| *time < side.sent_until).collect();
        (side.sent_until, parts)
    }

    /// Returns the arrival times of a message to this end: none, one or two.
    pub fn send(&mut self, now: Instant, to: End, may_come_twice: bool, coverage: &mut Coverage) -> Vec<Instant> {
        let Some((from, seat)) = self.way(to) else { return Vec::new() };
        if self.closed[self.place(from, seat)] {
            if self.random.happens(self.mix.held) {
                coverage.met(FaultKind::HeldBack);
                let arrival = now + self.random.time(Duration::ZERO, self.mix.held_max);
                self.held_until = self.held_until.max(arrival);
                return vec![arrival];
            }
            let other_way_open = !self.closed[self.place(seat, from)];
            coverage.met(if other_way_open { FaultKind::OneWay } else { FaultKind::Partition });
            return Vec::new();
        }
        if self.random.happens(self.mix.drop) {
            coverage.met(FaultKind::Drop);
            return Vec::new();
        }
        let mut arrivals = vec![self.arrival(now, to, coverage)];
        if may_come_twice && self.random.happens(self.mix.duplicate) {
            coverage.met(FaultKind::Duplicate);
            arrivals.push(self.arrival(now, to, coverage));
        }
        arrivals
    }

    /// A random extra delay for a client's request; usually zero.
    pub fn request_delay(&mut self, coverage: &mut Coverage) -> Duration {
        if !self.random.happens(self.mix.late_requests) {
            return Duration::ZERO;
        }
        coverage.met(FaultKind::LateRequest);
        self.random.time(Duration::ZERO, self.mix.held_max)
    }

    fn arrival(&mut self, now: Instant, to: End, coverage: &mut Coverage) -> Instant {
        let (quickest, slowest) = self.mix.latency;
        let mut arrival = now + self.random.time(quickest, slowest);
        if self.random.happens(self.mix.delay) {
            let delay = self.random.time(Duration::ZERO, self.mix.delay_max);
            if delay > quickest * 10 {
                coverage.met(FaultKind::Delay);
            }
            arrival = arrival + delay;
        }
        if let Some(lossy) = self.lossy
            && self.way(to).is_some_and(|(from, seat)| from == lossy || seat == lossy)
        {
            let losses = (0..RETRANSMITS_MAX).take_while(|_| self.random.happens(PACKET_LOSS)).count();
            arrival = arrival + RETRANSMIT_AFTER * ((1 << losses) - 1);
        }
        let is_overtaking = self.random.happens(self.mix.reorder);
        let Some(line) = self.lines.get_mut(to.line) else { return arrival };
        let side = line.side(to);
        if is_overtaking {
            if arrival < side.last {
                coverage.met(FaultKind::Reorder);
            }
            return arrival;
        }
        side.last = side.last.max(arrival);
        side.last
    }

    /// The sending and the receiving node of a message to this end.
    fn way(&mut self, to: End) -> Option<(Seat, Seat)> {
        let line = self.lines.get_mut(to.line)?;
        Some((line.side(to.other()).of.seat, line.side(to).of.seat))
    }

    fn place(&self, from: Seat, to: Seat) -> usize {
        from.0 * self.nodes + to.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::Profile;
    use rondo_protocol::node::ShardIndex;

    fn life(seat: usize) -> ShardLife {
        ShardLife { seat: Seat(seat), life: 1, shard: ShardIndex(0) }
    }

    fn calm() -> Network {
        Network::new(2, Profile::calm(2, 1).network, Random::from_seed(1))
    }

    const LINK: Ticket = Ticket { index: 0, generation: 0 };

    #[test]
    fn a_line_lives_until_both_have_hung_up() {
        let mut network = calm();
        let caller = network.dial(life(0), life(1));
        assert!(network.name(caller, LINK) && network.name(caller.other(), LINK));
        assert_eq!(network.end_of(life(1), LINK), Some(caller.other()));
        assert_eq!(network.cut_off(Seat(1)), [caller]);
        assert_eq!(network.end_of(life(0), LINK), Some(caller), "it has not heard of it");
        network.hang_up(caller);
        assert_eq!((network.holder(caller), network.end_of(life(0), LINK)), (None, None));
    }

    #[test]
    fn a_message_waits_for_those_before_it_in_its_direction() {
        let (mut network, at) = (calm(), Instant::from_millis);
        let called = network.dial(life(0), life(1)).other();
        network.set_bandwidth(NonZeroU64::new(8).expect("it is not 0"));
        assert_eq!(network.enqueue(at(0), called, 600), (at(600), vec![at(250), at(500)]));
        assert_eq!(network.enqueue(at(100), called, 10), (at(610), vec![]));
        assert_eq!(network.enqueue(at(100), called.other(), 10), (at(110), vec![]));
    }

    #[test]
    fn nothing_comes_on_a_closed_way_and_order_is_kept_on_an_open_one() {
        let (mut network, mut coverage) = (calm(), Coverage::default());
        let called = network.dial(life(0), life(1)).other();
        let mut last = Instant(0);
        for time in 0..50 {
            let arrivals = network.send(Instant(time), called, true, &mut coverage);
            assert!(arrivals.len() == 1 && last <= arrivals[0]);
            last = arrivals[0];
        }
        network.set_closed(Seat(0), Seat(1), true);
        assert_eq!(network.send(Instant(99), called, true, &mut coverage), []);
        assert_eq!(network.signal(Instant(99), called), None);
        assert!(network.signal(Instant(99), called.other()).is_some(), "the other way is open");
    }
}
