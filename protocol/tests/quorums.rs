//! The replicas that a strict put or get needs, in a cluster of real cores.

use core::time::Duration;

use rondo_protocol::ring::{Copies, ReplicaGroup};
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};

use crate::repair::world::{Shape, World, key, key_where, version};
use crate::support;
use crate::support::topologies::{member, moving, owned_by};

#[test]
fn gets_and_puts_each_take_their_own_default_of_the_keyspace() {
    for (read, write) in [(Level::One, Level::All), (Level::All, Level::One)] {
        let mut topology = owned_by(3, 0b111);
        (topology.keyspaces[0].read, topology.keyspaces[0].write) = (read, write);
        let mut world = World::of(&topology, 0b011);
        assert_eq!((world.can_get(0), world.can_put(0)), (read == Level::One, write == Level::One));
    }
}

#[test]
fn a_request_during_a_move_needs_its_level_in_both_rings() {
    for level in [Level::Quorum, Level::Count(2)] {
        let mut topology = moving(0b00111, &[0b11001]);
        (topology.keyspaces[0].read, topology.keyspaces[0].write) = (level, level);
        for (up, is_enough) in [(0b00111, false), (0b11001, false), (0b01011, true)] {
            let mut world = World::of(&topology, up);
            assert_eq!((world.can_get(0), world.can_put(0)), (is_enough, is_enough), "{level:?} with {up:b}");
        }
    }
}

#[test]
fn a_get_of_one_copy_does_not_believe_an_empty_replica_of_the_next_ring() {
    let mut world = World::of(&moving(0b01, &[0b10]), 0b11);
    world.loses = Box::new(|message| !matches!(message, PeerMessage::Fetch { .. } | PeerMessage::Fetched { .. }));
    world.nodes[0].keep(&key("lww", 0), &version(1, -1000, 4));
    // The new replica coordinates, and finds its own copy absent after the other one has answered.
    world.nodes[1].held_loads = Some(Vec::new());
    let options = RequestOptions { level: Level::One, ..RequestOptions::default() };
    world.deliver(1, support::request(1, world.now.instant, DataRequest::Get { key: key("lww", 0), options }));
    world.pass(Duration::from_millis(1));
    world.nodes[1].held_loads.take().into_iter().flatten().for_each(|loaded| world.deliver(1, loaded));
    world.pass(Duration::from_millis(100));
    assert!(matches!(world.replies[..], [DataReply::Found { .. }]), "{:?}", world.replies);
}

/// It may lack the versions that the put replaces.
#[test]
fn a_replica_of_the_next_ring_alone_forwards_its_puts() {
    let mut world = World::of(&moving(0b0111, &[0b1011]), 0b1111);
    world.loses = Box::new(|message| matches!(message, PeerMessage::Forward { .. }));
    assert_eq!((world.can_put(3), world.can_put(0)), (false, true));
}

#[test]
fn a_get_ignores_the_answer_of_a_node_that_it_has_not_asked() {
    let shape = Shape { nodes: vec!["n1"], guests: vec!["n2", "n3"], bits: 3, ..Shape::default() };
    let (mut world, view) = (shape.build(), shape.view(1, "n1"));
    let key = key_where(|key| {
        let group = ReplicaGroup { vnode: view.ring.vnode(key.token()), copies: Copies::steady(2) };
        view.replicas(group).all(|replica| replica != member(2).id())
    });
    world.open_links(&shape.guests);
    world.say("n2", 0, PeerMessage::Missed);
    assert_eq!(world.request(0, DataRequest::Get { key, options: RequestOptions::default() }), []);
    let Some(PeerMessage::Fetch { ticket, .. }) =
        world.told.iter().find(|it| matches!(it, PeerMessage::Fetch { .. })).cloned()
    else {
        panic!("{:?}", world.told);
    };
    world.say("n3", 0, PeerMessage::Fetched { ticket, answer: FetchAnswer::Object(version(1, -1000, 4)), doubt: None });
    world.say("n2", 0, PeerMessage::Fetched { ticket, answer: FetchAnswer::Nothing, doubt: None });
    world.pass(Duration::from_millis(1));
    assert!(matches!(world.replies[..], [DataReply::NotFound { .. }]), "{:?}", world.replies);
}
