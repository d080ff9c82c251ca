//! How fast news comes round, and what it costs: the real gossip of up to a thousand members, with time, delay and loss.
//!
//! Nothing else of a node is here, so that a thousand of them fit into one thread. Each looks ten times a second, as a shard
//! does; each message has the bytes that it would have on the wire, takes up to two milliseconds, and is lost now and then.
//! What is measured begins when all know all.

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
use rondo_protocol::wire::gossip::{GossipMessage, NodeState, Version};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::{PeerVersion, encode_envelope};

use crate::random::{Permille, Random};
use crate::schedule::Schedule;

const LOOK_INTERVAL: Duration = Duration::from_millis(100);
const LOSS: Permille = Permille(10);
/// Rounds after which all know all, and those in which is measured.
const ROUNDS_BEFORE: u32 = 30;
const ROUNDS_MEASURED: u32 = 60;
/// Ordinary news that is followed.
const NEWS: usize = 300;
/// Members that fall silent, one after the other.
const ACCIDENTS: usize = 20;

/// Rounds that ordinary news may take to everybody, at P99.
const ROUNDS_MAX: f64 = 10.0;
/// What a member may send, in bytes a second.
const BYTES_MAX: f64 = 6000.0;

#[derive(Clone, Debug)]
pub struct GossipReport {
    pub members: usize,
    pub round: Duration,
    /// Rounds until all knew what one had said, from the shortest to the longest.
    pub rounds: Vec<f64>,
    /// What each member sent a second, signs of life on links that only gossip needs left out.
    pub bytes: f64,
    pub alive_bytes: f64,
    /// The time until half the members knew of a suspicion, and until all did; each the median of the accidents.
    pub suspected_after: [Duration; 2],
    /// Which part of the members knew of it after half a second, on average.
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
    /// When each pair last spoke, and how long all links together have been open: as long as somebody may still use them.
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
            Gossip::new(&view, random.draw(), Version(1), schedule.now())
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
                // What each says is another thing each time, so that it can be followed.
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

    /// What one member knows that another one has said last.
    fn knows(&self, member: usize, of: usize) -> u64 {
        let said = self.gossips[member].said_by(self.view.ring.nodes()[of].id);
        said.map_or(0, |state| state.hint_bytes)
    }

    /// Follows what members say for a while; gives how long each piece of news took to everybody.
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

    /// Four members hear nothing of another one any more. Gives when half of all suspected it, when all did, and which part did
    /// after half a second.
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
    /// Lets so many members talk.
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
            // Both ends of a link say so.
            alive_bytes: linked * 2.0 * bytes_of(&PeerMessage::Alive) as f64 / LINK_ALIVE_INTERVAL.as_secs_f64(),
            suspected_after: [median(0), median(1)],
            known_at_once: accidents.iter().map(|(_, part)| part).sum::<f64>() / accidents.len() as f64,
        }
    }

    /// The rounds that so many percent of the news needed at most.
    pub fn percentile(&self, percent: usize) -> f64 {
        let place = (self.rounds.len() * percent).div_ceil(100).saturating_sub(1);
        self.rounds.get(place).copied().unwrap_or(f64::INFINITY)
    }

    /// Why this is not good enough.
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

/// What a message takes on the wire.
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
