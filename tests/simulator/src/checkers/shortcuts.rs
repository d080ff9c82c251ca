//! Checks each decision that a shard takes without reading its disk against the object that is stored there.
//!
//! - A covered answer that counts towards a quorum hides nothing: the replica's object would not change the result.
//! - An overwrite without a look-up replaces only earlier objects.

use std::collections::BTreeMap;

use bytes::BytesMut;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::{NodeId, PeerShard};
use rondo_protocol::object::{ConflictPolicy, EncodedObject};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::CountedCover;
use rondo_protocol::ticket::Ticket;

use super::Violation;
use super::runs::Content;

/// The objects behind the covered answers, by the coordinator, its get and the replica.
#[derive(Debug, Default)]
pub struct Covers(BTreeMap<(PeerShard, u64, NodeId), Option<EncodedObject>>);

impl Covers {
    /// Records that `replica` has answered `Covered` while it had `stored`.
    pub fn note(&mut self, (coordinator, ticket): (PeerShard, Ticket), replica: NodeId, stored: Option<EncodedObject>) {
        self.0.insert((coordinator, ticket.to_u64(), replica), stored);
    }

    /// Checks an answer that has counted. An object that may be purged at `horizon` need not be in the result.
    pub fn check(&mut self, coordinator: PeerShard, counted: &CountedCover, horizon: Hlc) -> Result<(), Violation> {
        let CountedCover { ticket, replica, policy, object } = counted;
        let broken = |what| Err(Violation::new("shortcuts", format!("a get of {coordinator:?} {what} {replica:?}")));
        let Some(stored) = self.0.remove(&(coordinator, ticket.to_u64(), *replica)) else {
            return broken("has counted a covered answer that was not given by");
        };
        let stored = stored.filter(|stored| stored.purge_at().is_none_or(|purge_at| horizon < purge_at));
        match stored.is_none_or(|stored| object.as_ref().is_some_and(|result| includes(result, &stored, *policy))) {
            true => Ok(()),
            false => broken("lacks a write that a covered answer has hidden on"),
        }
    }
}

/// Checks that `object` wins against the stored object of `key`, and that no value of its keyspace is later than `floor`.
pub fn check_overwrite(key: &ObjectKey, object: &EncodedObject, floor: Hlc, runs: &Content) -> Result<(), Violation> {
    let keyspace = &key.routed()[..key.routed().len() - key.key().len()];
    for ((_, routed), stored) in runs.iter().filter(|((_, routed), _)| routed.starts_with(keyspace)) {
        let stored = EncodedObject::from_checked(stored.object.clone());
        let what = if routed == key.routed() && !includes(object, &stored, ConflictPolicy::Lww) {
            "an overwrite without a look-up has replaced a later object of"
        // A full disk takes small objects with a purge time early, which stay in the memtable too.
        } else if floor < stored.newest().hlc && stored.purge_at().is_none() {
            "the floor for overwrites is below the stored object of"
        } else {
            continue;
        };
        return Err(Violation::new("shortcuts", format!("{what} {}", routed.escape_ascii())));
    }
    Ok(())
}

pub(crate) fn includes(whole: &EncodedObject, part: &EncodedObject, policy: ConflictPolicy) -> bool {
    whole.merge(part, policy, &mut BytesMut::new()) == *whole
}
