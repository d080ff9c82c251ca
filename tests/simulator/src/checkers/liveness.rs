//! Checks that, after all faults are healed, every node answers quorum operations within a bounded simulated time.

use core::time::Duration;

use rondo_protocol::wire::request::Level;

use super::Violation;
use crate::client::PlannedRequest;
use crate::fault::Seat;
use crate::history::{Key, Kind, OpId};
use crate::world::World;

/// The time allowed for links to reconnect, clocks to converge, logs to catch up and lost messages to be resent.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(12);
const TRY_GAP: Duration = Duration::from_millis(100);

/// Asks every node for a quorum read and a quorum write in each keyspace.
pub fn check(world: &mut World) -> Result<(), Violation> {
    let until = world.now() + RECOVERY_TIME_MAX;
    for seat in world.cluster.members() {
        for lww in [true, false] {
            let key = Key { lww, number: 0 };
            for kind in [Kind::Get, Kind::Put { value_bytes: 16 }] {
                // Each write carries the context of the preceding read, so that siblings do not accumulate.
                while !ask(world, seat, key, kind, Level::Quorum)?
                    .is_some_and(|id| world.history.operation(id).is_done())
                {
                    if !world.cluster.members().contains(&seat) {
                        break; // The node has left the cluster.
                    }
                    if world.now() > until {
                        let last = world.history.iter().last().map(|(_, operation)| operation.outcome.clone());
                        let shards = world.nodes[seat.0].shards().iter();
                        let disks: Vec<_> = shards.map(|shard| shard.driver.disk_report()).collect();
                        let what = format!(
                            "{seat} does not answer a quorum {kind:?} of {key}, long after healing: {last:?}; {disks:?}"
                        );
                        return Err(Violation::new("liveness", what));
                    }
                    world.run(TRY_GAP, |_| false)?;
                }
            }
        }
    }
    Ok(())
}

/// Sends one request with the context of the last read and waits for the reply. `None` if the node was unreachable.
pub fn ask(world: &mut World, seat: Seat, key: Key, kind: Kind, level: Level) -> Result<Option<OpId>, Violation> {
    let before = world.history.iter().count();
    let shard = world.cluster.owning_shard(seat, &key.object_key()).0;
    let operator = world.operator();
    let (items, timeout, target) = (vec![(key, kind)], Duration::from_secs(2), (seat, shard));
    world.ask(operator, PlannedRequest { items, level, is_sloppy: false, timeout, ttl: None, informed: true, target });
    world.run(Duration::from_secs(10), |world| world.clients[operator].is_idle())?;
    Ok((world.history.iter().count() > before).then_some(OpId(before)))
}
