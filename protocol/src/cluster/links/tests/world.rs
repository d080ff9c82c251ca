//! Simulates several shards and the wires between them. Wires delay, break and fall silent; shards stall and restart.
//!
//! Each wire keeps the order in each direction, as TCP does. The tests check that each message on a wire that did not
//! break arrives once, and that after the faults there is one wire for each pair.

use super::*;
use crate::access::NodeKey;

/// The time during which wires are cut and shards stall.
const STORM: Duration = Duration::from_secs(20);
/// Long enough to notice every silence, and to dial again after the longest pause.
const CALM: Duration = Duration::from_secs(15);
const DIAL_LIMIT: Duration = Duration::from_secs(2);

struct World {
    now: Instant,
    random: u64,
    view: ClusterView,
    nodes: Vec<Peer>,
    wires: Vec<Wire>,
    /// By time and order.
    to_come: BTreeMap<(Instant, u64), Happening>,
    happenings: u64,
    /// Number of times that a shard was reported as unreachable.
    losses: u32,
    /// Number of dials that another node has answered.
    refusals: u32,
    /// For each message, by number: the wire that it was sent on, and how often it has arrived.
    messages: Vec<(Option<usize>, u32)>,
}

/// A node of one shard.
struct Peer {
    id: NodeId,
    links: Links,
    life: u64,
    /// The start of its process, when its clock showed 0.
    born: Instant,
    /// Its current address.
    address: String,
    stands_still_until: Instant,
    /// Its links, each as one end of a wire.
    ends: BTreeMap<u64, End>,
}

/// A wire, and the end: 0 has dialled, 1 was dialled.
type End = (usize, usize);

#[derive(Clone, Copy)]
struct Wire {
    nodes: [usize; 2],
    lives: [u64; 2],
    links: [Option<Ticket>; 2],
    has_finished: [bool; 2],
    /// Whether each end has received everything, up to the other end's `Finish`.
    has_heard_all: [bool; 2],
    /// When the last packet arrives at each end.
    busy_until: [Instant; 2],
    is_broken: bool,
    /// Nothing arrives, and neither end learns of it.
    is_cut: bool,
}

enum Happening {
    Look {
        node: usize,
        life: u64,
    },
    /// The greeting can be sent, with the time of the decision to dial.
    Connected {
        wire: usize,
        at: Instant,
    },
    DialEnds {
        wire: usize,
    },
    /// Another node has answered at the dialled address (`is_refused`), or none.
    Refused {
        node: usize,
        life: u64,
        to: PeerShard,
        is_refused: bool,
    },
    Arrives {
        end: End,
        packet: Packet,
    },
}

enum Packet {
    PeerGreeting(PeerGreeting),
    Message(usize),
    Alive,
    Finish,
    Reset,
}

impl Peer {
    /// A node whose process starts at `born`.
    fn new(view: &ClusterView, id: NodeId, (life, born): (u64, Instant), known: KnownAddresses) -> Peer {
        let links = Links::new(ShardIndex(0), shards(1), seen_by(view, id), known, Instant(0), &mut Vec::new());
        let address = view.ring.node(id).expect("a member").peer_addr.clone();
        Peer { id, links, life, born, address, stands_still_until: born, ends: BTreeMap::new() }
    }
}

impl World {
    fn new(seed: u64, nodes: usize, replicas: u8) -> World {
        let (view, now) = (view_of(nodes, replicas), Instant(1_000_000_000_000));
        let ids = view.ring.nodes().iter().map(|node| node.id);
        let newborn = |id| Peer::new(&view, id, (0, now), KnownAddresses::default());
        let nodes = ids.map(newborn).collect();
        let (wires, to_come, messages) = (Vec::new(), BTreeMap::new(), Vec::new());
        let mut world =
            World { now, random: seed, view, nodes, wires, to_come, happenings: 0, losses: 0, refusals: 0, messages };
        (0..world.nodes.len()).for_each(|node| world.look_later(node));
        world
    }

    /// SplitMix64.
    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn millis(&mut self, bound: usize) -> Duration {
        Duration::from_micros(self.below(bound * 1000) as u64)
    }

    fn later(&mut self, at: Instant, happening: Happening) {
        self.happenings += 1;
        self.to_come.insert((at, self.happenings), happening);
    }

    fn look_later(&mut self, node: usize) {
        let at = self.now + Duration::from_millis(5) + self.millis(50);
        self.later(at, Happening::Look { node, life: self.nodes[node].life });
    }

    /// Calls the links of a node with its own clock, and performs their actions.
    fn with(&mut self, node: usize, call: impl FnOnce(&mut Links, Instant, &mut Vec<LinkAction>)) {
        let (mut actions, clock) = (Vec::new(), self.clock(node));
        call(&mut self.nodes[node].links, clock, &mut actions);
        actions.into_iter().for_each(|action| self.perform(node, action));
    }

    fn clock(&self, node: usize) -> Instant {
        Instant((self.now - self.nodes[node].born).as_nanos() as u64)
    }

    fn shard(&self, node: usize) -> PeerShard {
        PeerShard { node: self.nodes[node].id, shard: ShardIndex(0) }
    }

    fn perform(&mut self, node: usize, action: LinkAction) {
        let end_of = |link: Ticket| self.nodes[node].ends[&link.to_u64()];
        match action {
            LinkAction::Dial { to, address, at } => self.dial(node, to, &address, at),
            LinkAction::Say { link, epoch: _, message: PeerMessage::Replicated { ticket, .. } } => {
                let number = ticket.to_u64();
                let end = end_of(link);
                self.messages[number as usize].0 = Some(end.0);
                self.say(end, Packet::Message(number as usize));
            }
            LinkAction::Say { link, message: PeerMessage::Alive { .. }, .. } => self.say(end_of(link), Packet::Alive),
            // The notice concerns no link.
            LinkAction::Say { message: PeerMessage::Missed, .. } => {}
            LinkAction::Say { message, .. } => panic!("nobody said {message:?}"),
            LinkAction::Drain { link } => self.finish(end_of(link)),
            LinkAction::Break { link } => self.break_off(end_of(link)),
            LinkAction::NotForwarded { .. } => panic!("no write was forwarded"),
            LinkAction::Replaced { .. } => {}
            LinkAction::Changed { is_up, .. } => self.losses += u32::from(!is_up),
        }
    }

    fn dial(&mut self, node: usize, to: PeerShard, address: &str, at: Instant) {
        let target = self.nodes.iter().position(|peer| peer.address == address);
        let Some(target) = target.filter(|target| self.nodes[*target].id == to.node) else {
            self.refusals += u32::from(target.is_some());
            let (at, life) = (self.now + self.millis(3), self.nodes[node].life);
            return self.later(at, Happening::Refused { node, life, to, is_refused: target.is_some() });
        };
        self.wires.push(Wire {
            nodes: [node, target],
            lives: [node, target].map(|node| self.nodes[node].life),
            links: [None; 2],
            has_finished: [false; 2],
            has_heard_all: [false; 2],
            busy_until: [self.now; 2],
            is_broken: false,
            is_cut: false,
        });
        let wire = self.wires.len() - 1;
        let connected = self.now + self.millis(10);
        self.later(connected, Happening::Connected { wire, at });
        self.later(self.now + DIAL_LIMIT, Happening::DialEnds { wire });
    }

    fn greet(&mut self, end: End, clock: Instant) {
        let node = self.wires[end.0].nodes[end.1];
        let (from, life) = (self.shard(node), self.nodes[node].life);
        let stamp = Stamp { clock, ..Stamp::default() };
        self.say(
            end,
            Packet::PeerGreeting(PeerGreeting {
                stamp,
                from,
                shards: shards(1),
                life,
                client_addr: None,
                features: Default::default(),
            }),
        );
    }

    /// Sends a packet from one end to the other.
    fn say(&mut self, from: End, packet: Packet) {
        let Wire { has_finished, is_broken, .. } = self.wires[from.0];
        assert!(!has_finished[from.1] || is_broken, "nothing follows the last word");
        self.carry(from, packet);
    }

    fn carry(&mut self, (wire, from): End, packet: Packet) {
        let delay = if self.below(20) == 0 { self.millis(300) } else { self.millis(3) };
        let busy_until = &mut self.wires[wire].busy_until[1 - from];
        let at = (*busy_until).max(self.now + delay) + Duration::from_nanos(1);
        *busy_until = at;
        self.later(at, Happening::Arrives { end: (wire, 1 - from), packet });
    }

    fn finish(&mut self, (wire, end): End) {
        if !core::mem::replace(&mut self.wires[wire].has_finished[end], true) {
            self.carry((wire, end), Packet::Finish);
            self.close_if_over((wire, end));
        }
    }

    fn close_if_over(&mut self, (wire, end): End) {
        let Wire { nodes, links, has_finished, has_heard_all, .. } = self.wires[wire];
        if let Some(link) = links[end].filter(|_| has_finished[end] && has_heard_all[end]) {
            self.with(nodes[end], |links, now, actions| links.closed(link, now, actions));
        }
    }

    fn break_off(&mut self, (wire, end): End) {
        self.wires[wire].is_broken = true;
        self.wires[wire].has_finished[end] = true;
        self.carry((wire, end), Packet::Reset);
    }

    fn happen(&mut self, order: u64, happening: Happening) {
        let node = match &happening {
            Happening::Look { node, .. } | Happening::Refused { node, .. } => *node,
            Happening::Connected { wire, .. } | Happening::DialEnds { wire } => self.wires[*wire].nodes[0],
            Happening::Arrives { end: (wire, end), .. } => self.wires[*wire].nodes[*end],
        };
        let wakes = self.nodes[node].stands_still_until;
        if self.now < wakes {
            self.to_come.insert((wakes, order), happening);
            return;
        }
        match happening {
            Happening::Look { node, life } if life == self.nodes[node].life => {
                self.with(node, Links::look);
                self.look_later(node);
            }
            Happening::Look { .. } => {} // The shard has restarted since.
            Happening::Connected { wire, at } if !self.wires[wire].is_broken => self.greet((wire, 0), at),
            Happening::Connected { .. } => {}
            Happening::DialEnds { wire } => self.end_dial(wire),
            Happening::Refused { node, life, to, is_refused } if life == self.nodes[node].life => {
                let failure = if is_refused { DialFailure::OtherNode } else { DialFailure::Unanswered };
                self.with(node, |links, now, actions| links.dial_failed(to, failure, now, actions));
            }
            Happening::Refused { .. } => {} // The shard has restarted since.
            Happening::Arrives { end, packet } => self.arrive(end, packet),
        }
    }

    /// Ends a dial that was not answered.
    fn end_dial(&mut self, wire: usize) {
        let Wire { nodes: [node, target], lives, links, .. } = self.wires[wire];
        if links[0].is_none() && lives[0] == self.nodes[node].life {
            self.break_off((wire, 0));
            let to = self.shard(target);
            self.with(node, |links, now, actions| links.dial_failed(to, DialFailure::Unanswered, now, actions));
        }
    }

    fn arrive(&mut self, (wire, end): End, packet: Packet) {
        let Wire { nodes, lives, links, has_finished, is_cut, is_broken, .. } = self.wires[wire];
        let node = nodes[end];
        if is_cut || lives[end] != self.nodes[node].life {
            return;
        }
        match (packet, links[end]) {
            // A shard that has stalled may find the greeting after the dial has timed out.
            (Packet::PeerGreeting(greeting), None) if !has_finished[end] => self.open((wire, end), greeting),
            (Packet::Reset, Some(link)) => self.with(node, |links, now, actions| links.closed(link, now, actions)),
            _ if is_broken => {}
            (Packet::Message(number), Some(link)) => {
                self.messages[number].1 += 1;
                let words = Words { has_message: true, ..Words::default() };
                self.with(node, |links, now, actions| links.heard(link, words, now, actions));
            }
            (Packet::Alive, Some(link)) => {
                let words = Words { has_alive: true, ..Words::default() };
                self.with(node, |links, now, actions| links.heard(link, words, now, actions));
            }
            (Packet::Finish, Some(link)) => {
                self.wires[wire].has_heard_all[end] = true;
                self.with(node, |links, now, actions| links.ended(link, now, actions));
                self.close_if_over((wire, end));
            }
            (_, None) | (Packet::PeerGreeting(_), Some(_)) => {}
        }
    }

    /// A greeting has arrived. The link is registered before its actions are performed.
    fn open(&mut self, (wire, end): End, greeting: PeerGreeting) {
        let node = self.wires[wire].nodes[end];
        let (mut actions, now, to) = (Vec::new(), self.clock(node), self.shard(self.wires[wire].nodes[1]));
        let links = &mut self.nodes[node].links;
        let link = match end {
            0 => links.dial_succeeded(to, (greeting, PeerVersion::HIGHEST), now, &mut actions),
            _ => links.accept((greeting, PeerVersion::HIGHEST), now, &mut actions),
        };
        self.nodes[node].ends.insert(link.to_u64(), (wire, end));
        self.wires[wire].links[end] = Some(link);
        if end == 1 {
            self.greet((wire, end), now);
        }
        actions.into_iter().for_each(|action| self.perform(node, action));
    }

    fn say_something(&mut self) {
        let (from, to) = (self.below(self.nodes.len()), self.below(self.nodes.len()));
        self.say_to(from, to);
    }

    fn say_to(&mut self, from: usize, to: usize) {
        if from != to && self.nodes[from].stands_still_until <= self.now {
            let (number, to) = (self.messages.len() as u64, self.shard(to));
            self.messages.push((None, 0));
            self.with(from, |links, now, actions| links.send(to, 1, message(number), now, actions));
        }
    }

    /// Every node sends to every other one at once, so those without a link all dial.
    fn talk_at_once(&mut self) {
        for (from, to) in (0..9).map(|pair| (pair / 3, pair % 3)) {
            self.say_to(from, to);
        }
    }

    fn something_goes_wrong(&mut self) {
        let node = self.below(self.nodes.len());
        match self.below(4) {
            0 => {
                let until = self.now + self.millis(6000);
                self.nodes[node].stands_still_until = until.max(self.nodes[node].stands_still_until);
            }
            1 => self.start_anew(node),
            _ if self.wires.is_empty() => {}
            kind => {
                let wire = self.wires.len() - 1 - self.below(self.wires.len().min(6));
                if kind == 2 {
                    (self.wires[wire].is_cut, self.wires[wire].is_broken) = (true, true);
                } else {
                    (0..2).for_each(|end| self.break_off((wire, end)));
                }
            }
        }
    }

    fn start_anew(&mut self, node: usize) {
        let address = self.nodes[node].address.clone();
        self.move_to(node, address, &[]);
    }

    /// Restarts a node at this address, with these addresses in `join`.
    fn move_to(&mut self, node: usize, address: String, join: &[String]) {
        let life = self.nodes[node].life;
        for end in (0..self.wires.len()).flat_map(|wire| [(wire, 0), (wire, 1)]) {
            let Wire { nodes, lives, .. } = self.wires[end.0];
            if (nodes[end.1], lives[end.1]) == (node, life) {
                self.break_off(end);
            }
        }
        let named = join.iter().map(|address| address.as_str().into()).collect();
        let known = KnownAddresses { own: Some(address.as_str().into()), named };
        let peer = Peer::new(&self.view, self.nodes[node].id, (life + 1, self.now), known);
        self.nodes[node] = Peer { address, ..peer };
        self.look_later(node);
    }

    /// Advances time without messages.
    fn pass_silently(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(entry) = self.to_come.first_entry().filter(|entry| entry.key().0 <= until) {
            let ((at, order), happening) = entry.remove_entry();
            self.now = self.now.max(at);
            self.happen(order, happening);
        }
        self.now = until;
    }

    /// Advances time with random messages. During a storm there is a fault about once a second.
    fn pass(&mut self, time: Duration, is_storm: bool) {
        let until = self.now + time;
        while self.now < until {
            let step = self.millis(20);
            self.pass_silently(step);
            self.say_something();
            if is_storm && self.below(100) == 0 {
                self.something_goes_wrong();
            }
        }
    }

    /// Checks that each node has so many links, and that each wire is open at both ends.
    fn check_links(&mut self, count: usize) {
        let mut wires = BTreeMap::new();
        for (node, peer) in self.nodes.iter_mut().enumerate() {
            let open: Vec<Ticket> = peer.links.open.iter_mut().map(|(link, _)| link).collect();
            assert_eq!(open.len(), count, "links of node {node}");
            open.iter().for_each(|link| *wires.entry(peer.ends[&link.to_u64()].0).or_insert(0) += 1);
        }
        assert!(wires.values().all(|ends| *ends == 2), "ends of each wire: {wires:?}");
    }

    fn check_messages(&self) {
        for (number, (wire, came)) in self.messages.iter().enumerate() {
            let may_be_lost = wire.is_none_or(|wire| self.wires[wire].is_broken);
            let is_right = *came == 1 || (may_be_lost && *came == 0);
            assert!(is_right, "message {number} on wire {wire:?} came {came} times");
        }
    }
}

fn seen_by(view: &ClusterView, me: NodeId) -> Arc<ClusterView> {
    Arc::new(ClusterView { me, ..view.clone() })
}

#[test]
fn after_any_storm_there_is_one_link_for_each_pair_and_no_message_was_lost_on_a_good_one() {
    for seed in 0..60 {
        println!("seed {seed}");
        let mut world = World::new(seed, 3, 3);
        world.pass(STORM, true);
        world.pass(CALM, false);
        world.pass_silently(Duration::from_secs(1));
        world.check_links(2);
        world.check_messages();
        let arrived = world.messages.iter().filter(|(_, came)| *came == 1).count();
        assert!(world.messages.len() < arrived * 2, "only {arrived} of {} messages", world.messages.len());
    }
}

#[test]
fn without_load_simultaneous_dials_are_rare_and_lose_no_peer() {
    for (does_talk, dials_max) in [(false, 200), (true, 300)] {
        let mut dials = 0;
        for seed in 0..50 {
            let mut world = World::new(seed, 3, 3);
            if does_talk {
                world.talk_at_once();
            }
            world.pass_silently(Duration::from_secs(5));
            world.check_links(2);
            assert_eq!(world.losses, 0, "seed {seed}");
            dials += world.wires.len();
        }
        assert!(dials <= dials_max, "{dials} dials for 150 pairs");
    }
}

#[test]
fn links_on_demand_come_and_go_and_lose_nothing() {
    for seed in 0..20 {
        let mut world = World::new(seed, 3, 1);
        // Each link becomes idle at about the time of the next message.
        for _ in 0..10 {
            world.talk_at_once();
            let silence = LINK_IDLE_AFTER + world.millis(60);
            world.pass_silently(silence);
        }
        world.pass_silently(LINK_IDLE_AFTER + Duration::from_secs(1));
        world.check_links(0);
        world.check_messages();
        assert!(world.messages.iter().all(|(_, came)| *came == 1), "seed {seed}");
        assert!(10 < world.wires.len(), "links were opened anew");
    }
}

#[test]
fn links_from_before_the_members_had_keys_are_replaced_and_nothing_is_lost() {
    for seed in 0..40 {
        let mut world = World::new(seed, 3, 3);
        world.pass(Duration::from_secs(5), false);
        let nodes = world.view.ring.nodes().iter().cloned();
        let nodes = nodes.map(|node| RingNode { key: Some(NodeKey([1; 32])), ..node }).collect();
        world.view =
            ClusterView { ring: Ring::lay_out(VNodeBits::DEFAULT, nodes).expect("a ring"), ..world.view.clone() };
        for node in 0..3 {
            let view = seen_by(&world.view, world.nodes[node].id);
            world.with(node, |links, now, actions| links.adopt(view, now, actions));
            let pause = world.millis(500);
            world.pass(pause, false);
        }
        world.pass(Duration::from_secs(5), false);
        world.pass_silently(Duration::from_secs(1));
        world.check_links(2);
        world.check_messages();
        assert_eq!(world.losses, 0, "seed {seed}");
        assert!(world.messages.iter().all(|(_, came)| *came == 1), "seed {seed}");
        assert!(world.nodes.iter_mut().all(|peer| peer.links.open.iter_mut().all(|(_, link)| !link.is_outdated)));
    }
}

#[test]
fn a_frozen_core_is_out_of_reach_within_two_seconds_and_no_link_breaks() {
    for seed in 0..20 {
        let mut world = World::new(seed, 3, 3);
        world.pass_silently(Duration::from_secs(10));
        let wires = world.wires.len();
        world.nodes[0].stands_still_until = world.now + Duration::from_millis(2200);
        world.pass_silently(Duration::from_secs(2));
        assert_eq!(world.losses, 2, "seed {seed}: both others, and of nobody else");
        world.pass_silently(Duration::from_secs(1));
        let are_up = |peer: &Peer| world.nodes.iter().all(|other| peer.links.is_up(other.id));
        assert!(world.nodes.iter().all(are_up), "seed {seed}: all are back");
        assert_eq!((world.losses, world.wires.len()), (2, wires), "seed {seed}: who stood still blames nobody");
    }
}

#[test]
fn no_peer_is_suspected_on_a_busy_machine() {
    for seed in 0..20 {
        let mut world = World::new(seed, 3, 3);
        for _ in 0..200 {
            let (node, stall, pause) = (world.below(3), world.millis(400), world.millis(500));
            let wakes = &mut world.nodes[node].stands_still_until;
            if *wakes < world.now {
                *wakes = world.now + stall;
            }
            world.pass_silently(pause);
        }
        assert_eq!(world.losses, 0, "seed {seed}");
    }
}

#[test]
fn members_that_all_come_back_at_other_addresses_find_each_other_by_join() {
    for seed in 0..60 {
        let mut world = World::new(seed, 3, 3);
        world.pass_silently(Duration::from_secs(2));
        let old: Vec<String> = world.nodes.iter().map(|peer| peer.address.clone()).collect();
        // New addresses, addresses that all three have exchanged, or one that another member has taken over.
        let new = match seed % 3 {
            0 => ["a:1", "b:1", "c:1"].map(str::to_owned).to_vec(),
            1 => vec![old[1].clone(), old[2].clone(), old[0].clone()],
            _ => vec![old[1].clone(), "b:1".to_owned(), old[2].clone()],
        };
        for node in 0..3 {
            world.move_to(node, new[node].clone(), &new);
            let pause = world.millis(3000);
            world.pass_silently(pause);
        }
        world.pass_silently(Duration::from_secs(10));
        world.check_links(2);
    }
}

#[test]
fn a_member_that_is_away_is_not_looked_for_again_and_again_where_others_are() {
    let mut world = World::new(1, 3, 3);
    let join: Vec<String> = world.nodes.iter().map(|peer| peer.address.clone()).collect();
    (0..3).for_each(|node| world.move_to(node, join[node].clone(), &join));
    world.pass_silently(Duration::from_secs(5));
    world.move_to(2, "elsewhere:1".to_owned(), &[]);
    world.nodes[2].stands_still_until = Instant(u64::MAX);
    world.refusals = 0;
    world.pass_silently(Duration::from_secs(3600));
    assert!((1..20).contains(&world.refusals), "{} in an hour", world.refusals);
}
