//! A ring that grows with its cluster: even shards, splits that move no key, and moves in small steps.

use core::num::NonZeroU16;
use std::collections::BTreeSet;

use rondo_protocol::access::Access;
use rondo_protocol::causality::Hlc;
use rondo_protocol::ring::{Token, VNodeBits};
use rondo_protocol::topology::detour::MoveObstacles;
use rondo_protocol::topology::{ChangeError, Goal, Member, Topology, TopologyChange, Voters};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

const SHARDS: NonZeroU16 = NonZeroU16::new(16).expect("not 0");

fn member(number: u64, racks: u64) -> Member {
    let (name, rack) = (format!("n{number:03}"), format!("r{}", number % racks));
    Member {
        name,
        disk: (number + 1) << 32,
        rack,
        peer_addr: format!("n{number}:7601"),
        weight: 1,
        since: 0,
        key: None,
    }
}

fn three_nodes(racks: u64) -> Topology {
    let keyspace = Keyspace::new("default", 3, ConflictPolicy::Lww);
    let members = (0..3).map(|number| member(number, racks)).collect();
    Topology::found((7, "test"), VNodeBits::DEFAULT, members, vec![keyspace], Access::default()).expect("a ring")
}

fn changed(topology: &Topology, change: TopologyChange) -> Topology {
    topology.amended(&change).expect("a valid change")
}

/// Lets members join until there are `nodes`, splits the ring if that is due, and plans the move.
fn planned(mut topology: Topology, nodes: u64, racks: u64) -> (Topology, Goal) {
    for number in topology.members.len() as u64..nodes {
        topology = changed(&topology, TopologyChange::Join(member(number, racks)));
    }
    let (aim, shards) = (topology.goal(), vec![SHARDS; nodes as usize]);
    let mut plan = topology.plan(&aim, &shards);
    if let Some((bits, finer)) = topology.due_split(&aim, &plan, &shards) {
        (topology, plan) = (changed(&topology, TopologyChange::Split { epoch: topology.epoch, bits }), finer);
    }
    let steps = if plan.steps.is_empty() { vec![topology.owners.clone()] } else { plan.steps };
    (topology, Goal { steps, ..aim })
}

fn finished(topology: &Topology, goal: Goal) -> Topology {
    let mut topology = changed(topology, TopologyChange::Begin { epoch: topology.epoch, goal });
    while topology.next.is_some() {
        topology = changed(&topology, TopologyChange::Finish { epoch: topology.epoch });
    }
    topology
}

/// The virtual nodes of the fullest shard of the cluster, relative to the mean.
fn fullest_shard(topology: &Topology) -> f64 {
    let ring = topology.view(topology.members[0].id()).expect("a ring").ring;
    let mut kept = std::collections::BTreeMap::new();
    for vnode in ring.bits().vnodes() {
        for node in &ring.preference_list(vnode)[..3] {
            *kept.entry((*node, ring.bits().shard_of(vnode, SHARDS))).or_insert(0) += 1;
        }
    }
    let mean = (3 * ring.bits().count()) as f64 / (topology.members.len() * usize::from(SHARDS.get())) as f64;
    f64::from(kept.into_values().max().expect("there are shards")) / mean
}

/// Grows a cluster to each of the `sizes` in turn. Its shards must be even, and few more copies may move than must.
fn assert_even_growth(racks: u64, sizes: &[u64]) {
    let mut topology = three_nodes(racks);
    for nodes in sizes {
        let (joined, goal) = planned(topology, *nodes, racks);
        let owners = joined.owners.iter().collect::<BTreeSet<_>>().len() as f64;
        let least = (3 * joined.vnode_bits.count()) as f64 * (1.0 - owners / *nodes as f64);
        let moves = joined.moves(&goal).expect("valid rings").len() as f64 / least;
        topology = finished(&joined, goal);
        let (fullest, vnodes) = (fullest_shard(&topology), topology.vnode_bits.count());
        println!("{nodes} nodes in {racks} racks: {vnodes} vnodes, fullest shard {fullest:.3}, moves {moves:.2}");
        assert!(fullest <= 1.1 && moves <= 1.1, "{nodes} nodes in {racks} racks: {fullest}, {moves}");
    }
}

#[test]
fn the_fullest_shard_of_a_grown_cluster_keeps_at_most_a_tenth_more_than_the_mean() {
    assert_even_growth(1, &[9, 15, 36]);
    assert_even_growth(3, &[9, 15, 18]);
}

#[test]
#[ignore = "second tier: slow"]
fn a_cluster_grows_to_a_hundred_even_nodes() {
    assert_even_growth(1, &[9, 15, 100]);
}

#[test]
fn a_split_leaves_the_replicas_and_the_shard_of_every_key() {
    let (joined, goal) = planned(three_nodes(3), 7, 3);
    let moving = changed(&joined, TopologyChange::Begin { epoch: joined.epoch, goal });
    let split = changed(&moving, TopologyChange::Split { epoch: moving.epoch, bits: 3 });
    assert_eq!(split.vnode_bits.count(), 8 * moving.vnode_bits.count());
    let [before, after] = [moving, split].map(|topology| topology.view(topology.members[0].id()).expect("a ring"));
    for token in (0..5000_u128).map(|number| Token(number.wrapping_mul(u128::MAX / 4099))) {
        let [before, after] = [&before, &after].map(|view| {
            let (vnode, next) = (view.ring.vnode(token), view.next.as_ref().expect("keys move").ring());
            let shards = [1, 6, 16].map(|shards| view.ring.bits().shard_at(token, shards.try_into().expect("not 0")));
            (view.ring.preference_list(vnode), next.preference_list(vnode), shards)
        });
        assert_eq!(before, after, "{token:?}");
    }
}

#[test]
fn a_split_beyond_the_largest_ring_is_refused() {
    let topology = three_nodes(1);
    for bits in [0, 7, 255] {
        let refused = topology.amended(&TopologyChange::Split { epoch: topology.epoch, bits });
        assert!(matches!(refused, Err(ChangeError::TooMany { max: 65_536, .. })), "{bits}");
    }
}

#[test]
fn small_steps_move_the_same_copies_and_each_can_be_the_last() {
    for (racks, before, after) in [(1, 3, 4), (3, 3, 6), (3, 9, 10), (4, 8, 9)] {
        let (joined, goal) = planned(three_nodes(racks), before, racks);
        let base = if before == 3 { joined } else { finished(&joined, goal) };
        let (joined, goal) = planned(base, after, racks);
        let small = joined.in_small_steps(goal.clone(), &vec![SHARDS; after as usize], 2);
        let moves = |goal: &Goal| {
            let mut moves: Vec<_> = joined.moves(goal).expect("valid").iter().map(|one| (one.vnode, one.to)).collect();
            moves.sort_unstable();
            moves
        };
        assert_eq!((moves(&small), small.steps.last()), (moves(&goal), goal.steps.last()));
        assert!(6 <= small.steps.len(), "{} steps from {before} nodes in {racks} racks", small.steps.len());

        let begun = changed(&joined, TopologyChange::Begin { epoch: joined.epoch, goal: small.clone() });
        let resting = changed(&begun, TopologyChange::FinishAndRest { epoch: begun.epoch });
        assert!(resting.is_resting() && resting.steps_left() == small.steps.len() - 1);
        let aborted = changed(&resting, TopologyChange::Abort);
        assert_eq!((&aborted.owners, &aborted.next), (&small.steps[0], &None));
    }
}

#[test]
fn a_suspended_change_of_the_replicas_allows_sweeps_and_keeps_its_goal() {
    let four = planned(three_nodes(1), 4, 1).0;
    let goal = Goal { replicas: vec![1], ..four.goal() };
    let begun = changed(&four, TopologyChange::Begin { epoch: four.epoch, goal });
    let sweep = |topology: &Topology| topology.amended(&TopologyChange::Sweep { epoch: topology.epoch, time: Hlc(9) });
    let is_moving = |topology: &Topology| topology.view(topology.members[0].id()).expect("valid").is_moving();
    assert_eq!(sweep(&begun), Err(ChangeError::KeysMove));

    let suspended = sweep(&changed(&begun, TopologyChange::SuspendMove { epoch: begun.epoch })).expect("it rests");
    assert!(!is_moving(&suspended) && suspended.steps_left() == 1);
    let resumed = changed(&suspended, TopologyChange::Finish { epoch: suspended.epoch });
    assert!(is_moving(&resumed) && !resumed.has_options());
    assert_eq!((&resumed.next, resumed.keyspaces[0].replicas), (&begun.next, 3));
    assert!(!changed(&suspended, TopologyChange::Abort).has_options());
}

#[test]
fn a_split_joins_the_steps_of_a_long_move_and_a_topology_that_cannot_be_sent_is_refused() {
    let founded = three_nodes(1);
    let step = |number: usize| [&vec![0; number][..], &founded.owners[number..]].concat();
    let goal = Goal { steps: (1..=64).map(|number| step(4 * number)).collect(), ..founded.goal() };
    let moving = changed(&founded, TopologyChange::Begin { epoch: founded.epoch, goal: goal.clone() });
    let split = changed(&moving, TopologyChange::Split { epoch: moving.epoch, bits: 6 });
    let steps: Vec<Vec<u16>> =
        split.goal().steps.iter().map(|step| step.iter().step_by(64).copied().collect()).collect();
    assert_eq!((steps.len(), steps.first(), steps.last()), (8, goal.steps.first(), goal.steps.last()));

    let goal = Goal { steps: vec![split.owners.clone(); 64], ..split.goal() };
    let refused = split.amended(&TopologyChange::Begin { epoch: split.epoch, goal }).err();
    assert!(matches!(refused, Some(ChangeError::TooLarge { .. })), "{refused:?}");
}

#[test]
fn a_dead_member_blocks_its_replacement_only_for_keyspaces_without_another_majority() {
    let joined = changed(&three_nodes(3), TopologyChange::Join(member(5, 3)));
    let blockers = |topology: &Topology, absent: u64| {
        let (goal, absent) = (topology.replaced("n002", "n005").expect("possible"), [member(absent, 3).id()].into());
        let found = topology.blockers(&goal, &absent).expect("valid rings")?;
        assert_eq!(found.members, absent);
        Some(Vec::from_iter(found.keyspaces).join(" "))
    };
    assert_eq!([blockers(&joined, 2), blockers(&joined, 5)], [None, Some("default".to_owned())]);
    for copies in [1, 2] {
        let scarce =
            changed(&joined, TopologyChange::CreateKeyspace(Keyspace::new("few", copies, ConflictPolicy::Lww)));
        assert_eq!(blockers(&scarce, 2).as_deref(), Some("few"));
        let write_off =
            TopologyChange::GiveUp { disks: vec![member(2, 3).disk], writes_off: true, by: Voters::Keepers };
        assert_eq!(blockers(&changed(&scarce, write_off), 2), None);
    }
}

fn begun_in_small_steps(topology: &Topology, goal: Goal) -> Topology {
    let goal = topology.in_small_steps(goal, &vec![SHARDS; topology.members.len()], 2);
    changed(topology, TopologyChange::Begin { epoch: topology.epoch, goal })
}

fn six_nodes(racks: u64) -> Topology {
    let (joined, goal) = planned(three_nodes(racks), 6, racks);
    finished(&joined, goal)
}

#[test]
fn a_replacement_can_be_repeated_during_and_after_an_abort_of_any_step() {
    for base in [three_nodes(3), six_nodes(3)] {
        let joined = changed(&base, TopologyChange::Join(member(8, 3)));
        let goal = joined.replaced("n002", "n008").expect("possible");
        let mut moving = begun_in_small_steps(&joined, goal.clone());
        assert!(5 < moving.steps_left());
        while moving.next.is_some() {
            assert_eq!(moving.replaced("n002", "n008"), Ok(moving.goal()));
            assert_eq!(changed(&moving, TopologyChange::Abort).replaced("n002", "n008").as_ref(), Ok(&goal));
            moving = changed(&moving, TopologyChange::Finish { epoch: moving.epoch });
        }
        assert!(matches!(moving.replaced("n002", "n008"), Err(ChangeError::OwnsNothing { .. })));
        for old in ["n001", "n008"] {
            assert!(matches!(moving.replaced(old, "n008"), Err(ChangeError::KeepsKeys { .. })));
        }
    }
}

#[test]
fn the_copies_of_a_dead_member_are_restored_before_the_cluster_grows() {
    for racks in [1, 3] {
        let ((joined, mut goal), shards) = (planned(six_nodes(racks), 12, racks), [SHARDS; 12]);
        goal.weights[1] = 0;
        goal.steps = joined.plan(&goal, &shards).steps;
        assert_eq!(joined.restoring_step(&goal, &BTreeSet::new()), None);
        let first = joined.restoring_step(&goal, &[member(1, racks).id()].into()).expect("most of the move is growth");
        let ordered = joined.beginning_with(first, goal.clone(), &shards);
        let moves =
            |steps: &[Vec<u16>]| joined.moves(&Goal { steps: steps.to_vec(), ..goal.clone() }).expect("valid").len();
        let [direct, restoring, all] = [&goal.steps[..], &ordered.steps[..1], &ordered.steps[..]].map(moves);
        println!("{racks} racks: {restoring} copies first, {all} instead of {direct} in all");
        assert!(ordered.steps.iter().all(|step| !step.contains(&1)) && 2 * restoring < direct && 4 * all < 5 * direct);
    }
}

#[test]
fn detours_move_most_copies_that_a_blocked_receiver_does_not_get_and_end_in_the_same_ring() {
    for (racks, nodes, is_full) in [(3, 9, false), (1, 8, true), (1, 12, false)] {
        let (joined, goal) = planned(six_nodes(racks), nodes, racks);
        let mut moving = begun_in_small_steps(&joined, goal.clone());
        let (blocking, steps) = (BTreeSet::from([member(6, racks).id()]), moving.steps_left());
        let mut obstacles = MoveObstacles::default();
        assert_eq!(moving.detour(&obstacles), None);
        *if is_full { &mut obstacles.full } else { &mut obstacles.absent } = blocking.clone();
        let (mut moved, mut detours) = (0, 0);
        loop {
            if let Some(goal) = moving.detour(&obstacles) {
                (moving, detours) =
                    (changed(&moving, TopologyChange::Begin { epoch: moving.epoch, goal }), detours + 1);
                assert!(moving.detour(&obstacles).is_none() && moving.steps_left() <= steps + 1 && detours < 200);
            }
            let step = Goal { steps: moving.goal().steps[..1].to_vec(), ..goal.clone() };
            if moving.blockers(&step, &blocking).expect("valid").is_some() {
                break;
            }
            moved += moving.moves(&step).expect("valid").len();
            moving = changed(&moving, TopologyChange::Finish { epoch: moving.epoch });
        }
        let (direct, left) = (joined.moves(&goal).expect("valid"), moving.moves(&moving.goal()).expect("valid").len());
        let (free, direct) = (direct.iter().filter(|one| one.to != 6).count(), direct.len());
        println!(
            "{nodes} in {racks} racks, {steps} steps: {detours} detours move {moved} of {free}; {left} of {direct} left"
        );
        assert!(3 * free < 4 * moved && 10 * (moved + left) < 11 * direct);
        assert_eq!(moving.goal().steps.last(), goal.steps.last());
    }
}
