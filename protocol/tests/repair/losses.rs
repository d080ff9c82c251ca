//! Data that are lost or damaged at run time are repaired from other replicas. Objects without another copy do not
//! cause endless repairs.

use std::collections::BTreeSet;

use rondo_protocol::event::Event;
use rondo_protocol::ring::TokenRange;

use super::world::{Shape, World, key, version};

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
