//! The verdict of `rondo status` is true: if it promises a quorum, requests succeed at every node that answers; and if it says that
//! all is well, no link is cut.
//!
//! The faults that are in force stay so, and the nodes get time to notice them. Then each node in turn is the one that the operator names.

use core::time::Duration;

use rondo_protocol::ring::ReplicaGroup;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::verdict::{MemberReport, Verdict};
use rondo_protocol::wire::SyncState;
use rondo_protocol::wire::refusal_cause::Cause;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::Level;

use super::{Violation, liveness};
use crate::fault::Seat;
use crate::history::{Key, Kind, Operation, Outcome};
use crate::node::Node;
use crate::world::World;

/// A silent link counts as broken after three seconds.
const NOTICED_WITHIN: Duration = Duration::from_secs(4);
/// A request may meet a new epoch, or a change that the verdict shows a moment later. Only repeated failures count.
const TRIES: usize = 4;
const TRY_GAP: Duration = Duration::from_millis(300);

pub fn check(world: &mut World) -> Result<(), Violation> {
    world.faults_on = false;
    world.network.stop_random_faults();
    // A cut link is silent only once its held messages have arrived.
    let silent_in = world.network.held_until.max(world.now()) - world.now();
    world.run(silent_in + NOTICED_WITHIN, |_| false)?;
    check_now(world)
}

/// Checks the verdict without waiting, and leaves the faults on.
pub fn check_now(world: &mut World) -> Result<(), Violation> {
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
        for shard in world.nodes.iter_mut().flat_map(Node::shards_mut) {
            shard.was_overloaded = shard.driver.store().is_overloaded();
        }
        let Some(id) = liveness::ask(world, seat, key, kind, Level::Quorum)? else { return Ok(()) };
        let operation = world.history.operation(id);
        let is_own_fault = matches!(operation.outcome, Outcome::Refused(Some(why)) if why.cause() == Cause::Request);
        let is_explained = !verdict.is_well() && is_backpressure(world, seat, operation);
        if operation.is_done() || is_own_fault || is_explained {
            return Ok(());
        }
        outcome = Some(operation.outcome.clone());
        // The register clients alone can overload a small store at each try. One that is stuck stays so without them.
        if is_backpressure(world, seat, operation) {
            world.registers.end_with(0);
        }
        world.run(TRY_GAP, |_| false)?;
    }
    let verdict = verdict(world, seat);
    Err(Violation::new(
        "status",
        format!("a quorum {kind:?} of {key} at {seat} is {outcome:?}, in spite of {verdict:?}"),
    ))
}

/// Whether a write has failed because stores that it needed were overloaded meanwhile.
fn is_backpressure(world: &World, seat: Seat, operation: &Operation) -> bool {
    let (view, key) = (world.cluster.latest_view(), operation.key.object_key());
    let shard_at = |seat: Seat| world.nodes[seat.0].shards().get(usize::from(world.cluster.owning_shard(seat, &key).0));
    let was_overloaded = |seat: Seat| shard_at(seat).is_some_and(|shard| shard.was_overloaded);
    let (_, copies) = view.place(key.keyspace()).expect("the keyspaces of the workload are never dropped");
    let vnode = view.ring.vnode(key.token());
    let mut replicas = view.replicas(ReplicaGroup { vnode, copies }).map(|node| world.cluster.seat(node));
    let has_overloaded_replica = replicas.any(was_overloaded);
    match operation.outcome {
        _ if !operation.is_write() => false,
        // The coordinator has refused. That is a replica, unless the node is one itself.
        Outcome::Refused(Some(Refusal::Busy)) => {
            was_overloaded(seat) || has_overloaded_replica && !world.cluster.replicas(operation.key).contains(&seat)
        }
        // The coordinator has stored the write, and the replicas that could take it are too few.
        Outcome::Unknown => {
            let takes_writes = |_, node| shard_at(world.cluster.seat(node)).is_some_and(|shard| !shard.was_overloaded);
            has_overloaded_replica && view.vnodes_without_quorum(takes_writes).any(|lacking| lacking == vnode)
        }
        Outcome::Pending | Outcome::Read { .. } | Outcome::Written { .. } | Outcome::Refused(_) => false,
    }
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
