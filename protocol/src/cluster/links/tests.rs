//! The actions of one shard for given events; `world` tests whole clusters.

use core::time::Duration;

use super::*;
use crate::limits::{LINK_HEAD_START, LINK_IDLE_AFTER, LINK_SILENCE_MAX};
use crate::ring::{ObjectKey, Ring, RingNode, VNodeBits};
use crate::view::{ConflictPolicy, Keyspace};
use crate::wire::RejectReason;

mod world;

pub(in crate::cluster) fn shards(count: u16) -> NonZeroU16 {
    NonZeroU16::new(count).expect("some")
}

/// A cluster of `nodes` nodes with so many replicas of each key, seen by the first node.
pub(in crate::cluster) fn view_of(nodes: usize, replicas: u8) -> ClusterView {
    let named = (0..nodes).map(|node| format!("n{node:03}"));
    let named = named.map(|name| RingNode { peer_addr: address_of(&name), ..RingNode::new(&name, "r") }).collect();
    let ring = Ring::lay_out(VNodeBits::DEFAULT, named).expect("a ring");
    let keyspace = Keyspace::new("default", replicas, ConflictPolicy::Lww);
    ClusterView::new(1, 7, ring.nodes()[0].id, ring, vec![keyspace])
}

/// The address of a node that all members have agreed on.
fn address_of(name: &str) -> String {
    format!("{name}:7601")
}

fn message(number: u64) -> PeerMessage {
    PeerMessage::Replicated { ticket: Ticket::from_u64(number), outcome: Ok(()) }
}

/// One shard of the lower or higher one of two nodes, and its actions.
struct Desk {
    links: Links,
    peer: NodeId,
    now: Instant,
    actions: Vec<LinkAction>,
}

impl Desk {
    fn new(is_lower: bool, own_shards: u16, replicas: u8) -> Desk {
        let mut view = view_of(2, replicas);
        let mut ids: Vec<NodeId> = view.ring.nodes().iter().map(|node| node.id).collect();
        ids.sort_unstable();
        view.me = ids[usize::from(!is_lower)];
        let (now, mut actions) = (Instant(1_000_000_000), Vec::new());
        let links =
            Links::new(ShardIndex(0), shards(own_shards), Arc::new(view), KnownAddresses::default(), now, &mut actions);
        Desk { links, peer: ids[usize::from(is_lower)], now, actions }
    }

    fn peer(&self, shard: u16) -> PeerShard {
        PeerShard { node: self.peer, shard: ShardIndex(shard) }
    }

    fn greeting(&self, shard: u16, of: u16, life: u64) -> PeerGreeting {
        let stamp = Stamp { clock: self.now, ..Stamp::default() };
        PeerGreeting {
            stamp,
            from: self.peer(shard),
            shards: shards(of),
            life,
            client_addr: None,
            features: Default::default(),
        }
    }

    fn accept(&mut self, greeting: PeerGreeting) -> Ticket {
        self.links.accept((greeting, PeerVersion::HIGHEST), self.now, &mut self.actions)
    }

    fn send(&mut self, shard: u16, number: u64) {
        self.links.send(self.peer(shard), 1, message(number), self.now, &mut self.actions);
    }

    /// The dial to shard `shard` of the peer that was decided at `at`.
    fn dial(&self, shard: u16, at: Instant) -> LinkAction {
        let address = self.links.view.ring.node(self.peer).expect("a member").peer_addr.as_str().into();
        LinkAction::Dial { to: self.peer(shard), address, at }
    }

    /// Advances time in steps of 100 ms. Meanwhile heartbeats arrive from `alive`.
    fn pass(&mut self, time: Duration, alive: &[Ticket]) {
        let until = self.now + time;
        while self.now < until {
            self.now = self.now + Duration::from_millis(100);
            let words = Words { has_alive: self.now.millis().is_multiple_of(500), ..Words::default() };
            alive.iter().for_each(|link| self.links.heard(*link, words, self.now, &mut self.actions));
            self.links.look(self.now, &mut self.actions);
        }
    }

    /// The actions since the last call, without heartbeats.
    fn wanted(&mut self) -> Vec<LinkAction> {
        let actions = core::mem::take(&mut self.actions);
        actions
            .into_iter()
            .filter(|action| !matches!(action, LinkAction::Say { message: PeerMessage::Alive { .. }, .. }))
            .collect()
    }

    fn changed(&self, shard: u16, of: u16, is_up: bool) -> LinkAction {
        LinkAction::Changed { peer: self.peer(shard), shards: shards(of), is_up }
    }
}

#[test]
fn the_lower_one_dials_at_once_and_the_higher_one_gives_it_time() {
    for (is_lower, pause) in [(true, Duration::from_millis(100)), (false, LINK_HEAD_START)] {
        let mut desk = Desk::new(is_lower, 1, 2);
        assert_eq!(desk.wanted(), [desk.changed(0, 1, true)]);
        let begun = desk.now;
        desk.pass(Duration::from_secs(1), &[]);
        assert_eq!(desk.wanted(), [desk.dial(0, begun + pause)]);
    }
}

#[test]
fn without_shared_vnodes_a_message_opens_the_link_and_a_quiet_minute_ends_it() {
    let mut desk = Desk::new(true, 1, 1);
    desk.pass(Duration::from_secs(5), &[]);
    desk.wanted();
    desk.send(0, 1);
    desk.send(0, 2);
    let to = desk.peer(0);
    assert_eq!(desk.wanted(), [desk.dial(0, desk.now)]);
    let greeting = desk.greeting(0, 1, 5);
    let link = desk.links.dial_succeeded(to, (greeting, PeerVersion::HIGHEST), desk.now, &mut desk.actions);
    desk.send(0, 3);
    let say = |number| LinkAction::Say { link, epoch: 1, message: message(number) };
    assert_eq!(desk.wanted(), [say(1), say(2), say(3)]);
    desk.pass(LINK_IDLE_AFTER - Duration::from_secs(1), &[link]);
    assert_eq!(desk.wanted(), []);
    desk.links.heard(link, Words { has_message: true, ..Words::default() }, desk.now, &mut desk.actions);
    desk.pass(LINK_IDLE_AFTER, &[link]);
    assert_eq!(desk.wanted(), [LinkAction::Drain { link }]);
    desk.links.closed(link, desk.now, &mut desk.actions);
    desk.pass(Duration::from_secs(5), &[]);
    assert_eq!(desk.wanted(), [], "it can still be reached, and nobody wants to");
}

#[test]
fn only_refusals_of_the_dialled_node_change_whether_it_is_dialled_with_tls() {
    let mut desk = Desk::new(true, 1, 1);
    let refusals = [
        (RejectReason::WrongTarget, false),
        (RejectReason::Version, true),
        (RejectReason::WrongTarget, true),
        (RejectReason::OtherCluster, true),
        (RejectReason::Version, false),
    ];
    for (reason, uses_tls) in refusals {
        desk.links.dial(desk.peer(0), desk.now, &mut desk.actions);
        desk.links.dial_failed(desk.peer(0), reason.into(), desk.now, &mut desk.actions);
        assert_eq!(desk.links.has_refused_plain(desk.peer), uses_tls, "after {reason:?}");
    }
}

#[test]
fn two_shards_that_refuse_plain_dials_at_once_are_both_dialled_with_tls() {
    let mut desk = Desk::new(true, 2, 1);
    [0, 1].into_iter().for_each(|shard| desk.send(shard, 1));
    for shard in [0, 1] {
        desk.links.dial_failed(desk.peer(shard), DialFailure::Refused, desk.now, &mut desk.actions);
    }
    assert!(desk.links.has_refused_plain(desk.peer));
}

#[test]
fn an_address_where_the_member_refuses_a_plain_dial_is_dialled_with_tls_before_the_search_goes_on() {
    let mut desk = Desk::new(true, 1, 1);
    let named = KnownAddresses { own: None, named: ["first:7601".into(), "second:7601".into()].into() };
    desk.links.addresses = Addresses::new(named);
    desk.links.addresses.adopt(&Arc::clone(&desk.links.view));
    let agreed = desk.links.view.ring.node(desk.peer).expect("a member").peer_addr.clone();
    let dials = [
        (&*agreed, false, DialFailure::Unanswered),
        ("first:7601", false, DialFailure::Refused),
        ("first:7601", true, DialFailure::Refused),
        (&*agreed, false, DialFailure::Unanswered),
        ("second:7601", false, DialFailure::Unanswered),
    ];
    for (address, uses_tls, failure) in dials {
        desk.wanted();
        desk.links.dial(desk.peer(0), desk.now, &mut desk.actions);
        assert_eq!(desk.wanted(), [LinkAction::Dial { to: desk.peer(0), address: address.into(), at: desk.now }]);
        assert_eq!(desk.links.has_refused_plain(desk.peer), uses_tls, "at {address}");
        desk.links.dial_failed(desk.peer(0), failure, desk.now, &mut desk.actions);
    }
}

#[test]
fn a_shard_that_is_not_where_it_was_found_is_dialled_at_its_agreed_address_before_it_counts_as_lost() {
    let mut desk = Desk::new(true, 1, 1);
    desk.links.addresses.found(desk.peer, "elsewhere:7601".into());
    desk.wanted();
    desk.send(0, 1);
    let former = LinkAction::Dial { to: desk.peer(0), address: "elsewhere:7601".into(), at: desk.now };
    assert_eq!(desk.wanted(), [former]);
    desk.links.dial_failed(desk.peer(0), DialFailure::OtherNode, desk.now, &mut desk.actions);
    assert_eq!(desk.wanted(), [desk.dial(0, desk.now)]);
    desk.links.dial_failed(desk.peer(0), DialFailure::Unanswered, desk.now, &mut desk.actions);
    assert_eq!(desk.wanted(), [desk.changed(0, 1, false)]);
}

#[test]
fn the_search_for_one_shard_of_a_node_sends_no_message_for_another_one_elsewhere() {
    let mut desk = Desk::new(true, 2, 1);
    let named = KnownAddresses { own: None, named: ["first:7601".into(), "second:7601".into()].into() };
    desk.links.addresses = Addresses::new(named);
    desk.links.addresses.adopt(&Arc::clone(&desk.links.view));
    desk.send(0, 1);
    desk.links.dial_failed(desk.peer(0), DialFailure::Unanswered, desk.now, &mut desk.actions);
    desk.wanted();
    desk.send(1, 2);
    assert_eq!(desk.wanted(), [desk.dial(1, desk.now)]);
}

/// The addresses at which the peer is dialled within 20 s, if no dial is answered.
fn searched(desk: &mut Desk) -> Vec<Arc<str>> {
    let named = KnownAddresses { own: None, named: ["a:1", "b:1", "c:1"].map(Into::into).into() };
    desk.links.addresses = Addresses::new(named);
    desk.links.addresses.adopt(&Arc::clone(&desk.links.view));
    let mut addresses = Vec::new();
    for _ in 0..20 {
        desk.pass(Duration::from_secs(1), &[]);
        for action in desk.wanted() {
            if let LinkAction::Dial { to, address, .. } = action {
                desk.links.dial_failed(to, DialFailure::Unanswered, desk.now, &mut desk.actions);
                addresses.push(address);
            }
        }
    }
    addresses
}

#[test]
fn two_shards_that_are_dialled_at_once_are_looked_for_at_all_named_addresses() {
    let mut desk = Desk::new(true, 1, 2);
    let link = desk.accept(desk.greeting(0, 2, 1));
    desk.links.closed(link, desk.now, &mut desk.actions);
    let addresses = searched(&mut desk);
    assert!(addresses.contains(&"c:1".into()), "{addresses:?}");
}

#[test]
fn an_unused_route_does_not_end_the_search_for_another_shard_of_its_node() {
    let mut desk = Desk::new(true, 2, 2);
    desk.links.route(desk.peer(1), desk.now);
    desk.now = desk.now + LINK_IDLE_AFTER;
    let addresses = searched(&mut desk);
    assert!(addresses.contains(&"c:1".into()), "{addresses:?}");
}

#[test]
fn one_frozen_shard_of_a_peer_is_down_and_its_siblings_are_not() {
    // One shard here communicates with all four there.
    let mut desk = Desk::new(true, 1, 2);
    let links: Vec<Ticket> = (0..4).map(|shard| desk.accept(desk.greeting(shard, 4, 5))).collect();
    desk.wanted();
    desk.pass(LINK_SILENCE_MAX, &links[1..]);
    let gone = [LinkAction::Break { link: links[0] }, desk.changed(0, 4, false)];
    assert_eq!(desk.wanted(), gone);
    desk.send(0, 1);
    assert_eq!((desk.wanted(), desk.links.dropped()), (vec![], 1), "nothing waits for who cannot be reached");
}

#[test]
fn whose_silence_is_surprising_goes_out_of_reach_and_is_back_with_the_next_word() {
    let mut desk = Desk::new(true, 1, 2);
    let links: Vec<Ticket> = (0..2).map(|shard| desk.accept(desk.greeting(shard, 2, 5))).collect();
    desk.pass(Duration::from_secs(10), &links);
    desk.wanted();
    desk.pass(Duration::from_millis(1300), &links[1..]);
    assert_eq!(desk.wanted(), []);
    desk.pass(Duration::from_millis(200), &links[1..]);
    assert_eq!(desk.wanted(), [desk.changed(0, 2, false)]);
    assert!(!desk.links.is_up(desk.peer));
    desk.links.heard(links[0], Words::default(), desk.now, &mut desk.actions);
    let back = [desk.changed(0, 2, true), missed(links[0], 1)];
    assert_eq!(desk.wanted(), back, "the peer may not know that it was unreachable");
    desk.pass(LINK_SILENCE_MAX, &links[1..]);
    assert_eq!(
        desk.wanted(),
        [desk.changed(0, 2, false), LinkAction::Break { link: links[0] }],
        "some day it is enough"
    );
}

#[test]
fn an_unreachable_shard_is_dialled_at_growing_intervals() {
    let mut desk = Desk::new(true, 1, 2);
    let to = desk.peer(0);
    let mut dials = Vec::new();
    for _ in 0..100 {
        desk.now = desk.now + Duration::from_millis(50);
        desk.links.look(desk.now, &mut desk.actions);
        for _ in desk.wanted().iter().filter(|action| matches!(action, LinkAction::Dial { .. })) {
            dials.push((desk.now.0 - 1_000_000_000) / 1_000_000);
            desk.links.dial_failed(to, DialFailure::Unanswered, desk.now, &mut desk.actions);
        }
    }
    assert_eq!(dials, [50, 100, 200, 400, 800, 1600, 2600, 3600, 4600]);
}

#[test]
fn a_shard_that_has_stalled_itself_gives_up_no_link() {
    let mut desk = Desk::new(true, 1, 2);
    let link = desk.accept(desk.greeting(0, 1, 5));
    desk.pass(Duration::from_secs(1), &[link]);
    desk.wanted();
    desk.pass(Duration::from_secs(9), &[link]);
    for _ in 0..10 {
        desk.pass(Duration::from_millis(900), &[]);
        desk.now = desk.now + Duration::from_secs(60);
        desk.links.look(desk.now, &mut desk.actions);
        desk.pass(Duration::from_millis(900), &[]);
        assert_eq!(desk.wanted(), [], "messages sent to the peer may still be unread");
        desk.pass(Duration::from_secs(1), &[link]);
    }
}

#[test]
fn a_new_life_of_a_peer_ends_all_links_of_the_old_one_at_once() {
    let mut desk = Desk::new(true, 1, 2);
    let old: Vec<Ticket> = (0..2).map(|shard| desk.accept(desk.greeting(shard, 2, 5))).collect();
    desk.wanted();
    let new = desk.accept(desk.greeting(1, 2, 6));
    let expected = [
        LinkAction::Break { link: old[0] },
        desk.changed(0, 2, false),
        LinkAction::Break { link: old[1] },
        desk.changed(1, 2, false),
        desk.changed(1, 2, true),
        missed(new, 1),
    ];
    assert_eq!(desk.wanted(), expected);
}

#[test]
fn a_peer_has_as_many_shards_as_we_until_it_says_otherwise() {
    let mut desk = Desk::new(true, 4, 1);
    assert_eq!(desk.wanted(), [desk.changed(0, 4, true)]);
    let key = crate::ring::ObjectKey::new(b"lww", b"k").expect("a short key");
    let question = PeerMessage::Fetch {
        ticket: Ticket::from_u64(1),
        key,
        digest_only: false,
        cover: None,
        deadline: Default::default(),
    };
    desk.links.send(desk.peer(0), 1, question, desk.now, &mut desk.actions);
    desk.wanted();
    let greeting = desk.greeting(0, 2, 5);
    desk.links.dial_succeeded(desk.peer(0), (greeting, PeerVersion::HIGHEST), desk.now, &mut desk.actions);
    let wanted = desk.wanted();
    let [changed, again] = &wanted[..] else { panic!("one change, and the question on its way: {wanted:?}") };
    assert_eq!(*changed, desk.changed(0, 2, true));
    assert!(matches!(again, LinkAction::Say { .. } | LinkAction::Dial { .. }), "{again:?}");
    assert_eq!(desk.links.dropped(), 0, "what was planned with the wrong number goes to whom it concerns");
}

#[test]
fn a_lost_link_is_replaced_and_of_simultaneous_dials_the_lower_one_wins() {
    for is_lost in [true, false] {
        let mut desk = Desk::new(true, 1, 2);
        let to = desk.peer(0);
        let hello = desk.greeting(0, 1, 5);
        desk.now = desk.now + Duration::from_secs(1);
        let welcome = desk.greeting(0, 1, 5);
        let ours = desk.links.dial_succeeded(to, (welcome, PeerVersion::HIGHEST), desk.now, &mut desk.actions);
        desk.now = desk.now + Duration::from_secs(1);
        let theirs = desk.accept(if is_lost { desk.greeting(0, 1, 5) } else { hello });
        let (stays, goes) = if is_lost { (theirs, ours) } else { (ours, theirs) };
        desk.wanted();
        desk.send(0, 1);
        assert_eq!(desk.wanted(), [LinkAction::Say { link: stays, epoch: 1, message: message(1) }], "not on {goes:?}");
    }
}

#[test]
fn the_clock_of_a_peer_is_that_of_its_present_life() {
    let mut desk = Desk::new(true, 1, 2);
    let theirs = |millis: u64| Instant(millis * 1_000_000);
    for (life, clock) in [(5, theirs(700_000)), (6, theirs(30))] {
        desk.accept(PeerGreeting { stamp: Stamp { clock, ..Stamp::default() }, ..desk.greeting(0, 1, life) });
        assert_eq!(desk.links.clock(desk.peer).when(desk.now), Some(clock));
    }
}

#[test]
fn a_node_that_leaves_the_cluster_is_heard_to_the_end() {
    let mut desk = Desk::new(true, 1, 2);
    let link = desk.accept(desk.greeting(0, 1, 5));
    desk.wanted();
    let view = &desk.links.view;
    let alone = view.ring.node(view.me).into_iter().cloned().collect();
    let ring = Ring::lay_out(VNodeBits::DEFAULT, alone).expect("a ring");
    let view = Arc::new(ClusterView { ring, ..(**view).clone() });
    desk.links.adopt(view, desk.now, &mut desk.actions);
    assert_eq!(desk.wanted(), [desk.changed(0, 1, false), LinkAction::Drain { link }]);
}

#[test]
fn a_peer_whose_link_was_given_up_is_told_so_on_the_next_one() {
    let mut desk = Desk::new(true, 1, 2);
    let old = desk.accept(desk.greeting(0, 1, 5));
    desk.wanted();
    desk.pass(LINK_SILENCE_MAX, &[]);
    assert_eq!(desk.wanted(), [LinkAction::Break { link: old }, desk.changed(0, 1, false)]);
    let new = desk.accept(desk.greeting(0, 1, 5));
    assert_eq!(desk.wanted(), [desk.changed(0, 1, true), missed(new, 1)]);
}

#[test]
fn a_peer_that_has_lost_a_link_which_works_here_is_told_that_it_has_missed_something() {
    let mut desk = Desk::new(true, 1, 2);
    let old = desk.accept(desk.greeting(0, 1, 5));
    desk.wanted();
    // Messages from here to the peer are lost meanwhile.
    desk.pass(Duration::from_secs(1), &[old]);
    let new = desk.accept(desk.greeting(0, 1, 5));
    let replaced = LinkAction::Replaced { peer: desk.peer(0) };
    assert_eq!(desk.wanted(), [LinkAction::Drain { link: old }, missed(new, 1), replaced]);
}

#[test]
fn an_older_peer_hears_nothing_that_it_does_not_know() {
    let call = |number| PeerMessage::Bound { bound: crate::causality::Hlc(number) };
    for version in PeerVersion::ALL {
        let mut desk = Desk::new(true, 1, 1);
        let to = desk.peer(0);
        desk.links.send(to, 1, call(1), desk.now, &mut desk.actions);
        desk.send(0, 2);
        let greeting = desk.greeting(0, 1, 5);
        let link = desk.links.dial_succeeded(to, (greeting, version), desk.now, &mut desk.actions);
        desk.links.send(to, 1, call(3), desk.now, &mut desk.actions);
        let heard: Vec<PeerMessage> = desk.wanted().into_iter().filter_map(said).collect();
        let (expected, dropped) = match version {
            PeerVersion::Eight => (vec![message(2)], 2),
            PeerVersion::Nine => (vec![call(1), message(2), call(3)], 0),
        };
        assert_eq!((heard, desk.links.dropped(), desk.links.version(link)), (expected, dropped, version));
    }
}

fn said(action: LinkAction) -> Option<PeerMessage> {
    match action {
        LinkAction::Say { message, .. } => Some(message),
        _ => None,
    }
}

#[test]
fn a_shard_that_was_not_told_what_it_lacks_hears_that_it_has_missed_something() {
    let mut desk = Desk::new(true, 1, 2);
    let link = desk.accept(desk.greeting(0, 1, 1));
    desk.wanted();
    let missed = |actions: Vec<LinkAction>| {
        actions.iter().filter(|action| matches!(action, LinkAction::Say { message: PeerMessage::Missed, .. })).count()
    };
    desk.links.lost(link, &message(1), desk.now);
    desk.pass(2 * LINK_NOTICE_AFTER, &[link]);
    assert_eq!(missed(desk.wanted()), 0, "whoever waits for that asks again");
    for _ in 0..3 {
        desk.links.lost(link, &PeerMessage::Missed, desk.now);
    }
    desk.pass(2 * LINK_NOTICE_AFTER, &[link]);
    assert_eq!(missed(desk.wanted()), 1);
}

#[test]
fn a_peer_that_breaks_its_link_while_it_is_dialled_counts_as_lost() {
    let mut desk = Desk::new(true, 1, 2);
    desk.pass(Duration::from_millis(100), &[]);
    let link = desk.accept(desk.greeting(0, 1, 1));
    desk.wanted();
    desk.links.closed(link, desk.now, &mut desk.actions);
    let is_down = |action: &LinkAction| matches!(action, LinkAction::Changed { is_up: false, .. });
    assert!(desk.wanted().iter().any(is_down), "what was said last may be lost");
}

#[test]
fn a_notice_to_a_shard_that_cannot_be_dialled_is_made_up_for_when_it_can() {
    let mut desk = Desk::new(true, 1, 1);
    let to = desk.peer(0);
    let key = ObjectKey::new(b"default", b"k").expect("a key");
    let notice = PeerMessage::Stale { key, holder: to.node };
    desk.links.send(to, 1, notice, desk.now, &mut desk.actions);
    desk.links.dial_failed(to, DialFailure::Unanswered, desk.now, &mut desk.actions);
    desk.wanted();
    let greeting = desk.greeting(0, 2, 5);
    let link = desk.links.dial_succeeded(to, (greeting, PeerVersion::HIGHEST), desk.now, &mut desk.actions);
    desk.pass(2 * LINK_NOTICE_AFTER, &[link]);
    let is_told = |action: &LinkAction| matches!(action, LinkAction::Say { message: PeerMessage::Missed, .. });
    assert!(desk.wanted().iter().any(is_told), "it has another number of shards than was thought");
}
