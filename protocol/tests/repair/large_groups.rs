//! Repair in virtual nodes that take long to read: it ends beside writes, keeps its progress, and costs what it concerns.
//!
//! A low ceiling stands in for size.

use core::time::Duration;

use bytes::Bytes;
use rondo_protocol::event::Event;
use rondo_protocol::limits::{
    PULL_ANSWER_MIN, PULL_PATIENCE_MAX, PULL_UNSYNCED_BYTES, SCAN_STATUS_INTERVAL, STALLED_AFTER,
};
use rondo_protocol::node::NodeId;
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::{ObjectKey, TokenRange};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage};

use super::world::{START_MILLIS, Shape, World, key, version};
use crate::support;

const OBJECTS: usize = 60_000;
const TICK: Duration = Duration::from_millis(100);
/// Reading all objects takes about 35 s at this rate.
const SLOW: u64 = 200_000;

/// Both nodes hold the same objects, and their links are down.
fn large_world(shape: &Shape) -> World {
    let (mut world, object) = (shape.build(), version(1, -10_000, 20));
    for number in 0..OBJECTS {
        world.nodes.iter_mut().for_each(|node| node.keep(&key("lww", number), &object));
    }
    world
}

/// The nodes have cursors for each other, no cached digests, and a low ceiling.
fn compared_world() -> World {
    let mut world = large_world(&Shape { repair_rate: 1 << 30, ..Shape::default() });
    world.open_links(&[]);
    world.repair();
    for node in 0..2 {
        let cursors = world.saved_cursors(node);
        world.restart(node, cursors, |boot| boot.repair.repair_bytes_a_second = SLOW.try_into().expect("more than 0"));
    }
    world.repair();
    world.message_counts.clear();
    world
}

fn millis(world: &World) -> i64 {
    (world.now.wall.millis() - START_MILLIS) as i64
}

/// Lets both nodes take 100 writes a second until `has_ended`, for five minutes at most.
fn write_until(world: &mut World, mut has_ended: impl FnMut(&mut World, usize) -> bool) {
    for tick in 0..3000 {
        if has_ended(world, tick) {
            return;
        }
        for number in (10 * tick..10 * (tick + 1)).map(|number| number * 7919 % OBJECTS) {
            let object = version(2, millis(world), 20);
            (0..2).for_each(|node| world.write(node, key("lww", number), object.clone()));
        }
        world.pass(TICK);
    }
    panic!("no end after five minutes: {:?}", world.stats(1));
}

fn compare(world: &mut World) {
    world.deliver(1, Event::Ordered { order: RepairCommand::Compare { copies: None, source: None } });
}

/// Cuts the second node off until its pulls have failed, however patient they are.
fn break_link(world: &mut World) {
    let set_link = |world: &mut World, is_up: bool| {
        world.loses = Box::new(move |_| !is_up);
        world.deliver(1, support::link(NodeId::of_name("n1"), is_up));
    };
    set_link(world, false);
    world.pass(PULL_ANSWER_MIN * (1 << PULL_PATIENCE_MAX) + 2 * SCAN_STATUS_INTERVAL);
    set_link(world, true);
}

fn assert_read_once(world: &World, node: usize) {
    let names = world.stats(node).repair_scanned_keys as usize;
    assert!((OBJECTS..OBJECTS * 3 / 2).contains(&names), "{names} names of {OBJECTS}: {:?}", world.message_counts);
}

#[test]
fn a_requested_comparison_ends_beside_writes_and_reads_each_name_about_once() {
    let mut world = compared_world();
    compare(&mut world);
    write_until(&mut world, |world, _| world.stats(1).pairs_asked == 0);
    assert_eq!(world.stats(1).pulls_failed, 0);
    (0..2).for_each(|node| assert_read_once(&world, node));
}

#[test]
fn a_requested_comparison_finds_the_last_key_beside_writes() {
    let mut world = compared_world();
    let vanished = world.nodes[1].store.pop_last().expect("there are many");
    compare(&mut world);
    write_until(&mut world, |world, _| world.stats(1).pairs_asked == 0);
    assert!(world.nodes[1].store.contains_key(&vanished.0));
    // The failed self-check ends one pull.
    assert_eq!((world.stats(1).pulls_failed, world.stats(1).cursor_misses), (1, 1));
}

#[test]
fn a_requested_comparison_keeps_its_progress_through_broken_links_and_epochs() {
    let mut world = compared_world();
    compare(&mut world);
    write_until(&mut world, |world, tick| {
        if tick % 200 == 100 {
            break_link(world);
        } else if tick % 200 == 199 {
            for (node, name) in ["n1", "n2"].into_iter().enumerate() {
                world.deliver(node, Event::ViewChanged { view: Shape::default().view(2 + tick as u64, name) });
            }
        }
        world.stats(1).pairs_asked == 0
    });
    assert!(0 < world.stats(1).pulls_failed);
    assert_read_once(&world, 1);
}

#[test]
fn a_missed_write_does_not_wait_for_a_long_comparison() {
    let mut world = compared_world();
    compare(&mut world);
    world.pass(Duration::from_secs(3));
    let first = world.nodes[0].store.first_key_value().expect("there are many").1.0.clone();
    let missed = version(2, millis(&world), 20);
    world.write(0, first.clone(), missed.clone());
    world.say("n1", 1, PeerMessage::Missed);
    world.pass(Duration::from_secs(10));
    assert_eq!((world.nodes[1].holds(&first), world.stats(1).pairs_behind), (Some(&missed), 0));
    assert_eq!(world.stats(1).pairs_asked, 2);
}

/// The second node has no cursors, and its link breaks every five seconds. At each break the first node takes a write of
/// the first key, which the comparison has long passed. Returns true if the second node has it when it is in sync.
fn has_write_behind_an_interrupted_pass() -> bool {
    let mut world = compared_world();
    world.restart(1, Bytes::new(), |_| {});
    let first = world.nodes[0].store.first_key_value().expect("there are many").1.0.clone();
    for breaks in 0..40 {
        world.pass(Duration::from_secs(5));
        if world.stats(1).pairs_behind == 0 {
            assert!(3 < breaks, "the comparison was not interrupted");
            // Each node compares with the other, and both share the cached digests.
            assert!((world.stats(1).repair_scanned_keys as usize) < 2 * OBJECTS, "{:?}", world.stats(1));
            return world.nodes[1].holds(&first) == world.nodes[0].holds(&first);
        }
        if world.stats(1).pairs_with_cursor == 0 {
            let object = version(2, millis(&world), 20);
            world.write(0, first.clone(), object);
        }
        break_link(&mut world);
    }
    panic!("no end: {:?}", world.stats(1));
}

#[test]
fn a_comparison_without_a_cursor_goes_on_where_it_failed_and_then_catches_up() {
    assert!(has_write_behind_an_interrupted_pass());
}

#[test]
fn a_requested_comparison_outlasts_a_pause_of_its_source_but_not_its_end() {
    for (pause, is_missed) in [(3, false), (15, true)] {
        let mut world = compared_world();
        compare(&mut world);
        world.pass(Duration::from_secs(5));
        world.pause(0, Duration::from_secs(pause));
        write_until(&mut world, |world, _| world.stats(1).pairs_asked == 0);
        assert_eq!(0 < world.stats(1).comparisons_missed, is_missed, "a pause of {pause} s: {:?}", world.stats(1));
    }
}

#[test]
fn a_long_pull_by_cursor_goes_on_where_it_failed() {
    let mut world = compared_world();
    let object = version(2, millis(&world), 20);
    (0..OBJECTS / 2).for_each(|number| world.write(0, key("lww", number), object.clone()));
    let has_ended = (0..40).any(|_| {
        break_link(&mut world);
        world.pass(Duration::from_secs(12));
        world.stats(1).pairs_behind == 0
    });
    assert!(has_ended && world.nodes[0].store == world.nodes[1].store, "{:?}", world.stats(1));
    let fetched = world.stats(1).repair_objects as usize;
    assert!(2 < world.stats(1).pulls_failed && fetched < OBJECTS / 2 * 6 / 5, "{:?}", world.stats(1));
}

#[test]
fn an_interrupted_pass_misses_no_write_behind_or_ahead_of_it() {
    let mut world = compared_world();
    let object = version(2, millis(&world), 20);
    (0..OBJECTS / 2).for_each(|number| world.write(0, key("lww", number), object.clone()));
    let breaks = (0..40).position(|round| {
        let object = version(2, millis(&world), 20);
        (0..50).for_each(|number| world.write(0, key("lww", OBJECTS + 50 * round + number), object.clone()));
        break_link(&mut world);
        world.pass(Duration::from_secs(8));
        world.stats(1).pairs_behind == 0
    });
    assert!(Some(1) < breaks && world.nodes[0].store == world.nodes[1].store, "{breaks:?}: {:?}", world.stats(1));
}

#[test]
fn a_pull_shares_its_log_syncs_but_stays_close_to_the_log_and_ends_only_after_it() {
    const MISSED: usize = 20_000;
    let mut world = Shape::default().build();
    world.open_links(&[]);
    world.repair();
    let object = version(2, millis(&world), 20);
    (0..MISSED).for_each(|number| world.write(0, key("lww", number), object.clone()));
    world.nodes[1].holds_syncs = true;
    world.say("n1", 1, PeerMessage::Missed);
    let mut durable = 0;
    for _ in 0..8 {
        world.pass(TICK);
        let unsynced = world.nodes[1].store.len() - durable;
        // Each of the two virtual nodes has a pull.
        assert!(unsynced * object.bytes().len() <= 2 * PULL_UNSYNCED_BYTES, "{unsynced} objects");
        assert!(unsynced == 0 || 0 < world.stats(1).pairs_behind);
        durable += unsynced;
        world.deliver(1, Event::Durable { upto: world.nodes[1].appended });
    }
    assert_eq!((durable, world.stats(1).pairs_behind), (MISSED, 0));
}

#[test]
fn a_replica_does_not_name_all_its_writes_to_a_source_that_has_few() {
    let mut world = Shape::default().build();
    world.open_links(&[]);
    world.repair();
    let object = version(2, millis(&world), 20);
    (0..OBJECTS).for_each(|number| world.write(0, key("lww", number), object.clone()));
    (OBJECTS - 100..OBJECTS + 10).for_each(|number| world.write(1, key("lww", number), object.clone()));
    world.say("n2", 0, PeerMessage::Missed);
    world.pass(Duration::from_secs(1));
    let stats = world.stats(0);
    assert_eq!((stats.pairs_behind, stats.repair_objects, world.nodes[0].store.len()), (0, 10, OBJECTS + 10));
    assert!(stats.repair_scanned_keys < OBJECTS as u64 / 10, "{stats:?}");
}

#[test]
fn a_damaged_record_costs_its_key_and_no_cursor() {
    let (mut world, damaged) = (compared_world(), key("lww", 0));
    let intact = world.nodes[1].holds(&damaged).cloned();
    world.nodes[1].keep(&damaged, &version(1, -20_000, 1));
    world.deliver(1, Event::Damaged { ranges: vec![TokenRange::single(damaged.token())], keys: vec![damaged.clone()] });
    // The other node pulls while the wound is open.
    world.say("n2", 0, PeerMessage::Missed);
    world.pass(Duration::from_secs(1));
    assert_eq!((world.stats(1).vnodes_healed, world.nodes[1].holds(&damaged)), (1, intact.as_ref()));
    world.pass(Duration::from_secs(130));
    assert!(!world.message_counts.contains_key("Compare"), "{:?}", world.message_counts);
    assert!(world.stats(0).repair_scanned_keys + world.stats(1).repair_scanned_keys < 20);
}

fn serves(world: &mut World, key: &ObjectKey) -> bool {
    let fetch = PeerMessage::Fetch {
        ticket: Ticket::from_u64(1),
        key: key.clone(),
        digest_only: true,
        cover: None,
        deadline: Default::default(),
    };
    world.say("coordinator", 1, fetch);
    world.pass(Duration::from_millis(1));
    matches!(world.told.pop(), Some(PeerMessage::Fetched { answer: FetchAnswer::Digest(_) | FetchAnswer::Nothing, .. }))
}

#[test]
fn a_version_from_the_future_holds_up_only_its_own_key() {
    let mut world = large_world(&Shape { is_second_lost: true, repair_rate: 1 << 30, ..Shape::default() });
    let (future, wait) = (key("lww", 0), 2 * STALLED_AFTER);
    world.nodes[1].store.clear();
    world.nodes[0].keep(&future, &version(1, wait.as_millis() as i64, 20));
    world.open_links(&[]);
    world.pass(Duration::from_secs(10));
    assert_eq!(world.nodes[1].store.len(), OBJECTS - 1);
    assert!(!serves(&mut world, &future) && (1..100).all(|number| serves(&mut world, &key("lww", number))));
    let names = world.stats(0).repair_scanned_keys;
    compare(&mut world);
    world.pass(Duration::from_secs(10));
    assert_eq!((world.stats(1).pairs_asked, world.stats(1).comparisons_refused), (0, 1));
    world.pass(STALLED_AFTER);
    assert_eq!((world.troubles(0), world.troubles(1)), (vec![Trouble::FutureVersions], vec![Trouble::ObjectsRefused]));
    assert!(world.stats(0).repair_scanned_keys - names < OBJECTS as u64 + 500, "{:?}", world.stats(0));
    world.pass(STALLED_AFTER);
    assert!(world.nodes[0].store == world.nodes[1].store && serves(&mut world, &future));
    assert_eq!((world.stats(1).pairs_behind, world.troubles(1)), (0, Vec::new()));
}
