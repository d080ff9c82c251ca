//! The verdict of `rondo status` is true: if it promises a quorum, requests succeed at every node that answers; and if it says that
//! all is well, no link is cut.
//!
//! The faults that are in force stay so, and the nodes get time to notice them. Then each node in turn is the one that the operator names.

use core::time::Duration;

use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::verdict::{MemberReport, Verdict};
use rondo_protocol::wire::SyncState;
use rondo_protocol::wire::refusal_cause::Cause;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::Level;

use super::{Violation, liveness};
use crate::fault::Seat;
use crate::history::{Key, Kind, Outcome};
use crate::world::World;

/// A silent link counts as broken after three seconds.
const NOTICED_WITHIN: Duration = Duration::from_secs(4);
/// A request may meet a new epoch, or a change that the verdict shows a moment later. Only repeated failures count.
const TRIES: usize = 4;
const TRY_GAP: Duration = Duration::from_millis(300);

pub fn check(world: &mut World) -> Result<(), Violation> {
    world.faults_on = false;
    world.network.stop_random_faults();
    world.run(NOTICED_WITHIN, |_| false)?;
    for seat in world.cluster.members() {
        check_links(world, seat)?;
        let gets = world.history.keys().into_iter().map(|key| (key, Kind::Get));
        for (key, kind) in gets.chain([(Key { lww: true, number: 0 }, Kind::Put { value_bytes: 16 })]) {
            check_request(world, seat, key, kind)?;
        }
    }
    Ok(())
}

fn check_links(world: &World, seat: Seat) -> Result<(), Violation> {
    let is_cut = |other: &Seat| world.network.is_closed(seat, *other) && holds_keys_with(world, seat, *other);
    match world.cluster.members().into_iter().find(is_cut) {
        Some(other) if verdict(world, seat).is_some_and(|verdict| verdict.is_well()) => {
            Err(Violation::new("status", format!("all is said to be well, but {seat} cannot reach {other}")))
        }
        Some(_) | None => Ok(()),
    }
}

/// Other nodes keep no link open, so they notice a cut only when they need one.
fn holds_keys_with(world: &World, seat: Seat, other: Seat) -> bool {
    let are_replicas = |key: Key| [seat, other].iter().all(|seat| world.cluster.replicas(key).contains(seat));
    world.history.keys().into_iter().any(are_replicas)
}

fn check_request(world: &mut World, seat: Seat, key: Key, kind: Kind) -> Result<(), Violation> {
    let mut outcome = None;
    for _ in 0..TRIES {
        let Some(verdict) = verdict(world, seat).filter(|verdict| verdict.keeps_quorum) else { return Ok(()) };
        let Some(id) = liveness::ask(world, seat, key, kind, Level::Quorum)? else { return Ok(()) };
        let operation = world.history.operation(id);
        let is_own_fault = matches!(operation.outcome, Outcome::Refused(Some(why)) if why.cause() == Cause::Request);
        // A node that catches up may ask its clients to come back later. It has not lost its quorum.
        let is_busy = operation.outcome == Outcome::Refused(Some(Refusal::Busy));
        // If replicas are the ones that answer so, the coordinator has stored the write, and its outcome is unknown.
        let are_replicas_busy = operation.outcome == Outcome::Unknown && has_overloaded_replica(world, key);
        let is_explained = (is_busy || are_replicas_busy) && !verdict.is_well();
        if operation.is_done() || is_own_fault || is_explained {
            return Ok(());
        }
        outcome = Some(operation.outcome.clone());
        world.run(TRY_GAP, |_| false)?;
    }
    let verdict = verdict(world, seat);
    Err(Violation::new(
        "status",
        format!("a quorum {kind:?} of {key} at {seat} is {outcome:?}, in spite of {verdict:?}"),
    ))
}

fn has_overloaded_replica(world: &World, key: Key) -> bool {
    world.cluster.replicas(key).iter().any(|seat| {
        let index = usize::from(world.cluster.owning_shard(*seat, &key.object_key()).0);
        world.nodes[seat.0].shards().get(index).is_some_and(|shard| shard.driver.store().is_overloaded())
    })
}

/// The verdict for an operator who names `entry`; `None` if that node does not answer.
fn verdict(world: &World, entry: Seat) -> Option<Verdict> {
    report(world, entry)?;
    let members = world.nodes[entry.0].shards().first()?.driver.topology().nodes;
    let reports = members.iter().map(|member| (member.id, report(world, world.cluster.seat(member.id))));
    Some(Verdict::of(&reports.collect::<Vec<_>>()))
}

/// Combines the shards of a node, as its answer to `HELLO` does.
fn report(world: &World, seat: Seat) -> Option<MemberReport> {
    let node = &world.nodes[seat.0];
    let (shards, now) = (node.shards(), node.now(world.now()));
    let is_stalled = node.stalled.iter().any(|until| world.now() < *until);
    let silent: Troubles = is_stalled.then_some(Trouble::ShardSilent).into_iter().collect();
    let troubles = shards.iter().map(|shard| shard.driver.troubles(now)).fold(silent, Troubles::and);
    let sync = SyncState {
        wounded_vnodes: shards.iter().map(|shard| shard.core().stats().vnodes_wounded as u32).sum(),
        comparisons_left: shards.iter().filter(|shard| !shard.is_in_sync()).count() as u32,
        ..SyncState::default()
    };
    Some(MemberReport::new(troubles, sync, &shards.first()?.driver.topology().nodes))
}
