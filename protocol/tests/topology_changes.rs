//! The conditions of the topology changes that make sweeps and moves.

use rondo_protocol::causality::Hlc;
use rondo_protocol::ring::{Copies, ReplicaGroup, VNode};
use rondo_protocol::topology::{ChangeError, Goal, Member, Sweeps, Topology, TopologyChange, Voters};
use rondo_protocol::view::{ClusterView, Keyspace};

use crate::support::topologies::{create, member, moving, owned_by, owners};

fn after(topology: &Topology, change: TopologyChange) -> Topology {
    topology.amended(&change).expect("a valid change")
}

fn begun(topology: &Topology, goal: Goal) -> Topology {
    after(topology, TopologyChange::Begin { epoch: topology.epoch, goal })
}

fn view(topology: &Topology) -> ClusterView {
    topology.view(member(0).id()).expect("a ring")
}

fn sweep(topology: &Topology, time: u64) -> Result<Topology, ChangeError> {
    topology.amended(&TopologyChange::Sweep { epoch: topology.epoch, time: Hlc(time) })
}

#[test]
fn a_change_that_rests_on_a_check_is_refused_in_any_later_epoch() {
    let (still, moving) = (owned_by(5, 0b00111), moving(0b00111, &[0b01011]));
    let suspended = after(&moving, TopologyChange::SuspendMove { epoch: moving.epoch });
    for (topology, change) in [
        (&still, TopologyChange::Sweep { epoch: still.epoch, time: Hlc(9) }),
        (&still, TopologyChange::RetractSweep { epoch: still.epoch, time: Hlc(9) }),
        (&still, TopologyChange::FreeNames { epoch: still.epoch, time: Hlc(0) }),
        (&still, TopologyChange::Split { epoch: still.epoch, bits: 1 }),
        (&moving, TopologyChange::Finish { epoch: moving.epoch }),
        (&moving, TopologyChange::SuspendMove { epoch: moving.epoch }),
        (&suspended, TopologyChange::Finish { epoch: suspended.epoch }),
    ] {
        after(topology, change.clone());
        let late = after(topology, TopologyChange::SetBackups(None)).amended(&change);
        assert!(matches!(late, Err(ChangeError::OldPlan { .. })), "{change:?}");
    }
}

#[test]
fn a_sweep_is_made_only_while_no_keys_move() {
    let moving = moving(0b00111, &[0b01011, 0b11001]);
    let (epoch, still) = (moving.epoch, owned_by(5, 0b00111));
    let suspended = after(&moving, TopologyChange::SuspendMove { epoch });
    for resting in [&suspended, &after(&moving, TopologyChange::FinishAndRest { epoch })] {
        assert!(sweep(resting, 9).is_ok() && !view(resting).is_moving());
    }
    // The first step of these keeps the owners.
    let two_steps = Goal { steps: vec![still.owners.clone(), owners(0b01011)], ..still.standing() };
    for moving in [
        moving,
        after(&suspended, TopologyChange::Finish { epoch: suspended.epoch }),
        begun(&suspended, Goal { steps: vec![owners(0b10011)], ..suspended.standing() }),
        begun(&still, Goal { replicas: vec![2], ..two_steps.clone() }),
        begun(&still, Goal { racks: vec!["rack".to_owned(); 5], ..two_steps }),
    ] {
        assert_eq!(sweep(&moving, 9), Err(ChangeError::KeysMove));
        assert_eq!(moving.owners, still.owners);
    }
}

#[test]
fn a_tombstone_counts_as_absent_after_the_third_sweep() {
    let mut topology = owned_by(3, 0b111);
    for (time, is_gone) in [(10, false), (20, false), (30, true)] {
        topology = sweep(&topology, time).expect("no keys move");
        assert_eq!([0, 10, 11].map(|purge_at| view(&topology).is_gone(Hlc(purge_at))), [false, is_gone, false]);
    }
    assert_eq!(sweep(&topology, 25).map(|topology| topology.sweeps.latest.time), Ok(Hlc(30)));
}

#[test]
fn a_sweep_after_a_correction_of_the_time_passes_its_mark() {
    let (time, latest) = (Hlc::from_millis(100), Hlc::from_millis(9000));
    let corrected = after(&owned_by(3, 0b111), TopologyChange::CorrectTime { time, latest });
    let mark = view(&corrected).corrections.expect("a correction").mark();
    assert_eq!(sweep(&corrected, 9).map(|topology| topology.sweeps.latest.time), Ok(mark));
}

#[test]
fn a_directory_that_has_missed_two_sweeps_is_outdated() {
    let known = Sweeps::default().with(2, Hlc(10));
    assert!(!known.are_outdated_by(known.with(3, Hlc(20))));
    assert!(known.are_outdated_by(known.with(3, Hlc(20)).with(4, Hlc(30))));
}

#[test]
fn the_name_of_a_dropped_keyspace_is_taken_until_its_keys_are_gone() {
    let dropped = after(&owned_by(3, 0b111), TopologyChange::DropKeyspace { name: "lww".to_owned() });
    assert!(matches!(dropped.amended(&create("lww")), Err(ChangeError::KeysLeft { .. })));
    after(&after(&dropped, TopologyChange::FreeNames { epoch: dropped.epoch, time: Hlc(0) }), create("lww"));
}

#[test]
fn a_step_ends_with_the_replicas_that_its_quorums_have_used() {
    let still = owned_by(5, 0b01111);
    let racks = ["a", "a", "b", "c", "d"].map(str::to_owned).into();
    let known = still.keyspaces[0].clone();
    let wanted = Keyspace { replicas: 4, ..known.clone() };
    let replicas = |topology: &Topology, of_next: bool| {
        let view = view(topology);
        let copies = view.copies().next().expect("a keyspace");
        let of_vnode = |vnode| {
            let placement = view.placement(ReplicaGroup { vnode, copies });
            let ring = if of_next { placement.next } else { placement.ring };
            ring.places().map(|place| placement.nodes[place]).collect::<std::collections::BTreeSet<_>>()
        };
        view.ring.bits().vnodes().map(of_vnode).collect::<Vec<_>>()
    };
    for moving in [
        begun(&still, Goal { steps: vec![owners(0b10111), owners(0b11011)], ..still.standing() }),
        begun(&still, Goal { racks, ..still.standing() }),
        after(&still, TopologyChange::AlterKeyspace { known, wanted }),
    ] {
        let finished = after(&moving, TopologyChange::Finish { epoch: moving.epoch });
        assert_eq!(replicas(&moving, false), replicas(&still, false));
        assert_eq!(replicas(&moving, true), replicas(&finished, false));
        assert_ne!(replicas(&finished, false), replicas(&still, false));
    }
}

#[test]
fn a_step_may_end_when_all_new_replicas_and_a_majority_of_the_next_ring_are_complete() {
    for (next, complete, may_end) in
        [(0b01011, 0b01001, true), (0b01011, 0b00111, false), (0b01011, 0b01100, false), (0b01001, 0b01000, false)]
    {
        let is_complete = |id| (0..5).any(|index| complete & 1 << index != 0 && member(index).id() == id);
        assert_eq!(
            view(&moving(0b00111, &[next])).may_replace_ring(is_complete),
            may_end,
            "{next:b} with {complete:b}"
        );
    }
    assert!(!view(&owned_by(5, 0b00111)).may_replace_ring(|_| true));
}

#[test]
fn members_that_come_and_go_change_no_ring() {
    let rings = |topology: &Topology| {
        let steps = topology.next.iter().flat_map(|goal| &goal.steps).flatten();
        let owner = |owner: &u16| &topology.members[usize::from(*owner)];
        topology.owners.iter().chain(steps).map(owner).map(|it| (it.id(), it.rack.clone())).collect::<Vec<_>>()
    };
    let moving = moving(0b00111, &[0b10011]);
    let remove = |name: &str| TopologyChange::Remove { name: name.to_owned() };
    for change in [
        remove("n4"),
        TopologyChange::Join(Member { name: "n0".to_owned(), ..member(5) }),
        TopologyChange::Join(Member { rack: "other".to_owned(), disk: 9 << 32, ..member(0) }),
    ] {
        assert_eq!(rings(&after(&moving, change)), rings(&moving));
    }
    assert!(matches!(moving.amended(&remove("n5")), Err(ChangeError::OwnsKeys { .. })));
}

#[test]
fn a_lost_member_leaves_the_quorums_only_if_it_is_written_off() {
    for (writes_off, replicas) in [(false, 3), (true, 2)] {
        let give_up = TopologyChange::GiveUp { disks: vec![member(2).disk], writes_off, by: Voters::Keepers };
        let view = view(&after(&owned_by(3, 0b111), give_up));
        assert_eq!(view.placement(ReplicaGroup { vnode: VNode(0), copies: Copies::steady(3) }).ring.count(), replicas);
    }
}
