//! The cost of finding differences, and the result of repairing them.

use std::collections::BTreeSet;

use core::time::Duration;
use proptest::prelude::*;
use rondo_protocol::causality::Hlc;
use rondo_protocol::event::ScannedPage;
use rondo_protocol::limits::OBJECTS_ANSWER_BYTES;
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::repair::TreeNode;
use rondo_protocol::ring::{Copies, ReplicaGroup, VNode};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::{Effect, Effects, Event, ShardCore};

use super::world::{Shape, World, key, key_where, largest, version};
use crate::support;

const OBJECTS: usize = 20_000;
const OBJECT_BYTES: usize = 500;

/// Both nodes hold the same objects.
fn equal_world() -> World {
    // The rate is high enough that no pull times out.
    let mut world = Shape { repair_rate: 1 << 30, ..Shape::default() }.build();
    let object = version(1, -10_000, OBJECT_BYTES);
    for number in 0..OBJECTS {
        world.nodes.iter_mut().for_each(|node| node.keep(&key("lww", number), &object));
    }
    world
}

fn assert_equal(world: &World) {
    assert!(world.nodes[0].store == world.nodes[1].store, "the replicas differ");
}

#[test]
fn replicas_that_are_equal_need_one_comparison_for_each_virtual_node() {
    let mut world = equal_world();
    world.open_links(&[]);
    world.repair();
    // Each of the two nodes compares each of the two virtual nodes.
    let message_counts: Vec<(&str, usize)> =
        world.message_counts.iter().map(|(name, count)| (&name[..], *count)).collect();
    assert_eq!(message_counts, [("Compare", 4), ("Compared", 4), ("Start", 4), ("WantStart", 4)]);
    assert!(world.bytes < 1700, "{} bytes", world.bytes);
}

#[test]
fn what_moves_is_in_proportion_to_what_differs() {
    // One key in a thousand differs. An old version may be sent while the new one arrives, so it counts twice. That is
    // little beside the allowance.
    let newer = version(2, -5000, OBJECT_BYTES);
    let mut world = equal_world();
    for number in (0..OBJECTS).step_by(1000) {
        world.nodes[number / 1000 % 2].keep(&key("lww", number), &newer);
    }
    check_proportion(world, OBJECTS / 1000 * newer.bytes().len(), 32 * 1024);
    // One key in ten exists at one node only.
    let mut world = equal_world();
    for number in (0..OBJECTS).step_by(10) {
        world.nodes[number / 10 % 2].keep(&key("lww", OBJECTS + number), &newer);
    }
    check_proportion(world, OBJECTS / 10 * newer.bytes().len(), 1024 * 1024);
    // One node has lost everything.
    let mut world = equal_world();
    world.nodes[1].store.clear();
    check_proportion(world, OBJECTS * newer.bytes().len(), 1024 * 1024);
}

/// Repairs a world in which `changed` bytes of objects differ.
fn check_proportion(mut world: World, changed: usize, allowance: usize) {
    world.open_links(&[]);
    world.repair();
    assert_equal(&world);
    let World { bytes, message_counts, .. } = world;
    println!("{changed} bytes differed, {bytes} moved: {message_counts:?}");
    assert!(bytes <= changed * 13 / 10 + allowance, "{changed} bytes differed, {bytes} moved: {message_counts:?}");
}

#[test]
fn a_new_replica_that_has_taken_a_few_writes_already_is_filled_as_if_it_were_empty() {
    let mut world = Shape { is_second_coming: true, ..Shape::default() }.build();
    for number in 0..OBJECTS {
        let is_new = number % 8 == 0;
        let object = version(if is_new { 2 } else { 1 }, -1000, OBJECT_BYTES);
        world.nodes.iter_mut().take(1 + usize::from(is_new)).for_each(|node| node.keep(&key("lww", number), &object));
    }
    world.open_links(&[]);
    world.repair();
    assert_equal(&world);
    let merged = world.nodes[1].appended.0 as usize;
    assert!(merged < OBJECTS / 100, "{merged} of {OBJECTS} objects went through the log");
}

#[test]
fn a_replica_pulls_no_faster_than_its_ceiling() {
    let shape = Shape { repair_rate: 4 << 20, ..Shape::default() };
    let mut world = shape.build();
    // An empty replica would be filled in bulk, which has a ceiling of its own.
    (0..2000).for_each(|number| world.nodes[0].keep(&key("lww", number), &version(2, -1000, 1000)));
    (0..2000).for_each(|number| world.nodes[1].keep(&key("lww", number), &version(1, -2000, 10)));
    world.open_links(&[]);
    let begun = world.now.instant;
    world.repair();
    assert_equal(&world);
    let least = Duration::from_secs(2000 * 1000) / u32::try_from(shape.repair_rate).expect("it is less");
    assert!(begun + least * 9 / 10 < world.now.instant, "{begun:?} {:?}, {least:?}", world.now.instant);
    // The source is charged for its own pull too, and for the objects that it reads and does not send.
    assert!(world.now.instant < begun + least * 8, "{begun:?} {:?}, {least:?}", world.now.instant);
}

#[test]
fn a_scan_that_has_read_much_is_answered_when_the_rate_limiter_allows_it() {
    let view = support::small_view(1, &["a", "b"], Keyspace::new("default", 2, ConflictPolicy::Lww));
    let mut boot = support::boot(view);
    boot.repair.repair_bytes_a_second = (32 << 20).try_into().expect("more than 0");
    let (mut core, mut effects) = (ShardCore::new(boot), Effects::new());
    let at = |millis| Now { instant: Instant::from_millis(millis), wall: Hlc::from_millis(1_000_000 + millis) };
    let group = ReplicaGroup { vnode: VNode(5), copies: Copies::steady(2) };
    let message =
        PeerMessage::Compare { ticket: Ticket::from_u64(7), group, parts: vec![TreeNode::WHOLE], reads_store: false };
    let (from, stamp) = (support::peer(NodeId::of_name("b")), Stamp::new(1, at(1000)));
    core.handle(at(1000), Event::Message { from, stamp, message }, &mut effects);
    let scan = effects.drain(..).find_map(|effect| match effect {
        Effect::Scan { ticket, .. } => Some(ticket),
        _ => None,
    });
    let page = ScannedPage { bytes: 32 << 20, ..ScannedPage::default() };
    core.handle(at(1001), Event::Scanned { ticket: scan.expect("nothing is known yet"), page }, &mut effects);
    assert!(effects.is_empty(), "a second's worth was read at once");
    let due = core.next_deadline().expect("it is going to answer");
    assert!(Instant::from_millis(1001) + Duration::from_millis(900) < due, "{due:?}");
    core.handle_deadline(at(2100), &mut effects);
    let is_answer = |effect: &Effect| matches!(effect, Effect::Send { message: PeerMessage::Compared { .. }, .. });
    assert!(effects.iter().any(is_answer), "{effects:?}");
}

#[test]
fn a_newer_replica_does_not_pull_the_same_old_versions_again_and_again() {
    let mut world = Shape::default().build();
    let large = OBJECTS_ANSWER_BYTES / 4 * 3;
    for number in 0..30 {
        world.nodes[0].keep(&key("lww", number), &version(2, -1000, large));
        world.nodes[1].keep(&key("lww", number), &version(1, -2000, large));
    }
    // The other node has no space for the new versions.
    world.make_room(1, 0);
    world.open_links(&[]);
    world.pass(Duration::from_secs(10));
    assert_eq!(world.stats(0).pairs_behind, 0, "{:?} {:?}", world.message_counts, world.stats(0));
    assert!(world.message_counts["Want"] < 1000, "{:?}", world.message_counts);
}

#[test]
fn the_largest_object_travels_alone() {
    let mut world = Shape::default().build();
    let largest = largest();
    for number in 0..8 {
        let object = if number % 2 == 0 { largest.clone() } else { version(1, -1000, OBJECTS_ANSWER_BYTES / 10 * 9) };
        world.nodes[0].keep(&key("sib", number), &object);
    }
    world.open_links(&[]);
    world.repair();
    assert_equal(&world);
}

/// The copies of a key at the two nodes.
#[derive(Clone, Copy, Debug)]
enum Difference {
    None,
    /// Only this node has the key.
    MissesOther(usize),
    /// Each has a version that the other has not seen.
    Versions,
}

fn difference() -> impl Strategy<Value = (Difference, usize)> {
    let difference = prop_oneof![
        6 => Just(Difference::None),
        2 => (0..2usize).prop_map(Difference::MissesOther),
        1 => Just(Difference::Versions),
    ];
    (difference, prop_oneof![20 => 0..600usize, 1 => 100_000..400_000usize])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn after_both_have_pulled_they_hold_the_same(keys in prop::collection::vec(difference(), 1..400)) {
        let mut world = Shape::default().build();
        for (number, (difference, bytes)) in keys.into_iter().enumerate() {
            let key = key(["lww", "sib"][number % 2], number);
            let versions = [version(1, -2000, bytes), version(2, -1000, bytes)];
            match difference {
                Difference::None => world.nodes.iter_mut().for_each(|node| node.keep(&key, &versions[0])),
                Difference::MissesOther(node) => world.nodes[node].keep(&key, &versions[0]),
                Difference::Versions => {
                    world.nodes.iter_mut().zip(&versions).for_each(|(node, version)| node.keep(&key, version));
                }
            }
        }
        let all = world.nodes.iter().flat_map(|node| node.store.keys().cloned());
        let all: BTreeSet<_> = all.collect();
        world.open_links(&[]);
        world.repair();
        prop_assert!(world.nodes[0].store == world.nodes[1].store);
        prop_assert_eq!(world.nodes[0].store.len(), all.len());
    }
}

#[test]
fn a_pulled_object_whose_keyspace_loses_a_replica_during_the_load_is_handed_back() {
    let (mut world, single) = (Shape::default().build(), Shape { copies: 1, ..Shape::default() });
    let view = single.view(2, "n1");
    let key = key_where(|key| view.ring.preference_list(view.ring.vnode(key.token()))[0] == view.me);
    world.nodes[0].keep(&key, &version(1, -1000, 100));
    world.nodes[1].held_loads = Some(Vec::new());
    world.open_links(&[]);
    world.pass(Duration::from_millis(100));
    for (node, name) in ["n1", "n2"].into_iter().enumerate() {
        world.deliver(node, Event::ViewChanged { view: single.view(2, name) });
    }
    let [loaded] = <[Event; 1]>::try_from(world.nodes[1].held_loads.take().expect("set above")).expect("one load");
    world.deliver(1, loaded);
    assert!(world.nodes[1].holds(&key).is_some(), "n2 keeps it as a hint");
    world.pass(Duration::from_secs(30));
    assert_eq!((world.nodes[1].holds(&key), world.stats(1).hint_bytes), (None, 0));
    assert!(world.nodes[0].holds(&key).is_some());
}
