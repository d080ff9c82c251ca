//! Measures the propagation time and bandwidth of gossip. Runs the real gossip code for up to a thousand members, with
//! simulated time, delay and loss.
//!
//! No other part of a node runs, so a thousand members fit into one thread. Each member ticks ten times a second, as a
//! shard does. Each message has its wire size, takes up to two milliseconds and is sometimes lost. Measurement starts
//! once all members know each other's state.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rondo_protocol::cluster::Gossip;
use rondo_protocol::cluster::gossip::Letters;
use rondo_protocol::deadline::RemoteClock;
use rondo_protocol::limits::{LINK_ALIVE_INTERVAL, LINK_IDLE_AFTER};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::gossip::{GossipMessage, GossipVersion, NodeState};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::{PeerVersion, encode_envelope};

use crate::random::{Permille, Random};
use crate::schedule::Schedule;

const LOOK_INTERVAL: Duration = Duration::from_millis(100);
const LOSS: Permille = Permille(10);
/// The number of warm-up rounds, after which all members know each other's state.
const ROUNDS_BEFORE: u32 = 30;
const ROUNDS_MEASURED: u32 = 60;
/// The maximum number of state updates tracked at a time.
const NEWS: usize = 300;
/// The number of member failures simulated, one after the other.
const ACCIDENTS: usize = 20;

/// The limit on the rounds that an ordinary update needs to reach all members, at P99.
const ROUNDS_MAX: f64 = 10.0;
/// The limit on the traffic that a member sends, in bytes per second.
const BYTES_MAX: f64 = 6000.0;

#[derive(Clone, Debug)]
pub struct GossipReport {
    pub members: usize,
    pub round: Duration,
    /// For each tracked update, the rounds until all members had it, in ascending order.
    pub rounds: Vec<f64>,
    /// Gossip bytes sent per member and second. Excludes `alive_bytes`, the heartbeats on links that only gossip needs.
    pub bytes: f64,
    pub alive_bytes: f64,
    /// The time until half of the members, and until all, knew of a suspicion. Each is the median over the failures.
    pub suspected_after: [Duration; 2],
    /// The average fraction of the members that knew of a suspicion after half a second.
    pub known_at_once: f64,
}

struct World {
    random: Random,
    view: ClusterView,
    gossips: Vec<Gossip>,
    states: Vec<NodeState>,
    places: BTreeMap<NodeId, usize>,
    schedule: Schedule<Happening>,
    bytes: u64,
    /// The time of each pair's last message. `linked` sums the time for which links were open, until their idle
    /// timeout.
    spoke: BTreeMap<(usize, usize), Instant>,
    linked: Duration,
}

enum Happening {
    Look(usize),
    Arrives { from: usize, to: usize, message: GossipMessage },
}

impl World {
    fn new(members: usize, seed: u64) -> World {
        let nodes = (0..members).map(|node| RingNode::new(&format!("n{node}"), "r")).collect();
        let ring = Ring::lay_out(VNodeBits::DEFAULT, nodes).expect("a ring of as many nodes");
        let ids: Vec<NodeId> = ring.nodes().iter().map(|node| node.id).collect();
        let mut view = ClusterView::new(1, 1, ids[0], ring, Vec::new());
        let (mut random, mut schedule) = (Random::from_seed(seed), Schedule::default());
        schedule.next_until(Instant::from_millis(1_000_000));
        let gossips = ids.iter().map(|id| {
            view.me = *id;
            Gossip::new(&view, random.draw(), GossipVersion(1), schedule.now())
        });
        let gossips = gossips.collect();
        let mut world = World {
            random,
            gossips,
            states: vec![NodeState::new(1, 1, NonZeroU16::MIN); members],
            places: ids.into_iter().zip(0..).collect(),
            view,
            schedule,
            bytes: 0,
            spoke: BTreeMap::new(),
            linked: Duration::ZERO,
        };
        for member in 0..members {
            let time = world.random.time(Duration::ZERO, LOOK_INTERVAL);
            world.schedule.after(time, Happening::Look(member));
        }
        world
    }

    fn pass(&mut self, time: Duration) {
        let until = self.schedule.now() + time;
        while let Some(happening) = self.schedule.next_until(until) {
            self.happen(happening);
        }
    }

    fn happen(&mut self, happening: Happening) {
        let (now, mut letters) = (self.schedule.now(), Letters::new());
        let writer = match happening {
            Happening::Look(member) => {
                // Change the state on each tick, so that the update can be tracked.
                self.states[member].hint_bytes += 1;
                self.gossips[member].look(self.states[member].clone(), now, &mut letters);
                self.schedule.after(LOOK_INTERVAL, Happening::Look(member));
                member
            }
            Happening::Arrives { from, to, message } => {
                let from = self.view.ring.nodes()[from].id;
                self.gossips[to].on_message(from, 1, message, now, &mut letters);
                to
            }
        };
        for (to, message) in letters {
            self.send(writer, self.places[&to], message);
        }
    }

    fn send(&mut self, from: usize, to: usize, message: GossipMessage) {
        let gossip = PeerMessage::Gossip { gossip: message };
        self.bytes += bytes_of(&gossip);
        let now = self.schedule.now();
        let spoke = self.spoke.insert((from.min(to), from.max(to)), now);
        self.linked += spoke.map_or(LINK_IDLE_AFTER, |spoke| (now - spoke).min(LINK_IDLE_AFTER));
        let PeerMessage::Gossip { gossip: message } = gossip else { return };
        if !self.random.happens(LOSS) {
            let time = self.random.time(Duration::from_micros(100), Duration::from_millis(2));
            self.schedule.after(time, Happening::Arrives { from, to, message });
        }
    }

    /// The latest state value of member `of` that `member` has received.
    fn knows(&self, member: usize, of: usize) -> u64 {
        let said = self.gossips[member].said_by(self.view.ring.nodes()[of].id);
        said.map_or(0, |state| state.hint_bytes)
    }

    /// Tracks state updates for `time`. Returns how long each took to reach all members, sorted.
    fn follow_news(&mut self, time: Duration) -> Vec<Duration> {
        let (members, until) = (self.gossips.len(), self.schedule.now() + time);
        let (mut followed, mut took) = (Vec::new(), Vec::new());
        let mut last: Vec<u64> = (0..members).map(|member| self.knows(member, member)).collect();
        while self.schedule.now() < until || !followed.is_empty() {
            self.pass(LOOK_INTERVAL);
            followed.retain(|(of, said, when): &(usize, u64, Instant)| {
                let is_known = (0..members).all(|member| *said <= self.knows(member, *of));
                took.extend(is_known.then(|| self.schedule.now() - *when));
                !is_known
            });
            for (member, last) in last.iter_mut().enumerate() {
                let says = self.knows(member, member);
                let is_new = core::mem::replace(last, says) != says;
                if is_new && self.schedule.now() < until && followed.len() < NEWS {
                    followed.push((member, says, self.schedule.now()));
                }
            }
        }
        took.sort_unstable();
        took
    }

    /// Makes four members report another one as silent. Returns the times until half of the members and until all
    /// suspected it, and the fraction that did after half a second.
    fn suffer_accident(&mut self) -> ([Duration; 2], f64) {
        let (members, begun) = (self.gossips.len(), self.schedule.now());
        let victim = self.random.index(members);
        let shard = PeerShard { node: self.view.ring.nodes()[victim].id, shard: ShardIndex(0) };
        for watcher in (1..=4.min(members - 1)).map(|step| (victim + step) % members) {
            self.states[watcher].silent = vec![shard];
        }
        let (mut at_once, mut half) = (0.0, None);
        loop {
            self.pass(LOOK_INTERVAL);
            let expected = BTreeSet::from([shard]);
            let know = self.gossips.iter().filter(|gossip| gossip.suspects(self.schedule.now()) == expected).count();
            let since = self.schedule.now() - begun;
            if since <= Duration::from_millis(500) {
                at_once = know as f64 / members as f64;
            }
            if members <= know * 2 {
                half.get_or_insert(since);
            }
            if know == members {
                self.states.iter_mut().for_each(|state| state.silent.clear());
                self.pass(self.gossips[0].round() * 10);
                return ([half.unwrap_or(since), since], at_once);
            }
        }
    }
}

impl GossipReport {
    /// Runs the simulation with this many members.
    pub fn measure(members: usize, seed: u64) -> GossipReport {
        let mut world = World::new(members, seed);
        let round = world.gossips[0].round();
        world.pass(round * ROUNDS_BEFORE);
        (world.bytes, world.linked) = (0, Duration::ZERO);
        let time = round * ROUNDS_MEASURED;
        let begun = world.schedule.now();
        let took = world.follow_news(time);
        let seconds = (world.schedule.now() - begun).as_secs_f64() * members as f64;
        let (bytes, linked) = (world.bytes as f64 / seconds, world.linked.as_secs_f64() / seconds);
        let accidents: Vec<_> = (0..ACCIDENTS).map(|_| world.suffer_accident()).collect();
        let median = |which: usize| {
            let mut times: Vec<_> = accidents.iter().map(|(times, _)| times[which]).collect();
            times.sort_unstable();
            times[times.len() / 2]
        };
        GossipReport {
            members,
            round,
            rounds: took.iter().map(|time| time.as_secs_f64() / round.as_secs_f64()).collect(),
            bytes,
            // Both ends of a link send heartbeats.
            alive_bytes: linked * 2.0 * bytes_of(&PeerMessage::Alive { echo: Some(Instant(0)) }) as f64
                / LINK_ALIVE_INTERVAL.as_secs_f64(),
            suspected_after: [median(0), median(1)],
            known_at_once: accidents.iter().map(|(_, part)| part).sum::<f64>() / accidents.len() as f64,
        }
    }

    /// This percentile of the rounds that updates needed.
    pub fn percentile(&self, percent: usize) -> f64 {
        let place = (self.rounds.len() * percent).div_ceil(100).saturating_sub(1);
        self.rounds.get(place).copied().unwrap_or(f64::INFINITY)
    }

    /// Returns an error message if the result exceeds the limits.
    pub fn objection(&self) -> Option<String> {
        let (rounds, bytes) = (self.percentile(99), self.bytes + self.alive_bytes);
        let is_good = rounds <= ROUNDS_MAX && bytes <= BYTES_MAX;
        (!is_good).then(|| {
            format!(
                "{} members: {rounds:.1} rounds at P99 and {bytes:.0} bytes a second each; at most {ROUNDS_MAX} and {BYTES_MAX} are \
                 allowed",
                self.members
            )
        })
    }
}

/// The size of a message on the wire, in bytes.
fn bytes_of(message: &PeerMessage) -> u64 {
    let mut frame = Vec::new();
    encode_envelope(PeerVersion::HIGHEST, Stamp::default(), &RemoteClock::default(), message, &mut frame);
    frame.len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_comes_to_everybody_within_ten_rounds_and_suspicion_at_once() {
        for members in [3, 40] {
            let report = GossipReport::measure(members, 1);
            assert_eq!(report.objection(), None);
            assert!(ROUNDS_MEASURED as usize <= report.rounds.len(), "{} pieces of news", report.rounds.len());
            assert!(0.8 <= report.known_at_once, "{:.2} at once", report.known_at_once);
        }
    }
}
