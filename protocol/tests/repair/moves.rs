//! A replica of the next ring reports that it is complete only when it has every acknowledged write.

use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::event::Event;
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::TokenRange;
use rondo_protocol::topology::Topology;

use super::world::World;
use crate::support;
use crate::support::topologies::{member, moving};

fn is_complete(world: &mut World, node: usize) -> bool {
    world.pass(Duration::from_secs(2));
    world.core(node).incomplete() == 0
}

fn wound(world: &mut World, node: usize) {
    world.deliver(node, Event::Wounded { ranges: vec![TokenRange::ALL] });
}

#[test]
fn a_replica_needs_a_majority_of_the_current_replicas_and_counts_itself_if_it_is_one() {
    for (node, up, is_enough) in [(3, 0b01011, true), (3, 0b11001, false), (0, 0b00011, true), (0, 0b11001, false)] {
        let mut world = World::of(&moving(0b00111, &[0b11001]), up);
        // Only a command makes a node pull from a replica of the next ring.
        world.deliver(node, Event::Ordered { order: RepairCommand::Compare { copies: None, source: None } });
        assert_eq!(is_complete(&mut world, node), is_enough, "{node} with {up:b}");
    }
}

#[test]
fn a_replica_that_has_lost_data_does_not_count_itself() {
    let mut world = World::of(&moving(0b00111, &[0b11001]), 0b00011);
    assert!(is_complete(&mut world, 0));
    wound(&mut world, 0);
    assert!(!is_complete(&mut world, 0));
}

#[test]
fn only_a_pull_between_two_nodes_of_the_latest_epoch_counts() {
    let topology = moving(0b0111, &[0b1011]);
    let next = Topology { epoch: topology.epoch + 1, ..topology.clone() };
    let mut world = World::of(&topology, 0b1011);
    assert!(is_complete(&mut world, 3));
    world.deliver(3, Event::ViewChanged { view: Arc::new(next.view(member(3).id()).expect("a ring")) });
    assert!(!is_complete(&mut world, 3), "its sources still take writes of the earlier epoch");
    world.deliver(3, support::link(member(0).id(), false));
    world.deliver(1, Event::ViewChanged { view: Arc::new(next.view(member(1).id()).expect("a ring")) });
    assert!(!is_complete(&mut world, 3));
}

#[test]
fn a_full_disk_excuses_only_an_intact_current_replica_of_a_group_that_keeps_all_copies() {
    for (ring, next, is_wounded, is_excused) in [
        (0b0111, 0b1011, false, true),
        (0b0111, 0b1011, true, false),
        (0b1110, 0b1011, false, false),
        (0b0111, 0b0011, false, false),
        (0b0011, 0b1011, false, false),
    ] {
        let mut world = World::of(&moving(ring, &[next]), 0);
        world.make_room(0, 0);
        if is_wounded {
            wound(&mut world, 0);
        }
        assert_eq!(is_complete(&mut world, 0), is_excused, "from {ring:b} to {next:b}");
    }
}
