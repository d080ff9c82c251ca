//! A shard's part in the invariants of sweeps: when it is settled, its times, and the old objects of wounded replicas.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::event::Event;
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::TokenRange;
use rondo_protocol::topology::{Sweeps, Topology, TopologyChange};
use rondo_protocol::view::ConflictPolicy;

use super::world::{START_MILLIS, World, key, version};
use crate::support;
use crate::support::topologies::{create, member, moving, owned_by};

/// `topology` after sweeps at these times, in milliseconds after the start.
fn swept(topology: Topology, times: &[i64]) -> Topology {
    let sweep = |sweeps: Sweeps, millis: &i64| {
        sweeps.with(sweeps.latest.epoch + 3, Hlc::from_millis(START_MILLIS.saturating_add_signed(*millis)))
    };
    let sweeps = times.iter().fold(topology.sweeps, sweep);
    Topology { epoch: sweeps.latest.epoch, sweeps, ..topology }
}

fn is_settled(world: &mut World, node: usize) -> bool {
    world.pass(Duration::from_millis(500));
    world.core(node).is_settled()
}

fn settled_world(topology: &Topology) -> World {
    let mut world = World::of(topology, 0b1111);
    world.pass(Duration::from_secs(5));
    assert!((0..world.nodes.len()).all(|node| world.core(node).is_settled()));
    world
}

#[test]
fn a_shard_is_settled_only_after_it_has_pulled_from_all_replicas_since_the_last_sweep() {
    let mut world = settled_world(&owned_by(3, 0b111));
    world.deliver(0, support::link(member(2).id(), false));
    world.adopt(&swept(owned_by(3, 0b111), &[-1000]));
    assert!(!is_settled(&mut world, 0));
}

#[test]
fn a_sweep_ends_the_pulls_that_have_begun_before_it() {
    let mut world = settled_world(&owned_by(3, 0b111));
    world.loses = Box::new(|_| true);
    world.deliver(0, Event::Ordered { order: RepairCommand::Compare { copies: None, source: None } });
    world.pass(Duration::from_millis(100));
    let failed = world.stats(0).pulls_failed;
    world.adopt(&swept(owned_by(3, 0b111), &[-1000]));
    assert!(failed < world.stats(0).pulls_failed);
}

#[test]
fn a_repaired_shard_that_may_not_vote_yet_is_not_settled() {
    let mut topology = owned_by(3, 0b111);
    topology.keyspaces[0].policy = ConflictPolicy::Register;
    let mut world = settled_world(&topology);
    world.deliver(0, Event::Wounded { ranges: vec![TokenRange::ALL] });
    assert_eq!((is_settled(&mut world, 0), world.stats(0).vnodes_wounded), (false, 0));
}

#[test]
fn a_shard_with_a_hint_is_not_settled() {
    let mut world = settled_world(&owned_by(4, 0b0111));
    world.loses = Box::new(|_| true);
    world.write(3, key("lww", 0), version(1, 0, 4));
    assert!(!is_settled(&mut world, 3));
}

#[test]
fn a_shard_is_not_settled_while_an_operation_of_an_earlier_epoch_runs() {
    let mut world = settled_world(&owned_by(3, 0b111));
    world.loses = Box::new(|_| true);
    assert!(!world.can_put(0));
    world.adopt(&owned_by(3, 0b111).amended(&create("other")).expect("a new name"));
    assert!(!world.core(0).is_settled());
}

#[test]
fn a_shard_is_not_settled_before_it_has_removed_dropped_keys_and_corrected_times() {
    let (time, latest) = (Hlc::from_millis(START_MILLIS), Hlc::from_millis(2 * START_MILLIS));
    let topology = owned_by(1, 0b1).amended(&create("other")).expect("a new name");
    for change in
        [TopologyChange::DropKeyspace { name: "lww".to_owned() }, TopologyChange::CorrectTime { time, latest }]
    {
        let mut world = settled_world(&topology);
        world.nodes[0].scans_hang = true;
        world.adopt(&topology.amended(&change).expect("a valid change"));
        assert!(!world.core(0).is_settled(), "{change:?}");
    }
}

#[test]
fn a_put_is_later_than_the_latest_sweep_also_after_a_restart() {
    let topology = swept(owned_by(1, 0b1), &[-1000, 300]);
    for is_restarted in [false, true] {
        let mut world = World::of(&topology, 0b1);
        if is_restarted {
            world.restart(0, Bytes::new(), |boot| boot.view = Arc::new(topology.view(member(0).id()).expect("a ring")));
        }
        assert!(world.can_put(0));
        assert!(
            world.nodes[0].holds(&key("lww", 0)).is_some_and(|object| topology.sweeps.latest.time < object.touched())
        );
    }
}

/// Only the first node has two objects, from before and after the second-latest sweep. Then `node` pulls from `sources`,
/// one after the other. Returns which of the two it has in the end.
fn held_after_pulls(topology: Topology, wounded: &[usize], node: usize, sources: &[usize]) -> [bool; 2] {
    let mut world = World::of(&swept(topology, &[-9000, -6000, -3000]), 0);
    for (number, millis) in [-7000, -5000].into_iter().enumerate() {
        world.nodes[0].keep(&key("lww", number), &version(1, millis, 4));
    }
    wounded.iter().for_each(|node| world.deliver(*node, Event::Wounded { ranges: vec![TokenRange::ALL] }));
    for source in sources {
        world.deliver(node, support::link(member(*source).id(), true));
        world.pass(Duration::from_secs(3));
    }
    [0, 1].map(|number| world.nodes[node].holds(&key("lww", number)).is_some())
}

#[test]
fn an_old_object_of_a_wounded_replica_is_taken_only_if_no_intact_replica_is_known() {
    assert_eq!(held_after_pulls(owned_by(3, 0b111), &[0], 1, &[0]), [false, true]);
    assert_eq!(held_after_pulls(owned_by(3, 0b111), &[0, 1], 1, &[0]), [true, true]);
    assert_eq!(held_after_pulls(owned_by(3, 0b111), &[0, 1], 1, &[2, 0]), [false, true]);
}

#[test]
fn an_old_object_is_deleted_only_by_a_wounded_replica_and_only_if_an_intact_current_one_lacks_it() {
    assert_eq!(held_after_pulls(owned_by(3, 0b111), &[0], 0, &[1]), [false, true]);
    assert_eq!(held_after_pulls(owned_by(3, 0b111), &[], 0, &[1]), [true, true]);
    assert_eq!(held_after_pulls(owned_by(3, 0b111), &[0, 1], 0, &[1]), [true, true]);
    assert_eq!(held_after_pulls(moving(0b0111, &[0b1011]), &[0], 0, &[3]), [true, true]);
}

#[test]
fn an_old_hint_is_not_taken() {
    let mut world = World::of(&swept(owned_by(4, 0b0111), &[-9000, -6000, -3000]), 0b1111);
    for (number, millis) in [-7000, -5000].into_iter().enumerate() {
        world.write(3, key("lww", number), version(1, millis, 4));
    }
    world.pass(Duration::from_secs(20));
    assert_eq!([0, 1].map(|number| world.nodes[0].holds(&key("lww", number)).is_some()), [false, true]);
}
