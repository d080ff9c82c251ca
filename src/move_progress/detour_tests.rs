//! Plays seeded moves with members that restart, stay away or run out of space, and with proposals that are lost.
//!
//! Each member runs [`DetourTiming`] on the real topology. The checkers are:
//!
//! | Name | Checks that |
//! |---|---|
//! | `needless` | each avoided member has been hindered for a minute without a break |
//! | `pace` | a member plans at most once a minute in an epoch |
//! | `blocked` | a step that has a detour takes it within four minutes of the last fault |
//! | `ring` | the move ends in the planned ring |

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::time::Duration;

use rondo_common::planted::{CommandBug, assert_caught};
use rondo_protocol::access::Access;
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::topology::detour::MoveObstacles;
use rondo_protocol::topology::{Goal, Member, Topology, TopologyChange};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use super::detour_timing::{DETOUR_AFTER, DetourTiming, plan_detour, proposes_detour};
use crate::seeded::{Draws, check, play_seeds};

const MINUTE: u64 = DETOUR_AFTER.as_secs();
/// No fault begins after this second.
const FAULTS_END: u64 = 20 * MINUTE;

#[derive(Default)]
struct MoveMember {
    timing: DetourTiming,
    /// The result of the running plan, when it is ready, and the members that it avoids.
    planning: Option<(Option<TopologyChange>, u64, MoveObstacles)>,
    /// The epoch and the second of the last plan.
    planned: Option<(u64, u64)>,
}

/// One member at a time is absent or full, so the keepers can always decide.
#[derive(Clone, Copy)]
struct Hindrance {
    node: NodeId,
    is_absent: bool,
    since: u64,
    until: u64,
}

/// A cluster that has begun to grow from six members to eight, while its first keeper gets more keys too.
fn growing(draws: &mut Draws) -> Topology {
    let member = |number: u64| {
        let (name, rack, peer_addr) = (format!("n{number}"), "rack".to_owned(), format!("n{number}:7601"));
        Member { name, disk: (number + 1) << 32, rack, peer_addr, weight: 1, since: 0, key: None }
    };
    let (bits, keyspace) = (VNodeBits::new(6).expect("few"), Keyspace::new("default", 3, ConflictPolicy::Lww));
    let founded = Topology::found((7, "test"), bits, (0..6).map(member).collect(), vec![keyspace], Access::default());
    let join = |topology: Topology, number| topology.amended(&TopologyChange::Join(member(number))).expect("valid");
    let joined = (6..8).fold(founded.expect("a ring"), join);
    let (mut aim, shards) = (joined.goal(), [NonZeroU16::MIN; 8]);
    aim.weights[0] = draws.within(2..4) as u16;
    let goal = joined.in_small_steps(Goal { steps: joined.plan(&aim, &shards).steps, ..aim }, &shards, 4);
    joined.amended(&TopologyChange::Begin { epoch: joined.epoch, goal }).expect("valid")
}

fn is_blocked(topology: &Topology, hindrance: Option<Hindrance>) -> bool {
    let Some(Hindrance { node, .. }) = hindrance else { return false };
    let step = Goal { steps: topology.goal().steps[..1].to_vec(), ..topology.goal() };
    topology.blockers(&step, &BTreeSet::from([node])).expect("valid").is_some()
}

fn obstacles_of(hindrance: Option<Hindrance>) -> MoveObstacles {
    let of = |is_absent| hindrance.iter().filter(|it| it.is_absent == is_absent).map(|it| it.node).collect();
    MoveObstacles { absent: of(true), full: of(false) }
}

/// Returns the number of detours.
fn play(seed: u64) -> Result<u64, String> {
    let mut draws = Draws::new(seed);
    let mut topology = growing(&mut draws);
    let last_ring = topology.goal().steps.pop();
    let mut members: BTreeMap<NodeId, MoveMember> =
        topology.members.iter().map(|it| (it.id(), MoveMember::default())).collect();
    let (mut hindrance, mut faulted_at, mut step_ends, mut detours) = (None::<Hindrance>, 0, 100, 0);
    for now in 0..10 * FAULTS_END {
        if topology.next.is_none() {
            return check(Some(&topology.owners) == last_ring.as_ref(), || "ring: it is another".into())
                .map(|()| detours);
        }
        if hindrance.take_if(|it| it.until <= now).is_none()
            && hindrance.is_none()
            && now < FAULTS_END
            && draws.one_in(20)
        {
            let node = topology.members[[0, 0, 3, 6, 7][draws.index(5)]].id();
            let seconds = if draws.one_in(2) { draws.within(1..MINUTE + 10) } else { draws.within(MINUTE..8 * MINUTE) };
            hindrance = Some(Hindrance { node, is_absent: !draws.one_in(3), since: now, until: now + seconds });
            faulted_at = now;
        }
        let obstacles = obstacles_of(hindrance);
        for (node, member) in &mut members {
            let restarts = now < FAULTS_END && draws.one_in(3000);
            if restarts || obstacles.absent.contains(node) {
                *member = MoveMember::default();
                faulted_at = if restarts { now } else { faulted_at };
                continue;
            }
            if let Some(avoided) = member.timing.on_look(Duration::from_secs(now), topology.epoch, obstacles.clone()) {
                let last = member.planned.replace((topology.epoch, now));
                let is_paced = last.is_none_or(|(epoch, at)| epoch != topology.epoch || MINUTE <= now - at);
                check(is_paced, || format!("pace: a second plan at {now} s"))?;
                let planned = proposes_detour(&topology, *node, &avoided).then(|| plan_detour(&topology, &avoided));
                member.planning = Some((planned.flatten(), now + draws.within(0..8), avoided));
            }
            let Some((planned, _, avoided)) = member.planning.take_if(|(_, ready_at, _)| *ready_at <= now) else {
                continue;
            };
            let Some(change) = member.timing.on_planned(planned) else { continue };
            let has_lasted = avoided == obstacles && hindrance.is_some_and(|it| MINUTE <= now - it.since);
            check(has_lasted, || format!("needless: a detour at {now} s"))?;
            if draws.one_in(3) {
                faulted_at = now;
            } else if let Ok(changed) = topology.amended(&change) {
                (topology, step_ends, faulted_at, detours) = (changed, now + draws.within(20..100), now, detours + 1);
            }
        }
        if step_ends <= now && is_blocked(&topology, hindrance) {
            let is_late = 4 * MINUTE < now - faulted_at && topology.detour(&obstacles).is_some();
            check(!is_late, || format!("blocked: no detour until {now} s"))?;
            step_ends = now + 20;
        } else if step_ends <= now {
            topology = topology.amended(&TopologyChange::Finish { epoch: topology.epoch }).expect("valid");
            (step_ends, faulted_at) = (now + draws.within(20..100), now);
        }
    }
    Err("ring: the move does not end".to_owned())
}

#[test]
fn a_move_takes_a_detour_when_it_is_blocked_for_long_and_only_then() {
    let detours = play_seeds(40, play);
    assert!(
        detours.len() < 2 * detours.iter().filter(|count| 0 < **count).count(),
        "few seeds have a detour: {detours:?}"
    );
}

#[test]
fn the_planted_bug_of_the_detour_is_caught() {
    assert_caught(CommandBug::AbsencesAddUp, "needless", 100, |seed| play(seed).map(drop));
}
