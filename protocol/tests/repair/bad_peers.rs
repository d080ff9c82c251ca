//! Peers that send invalid, excessive or false messages.
//!
//! There are two honest nodes and a guest, which has copies too. Whatever the guest sends, no node panics, the guest
//! gets an answer or is disconnected, and the honest nodes serve their clients and repair each other.

use core::time::Duration;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use rondo_protocol::event::Event;
use rondo_protocol::limits::{
    COMPARE_PARTS_MAX, FILL_QUEUED_BYTES, LIST_ITEMS_MAX, NAMED_CHANGES, OBJECTS_ANSWER_BYTES, PEER_SCANS_BYTES_MAX,
    PULL_ANSWER_MIN, PULL_PATIENCE_MAX, PULL_TIME_MAX, PULLS_MAX, READ_REPAIRS_MAX, SCANS_PER_PEER_MAX,
    WANTED_PARTS_MAX,
};
use rondo_protocol::node::NodeId;
use rondo_protocol::object::KeyedObject;
use rondo_protocol::repair::messages::{ChangeAsk, HintMark, RepairCursor, SourceState, Wanted};
use rondo_protocol::repair::{NodeDigest, RepairCommand, TreeNode};
use rondo_protocol::ring::{Copies, ReplicaGroup, Token, TokenRange, VNode, VNodeBits};
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage};
use rondo_protocol::wire::reply::{DataReply, Refusal};

use super::world::{Shape, World, key, key_where, largest, version};

const GROUP: ReplicaGroup = ReplicaGroup { vnode: VNode(0), copies: Copies::steady(3) };
const TICKET: Ticket = Ticket { index: 7, generation: 7 };
const OBJECTS: usize = 300;

fn shape() -> Shape {
    Shape { guests: vec!["guest"], copies: 3, bits: 2, ..Shape::default() }
}

/// The honest nodes hold some objects, and the guest has sent nothing yet.
fn world(shape: &Shape) -> World {
    let mut world = shape.build();
    for number in 0..OBJECTS {
        world.nodes.iter_mut().for_each(|node| node.keep(&key("lww", number), &version(1, -10_000, 500)));
    }
    world.open_links(&shape.guests);
    world.pass(Duration::from_millis(500));
    world
}

/// The honest nodes serve clients, and have compared their data.
fn check_served(world: &mut World) {
    let replies = world.put(0, key("lww", 1_000_000), 2);
    assert!(matches!(replies[..], [DataReply::Stored { .. }]), "{replies:?}");
    for (node, other) in [(0, "n2"), (1, "n1")] {
        let order = RepairCommand::Compare { copies: None, source: Some(NodeId::of_name(other)) };
        world.deliver(node, Event::Ordered { order });
    }
    world.pass(Duration::from_secs(10));
    for node in 0..2 {
        let stats = world.stats(node);
        assert_eq!((stats.pairs_asked, stats.comparisons_missed), (0, 0), "{stats:?}");
    }
    assert!(world.nodes[0].store == world.nodes[1].store, "they differ");
}

fn compare(group: ReplicaGroup, parts: Vec<TreeNode>) -> PeerMessage {
    PeerMessage::Compare { ticket: TICKET, group, parts, reads_store: false }
}

fn want(group: ReplicaGroup, wanted: Vec<Wanted>) -> PeerMessage {
    PeerMessage::Want { ticket: TICKET, group, wanted, objects_max: 64 }
}

fn want_changes(tokens: TokenRange, known: usize) -> PeerMessage {
    let cursor = RepairCursor { life: 0, lineage: 0, upto: Lsn(0) };
    PeerMessage::WantChanges {
        ticket: TICKET,
        group: GROUP,
        ask: Box::new(ChangeAsk { cursor, tokens, known: vec![1; known], bytes_max: None }),
    }
}

fn whole(known: usize) -> Wanted {
    Wanted { part: TreeNode::WHOLE, known: vec![1; known] }
}

/// All messages to the guest after it has sent `message`.
fn told(world: &mut World, epoch: u64, message: PeerMessage) -> Vec<PeerMessage> {
    world.told.clear();
    world.say_in(epoch, "guest", 0, message);
    world.pass(Duration::from_millis(10));
    // The node's own pulls still wait for the guest.
    world.told.retain(|message| !matches!(message, PeerMessage::WantScanStatus { .. }));
    core::mem::take(&mut world.told)
}

#[test]
fn an_invalid_request_disconnects_the_peer() {
    let mut world = world(&shape());
    let nowhere = ReplicaGroup { vnode: VNode(4), ..GROUP };
    let mark = HintMark::default();
    let questions = [
        compare(nowhere, vec![TreeNode::WHOLE]),
        want(nowhere, vec![whole(0)]),
        PeerMessage::HintsHeld { group: nowhere, bytes: 1 },
        PeerMessage::HintsTaken { group: nowhere, mark },
        compare(GROUP, vec![TreeNode::WHOLE; COMPARE_PARTS_MAX + 1]),
        want(GROUP, vec![whole(0); WANTED_PARTS_MAX + 1]),
        want_changes(TokenRange::ALL, 0),
        want_changes(TokenRange { first: Token(1), last: Token(0) }, 0),
        want_changes(TokenRange { first: Token(0), last: Token(1) }, NAMED_CHANGES + 1),
        want(GROUP, vec![whole(LIST_ITEMS_MAX), whole(1)]),
    ];
    for question in questions {
        world.disconnected.clear();
        assert_eq!(told(&mut world, 1, question.clone()), []);
        assert_eq!(world.disconnected, [NodeId::of_name("guest")]);
    }
    check_served(&mut world);
}

#[test]
fn questions_of_other_epochs_and_unknown_keyspaces_are_answered() {
    let mut world = world(&shape());
    let unknown = ReplicaGroup { copies: Copies::steady(9), ..GROUP };
    let memory = world.stats(0).fingerprint_bytes;
    let refused = |refusal| [PeerMessage::PullRefused { ticket: TICKET, refusal }];
    for question in [compare(unknown, vec![TreeNode::WHOLE]), want(unknown, vec![whole(0)])] {
        assert_eq!(told(&mut world, 1, question), refused(Refusal::UnknownKeyspace));
    }
    assert_eq!(told(&mut world, 0, compare(GROUP, vec![TreeNode::WHOLE])), refused(Refusal::EpochTooOld));
    assert_eq!(told(&mut world, 1, PeerMessage::HintsHeld { group: unknown, bytes: 1 }), []);
    assert_eq!(world.stats(0).fingerprint_bytes, memory);
    // A later epoch may number its virtual nodes in another way.
    assert_eq!(told(&mut world, 2, compare(GROUP, vec![TreeNode::WHOLE])), refused(Refusal::EpochTooOld));
    check_served(&mut world);
}

#[test]
fn a_part_within_another_is_not_looked_at_twice() {
    let mut world = world(&shape());
    let parts = vec![TreeNode::WHOLE.child(3), TreeNode::WHOLE, TreeNode::WHOLE, TreeNode::WHOLE.child(3).child(1)];
    match &told(&mut world, 1, compare(GROUP, parts))[..] {
        [PeerMessage::Compared { summaries, .. }] => assert_eq!(summaries.len(), 1),
        answers => panic!("{answers:?}"),
    }
}

fn compared(ticket: Ticket, summaries: Vec<NodeDigest>) -> Vec<PeerMessage> {
    vec![PeerMessage::Compared { ticket, source_state: SourceState::default(), summaries }]
}

/// The guest reports `objects` objects in each part, none of which the node has.
fn differs(ticket: Ticket, parts: usize, objects: u32) -> Vec<PeerMessage> {
    compared(ticket, vec![NodeDigest { objects, parts: [9; 8] }; parts])
}

fn gives(ticket: Ticket, left: u16, objects: Vec<KeyedObject>) -> Vec<PeerMessage> {
    vec![PeerMessage::Objects {
        ticket,
        source_state: Box::default(),
        left,
        objects,
        unknown: Vec::new(),
        lsns: Vec::new(),
    }]
}

#[test]
fn a_source_that_always_has_more_and_gives_nothing_new_is_left() {
    let of_group = key_where(|key| key.token().0 >> 126 == 0);
    let same = KeyedObject { key: of_group, object: version(3, -1000, 10) };
    for given in [vec![], vec![same.clone()], vec![same; 3]] {
        let mut world = shape().build();
        world.set_guests(move |message| match message {
            PeerMessage::Compare { ticket, parts, .. } => differs(ticket, parts.len(), 8),
            PeerMessage::Want { ticket, group, .. } => {
                let objects = if group.vnode == VNode(0) { given.clone() } else { Vec::new() };
                gives(ticket, u16::MAX, objects)
            }
            _ => Vec::new(),
        });
        world.open_links(&["guest"]);
        world.pass(Duration::from_secs(2));
        let (wants, stats) = (world.message_counts["Want"], world.stats(0));
        // Two nodes begin at most four pulls four times a second.
        assert!(wants < 100 && 4 < stats.pulls_failed, "{wants} questions, {stats:?}");
        check_served(&mut world);
    }
}

#[test]
fn a_source_in_which_everything_always_differs_has_its_time_and_no_more() {
    let mut world = Shape { nodes: vec!["n1"], guests: vec!["guest"], ..Shape::default() }.build();
    world.set_guests(|message| match message {
        PeerMessage::Compare { ticket, parts, .. } => differs(ticket, parts.len(), u32::MAX),
        PeerMessage::Want { ticket, .. } => gives(ticket, 0, Vec::new()),
        _ => Vec::new(),
    });
    world.latency = Duration::from_millis(400);
    world.open_links(&["guest"]);
    world.pass(PULL_TIME_MAX / 2);
    // Differences are fetched long before everything was compared. Otherwise their list would grow without a limit.
    assert!(10 < world.message_counts["Want"], "{:?}", world.message_counts);
    assert_eq!(world.stats(0).pulls_failed, 0);
    world.pass(PULL_TIME_MAX / 2 + Duration::from_secs(10));
    assert_eq!(world.stats(0).pulls_failed, 2);
}

#[test]
fn objects_that_were_not_asked_for_are_a_write_or_the_end() {
    let here = key_where(|key| key.token().0 >> 126 == 0);
    let elsewhere = key_where(|key| key.token().0 >> 126 == 1);
    for (key, is_taken) in [(here, true), (elsewhere, false), (key("nothing", 1), false)] {
        let mut world = shape().build();
        let given = KeyedObject { key: key.clone(), object: version(3, -1000, 10) };
        // Only one part differs, and the object is from another one.
        let asked = (key.token().0 >> 123 & 7) as usize ^ 1;
        world.set_guests(move |message| match message {
            PeerMessage::Compare { ticket, group, .. } if group.vnode == VNode(0) => {
                let mut summary = NodeDigest { objects: 8, ..NodeDigest::default() };
                summary.parts[asked] = 9;
                compared(ticket, vec![summary])
            }
            PeerMessage::Want { ticket, .. } => gives(ticket, 0, vec![given.clone()]),
            _ => Vec::new(),
        });
        world.open_links(&["guest"]);
        world.pass(Duration::from_millis(500));
        assert_eq!(world.nodes[0].holds(&key).is_some(), is_taken);
        assert_eq!(world.disconnected.is_empty(), is_taken);
        check_served(&mut world);
    }
}

#[test]
fn objects_from_the_future_hold_up_no_others() {
    let mut world = Shape::default().build();
    for number in 0..4 * OBJECTS {
        let millis = if number % 2 == 0 { 30_000 } else { -1000 };
        world.nodes[1].keep(&key("lww", number), &version(1, millis, 500));
    }
    world.open_links(&[]);
    world.pass(Duration::from_secs(5));
    assert_eq!(world.nodes[0].store.len(), 2 * OBJECTS);
    assert_eq!(world.stats(0).pairs_behind, 2, "not all of it has come");
    world.pass(Duration::from_secs(26));
    assert_eq!(world.nodes[0].store.len(), 4 * OBJECTS);
    assert_eq!(world.stats(0).pairs_behind, 0);
}

#[test]
fn unsolicited_answers_end_no_operation() {
    let mut world = world(&shape());
    let answers = |ticket| {
        let source_state = SourceState::default();
        let refusal = Refusal::Busy;
        vec![
            PeerMessage::PullRefused { ticket, refusal },
            PeerMessage::Compared { ticket, source_state, summaries: vec![NodeDigest::default()] },
            PeerMessage::Objects {
                ticket,
                source_state: Box::new(source_state),
                left: 1,
                objects: Vec::new(),
                unknown: Vec::new(),
                lsns: Vec::new(),
            },
            PeerMessage::Fetched { ticket, answer: FetchAnswer::Nothing, doubt: None },
        ]
    };
    // The guest answers each replication first as if it were another request.
    world.set_guests(move |message| match message {
        PeerMessage::Replicate { ticket, .. } => {
            [answers(ticket), vec![PeerMessage::Replicated { ticket, outcome: Ok(()) }]].concat()
        }
        _ => Vec::new(),
    });
    let replies = world.put(0, key("lww", 5), 3);
    assert!(matches!(replies[..], [DataReply::Stored { .. }]), "{replies:?}");
    // The guest has left requests unanswered, and the others do not wait for it any more.
    world.pass(Duration::from_secs(2));
    // The guest sends answers in place of another node, whose tickets are easily guessed.
    let order = RepairCommand::Compare { copies: None, source: Some(NodeId::of_name("n2")) };
    world.deliver(0, Event::Ordered { order });
    for index in 0..20 {
        for generation in 0..100 {
            answers(Ticket { index, generation }).into_iter().take(2).for_each(|answer| world.say("guest", 0, answer));
        }
    }
    world.pass(Duration::from_millis(10));
    assert_eq!(world.stats(0).pairs_asked, 0, "a pull was ended by somebody whom it had not asked");
    check_served(&mut world);
}

#[test]
fn an_answer_of_another_epoch_does_not_count() {
    let mut world = world(&shape());
    let asked = world.told.iter().find_map(|message| match message {
        PeerMessage::WantStart { ticket, .. } => Some(*ticket),
        _ => None,
    });
    let (failed, ticket) = (world.stats(0).pulls_failed, asked.expect("the peer has copies"));
    world.say_in(
        7,
        "guest",
        0,
        PeerMessage::Start { ticket, source_state: SourceState::default(), offer: Box::default() },
    );
    world.pass(Duration::from_millis(1));
    assert_eq!(world.stats(0).pulls_failed, failed + 1);
    check_served(&mut world);
}

#[test]
fn a_flood_of_findings_fetches_a_few_keys_at_a_time() {
    let mut world = world(&shape());
    world.told.clear();
    for (number, holder) in (0..10_000).zip(["guest", "nobody", "n1"].into_iter().cycle()) {
        let holder = NodeId::of_name(holder);
        world.say("guest", 0, PeerMessage::Stale { key: key("lww", number), holder });
    }
    world.pass(Duration::from_secs(1));
    let fetches = world.told.iter().filter(|message| matches!(message, PeerMessage::Fetch { .. })).count();
    assert_eq!(fetches, READ_REPAIRS_MAX);
    check_served(&mut world);
}

#[test]
fn a_flood_of_hint_offers_does_not_delay_other_pulls() {
    // The guest is no replica, so it may have hints.
    let mut world = world(&Shape { copies: 2, are_guests_poor: true, ..shape() });
    for vnode in (0..4).cycle().take(10_000) {
        world.say(
            "guest",
            0,
            PeerMessage::HintsHeld { group: ReplicaGroup { vnode: VNode(vnode), copies: Copies::steady(2) }, bytes: 1 },
        );
        world.say("guest", 0, PeerMessage::Missed);
    }
    world.pass(Duration::from_secs(2));
    check_served(&mut world);
}

/// The answers of a guest without data.
fn has_nothing(message: PeerMessage) -> Vec<PeerMessage> {
    match message {
        PeerMessage::Compare { ticket, parts, .. } => compared(ticket, vec![NodeDigest::default(); parts.len()]),
        _ => Vec::new(),
    }
}

#[test]
fn a_flood_of_questions_leaves_room_for_others() {
    let shape = Shape { bits: 6, repair_rate: 1_000_000, ..shape() };
    let mut world = world(&shape);
    world.set_guests(has_nothing);
    world.repair();
    world.told.clear();
    for vnode in (0..64).cycle().take(6400) {
        world.say("guest", 0, want(ReplicaGroup { vnode: VNode(vnode), ..GROUP }, vec![whole(0)]));
    }
    world.pass(Duration::from_millis(10));
    let (refusals, answers): (Vec<_>, Vec<_>) =
        world.told.drain(..).partition(|message| matches!(message, PeerMessage::PullRefused { .. }));
    assert!(5000 < refusals.len() && answers.len() < 100, "{} refusals, {} answers", refusals.len(), answers.len());
    // Another node is answered at once.
    world.say("another", 0, compare(GROUP, vec![TreeNode::WHOLE]));
    world.pass(Duration::from_millis(10));
    assert!(world.told.iter().any(|message| matches!(message, PeerMessage::Compared { .. })), "{:?}", world.told);
    world.pass(Duration::from_secs(30));
    check_served(&mut world);
}

#[test]
fn one_peer_gets_exactly_its_share_of_the_scans() {
    let mut world = world(&Shape { bits: 6, ..shape() });
    world.set_guests(has_nothing);
    world.repair();
    world.nodes[0].scans_hang = true;
    world.told.clear();
    for vnode in (0..64).map(VNode) {
        let (group, parts) = (ReplicaGroup { vnode, ..GROUP }, vec![TreeNode::WHOLE]);
        world.say("guest", 0, PeerMessage::Compare { ticket: TICKET, group, parts, reads_store: true });
    }
    world.pass(Duration::from_millis(10));
    let refusals = world.told.iter().filter(|message| matches!(message, PeerMessage::PullRefused { .. }));
    assert_eq!(refusals.count(), 64 - SCANS_PER_PEER_MAX);
}

#[test]
fn a_flood_of_questions_for_the_largest_objects_is_answered_with_a_few_at_a_time() {
    let shape = Shape { bits: 3, ..shape() };
    let (mut world, largest) = (shape.build(), largest());
    let vnodes = (0..8).map(VNode);
    let bits = VNodeBits::new(shape.bits).expect("few");
    for vnode in vnodes.clone() {
        let number = (0..).find(|number| bits.vnode(key("sib", *number).token()) == vnode).expect("there are many");
        world.nodes.iter_mut().for_each(|node| node.keep(&key("sib", number), &largest));
    }
    world.open_links(&shape.guests);
    vnodes.for_each(|vnode| world.say("guest", 0, want(ReplicaGroup { vnode, ..GROUP }, vec![whole(0)])));
    world.pass(Duration::from_secs(30));
    let given = |message: &PeerMessage| match message {
        PeerMessage::Objects { objects, left, .. } => Some((objects.len(), *left)),
        _ => None,
    };
    let answers: Vec<_> = world.told.iter().filter_map(given).collect();
    let full = answers.iter().filter(|answer| **answer == (1, 0)).count();
    assert_eq!(full, PEER_SCANS_BYTES_MAX / largest.bytes().len(), "{answers:?}");
    assert_eq!(
        answers.iter().filter(|answer| **answer == (0, 1)).count(),
        8 - full,
        "the others are told to ask again"
    );
}

#[test]
fn a_silent_source_does_not_delay_other_pulls() {
    let mut world = world(&Shape { bits: 6, ..shape() });
    // Sixty-four virtual nodes are to be compared with the silent guest and with another node.
    world.pass(Duration::from_secs(10));
    assert_eq!(world.stats(0).pairs_behind, 64);
    world.pass(Duration::from_secs(300));
    let order = RepairCommand::Compare { copies: None, source: Some(NodeId::of_name("n2")) };
    world.deliver(0, Event::Ordered { order });
    world.pass(PULL_ANSWER_MIN * (2 << PULL_PATIENCE_MAX));
    assert_eq!(world.stats(0).pairs_asked, 0);
}

#[test]
fn a_pull_that_is_refused_repeatedly_scans_its_store_once() {
    let mut world =
        Shape { guests: vec!["guest"], nodes: vec!["n1"], repair_rate: 1 << 20, ..Shape::default() }.build();
    for number in 0..10_000 {
        world.nodes[0].keep(&key("lww", number), &version(1, -1000, 500));
    }
    world.set_guests(|message| match message {
        PeerMessage::Compare { ticket, .. } => vec![PeerMessage::PullRefused { ticket, refusal: Refusal::Busy }],
        _ => Vec::new(),
    });
    world.open_links(&["guest"]);
    world.pass(Duration::from_secs(30));
    assert!(world.nodes[0].read < 2 * 10_000 * 600, "{} bytes read", world.nodes[0].read);
}

/// A world in which the first node has a hint for two guests. Also returns its key, and the mark that the node has
/// sent.
fn world_with_a_hint() -> (World, Shape, rondo_protocol::ring::ObjectKey, HintMark) {
    let shape = Shape { nodes: vec!["n1"], guests: vec!["g1", "g2"], bits: 2, ..Shape::default() };
    let view = shape.view(1, "n1");
    let key = key_where(|key| !view.ring.preference_list(view.ring.vnode(key.token()))[..2].contains(&view.me));
    let mark = Rc::new(Cell::new(HintMark::default()));
    let mut world = shape.build();
    let heard = Rc::clone(&mark);
    world.set_guests(move |message| {
        if let PeerMessage::Compared { source_state, .. } = message {
            heard.set(source_state.hints);
        }
        Vec::new()
    });
    world.open_links(&shape.guests);
    world.say(
        "g1",
        0,
        PeerMessage::Replicate {
            ticket: TICKET,
            key: key.clone(),
            object: version(3, -1000, 10),
            terms: Default::default(),
        },
    );
    let group = ReplicaGroup { vnode: view.ring.vnode(key.token()), copies: Copies::steady(2) };
    world.say("g1", 0, compare(group, vec![TreeNode::WHOLE]));
    world.pass(Duration::from_millis(10));
    assert_eq!(world.stats(0).hints_taken, 1);
    let mark = mark.get();
    (world, shape, key, mark)
}

#[test]
fn a_hint_does_not_go_for_a_made_up_mark_nor_for_one_of_another_epoch() {
    let (mut world, shape, key, mark) = world_with_a_hint();
    let group = ReplicaGroup { vnode: shape.view(1, "n1").ring.vnode(key.token()), copies: Copies::steady(2) };
    let mut taken = |epoch, guest, mark| {
        world.say_in(epoch, guest, 0, PeerMessage::HintsTaken { group, mark });
        world.pass(Duration::from_millis(10));
        world.nodes[0].holds(&key).is_none()
    };
    let made_up = HintMark { taken: u64::MAX, ..mark };
    assert!(!taken(1, "g1", made_up) && !taken(1, "g2", made_up) && !taken(1, "stranger", mark));
    assert!(!taken(1, "g1", mark) && !taken(2, "g2", mark), "the second one speaks of another cluster");
    assert!(taken(1, "g2", mark));
}

#[test]
fn a_replica_that_reconnects_must_pull_its_hints_again() {
    let (mut world, shape, key, mark) = world_with_a_hint();
    let group = ReplicaGroup { vnode: shape.view(1, "n1").ring.vnode(key.token()), copies: Copies::steady(2) };
    world.say("g1", 0, PeerMessage::HintsTaken { group, mark });
    world.pass(Duration::from_millis(10));
    for is_up in [false, true] {
        world.deliver(0, crate::support::link(NodeId::of_name("g1"), is_up));
    }
    for (guest, is_left) in [("g2", true), ("g1", false)] {
        world.say(guest, 0, PeerMessage::HintsTaken { group, mark });
        world.pass(Duration::from_millis(10));
        assert_eq!(world.nodes[0].holds(&key).is_some(), is_left, "after {guest}");
    }
}

#[test]
fn after_their_replicas_have_changed_hints_are_handed_over_anew() {
    let (mut world, shape, key, mark) = world_with_a_hint();
    let mut view = shape.view(2, "n1");
    let mut keyspaces = view.keyspaces.to_vec();
    keyspaces.iter_mut().for_each(|keyspace| keyspace.replicas = 3);
    Arc::make_mut(&mut view).keyspaces = keyspaces.into();
    let group = ReplicaGroup { vnode: view.ring.vnode(key.token()), copies: Copies::steady(2) };
    world.say("g1", 0, PeerMessage::HintsTaken { group, mark });
    world.pass(Duration::from_millis(10));
    world.deliver(0, Event::ViewChanged { view });
    world.deliver(0, Event::ViewChanged { view: shape.view(3, "n1") });
    world.told.clear();
    world.say_in(3, "g1", 0, PeerMessage::WantStart { ticket: TICKET, group });
    world.pass(Duration::from_millis(10));
    let offered = world.told.iter().find_map(|message| match message {
        PeerMessage::Start { source_state, .. } => Some(source_state.hints),
        _ => None,
    });
    let mark = offered.expect("an answer");
    for (guest, is_left) in [("g2", true), ("g1", false)] {
        world.say_in(3, guest, 0, PeerMessage::HintsTaken { group, mark });
        world.pass(Duration::from_secs(2));
        assert_eq!(world.nodes[0].holds(&key).is_some(), is_left, "after {guest}");
    }
}

#[test]
fn a_hint_at_a_node_that_is_not_even_a_fallback_finds_its_way() {
    let guests = vec!["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q"];
    let shape = Shape { guests, copies: 1, bits: 6, ..Shape::default() };
    let view = shape.view(1, "n1");
    let key = key_where(|key| {
        let list = view.ring.preference_list(view.ring.vnode(key.token()));
        list[0] == NodeId::of_name("n2") && !list.contains(&view.me)
    });
    let mut world = shape.build();
    world.open_links(&shape.guests);
    world.say(
        "a",
        0,
        PeerMessage::Replicate {
            ticket: TICKET,
            key: key.clone(),
            object: version(3, -1000, 10),
            terms: Default::default(),
        },
    );
    world.pass(Duration::from_secs(11));
    assert_eq!((world.stats(0).hints_taken, world.stats(0).hints_handed_over), (1, 1));
    assert!(world.nodes[0].holds(&key).is_none() && world.nodes[1].holds(&key).is_some());
}

#[test]
fn a_store_that_hangs_while_it_is_filled_is_not_given_more_and_more() {
    let mut world = Shape { is_second_lost: true, ..Shape::default() }.build();
    let object = version(1, -1000, 100_000);
    for number in 0..3 * OBJECTS {
        world.nodes[0].keep(&key("lww", number), &object);
    }
    world.nodes[1].hangs = true;
    world.open_links(&[]);
    world.pass(Duration::from_secs(60));
    let moved = world.stats(1).repair_moved_bytes as usize;
    let bound = 2 * FILL_QUEUED_BYTES + PULLS_MAX * 2 * OBJECTS_ANSWER_BYTES;
    assert!((FILL_QUEUED_BYTES..=bound).contains(&moved), "{moved} of {} bytes", 3 * OBJECTS * object.bytes().len());
    assert!(world.nodes[1].store.is_empty() && 0 < world.stats(1).vnodes_wounded);
}

#[test]
fn a_replica_that_is_filled_again_waits_for_room_on_its_disk() {
    let mut world = Shape { is_second_lost: true, ..Shape::default() }.build();
    let object = version(1, -1000, 500);
    for number in 0..10 * OBJECTS {
        world.nodes[0].keep(&key("lww", number), &object);
    }
    let half = 5 * OBJECTS * object.bytes().len();
    world.nodes[1].room = half;
    world.open_links(&[]);
    world.pass(Duration::from_secs(10));
    let (held, wounded) = (world.nodes[1].store.len(), world.stats(1).vnodes_wounded);
    assert!((5 * OBJECTS..6 * OBJECTS).contains(&held), "{held} objects where there was room for half of them");
    assert!(0 < wounded, "it must be silent about the others");
    println!("{} bytes moved in 10 s for {half} bytes of room", world.bytes);
    world.make_room(1, usize::MAX);
    world.repair();
    assert!(world.nodes[0].store == world.nodes[1].store);
    assert_eq!(world.stats(1).vnodes_wounded, 0);
}
