//! Checks that no dot is assigned twice and that an actor's clock never runs backwards.
//!
//! Observes every object that a core appends to its log. The first appearance of a dot is its "birth". The dot must
//! carry the current actor of the shard that assigns it, and must be later than all earlier dots of that shard, across
//! restarts. From then on it always identifies the same write.

use std::collections::BTreeMap;

use rondo_protocol::causality::{ActorId, Dot, Hlc, VersionVector};
use rondo_protocol::limits::CLOCK_SKEW_MAX;
use rondo_protocol::node::{NodeId, PeerShard};
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;

use super::{Violation, deadlines};
use crate::history::{History, Key, Kind, OpId};

/// The record of a dot's first appearance.
#[derive(Clone, Debug)]
pub struct Birth {
    /// The write that the dot was assigned to.
    pub writer: OpId,
    pub made: Instant,
    pub tombstone: bool,
    /// The time from which the version may be purged, if it is a tombstone or has a TTL.
    pub purge_at: Option<Hlc>,
    /// The object's version vector, including the new dot.
    pub seen: VersionVector,
    /// The versions of the object, including the new one.
    pub siblings: Vec<Dot>,
}

#[derive(Debug, Default)]
pub struct Dots {
    births: BTreeMap<(Key, Dot), Birth>,
    latest: BTreeMap<(u32, u16), Hlc>,
}

impl Dots {
    /// Checks an `object` that `shard` appended at `now`. New dots must belong to one of `actors`.
    pub fn observe(
        &mut self,
        history: &History,
        now: Instant,
        shard: PeerShard,
        actors: &[ActorId],
        key: Key,
        object: &EncodedObject,
    ) -> Result<(), Violation> {
        for sibling in object.siblings() {
            let is_known = self.births.contains_key(&(key, sibling.dot));
            match sibling.kind.value() {
                Some(value) => {
                    let writer = history.writer_of(key, value);
                    let writer = writer.ok_or_else(|| broken(format!("{key} holds a value that nobody put there")))?;
                    self.observe_version(shard, actors, key, sibling.dot, (writer, false), (now, object))?;
                }
                None => {
                    let known = self.births.get(&(key, sibling.dot)).map(|birth| birth.writer);
                    let writer = known.or_else(|| self.open_delete(history, key));
                    let writer = writer.ok_or_else(|| broken(format!("{key} was deleted and nobody asked for it")))?;
                    self.observe_version(shard, actors, key, sibling.dot, (writer, true), (now, object))?;
                }
            }
            if !is_known && let Some(birth) = self.birth(key, sibling.dot) {
                deadlines::check(birth.writer, history.operation(birth.writer), now)?;
            }
        }
        self.check_vector(key, &object.seen())
    }

    /// Forgets the clocks of a node that lost its data directory. The node continues as a different actor.
    pub fn forget_clocks(&mut self, node: NodeId) {
        self.latest.retain(|(known, _), _| *known != node.0);
    }

    /// The dots assigned to the write `id`: usually one, or none if it never took effect.
    pub fn of_write(&self, key: Key, id: OpId) -> impl Iterator<Item = (Dot, &Birth)> {
        self.of_key(key).filter(move |(_, birth)| birth.writer == id)
    }

    /// All dots of a key, in ascending order.
    pub fn of_key(&self, key: Key) -> impl Iterator<Item = (Dot, &Birth)> {
        let all = (key, Dot::default())..=(key, latest_dot());
        self.births.range(all).map(|((_, dot), birth)| (*dot, birth))
    }

    /// The record of the dot's first appearance.
    pub fn birth(&self, key: Key, dot: Dot) -> Option<&Birth> {
        self.births.get(&(key, dot))
    }

    /// The number of dots assigned.
    pub fn count(&self) -> usize {
        self.births.len()
    }

    fn observe_version(
        &mut self,
        shard: PeerShard,
        actors: &[ActorId],
        key: Key,
        dot: Dot,
        (writer, tombstone): (OpId, bool),
        (made, object): (Instant, &EncodedObject),
    ) -> Result<(), Violation> {
        if let Some(birth) = self.births.get(&(key, dot)) {
            let same = birth.writer == writer && birth.tombstone == tombstone;
            return same.then_some(()).ok_or_else(|| {
                broken(format!("the dot {dot:?} of {key} was given to {} and again to {writer}", birth.writer))
            });
        }
        if dot.actor.node != shard.node {
            return Err(broken(format!("{key} names the dot {dot:?}, which its actor never gave")));
        }
        let latest = self.latest.entry((shard.node.0, shard.shard.0)).or_default();
        if dot.hlc <= *latest {
            return Err(broken(format!("{writer} got {dot:?} on {shard:?}, which had given {:?} before", *latest)));
        }
        if !actors.contains(&dot.actor) {
            return Err(broken(format!("{writer} got {dot:?} on {shard:?}, which is {actors:?} now")));
        }
        *latest = dot.hlc;
        let sibling = object.siblings().find(|sibling| sibling.dot == dot);
        let expiry = sibling.and_then(|sibling| sibling.kind.expires_at());
        let expired = expiry.and_then(|expiry| expiry.expiry_after(CLOCK_SKEW_MAX)).map(|expired| expired.max(dot.hlc));
        let purge_at = if tombstone { Some(dot.hlc) } else { expired };
        let siblings = object.siblings().map(|sibling| sibling.dot).collect();
        self.births.insert((key, dot), Birth { purge_at, writer, made, tombstone, seen: object.seen(), siblings });
        Ok(())
    }

    // The workload has at most one unsettled delete per key, so a new tombstone belongs to that delete.
    fn open_delete(&self, history: &History, key: Key) -> Option<OpId> {
        history
            .of_key(key)
            .find(|(_, operation)| operation.kind == Kind::Delete && operation.is_unsettled())
            .map(|(id, _)| id)
    }

    fn check_vector(&self, key: Key, seen: &VersionVector) -> Result<(), Violation> {
        let stranger =
            seen.entries().map(|(actor, hlc)| Dot { hlc, actor }).find(|dot| !self.births.contains_key(&(key, *dot)));
        match stranger {
            Some(dot) => Err(broken(format!("{key} claims to have seen {dot:?}, which nobody gave"))),
            None => Ok(()),
        }
    }
}

fn latest_dot() -> Dot {
    Dot { hlc: Hlc(u64::MAX), actor: ActorId::from_u64(u64::MAX) }
}

fn broken(what: String) -> Violation {
    Violation::new("dots", what)
}
