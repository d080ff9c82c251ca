//! Hints beside a large keyspace with more replicas: they cost what they concern, and are a trouble if they stay.

use core::time::Duration;

use bytes::Bytes;
use rondo_protocol::event::Event;
use rondo_protocol::limits::{HINT_OFFER_INTERVAL, HINTS_OVERDUE_AFTER};
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::{ObjectKey, TokenRange};
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::peer::PeerMessage;

use super::world::{Shape, World, key, version};
use crate::support;

const LARGE: usize = 10_000;

/// Both nodes keep the large keyspace `lww`. The first one cannot reach the second, and holds `count` hints of `sib` for it.
fn world_with_hints(count: usize) -> (World, Vec<ObjectKey>) {
    let shape = Shape { sibling_copies: Some(1), ..Shape::default() };
    let (mut world, view, object) = (shape.build(), shape.view(1, "n1"), version(1, -1000, 100));
    for number in 0..LARGE {
        (0..2).for_each(|node| world.write(node, key("lww", number), object.clone()));
    }
    world.open_links(&[]);
    world.repair();
    set_link(&mut world, false);
    let is_foreign = |key: &ObjectKey| view.ring.preference_list(view.ring.vnode(key.token()))[0] != view.me;
    let hints: Vec<_> = (0..).map(|number| key("sib", number)).filter(is_foreign).take(count).collect();
    hints.iter().for_each(|key| world.write(0, key.clone(), object.clone()));
    world.nodes.iter_mut().for_each(|node| node.read = 0);
    (world, hints)
}

fn set_link(world: &mut World, is_up: bool) {
    world.deliver(0, support::link(NodeId::of_name("n2"), is_up));
}

fn assert_delivered(world: &World, hints: &[ObjectKey]) {
    assert!(hints.iter().all(|key| world.nodes[0].holds(key).is_none() && world.nodes[1].holds(key).is_some()));
    assert_eq!(world.stats(0).hint_bytes, 0);
}

#[test]
fn hints_are_delivered_without_reading_the_older_records_of_their_neighbours() {
    let (mut world, hints) = world_with_hints(5);
    set_link(&mut world, true);
    world.pass(Duration::from_millis(100));
    assert_delivered(&world, &hints);
    assert!(world.nodes[0].read + world.nodes[1].read < LARGE as u64 / 4, "{} bytes", world.nodes[0].read);
}

#[test]
fn a_start_finds_saved_and_later_hints_without_a_search_of_older_records() {
    let (mut world, hints) = world_with_hints(5);
    let cursors = world.saved_cursors(0);
    let later =
        (0..).map(|number| key("sib", 1000 + number)).find(|key| key.token().0 >> 127 == hints[0].token().0 >> 127);
    let hints = [hints, later.into_iter().collect()].concat();
    world.write(0, hints[5].clone(), version(1, -1000, 100));
    world.restart(0, cursors, |_| {});
    world.pass(Duration::from_millis(100));
    assert_delivered(&world, &hints);
    assert!(world.nodes[0].read < LARGE as u64 / 4, "{} bytes", world.nodes[0].read);
}

#[test]
fn a_start_without_saved_hints_finds_them_in_the_store() {
    let (mut world, hints) = world_with_hints(5);
    world.restart(0, Bytes::new(), |_| {});
    world.pass(Duration::from_secs(1));
    assert_delivered(&world, &hints);
}

#[test]
fn a_long_delivery_outlasts_further_offers() {
    let (mut world, hints) = world_with_hints(5000);
    world.link_rate = 20_000;
    world.bytes = 0;
    set_link(&mut world, true);
    world.pass(8 * HINT_OFFER_INTERVAL);
    assert_delivered(&world, &hints);
    assert!(world.bytes < 5000 * 250, "{} bytes: {:?}", world.bytes, world.message_counts);
}

#[test]
fn hints_that_a_reachable_replica_does_not_fetch_are_a_trouble() {
    let (mut world, hints) = world_with_hints(5);
    let is_overdue = |world: &World| world.troubles(0).contains(&Trouble::HintsOverdue);
    world.pass(3 * HINTS_OVERDUE_AFTER);
    assert!(!is_overdue(&world), "the replica is unreachable");
    world.loses = Box::new(|message| matches!(message, PeerMessage::HintsHeld { .. }));
    set_link(&mut world, true);
    world.pass(HINTS_OVERDUE_AFTER - Duration::from_secs(1));
    assert!(!is_overdue(&world));
    world.pass(Duration::from_secs(2));
    assert!(is_overdue(&world));
    world.loses = Box::new(|_| false);
    world.pass(HINT_OFFER_INTERVAL);
    assert_delivered(&world, &hints);
    assert!(!is_overdue(&world));
}

#[test]
fn hints_arrive_although_each_answer_takes_longer_than_a_link_lasts() {
    let shape = Shape { sibling_copies: Some(1), repair_rate: 150_000, ..Shape::default() };
    let (mut world, view) = (shape.build(), shape.view(1, "n1"));
    world.open_links(&[]);
    world.repair();
    set_link(&mut world, false);
    let is_foreign = |key: &ObjectKey| view.ring.preference_list(view.ring.vnode(key.token()))[0] != view.me;
    let hints: Vec<_> = (0..).map(|number| key("sib", number)).filter(is_foreign).take(3).collect();
    hints.iter().for_each(|key| world.write(0, key.clone(), version(1, -1000, 1_000_000)));
    set_link(&mut world, true);
    for _ in 0..50 {
        world.pass(Duration::from_secs(3));
        world.pause(0, Duration::from_millis(2500));
    }
    assert_delivered(&world, &hints);
}

#[test]
fn keys_that_a_lost_removal_uncovers_are_removed_and_not_handed_over_again() {
    let (mut world, hints) = world_with_hints(5);
    set_link(&mut world, true);
    world.pass(Duration::from_millis(100));
    assert_delivered(&world, &hints);
    world.nodes[1].store.retain(|_, (key, ..)| !hints.contains(key));
    hints.iter().for_each(|key| world.nodes[0].keep(key, &version(1, -1000, 100)));
    world.deliver(0, Event::Wounded { ranges: vec![TokenRange::ALL] });
    world.pass(2 * HINT_OFFER_INTERVAL);
    assert!(hints.iter().all(|key| world.nodes.iter().all(|node| node.holds(key).is_none())));
}
