//! Checks that, when the ring is replaced, every write acknowledged by a quorum is on a majority of the new replicas.
//!
//! Reads in the new ring do not ask former replicas. A write that was deleted or has expired, and was then swept, may
//! be on no replica.

use super::{Violation, acknowledged};
use crate::fault::Seat;
use crate::history::{Key, Outcome};
use crate::world::World;
use rondo_protocol::causality::VersionVector;

/// Runs the check. Call it when the first node adopts the new ring.
pub fn check(world: &mut World) -> Result<(), Violation> {
    world.close_repaired_losses();
    for key in world.history.keys() {
        // A replica that has lost the key may count as complete, because it has not noticed or reported the loss yet.
        if world.losses.open().any(|(_, lost)| lost == key) {
            continue;
        }
        let replicas = world.cluster.replicas(key);
        let held: Vec<Option<VersionVector>> = replicas.iter().map(|seat| held(world, *seat, key)).collect();
        for (id, write) in world.history.of_key(key) {
            let is_of_most =
                matches!(write.outcome, Outcome::Written { .. }) && write.is_strict() && write.is_of_most();
            let may_be_gone = world.losses.excuses(id);
            let dot = world.dots.of_write(key, id).map(|(dot, _)| dot).next();
            let Some(dot) = dot.filter(|_| is_of_most && !may_be_gone) else { continue };
            if world.evidence(&[], false, world.now()).buried_by(key, dot, world.now()).is_some() {
                continue;
            }
            let lacking = held.iter().flatten().filter(|seen| !acknowledged::has_seen(key, seen, dot)).count();
            if replicas.len() - lacking <= replicas.len() / 2 {
                let what =
                    format!("{id} on {key} was acknowledged, and {lacking} of the new replicas {replicas:?} lack it");
                return Err(Violation::new("new_ring", what));
            }
        }
    }
    Ok(())
}

/// A replica's version vector for a key. `None` if the replica is down or has a wound there, and so does not answer.
fn held(world: &mut World, seat: Seat, key: Key) -> Option<VersionVector> {
    let object_key = key.object_key();
    let place = usize::from(world.cluster.owning_shard(seat, &object_key).0);
    let shard = world.nodes[seat.0].shards_mut().get_mut(place)?;
    if shard.is_wounded_at(&object_key) {
        return None;
    }
    Some(shard.copy_of(&object_key).map(|object| object.seen()).unwrap_or_default())
}
