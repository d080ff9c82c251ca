//! Pulls by cursor: what they cost, and when a cursor is void.

use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;
use rondo_protocol::event::Event;
use rondo_protocol::limits::{CURSOR_INTERVAL, LEAVES_UNUSED_AFTER, LOG_END_FRESH_FOR, NAMED_CHANGES};
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::TokenRange;
use rondo_protocol::ticket::Lsn;

use super::world::{START_MILLIS, Shape, World, key, version};

pub(super) const OLD: usize = 5000;

/// Both nodes hold [`OLD`] objects, and have compared them.
pub(super) fn compared_world() -> World {
    let mut world = Shape { repair_rate: 1 << 30, ..Shape::default() }.build();
    let object = version(1, -10_000, 20);
    for number in 0..OLD {
        world.nodes.iter_mut().for_each(|node| node.keep(&key("lww", number), &object));
    }
    world.open_links(&[]);
    world.repair();
    world.message_counts.clear();
    world
}

/// Writes a version of these keys at these nodes.
pub(super) fn write(world: &mut World, nodes: Range<usize>, numbers: Range<usize>, millis: i64) {
    let object = version(2, millis, 20);
    for (node, number) in nodes.flat_map(|node| numbers.clone().map(move |number| (node, number))) {
        world.write(node, key("lww", number), object.clone());
    }
}

pub(super) fn has_compared(world: &World) -> bool {
    world.message_counts.contains_key("Compare")
}

pub(super) fn assert_equal(world: &World) {
    assert!(world.nodes[0].store == world.nodes[1].store, "the replicas differ");
}

pub(super) fn compare_all(world: &mut World, node: usize) {
    world.deliver(node, Event::Ordered { order: RepairCommand::Compare { copies: None, source: None } });
    world.pass(Duration::from_secs(1));
    assert_eq!(world.stats(node).pairs_asked, 0);
}

#[test]
fn a_restart_lists_what_has_changed_and_fetches_what_was_missed() {
    let mut world = compared_world();
    write(&mut world, 0..2, 0..10, -5000);
    let cursors = world.saved_cursors(1);
    write(&mut world, 0..1, 10..15, -5000);
    let scanned_before = world.stats(0).repair_scanned_keys;
    world.restart(1, cursors, |_| {});
    world.repair();
    assert_equal(&world);
    assert!(!has_compared(&world), "{:?}", world.message_counts);
    let (source, restarted) = (world.stats(0), world.stats(1));
    assert_eq!((restarted.repair_objects, source.repair_objects), (5, 0));
    let scanned = source.repair_scanned_keys - scanned_before + restarted.repair_scanned_keys;
    assert!(scanned < 4 * 15 + 10, "{scanned} keys");
}

#[test]
fn a_replica_that_was_away_gets_hundreds_of_objects_with_each_answer() {
    let mut world = compared_world();
    let cursors = world.saved_cursors(1);
    write(&mut world, 0..1, 0..4000, -5000);
    world.restart(1, cursors, |_| {});
    world.repair();
    assert_equal(&world);
    assert_eq!(world.stats(1).repair_objects, 4000);
    assert!(world.message_counts["Changes"] < 20 && !has_compared(&world), "{:?}", world.message_counts);
}

#[test]
fn the_round_brings_many_changes_range_by_range_and_the_leaves_are_dropped() {
    let mut world = compared_world();
    write(&mut world, 0..2, 0..3 * NAMED_CHANGES, -5000);
    write(&mut world, 0..1, OLD..OLD + 700, -5000);
    write(&mut world, 1..2, 0..300, -4000);
    world.pass(LEAVES_UNUSED_AFTER + 2 * CURSOR_INTERVAL);
    assert_equal(&world);
    assert!(!has_compared(&world), "{:?}", world.message_counts);
    assert!(world.stats(1).repair_objects <= 1000 + 300, "{:?}", world.stats(1));
    assert_eq!(world.stats(1).fingerprint_bytes, 0);
    let idle = world.stats(1);
    world.pass(CURSOR_INTERVAL);
    assert_eq!(world.stats(1).repair_scanned_keys, idle.repair_scanned_keys);
    assert!(idle.pulls_by_cursor < world.stats(1).pulls_by_cursor);
}

#[test]
fn an_idle_round_asks_only_now_and_then_and_still_brings_a_missed_write_in_time() {
    let mut world = Shape { bits: 7, ..Shape::default() }.build();
    world.open_links(&[]);
    world.repair();
    write(&mut world, 0..2, 0..500, -5000);
    world.pass(LEAVES_UNUSED_AFTER + 2 * CURSOR_INTERVAL);
    assert_eq!((world.stats(1).pairs_with_cursor, world.stats(1).fingerprint_bytes), (128, 0));
    let before = world.stats(1).pulls_by_cursor;
    world.pass(CURSOR_INTERVAL);
    let pulls = world.stats(1).pulls_by_cursor - before;
    assert!((11..=13).contains(&pulls), "{pulls} pulls in an idle minute");
    // Writes to all virtual nodes are missed, each time at another moment of the rest.
    for round in 1..=5 {
        write(&mut world, 0..1, 500 * round..500 * (round + 1), -5000);
        world.pass(CURSOR_INTERVAL + LOG_END_FRESH_FOR + Duration::from_secs(1));
        assert_equal(&world);
        world.pass(2 * CURSOR_INTERVAL);
    }
}

#[test]
fn a_comparison_counts_the_objects_that_a_cursor_has_missed_and_no_others() {
    let mut world = compared_world();
    write(&mut world, 0..1, 0..10, -5000);
    write(&mut world, 1..2, 10..20, -5000);
    compare_all(&mut world, 1);
    assert!(has_compared(&world));
    assert_eq!(world.stats(1).cursor_misses, 0);
    // An object vanishes without a trace.
    world.nodes[1].store.pop_first();
    let cursors = world.saved_cursors(1);
    world.restart(1, cursors, |_| {});
    world.repair();
    compare_all(&mut world, 1);
    assert_equal(&world);
    assert_eq!(world.stats(1).cursor_misses, 1);
}

#[test]
fn an_object_that_the_disk_reports_as_lost_is_no_miss_of_the_cursor() {
    let mut world = compared_world();
    world.nodes[1].store.pop_first();
    let cursors = world.saved_cursors(1);
    world.restart(1, cursors, |_| {});
    world.nodes[1].absence = rondo_protocol::event::LoadResult::Lost;
    world.repair();
    compare_all(&mut world, 1);
    assert_equal(&world);
    assert_eq!(world.stats(1).cursor_misses, 0);
}

#[test]
fn an_object_that_a_pull_refuses_for_its_time_and_takes_later_is_no_miss_of_the_cursor() {
    let mut world = compared_world();
    let ahead = (world.now.wall.millis() - START_MILLIS) as i64 + 490;
    write(&mut world, 0..1, 0..1, ahead);
    // The object arrives by cursor after 80 ms, when it is still too far ahead. The comparison brings it again.
    world.now.wall = world.now.wall.minus(Duration::from_millis(120));
    world.latency = Duration::from_millis(40);
    world.deliver(1, Event::Ordered { order: RepairCommand::Compare { copies: None, source: None } });
    world.pass(Duration::from_secs(5));
    assert_equal(&world);
    assert_eq!((world.stats(1).clock_refused, world.stats(1).cursor_misses), (1, 0));
}

#[test]
fn record_numbers_that_a_restored_source_gives_again_are_not_skipped() {
    let mut world = compared_world();
    write(&mut world, 0..2, 0..10, -5000);
    let (cursors, store, recovered) = (world.saved_cursors(0), world.nodes[0].store.clone(), world.nodes[0].appended);
    write(&mut world, 0..2, 10..60, -5000);
    world.pass(2 * CURSOR_INTERVAL);
    world.nodes[0].store = store;
    world.latency = Duration::from_millis(1);
    world.restart(0, cursors, |boot| boot.recovered = recovered);
    write(&mut world, 0..1, 100..120, -5000);
    world.repair();
    assert_equal(&world);
    assert!(!has_compared(&world), "{:?}", world.message_counts);
}

#[test]
fn cursors_are_void_after_a_wound_another_epoch_a_shorter_log_and_if_they_are_unreadable() {
    let shape = Shape::default();
    for case in 0..5 {
        let mut world = compared_world();
        write(&mut world, 0..2, 0..10, -5000);
        let cursors = world.saved_cursors(1);
        // Each side has an object that only a comparison finds.
        world.nodes[0].keep(&key("lww", OLD), &version(1, -1000, 20));
        world.nodes[1].keep(&key("lww", OLD + 1), &version(1, -1000, 20));
        let saved = world.saved_cursors(0);
        world.restart(0, saved, |_| {});
        world.restart(1, cursors, |boot| match case {
            0 => boot.wounded = vec![TokenRange::ALL],
            1 => boot.view = shape.view(2, "n2"),
            2 => boot.recovered = Lsn(boot.recovered.0 - 1),
            3 => boot.cursors.truncate(40),
            _ => boot.cursors = Bytes::new(),
        });
        if case == 1 {
            world.deliver(0, Event::ViewChanged { view: shape.view(2, "n1") });
        }
        world.repair();
        assert!(world.nodes[0].store == world.nodes[1].store, "case {case}");
    }
}
