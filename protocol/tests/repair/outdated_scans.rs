//! A scan for a peer's repair is refused if its answer would claim more than the scan has read.

use core::time::Duration;
use std::collections::BTreeSet;

use rondo_protocol::event::{Event, ScannedPage};
use rondo_protocol::repair::messages::Wanted;
use rondo_protocol::repair::{RepairCommand, TreeNode};
use rondo_protocol::ring::{Copies, ObjectKey, ReplicaGroup, VNode};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::reply::Refusal;

use super::cursors::compared_world;
use super::world::{Shape, World, key_where, version};

const GROUP: ReplicaGroup = ReplicaGroup { vnode: VNode(0), copies: Copies::steady(2) };
const TICKET: Ticket = Ticket { index: 7, generation: 7 };

/// One node and a guest. The rate of repair makes a scan of [`kept`] rest for a second before it answers.
fn shape() -> Shape {
    Shape { nodes: vec!["n1"], guests: vec!["guest"], repair_rate: 100_000, ..Shape::default() }
}

fn kept(number: usize) -> ObjectKey {
    let ring = shape().view(1, "n1").ring.clone();
    key_where(|key| ring.vnode(key.token()) == GROUP.vnode && key.key().ends_with(number.to_string().as_bytes()))
}

/// The guest asks in `epoch` for all objects. Returns the refusal, or the number of objects in an answer that says that
/// the node is intact.
fn ask(epoch: u64, before: impl FnOnce(&mut World), meanwhile: impl FnOnce(&mut World)) -> Result<usize, Refusal> {
    let mut world = shape().build();
    world.nodes[0].keep(&kept(0), &version(1, -1000, 100_000));
    before(&mut world);
    let wanted = vec![Wanted { part: TreeNode::WHOLE, known: Vec::new() }];
    world.say_in(epoch, "guest", 0, PeerMessage::Want { ticket: TICKET, group: GROUP, wanted, objects_max: 10 });
    world.pass(Duration::from_millis(1));
    meanwhile(&mut world);
    world.pass(Duration::from_secs(5));
    world.told.retain(|message| !matches!(message, PeerMessage::Replicated { .. }));
    match &world.told[..] {
        [PeerMessage::Objects { objects, source_state, .. }] if source_state.is_whole => Ok(objects.len()),
        [PeerMessage::PullRefused { refusal, .. }] => Err(*refusal),
        told => panic!("{told:?}"),
    }
}

/// The node takes a write of epoch 1 behind the scan, and then adopts the next epoch.
fn ask_across_epochs() -> Result<usize, Refusal> {
    let write_and_adopt = |world: &mut World| {
        world.write(0, kept(1), version(1, -500, 10));
        assert_eq!(world.nodes[0].store.len(), 2);
        world.deliver(0, Event::ViewChanged { view: shape().view(2, "n1") });
    };
    ask(1, |_| {}, write_and_adopt)
}

fn ask_for_damaged_object() -> Result<usize, Refusal> {
    ask(1, |world| world.nodes[0].damaged = BTreeSet::from([kept(0).token()]), |_| {})
}

#[test]
fn a_scan_that_began_in_the_former_epoch_is_refused() {
    assert_eq!(ask(1, |_| {}, |_| {}), Ok(1));
    assert_eq!(ask_across_epochs(), Err(Refusal::EpochTooOld));
}

#[test]
fn a_scan_that_has_met_damage_is_not_answered_as_intact() {
    assert_eq!(ask_for_damaged_object(), Err(Refusal::Unreadable));
}

/// Such a page may lack a keyspace that is new in the group.
#[test]
fn a_pull_reads_a_page_again_that_was_requested_in_the_former_epoch() {
    let mut world = compared_world();
    world.nodes[1].held_scans = Some(Vec::new());
    world.deliver(1, Event::Ordered { order: RepairCommand::Compare { copies: None, source: None } });
    world.pass(Duration::from_millis(100));
    let held = world.nodes[1].held_scans.take().expect("it was set");
    assert!(!held.is_empty());
    for (node, name) in ["n1", "n2"].into_iter().enumerate() {
        world.deliver(node, Event::ViewChanged { view: Shape::default().view(2, name) });
    }
    held.into_iter().for_each(|ticket| world.deliver(1, Event::Scanned { ticket, page: ScannedPage::default() }));
    world.pass(Duration::from_secs(5));
    assert_eq!((world.stats(1).pairs_asked, world.message_counts.get("Want")), (0, None));
}

#[test]
fn a_page_that_the_store_has_failed_to_read_is_requested_again() {
    assert_eq!(ask(1, |world| world.nodes[0].scans_fail = true, |world| world.nodes[0].scans_fail = false), Ok(1));
}

#[test]
fn a_digest_includes_a_key_that_an_earlier_scan_has_failed_to_read() {
    let mut world = shape().build();
    world.nodes[0].keep(&kept(0), &version(1, -1000, 10));
    let counts = [vec![kept(0).token()], Vec::new()].map(|unreadable| {
        world.nodes[0].damaged = BTreeSet::from_iter(unreadable);
        let parts = vec![TreeNode::WHOLE];
        world.say("guest", 0, PeerMessage::Compare { ticket: TICKET, group: GROUP, parts, reads_store: false });
        world.pass(Duration::from_secs(5));
        core::mem::take(&mut world.told).into_iter().find_map(|message| match message {
            PeerMessage::Compared { summaries, .. } => Some(summaries[0].objects),
            _ => None,
        })
    });
    assert_eq!(counts, [None, Some(1)]);
}
