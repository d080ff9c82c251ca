//! The checker `rejoin`: before a former primary drops its keys, each acknowledged write that it holds is at the new
//! primary, was replaced there by a write that had seen it, or is saved.
//!
//! The rules that decide what is saved are those of `rondo standby rejoin`. The checker judges them by the history of
//! the writes.

use bytes::BytesMut;
use rondo_protocol::object::{EncodedObject, Sibling};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::compare::live_values;
use rondo_protocol::standby::unsent::{UnsentKind, UnsentRules};
use rondo_protocol::view::ConflictPolicy;

use super::Sites;
use super::claims::number_of;
use super::writes::keyspace_id_of;
use crate::checkers::Violation;
use crate::world::World;

pub(super) fn check(sites: &mut Sites) -> Result<(), Violation> {
    let Sites { worlds, writes, operator, .. } = sites;
    let [former, primary] = [operator.standby(), operator.primary()].map(|site| worlds[site].cluster.latest().clone());
    let walls = worlds.iter().map(|world| world.nodes[0].now(world.now()).wall);
    let now = walls.min().expect("there are two sites");
    for (key, history) in &writes.keys {
        let Some(keyspace) = former.keyspace(&String::from_utf8_lossy(key.keyspace())) else { continue };
        let [own, held] =
            [operator.standby(), operator.primary()].map(|site| merged(&mut worlds[site], key, history.policy));
        let Some(own) = own else { continue };
        // A member serves no object of a dropped keyspace, although it may still store some.
        let held = held.filter(|_| primary.keyspace(&keyspace.name).is_some());
        let saved =
            UnsentRules::of(&keyspace, &former, (&primary, &primary.history()), now).judge(Some(&own), held.as_ref());
        let is_same_keyspace = keyspace_id_of(&former, key) == keyspace_id_of(&primary, key);
        let held = held.filter(|_| is_same_keyspace);
        let is_acknowledged =
            |value: &Sibling<'_>| number_of(*value).is_some_and(|number| writes.all[number].ack.is_some());
        let is_there = |value: &Sibling<'_>| {
            held.as_ref().is_some_and(|held| match history.policy {
                ConflictPolicy::Siblings => held.seen().covers(value.dot),
                ConflictPolicy::Lww | ConflictPolicy::Register => {
                    held.siblings().any(|there| number_of(there) == number_of(*value))
                }
            })
        };
        let lost = live_values(&own, now).find(|value| is_acknowledged(value) && !is_there(value));
        if let Some(lost) = lost.filter(|_| saved.is_none_or(UnsentKind::is_delete)) {
            let what = format!("write {:?} on {key:?} is not saved, and the new primary has {held:?}", number_of(lost));
            return Err(Violation::new("rejoin", what));
        }
        // An acknowledged delete is lost if the new primary still shows a value that it has replaced.
        let is_deleted_there = |held: &EncodedObject| {
            history.policy == ConflictPolicy::Register
                || live_values(held, now).all(|value| match history.policy {
                    ConflictPolicy::Siblings => !own.seen().covers(value.dot),
                    ConflictPolicy::Lww | ConflictPolicy::Register => own.newest() <= value.dot,
                })
        };
        if own.is_deleted() && saved.is_none() && !held.as_ref().is_none_or(is_deleted_there) {
            return Err(Violation::new(
                "rejoin",
                format!("the delete of {key:?} is not saved, and the new primary has {held:?}"),
            ));
        }
    }
    Ok(())
}

/// All that the members hold of a key, also as hints.
fn merged(world: &mut World, key: &ObjectKey, policy: ConflictPolicy) -> Option<EncodedObject> {
    let copies = world.cluster.members().into_iter().filter_map(|seat| world.sound_copy_at(seat, key).flatten());
    copies.reduce(|one, other| one.merge(&other, policy, &mut BytesMut::new()))
}
