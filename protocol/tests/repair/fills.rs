//! Bulk fills of empty replicas, and the removal of virtual nodes that have moved away.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::event::Event;
use rondo_protocol::limits::OBJECTS_ANSWER_BYTES;
use rondo_protocol::node::NodeId;
use rondo_protocol::planted::{Planted, plant};
use rondo_protocol::repair::RecordVerdict::{Accepted, Rejected};
use rondo_protocol::repair::messages::{CursorBase, RepairCursor};
use rondo_protocol::repair::{RecordCheck, RecordChunk};
use rondo_protocol::ring::{Copies, ObjectKey, ReplicaGroup, Token, TokenRange, VNode};
use rondo_protocol::ticket::Lsn;
use rondo_protocol::wire::peer::PeerMessage;

use super::world::{Shape, World, key, key_where, largest, version};

const OBJECTS: usize = 10_000;
const OBJECT_BYTES: usize = 1000;

/// The first node has all objects, and the second one has lost its disk.
fn lost_disk(fill_rate: u64) -> World {
    let mut world = Shape { is_second_lost: true, fill_rate, ..Shape::default() }.build();
    let object = version(1, -1000, OBJECT_BYTES);
    (0..OBJECTS).for_each(|number| world.nodes[0].keep(&key("lww", number), &object));
    world
}

fn assert_filled(world: &mut World) {
    world.open_links(&[]);
    world.repair();
    assert!(world.nodes[0].store == world.nodes[1].store, "the replicas differ");
}

#[test]
fn an_empty_replica_gets_large_pages_of_records_and_merges_none() {
    let mut world = lost_disk(1 << 30);
    assert_filled(&mut world);
    let counts = &world.message_counts;
    assert!(counts["Page"] <= OBJECTS * OBJECT_BYTES / OBJECTS_ANSWER_BYTES + 4, "{counts:?}");
    assert!(!counts.contains_key("Objects"), "{counts:?}");
    assert!(
        world.nodes[0].read + world.nodes[1].read < (OBJECTS * OBJECT_BYTES / 4) as u64,
        "a comparison has read the keys"
    );
    assert_eq!(world.stats(1).repair_objects, OBJECTS as u64);
}

#[test]
fn a_fill_takes_the_time_that_the_rate_allows_for_its_bytes() {
    let mut world = lost_disk(1 << 20);
    let begun = world.now.instant;
    assert_filled(&mut world);
    let (taken, stats) = ((world.now.instant - begun).as_secs(), world.stats(1));
    let least = stats.repair_moved_bytes >> 20;
    assert!((least..least + 4).contains(&taken), "{taken} s for {least} MiB");
    assert_eq!(stats.pulls_failed, 0);
}

#[test]
fn writes_since_the_loss_of_a_disk_cause_no_comparison() {
    let mut world = lost_disk(8 << 20);
    for number in OBJECTS..OBJECTS + 10 {
        (0..2).for_each(|node| world.write(node, key("lww", number), version(2, -500, 10)));
    }
    assert_filled(&mut world);
    world.pass(Duration::from_secs(120));
    let listed = world.stats(0).repair_scanned_keys + world.stats(1).repair_scanned_keys;
    assert!(listed < 200, "{listed} keys were listed: {:?}", world.message_counts);
    assert_eq!(world.stats(0).pairs_with_cursor, world.stats(0).pairs);
}

/// The second node joins, and its fill takes ten seconds. Returns after the first of them.
fn long_join() -> World {
    let mut world = Shape { is_second_coming: true, fill_rate: 1 << 20, ..Shape::default() }.build();
    let object = version(1, -1000, OBJECT_BYTES);
    (0..OBJECTS).for_each(|number| world.nodes[0].keep(&key("lww", number), &object));
    world.open_links(&[]);
    world.pass(Duration::from_secs(1));
    world
}

#[test]
fn puts_during_a_fill_are_not_fetched_again() {
    let mut world = long_join();
    for number in 0..3000 {
        (0..2).for_each(|node| world.write(node, key("lww", number), version(2, 0, 10)));
    }
    assert_filled(&mut world);
    assert!(!world.message_counts.contains_key("Want"), "{:?}", world.message_counts);
}

#[test]
fn a_replica_that_is_being_filled_is_not_compared() {
    let mut world = long_join();
    world.pause(1, Duration::from_secs(2));
    assert_filled(&mut world);
    assert!(!world.message_counts.contains_key("Compare"), "{:?}", world.message_counts);
}

#[test]
fn a_fill_right_after_a_load_moves_each_object_once() {
    // The stores of this world take no time, so a ceiling gives the fill its duration.
    let shape = Shape { nodes: vec!["n1", "n2", "n3"], copies: 3, bits: 5, fill_rate: 1 << 20, ..Shape::default() };
    let mut world = shape.build();
    world.open_links(&[]);
    world.repair();
    for number in 0..OBJECTS {
        (0..3).for_each(|node| world.write(node, key("lww", number), version(1, -1000, 100)));
    }
    world.nodes[2].store.clear();
    world.deliver(2, Event::Wounded { ranges: vec![TokenRange::ALL] });
    world.repair();
    assert!(world.nodes[0].store == world.nodes[2].store, "the replicas differ");
    let moved = world.stats(2).repair_objects;
    assert!(moved < (OBJECTS + OBJECTS / 10) as u64, "{moved} objects: {:?}", world.message_counts);
}

#[test]
fn a_restart_of_a_filled_replica_causes_no_comparison() {
    let mut world = lost_disk(1 << 30);
    let of_source = world.saved_cursors(0);
    assert_filled(&mut world);
    // The source forgets any cursor that it has got for the filled replica, so it needs the base.
    let mut cursors = [of_source, world.saved_cursors(1)];
    world.message_counts.clear();
    for node in [1, 0] {
        world.restart(node, core::mem::take(&mut cursors[node]), |_| {});
    }
    world.repair();
    assert!(world.message_counts.contains_key("WantStart"), "{:?}", world.message_counts);
    assert!(!world.message_counts.contains_key("Compare"), "{:?}", world.message_counts);
}

#[test]
fn a_fill_merges_the_keys_that_the_receiver_has_too() {
    let mut world = Shape { is_second_lost: true, ..Shape::default() }.build();
    for number in 0..1000 {
        world.nodes[0].keep(&key("sib", number), &version(1, -2000, 10));
    }
    world.nodes[1].keep(&key("sib", 7), &version(2, -1000, 10));
    assert_filled(&mut world);
    assert_eq!(world.nodes[1].holds(&key("sib", 7)).map(|object| object.siblings().count()), Some(2));
}

#[test]
fn a_damaged_object_that_an_old_hint_has_replaced_during_a_fill_is_no_miss_of_the_cursor() {
    let mut world = lost_disk(1 << 30);
    let damaged = key("lww", 0);
    let ranges = vec![TokenRange { first: damaged.token(), last: damaged.token() }];
    world.deliver(1, Event::Wounded { ranges });
    world.latency = Duration::from_millis(5);
    world.open_links(&[]);
    let is_imported = (0..10_000).any(|_| {
        world.pass(Duration::from_millis(1));
        world.nodes[1].holds(&damaged).is_some()
    });
    assert!(is_imported);
    // The damaged record hides the imported one, so the hint is merged with nothing.
    world.nodes[1].keep(&damaged, &version(1, -2000, 10));
    world.repair();
    assert!(world.nodes[0].store == world.nodes[1].store, "the replicas differ");
    assert_eq!(world.stats(1).cursor_misses, 0);
}

/// A pull from a holder leaves out its old objects, so it does not replace the comparison after a fill that is not exact.
#[test]
fn a_cursor_for_the_origin_of_the_source_completes_no_fill_if_that_is_only_a_holder() {
    let compares = |bug| {
        let (nodes, guests) = (vec!["n2"], vec!["n1", "n3"]);
        let shape = Shape { nodes, guests, bits: 3, is_second_coming: true, ..Shape::default() };
        let (mut world, view, holder) = (shape.build(), shape.view(1, "n2"), NodeId::of_name("n3"));
        let copies = view.copies().next().expect("there are keyspaces");
        let mut groups = view.ring.bits().vnodes().map(|vnode| ReplicaGroup { vnode, copies });
        let is_fit = |group: &ReplicaGroup| view.is_replica(*group) && view.replicas(*group).all(|node| node != holder);
        let group = groups.find(is_fit).expect("one of eight");
        let of_holder = RepairCursor { life: 3, lineage: 3, upto: Lsn(100) };
        let born_empty = CursorBase { upto: Lsn(0), imported: None, older: None };
        plant(bug);

        world.set_empty_guests(of_holder, born_empty);
        world.open_links(&["n3"]);
        world.say("n3", 0, PeerMessage::HintsHeld { group, bytes: 1 });
        world.pass(Duration::from_secs(1));
        assert!(world.message_counts.contains_key("HintsTaken"), "{:?}", world.message_counts);

        let filled = CursorBase { imported: Some((holder, of_holder)), ..born_empty };
        world.set_empty_guests(RepairCursor { life: 1, lineage: 1, upto: Lsn(5) }, filled);
        world.told.clear();
        world.open_links(&["n1"]);
        world.pass(Duration::from_secs(60));
        plant(None);
        world.told.iter().any(|told| matches!(told, PeerMessage::Compare { group: asked, .. } if *asked == group))
    };
    assert_eq!([None, Some(Planted::FormerCursorProves)].map(compares), [true, false]);
}

#[test]
fn records_that_fit_into_no_message_arrive_as_objects() {
    let mut world = Shape { is_second_lost: true, ..Shape::default() }.build();
    let (large, largest) = (version(1, -1000, OBJECTS_ANSWER_BYTES / 10 * 9), largest());
    (0..16).for_each(|number| world.nodes[0].keep(&key("sib", number), [&large, &largest][number % 2]));
    assert_filled(&mut world);
}

#[test]
fn only_valid_records_that_were_requested_are_accepted() {
    let shape = Shape::default();
    let tokens = TokenRange { first: Token(0), last: Token(u128::MAX / 2) };
    let check = |copies| {
        let chunks = [RecordChunk {
            group: ReplicaGroup { vnode: VNode(0), copies: Copies::steady(copies) },
            tokens,
            records: Default::default(),
            latest: None,
        }];
        RecordCheck::new(&chunks, shape.view(1, "n1"), shape.build().now, Hlc(u64::MAX))
    };
    let (inside, outside) =
        (key_where(|key| tokens.contains(key.token())), key_where(|key| !tokens.contains(key.token())));
    let stranger = (0..).map(|number| key("unknown", number)).find(|key| tokens.contains(key.token())).expect("many");
    let object = version(1, -1000, 10);
    let judge = |copies, token, key: &ObjectKey, object| check(copies).check(0, token, key.routed(), object, Hlc(0));
    let accepts = |copies, key: &ObjectKey, object: &Bytes| {
        check(copies).check(0, key.token(), key.routed(), Some(object), Hlc(0))
    };
    assert_eq!(accepts(2, &inside, object.bytes()), Accepted(object.latest()));
    assert_eq!(accepts(3, &inside, object.bytes()), Rejected, "another replica group");
    assert_eq!(accepts(2, &outside, object.bytes()), Rejected);
    assert_eq!(accepts(2, &stranger, object.bytes()), Rejected);
    assert_eq!(accepts(2, &inside, &object.bytes().slice(1..)), Rejected, "no object");
    assert_eq!(accepts(2, &inside, version(1, 3_600_000, 10).bytes()), Rejected, "from the future");
    assert_eq!(judge(2, Token(1), &inside, Some(object.bytes())), Rejected, "the token of another key");
    assert_eq!(judge(2, inside.token(), &inside, None), Rejected, "compressed, in a page without a time");
}

#[test]
fn a_virtual_node_that_has_moved_away_is_dropped_without_a_record_for_each_key() {
    let shape = Shape { copies: 1, is_second_coming: true, ..Shape::default() };
    let mut world = shape.build();
    (0..1000).for_each(|number| world.nodes[0].keep(&key("lww", number), &version(1, -1000, 10)));
    world.open_links(&[]);
    world.repair();
    let moved = world.nodes[1].store.len();
    assert!((1..1000).contains(&moved));
    for (node, name) in ["n1", "n2"].into_iter().enumerate() {
        let view = Shape { copies: 1, ..Shape::default() }.view(2, name);
        world.deliver(node, Event::ViewChanged { view: Arc::clone(&view) });
    }
    world.pass(Duration::from_secs(15));
    assert_eq!((world.nodes[0].store.len(), world.nodes[1].store.len()), (1000 - moved, moved));
    let stats = world.stats(0);
    assert_eq!((stats.vnodes_dropped, stats.hint_bytes, world.nodes[0].appended.0), (1, 0, 0));
}
