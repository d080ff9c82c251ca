//! Data that are lost or damaged at run time are repaired from other replicas. Objects without another copy do not
//! cause endless repairs.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::event::Event;
use rondo_protocol::node::NodeId;
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::{NextRing, Ring, TokenRange, VNode};
use rondo_protocol::shard_core::Boot;
use rondo_protocol::topology::Sweeps;
use rondo_protocol::view::ClusterView;

use super::world::{START_MILLIS, Shape, World, key, tombstone, version};
use crate::support;

/// Both nodes hold the same objects and have compared them.
fn repaired_world() -> World {
    let mut world = Shape::default().build();
    for number in 0..100 {
        world.nodes.iter_mut().for_each(|node| node.keep(&key("lww", number), &version(1, -1000, 100)));
    }
    world.open_links(&[]);
    world.repair();
    world
}

#[test]
fn fingerprints_are_dropped_with_the_data_that_were_lost() {
    let mut world = repaired_world();
    world.nodes[1].store.clear();
    world.deliver(1, Event::Wounded { ranges: vec![TokenRange::ALL] });
    world.repair();
    assert_eq!(world.nodes[1].store.len(), 100, "a node that trusts its earlier state finds no difference");
}

#[test]
fn a_repair_from_a_replica_that_has_lost_data_too_counts_as_uncertain() {
    for (wounded, is_uncertain) in [(1..2, false), (0..2, true)] {
        let mut world = repaired_world();
        wounded.for_each(|node| world.deliver(node, Event::Wounded { ranges: vec![TokenRange::ALL] }));
        world.repair();
        assert_eq!(0 < world.stats(0).heals_uncertain + world.stats(1).heals_uncertain, is_uncertain);
    }
}

#[test]
fn an_accepted_loss_is_still_repaired_from_the_reachable_replicas() {
    let mut world = Shape { nodes: vec!["n1", "n2", "n3"], copies: 3, bits: 2, ..Shape::default() }.build();
    world.open_links(&[]);
    world.repair();
    (0..100).for_each(|number| world.write(1, key("lww", number), version(1, -1000, 100)));
    world.deliver(0, support::link(NodeId::of_name("n3"), false));
    world.deliver(0, Event::Wounded { ranges: vec![TokenRange::ALL] });
    world.deliver(0, Event::Ordered { order: RepairCommand::AcceptLoss { vnodes: vec![VNode(0)] } });
    assert_eq!(world.stats(0).vnodes_wounded, 4);
    world.pass(Duration::from_secs(5));
    assert_eq!((world.stats(0).vnodes_wounded, world.nodes[0].store.len()), (3, 100));
}

#[test]
fn a_pull_fails_at_once_when_its_disk_fills_up() {
    let mut world = repaired_world();
    let object = version(1, -1000, 100);
    (100..1000).for_each(|number| world.write(0, key("lww", number), object.clone()));
    world.make_room(1, 110 * object.bytes().len());
    world.deliver(1, Event::Ordered { order: RepairCommand::Compare { copies: None, source: None } });
    world.pass(Duration::from_millis(500));
    let stats = world.stats(1);
    assert!((110..1000).contains(&world.nodes[1].store.len()) && 0 < stats.pulls_failed, "{stats:?}");
}

#[test]
fn each_sweep_is_counted_once() {
    let mut world = repaired_world();
    let sweeps = Sweeps::default().with(2, Hlc::from_millis(START_MILLIS - 5000));
    for epoch in [2, 3] {
        let view = ClusterView { sweeps, ..Arc::unwrap_or_clone(Shape::default().view(epoch, "n1")) };
        world.deliver(0, Event::ViewChanged { view: Arc::new(view) });
    }
    assert_eq!(world.stats(0).sweeps, 1);
}

#[test]
fn a_damaged_object_without_another_copy_is_removed_and_not_repaired_again() {
    let mut world = repaired_world();
    let lost = key("lww", 100);
    world.nodes[1].keep(&lost, &version(1, -1000, 100));
    world.nodes[1].damaged = BTreeSet::from([lost.token()]);
    // A comparison of everything finds the damaged object.
    world.deliver(1, Event::Wounded { ranges: vec![TokenRange::ALL] });
    world.repair();
    assert_eq!(world.nodes[1].holds(&lost), None);
    assert_eq!(world.nodes[1].store.len(), 100);
    let healed = world.stats(1).vnodes_healed;
    assert!(healed <= 4, "two virtual nodes were healed {healed} times");
}

#[test]
fn a_damaged_key_is_repaired_although_its_node_was_no_replica_for_a_while() {
    let (mut world, rotten) = (repaired_world(), key("lww", 7));
    let report = || Event::Damaged { ranges: vec![TokenRange::single(rotten.token())], keys: vec![rotten.clone()] };
    let ring = Shape::default().view(1, "n1").ring.clone();
    let alone =
        Ring::from_owners(ring.bits(), ring.nodes().into(), &vec![0; ring.bits().count()]).expect("a good list");
    world.deliver(1, report());
    for (node, name) in ["n1", "n2"].into_iter().enumerate() {
        world.deliver(node, Event::ViewChanged { view: support::view(2, name, alone.clone(), support::keyspaces(1)) });
        world.deliver(node, Event::ViewChanged { view: Shape::default().view(3, name) });
    }
    world.repair();
    world.deliver(1, report());
    assert_eq!(world.stats(1).vnodes_wounded, 1);
    assert!(world.nodes[1].holds(&rotten).is_some());
}

/// A load may succeed after a scan has failed: the object is cached, or the device has returned wrong bytes only once.
#[test]
fn a_damaged_object_that_can_still_be_loaded_is_kept() {
    let (as_the_other, newer) = (version(1, -1000, 100), version(1, -500, 100));
    for own in [as_the_other, newer] {
        let (mut world, damaged) = (repaired_world(), key("lww", 0));
        world.nodes[1].keep(&damaged, &own);
        let ranges = vec![TokenRange::single(damaged.token())];
        world.deliver(1, Event::Damaged { ranges, keys: vec![damaged.clone()] });
        world.pass(Duration::from_millis(500));
        assert_eq!(world.stats(1).vnodes_healed, 1);
        assert_eq!(world.nodes[1].holds(&damaged), Some(&own));
    }
}

/// A full disk admits the other replica's tombstone, but the record to be written again is the newer value.
#[test]
fn a_damaged_value_is_not_written_again_until_its_disk_has_room() {
    let (mut world, damaged, own) = (repaired_world(), key("lww", 0), version(2, -500, 100));
    world.nodes[0].keep(&damaged, &tombstone(1, -800));
    world.nodes[1].keep(&damaged, &own);
    world.make_room(1, 0);
    let ranges = vec![TokenRange::single(damaged.token())];
    world.deliver(1, Event::Damaged { ranges, keys: vec![damaged.clone()] });
    world.pass(Duration::from_millis(500));
    assert_eq!((world.stats(1).vnodes_healed, world.stats(1).vnodes_wounded), (0, 1));

    world.make_room(1, usize::MAX);
    world.repair();
    assert_eq!((world.stats(1).vnodes_healed, world.stats(1).vnodes_wounded), (1, 0));
    assert_eq!(world.nodes[1].holds(&damaged), Some(&own));
}

/// Returns for n1, n2 and n3 whether the node ends with an object that is older than two sweeps. At first only n1 has
/// it. Both replicas, n1 and n2, are wounded, and n2 first hears from n3, which is a replica of the next ring.
fn holders_after_wounds_beside_a_coming_replica() -> Vec<bool> {
    let shape = Shape { nodes: vec!["n1", "n2", "n3"], bits: 2, ..Shape::default() };
    let (mut world, old) = (shape.build(), key("lww", 0));
    world.nodes[0].keep(&old, &version(1, -10_000, 100));
    for (node, name) in shape.nodes.iter().enumerate() {
        let view = Arc::unwrap_or_clone(shape.view(3, name));
        let ring = Ring::from_owners(view.ring.bits(), view.ring.nodes().into(), &[0, 1, 0, 1]).expect("a good list");
        let next = Some(NextRing::new(&ring, view.ring.clone(), vec![3; view.keyspaces.len()]));
        let time = Hlc::from_millis(START_MILLIS - 5000);
        let sweeps = Sweeps::default().with(1, time).with(2, time);
        world.restart(node, Bytes::new(), |boot| {
            boot.view = Arc::new(ClusterView { ring, next, sweeps, ..view });
            boot.wounded = if node < 2 { vec![TokenRange::ALL] } else { Vec::new() };
        });
    }
    let set_link = |world: &mut World, node, to, is_up| world.deliver(node, support::link(NodeId::of_name(to), is_up));
    // n1 stays wounded as long as it cannot reach n3.
    set_link(&mut world, 0, "n3", false);
    set_link(&mut world, 1, "n1", false);
    world.pass(Duration::from_secs(5));
    set_link(&mut world, 1, "n1", true);
    world.pass(Duration::from_secs(5));
    set_link(&mut world, 0, "n3", true);
    world.repair();
    world.nodes.iter().map(|node| node.holds(&old).is_some()).collect()
}

#[test]
fn an_empty_replica_of_the_next_ring_makes_no_old_object_look_deleted() {
    assert_eq!(holders_after_wounds_beside_a_coming_replica(), [true; 3]);
}

/// Drops all keyspaces at the second node, which hears nothing more from the first.
fn drop_all_keyspaces(world: &mut World) {
    let view = Shape::default().view(2, "n2");
    let dropped = view.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect();
    let view = ClusterView { keyspaces: Vec::new().into(), dropped, ..(*view).clone() };
    world.deliver(1, Event::ViewChanged { view: Arc::new(view) });
    world.pass(Duration::from_secs(5));
}

#[test]
fn a_loss_ends_with_the_keyspaces_that_it_has_hit() {
    let mut world = Shape { is_second_lost: true, ..Shape::default() }.build();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.stats(1).vnodes_wounded, 2);
    drop_all_keyspaces(&mut world);
    assert_eq!(world.stats(1).vnodes_wounded, 0);
}

#[test]
fn dropped_keyspaces_are_removed_in_turn_although_nothing_is_left_to_repair() {
    let mut world = Shape::default().build();
    for keyspace in &Shape::default().view(1, "n2").keyspaces {
        world.nodes[1].keep(&key(&keyspace.name, 1), &version(1, -1000, 100));
    }
    world.pass(Duration::from_secs(1));
    drop_all_keyspaces(&mut world);
    assert_eq!(world.nodes[1].store.len(), 0);
}

#[test]
fn a_new_directory_logs_a_bound_of_its_clock_before_it_is_repaired_even_if_it_gets_no_key() {
    assert_repair_awaits_a_bound(|boot| boot.hlc_bound = Hlc(0));
}

#[test]
fn a_shard_with_a_damaged_log_logs_a_bound_of_its_clock_before_it_is_repaired() {
    assert_repair_awaits_a_bound(|boot| boot.has_lost_log = true);
}

fn assert_repair_awaits_a_bound(lose_bound: fn(&mut Boot)) {
    let mut world = Shape::default().build();
    world.nodes[1].holds_syncs = true;
    world.restart(1, Bytes::new(), |boot| {
        boot.wounded = vec![TokenRange::ALL];
        lose_bound(boot);
    });
    let before = world.nodes[1].appended;
    world.pass(Duration::from_secs(2));
    assert_eq!((world.nodes[1].appended.0, world.stats(1).vnodes_healed), (before.0 + 1, 0));
    world.nodes[1].holds_syncs = false;
    world.deliver(1, Event::Durable { upto: world.nodes[1].appended });
    world.repair();
    assert_eq!(world.stats(1).vnodes_wounded, 0);
}
