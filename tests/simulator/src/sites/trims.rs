//! The checker `trims`: a primary drops no value before its expiry, and keeps no expired one for an absent standby.

use core::time::Duration;

use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::ObjectKey;

use super::Sites;
use crate::checkers::Violation;
use crate::node::true_time;

/// The time for a pass, beside the two sweep intervals that precede it.
const PASS_TIME: Duration = Duration::from_secs(1);

/// Checks an object that a node has stored.
pub(super) fn check_time(sites: &Sites, key: &ObjectKey, object: &EncodedObject) -> Result<(), Violation> {
    match object
        .trimmed_at()
        .filter(|time| sites.now() < true_time(time.minus(sites.clocks_ahead + sites.lasting_jump)))
    {
        Some(time) => Err(Violation::new("trims", format!("{key:?} is trimmed before its purge time {time:?}"))),
        None => Ok(()),
    }
}

/// Checks a primary without faults, whose standby is away.
pub(super) fn check_freed(sites: &mut Sites) -> Result<(), Violation> {
    let world = &mut sites.worlds[sites.operator.primary()];
    let (swept, now) = (world.cluster.latest().sweeps.latest.time, world.now());
    let delay = 2 * world.profile.sweep_interval + PASS_TIME;
    let is_overdue = |copy: &EncodedObject| {
        !copy.is_deleted() && copy.purge_at().is_some_and(|time| swept < time && true_time(time) + delay < now)
    };
    for key in sites.writes.keys.keys() {
        for seat in world.cluster.replicas_of(key) {
            if world.sound_copy_at(seat, key).flatten().as_ref().is_some_and(is_overdue) {
                return Err(Violation::new("trims", format!("{seat} keeps the expired value of {key:?}")));
            }
        }
    }
    Ok(())
}
