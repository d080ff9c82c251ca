//! Only silence is a failure: a source that pauses, a low ceiling and a slow link make a pull slower, and each byte still
//! travels about once. A pull that makes no progress is a trouble.

use core::time::Duration;

use bytes::Bytes;
use rondo_protocol::limits::{PULL_ANSWER_MIN, SCAN_STATUS_INTERVAL, STALL_GAP_MAX, STALLED_AFTER};
use rondo_protocol::node::NodeId;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::peer::PeerMessage;

use super::world::{Shape, World, key, version};
use crate::support;

const BYTES: usize = 20_000_000;

/// The first node has [`BYTES`] in objects of `size`, and the second one has lost its disk.
fn lost_disk(fill_rate: u64, size: usize) -> World {
    let mut world = Shape { is_second_lost: true, fill_rate, ..Shape::default() }.build();
    let object = version(1, -1000, size);
    (0..BYTES / size).for_each(|number| world.nodes[0].keep(&key("lww", number), &object));
    world
}

/// Calls `disturb` until the second node is in sync, and checks that it has everything for `percent` of the bytes.
fn assert_arrives(world: &mut World, percent: usize, mut disturb: impl FnMut(&mut World)) {
    let has_ended = (0..100).any(|_| {
        world.pass(Duration::from_secs(3));
        let has_ended = world.stats(1).pairs_behind == 0;
        if !has_ended {
            disturb(world);
        }
        has_ended
    });
    assert!(has_ended && world.nodes[0].store == world.nodes[1].store, "{:?}", world.stats(1));
    assert!(world.bytes < BYTES / 100 * percent, "{} bytes: {:?}", world.bytes, world.message_counts);
}

#[test]
fn a_fill_outlasts_the_pauses_of_its_source() {
    let mut world = lost_disk(1 << 20, 1000);
    world.open_links(&[]);
    assert_arrives(&mut world, 120, |world| world.pause(0, Duration::from_millis(2500)));
    assert_eq!(world.stats(1).repair_compared_bytes, 0, "{:?}", world.message_counts);
}

#[test]
fn a_fill_goes_on_at_its_token_after_each_restart_of_its_source() {
    let mut world = lost_disk(1 << 20, 1000);
    world.open_links(&[]);
    let mut restarts = 0;
    assert_arrives(&mut world, 120, |world| {
        restarts += 1;
        world.restart(0, Bytes::new(), |boot| boot.actor.incarnation.0 += 1);
    });
    assert!(4 < restarts && world.nodes[1].appended.0 < 1000, "{restarts}: {:?}", world.stats(1));
}

#[test]
fn a_low_ceiling_at_the_source_only_slows_a_fill_of_large_objects() {
    let mut world = lost_disk(1 << 30, 1_000_000);
    world.restart(0, Bytes::new(), |boot| boot.repair.fill_bytes_a_second = 150_000.try_into().expect("more than 0"));
    assert_arrives(&mut world, 101, |_| {});
    assert_eq!(world.stats(1).pulls_failed, 0);
}

#[test]
fn the_pages_of_a_fill_shrink_until_they_fit_a_slow_link() {
    let mut world = lost_disk(1 << 30, 1000);
    world.link_rate = 500_000;
    world.open_links(&[]);
    assert_arrives(&mut world, 110, |_| {});
    // Two pages share a queue of a fifth of a second.
    assert!(BYTES / 100_000 < world.message_counts["Page"], "{:?}", world.message_counts);
}

#[test]
fn objects_that_take_longer_than_any_first_timeout_arrive_over_a_slow_link() {
    let mut world = Shape::default().build();
    world.open_links(&[]);
    world.repair();
    let object = version(1, -1000, 1_000_000);
    (0..BYTES / 1_000_000).for_each(|number| world.write(0, key("lww", number), object.clone()));
    world.link_rate = 100_000;
    // The heartbeats after this one wait behind the objects.
    world.say("n1", 1, PeerMessage::Alive { echo: None });
    world.say("n1", 1, PeerMessage::Missed);
    assert_arrives(&mut world, 101, |_| {});
    assert_eq!(world.stats(1).pulls_failed, 0);
}

/// The second node has missed [`BYTES`], and each node needs 4 s to read one object.
fn slow_answers() -> World {
    let mut world = Shape { repair_rate: 250_000, ..Shape::default() }.build();
    world.open_links(&[]);
    world.repair();
    let object = version(1, -1000, 1_000_000);
    (0..BYTES / 1_000_000).for_each(|number| world.write(0, key("lww", number), object.clone()));
    world.say("n1", 1, PeerMessage::Missed);
    world
}

#[test]
fn a_pull_ends_although_each_step_takes_longer_than_a_link_lasts() {
    assert_arrives(&mut slow_answers(), 120, |world| world.pause(0, Duration::from_millis(2500)));
}

#[test]
fn a_pull_that_outlasts_its_link_fails_if_its_source_stays_away() {
    let mut world = slow_answers();
    world.pass(Duration::from_secs(1));
    world.pause(0, Duration::from_millis(1500));
    world.pass(Duration::from_secs(3));
    let failed = world.stats(1).pulls_failed;
    assert_ne!(failed, 0);
    world.loses = Box::new(|_| true);
    world.deliver(1, support::link(NodeId::of_name("n1"), false));
    assert_eq!(world.stats(1).pulls_failed, failed);
    world.pass(2 * PULL_ANSWER_MIN + SCAN_STATUS_INTERVAL);
    assert_eq!(world.stats(1).pulls_failed, 2 * failed);
}

#[test]
fn a_request_or_an_answer_that_is_lost_is_asked_for_again() {
    let (mut world, mut count) = (lost_disk(1 << 30, 1000), 0);
    world.loses = Box::new(move |message| {
        count += usize::from(matches!(message, PeerMessage::WantPage { .. } | PeerMessage::Page { .. }));
        matches!(message, PeerMessage::WantPage { .. }) && count % 7 == 0
            || matches!(message, PeerMessage::Page { .. }) && count == 12
    });
    world.open_links(&[]);
    assert_arrives(&mut world, 120, |_| {});
    assert!(
        world.stats(1).pulls_failed == 0 && world.message_counts.contains_key("ScanStatus"),
        "{:?}",
        world.stats(1)
    );
}

/// Returns the troubles of the second node, after `fault` has kept it from a write for a while.
fn troubles_during(fault: impl Fn(&mut World, bool)) -> Vec<Trouble> {
    let mut world = Shape::default().build();
    world.open_links(&[]);
    world.repair();
    world.write(0, key("lww", 0), version(1, -1000, 100));
    fault(&mut world, true);
    world.say("n1", 1, PeerMessage::Missed);
    world.pass(STALLED_AFTER / 2);
    let early = world.troubles(1);
    world.pass(STALLED_AFTER);
    let late = world.troubles(1).into_iter().filter(|trouble| !early.contains(trouble)).collect();
    fault(&mut world, false);
    world.pass(STALL_GAP_MAX);
    assert_eq!((world.troubles(1), world.stats(1).pairs_behind), (Vec::new(), 0));
    late
}

#[test]
fn a_pull_without_progress_is_a_trouble_that_names_its_side() {
    assert_eq!(troubles_during(|world, is_on| world.nodes[0].scans_hang = is_on), [Trouble::RepairUnanswered]);
    let fill_disk = |world: &mut World, is_on| world.make_room(1, if is_on { 0 } else { usize::MAX });
    assert_eq!(troubles_during(fill_disk), [Trouble::RepairNotStored]);
}
