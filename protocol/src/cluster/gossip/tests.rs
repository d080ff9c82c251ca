//! Members whose messages arrive at once. The simulator tests delay and loss (`tests/simulator/src/gossip.rs`).

use core::num::NonZeroU16;
use std::collections::VecDeque;

use super::super::links::tests::view_of;
use super::*;
use crate::node::{PeerShard, ShardIndex};
use crate::trouble::Troubles;
use crate::wire::gossip::NodeDetails;

struct Village {
    now: Instant,
    gossips: Vec<Gossip>,
    states: Vec<NodeState>,
    /// Members that neither send nor receive.
    is_down: Vec<bool>,
    letters: u64,
}

impl Village {
    fn new(members: usize) -> Village {
        let now = Instant::from_millis(1_000_000);
        let state = NodeState::new(1, 1, NonZeroU16::MIN);
        let (gossips, states) = (0..members).map(|place| (settler(members, place, 7, now), state.clone())).unzip();
        let mut village = Village { now, gossips, states, is_down: vec![false; members], letters: 0 };
        village.pass(Duration::from_secs(10));
        village
    }

    fn id(&self, place: usize) -> NodeId {
        self.gossips[0].members[place].node
    }

    /// Makes a member report that these shards do not answer it.
    fn name(&mut self, accuser: usize, silent: &[usize]) {
        let shard = |place: &usize| PeerShard { node: self.id(*place), shard: ShardIndex(0) };
        self.states[accuser].silent = silent.iter().map(shard).collect();
    }

    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.now = self.now + Duration::from_millis(100);
            (0..self.gossips.len()).for_each(|place| self.look(place));
        }
    }

    /// Calls `look` on one member, and delivers all resulting messages.
    fn look(&mut self, place: usize) {
        if self.is_down[place] {
            return;
        }
        let mut written = Letters::new();
        self.gossips[place].look(self.states[place].clone(), self.now, &mut written);
        let mut under_way: VecDeque<_> = written.into_iter().map(|letter| (place, letter)).collect();
        while let Some((from, (to, message))) = under_way.pop_front() {
            self.letters += 1;
            let to = self.gossips[0].places[&to];
            if !self.is_down[to] {
                let mut answers = Letters::new();
                let from = self.id(from);
                self.gossips[to].on_message(from, 1, message, self.now, &mut answers);
                under_way.extend(answers.into_iter().map(|letter| (to, letter)));
            }
        }
    }

    fn suspects(&self, place: usize) -> Vec<usize> {
        let suspects = self.gossips[place].suspects(self.now);
        suspects.iter().map(|shard| self.gossips[0].places[&shard.node]).collect()
    }
}

fn settler(members: usize, place: usize, first: u32, now: Instant) -> Gossip {
    let mut view = view_of(members, 1);
    view.me = view.ring.nodes()[place].id;
    Gossip::new(&view, place as u64, GossipVersion(first), now)
}

#[test]
fn two_must_name_a_shard_or_all_that_live() {
    // For three and four members: those that are down, the reports, and those that are suspected then.
    type Case = (usize, &'static [usize], &'static [(usize, &'static [usize])], &'static [usize]);
    let cases: [Case; 6] = [
        (4, &[], &[], &[]),
        (4, &[], &[(0, &[3])], &[]),
        (4, &[], &[(0, &[3]), (1, &[3])], &[3]),
        (4, &[], &[(0, &[1]), (1, &[0])], &[]),
        (3, &[1, 2], &[(0, &[1, 2])], &[1, 2]),
        (2, &[1], &[(0, &[1])], &[1]),
    ];
    for (members, down, names, expected) in cases {
        let mut village = Village::new(members);
        down.iter().for_each(|place| village.is_down[*place] = true);
        names.iter().for_each(|(accuser, silent)| village.name(*accuser, silent));
        village.pass(Duration::from_millis(300));
        assert_eq!(village.suspects(0), expected, "{members} members, {down:?} are down, {names:?}");
    }
}

#[test]
fn reports_of_dead_members_against_others_do_not_count() {
    let mut village = Village::new(4);
    (0..2).for_each(|accuser| village.name(accuser, &[3]));
    village.pass(Duration::from_secs(5));
    assert_eq!(village.suspects(2), [3]);
    (0..2).for_each(|dead| village.is_down[dead] = true);
    village.pass(Duration::from_secs(60));
    assert_eq!(village.suspects(2), []);
    let standings: Vec<_> = village.gossips[2].members(village.now).map(|member| member.standing).collect();
    assert_eq!(standings, [Standing::Suspected, Standing::Suspected, Standing::Alive, Standing::Alive]);
}

#[test]
fn suspicion_and_return_are_known_at_once_and_passed_on_only_while_they_are_news() {
    let mut village = Village::new(50);
    for silent in [&[7_usize][..], &[]] {
        (0..4).for_each(|accuser| village.name(accuser, silent));
        let before = village.letters;
        village.pass(Duration::from_millis(500));
        let know = (0..50).filter(|place| village.suspects(*place) == silent).count();
        assert!(45 <= know, "only {know} know");
        // Four members report it, and the reports of two of them are news to every member. Beside that there is half a
        // round of three messages each.
        let letters = village.letters - before;
        assert!(letters < 4 * 50 * 5 + 50 * 3, "{letters} letters");
    }
}

#[test]
fn a_restarted_member_is_believed_although_its_version_is_lower() {
    let mut village = Village::new(3);
    village.gossips[1] = settler(3, 1, 1, village.now);
    village.states[1].life = 2;
    village.pass(Duration::from_secs(10));
    let lives = village.gossips[0].members(village.now).map(|member| member.said.expect("all have spoken").1.life);
    assert_eq!(lives.collect::<Vec<_>>(), [1, 2, 1]);
}

#[test]
fn what_makes_no_sense_changes_nothing_and_is_answered_briefly() {
    let mut village = Village::new(3);
    let (now, other) = (village.now, village.id(1));
    let stranger = PeerShard { node: NodeId(1), shard: ShardIndex(0) };
    let state = NodeState { silent: vec![stranger], ..NodeState::new(9, u64::MAX, NonZeroU16::MAX) };
    let age = Duration::from_secs(u32::MAX.into());
    let news = |node| News { node, version: GossipVersion(u32::MAX), age, state: state.clone() };
    let message = GossipMessage {
        versions: vec![GossipVersion(u32::MAX); 4000],
        news: vec![news(NodeId(1)); GOSSIP_NEWS_MAX],
        wanted: vec![MemberIndex(u16::MAX); GOSSIP_NEWS_MAX],
    };
    let mut letters = Letters::new();
    village.gossips[0].on_message(other, 1, message.clone(), now, &mut letters);
    let [(to, answer)] = &letters[..] else { panic!("one answer: {letters:?}") };
    assert_eq!((*to, answer.news.len() + answer.wanted.len()), (other, 3), "it knows three members");
    assert_eq!(village.gossips[0].members.len(), 3);
    // A member of another epoch learns that this one exists.
    letters.clear();
    village.gossips[0].on_message(other, 2, message, now, &mut letters);
    assert_eq!(letters[0].1.news.len(), 1);
    // A false report about this node is replaced by a later one.
    let lie = GossipMessage { news: vec![news(village.id(0))], ..GossipMessage::default() };
    village.gossips[1].on_message(other, 1, lie.clone(), now, &mut letters);
    village.gossips[0].on_message(other, 1, lie, now, &mut letters);
    village.pass(Duration::from_secs(5));
    let said = village.gossips[1].members(village.now).next().and_then(|member| member.said).expect("it has spoken");
    assert_eq!(said.1.life, 1);
}

#[test]
fn news_keep_their_details_on_the_way_through_a_member_that_speaks_version_1() {
    let details = |bits| {
        Some(NodeDetails { admin_addr: Some("a:7602".into()), troubles: Troubles(bits), ..NodeDetails::default() })
    };
    let mut listener = settler(3, 0, 7, Instant(0));
    let mut on_message = |version, life, details| receive_details(&mut listener, version, life, details);
    assert_eq!(on_message(1, 5, None), None);
    assert_eq!(on_message(1, 5, details(2)), details(2), "the same news, from somebody who has the details");
    assert_eq!(on_message(2, 5, None), details(2), "the last that is known");
    assert_eq!(on_message(2, 5, details(4)), details(4));
    assert_eq!(on_message(1, 5, details(8)), details(4), "old news");
    assert_eq!(on_message(3, 6, None), None, "another life, which may run an older version");
}

#[test]
fn news_keep_the_address_for_redis_clients_on_the_way_through_a_member_that_speaks_version_2() {
    let details = |bits, address: Option<&str>| {
        let redis_addr = address.map(Into::into);
        Some(NodeDetails { troubles: Troubles(bits), redis_addr, ..NodeDetails::default() })
    };
    let mut listener = settler(3, 0, 7, Instant(0));
    let mut on_message = |version, life, details| receive_details(&mut listener, version, life, details);
    assert_eq!(on_message(1, 5, details(0, None)), details(0, None));
    assert_eq!(
        on_message(1, 5, details(0, Some("a:6379"))),
        details(0, Some("a:6379")),
        "the same news with the address"
    );
    assert_eq!(on_message(2, 5, details(2, None)), details(2, Some("a:6379")), "the last that is known");
    assert_eq!(on_message(2, 5, details(2, None)), details(2, Some("a:6379")), "the same news again");
    assert_eq!(on_message(3, 6, details(2, None)), details(2, None), "another life, which may have no such port");
}

/// Passes `listener` a report of its second member. Returns the details that it knows afterwards.
fn receive_details(
    listener: &mut Gossip,
    version: u32,
    life: u64,
    details: Option<NodeDetails>,
) -> Option<NodeDetails> {
    let teller = listener.members[1].node;
    let state = NodeState { details, ..NodeState::new(life, 1, NonZeroU16::MIN) };
    let news = vec![News { node: teller, version: GossipVersion(version), age: Duration::ZERO, state }];
    let message = GossipMessage { news, ..GossipMessage::default() };
    listener.on_message(teller, 1, message, Instant(1), &mut Letters::new());
    listener.said_by(teller).and_then(|said| said.details.clone())
}
