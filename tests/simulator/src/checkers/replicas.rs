//! Checks each replica at each step, so that a fault shows when it happens and no later write can hide it.
//!
//! | Checker | Runs when | Checks that |
//! |---|---|---|
//! | `durable` | the log or the runs change | a replica keeps each version that it once had durably |
//! | `memory` | likewise | the cache and the memtables agree with the runs |
//! | `pulls` | a pull succeeds | the replica has what its intact source had when the pull began. Being in sync rests on that |
//! | `cursors` | likewise | the replica has each object that one of its cursors tells a source not to send |
//! | `digests` | likewise | the cached Merkle tree leaves of both replicas are those of their objects |
//!
//! A version may be missing once a sweep has ended it. `durable` and `memory` exempt only the tokens whose data is
//! damaged, until they are repaired. The other checkers skip a shard that has damage.

use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::now::Instant;
use rondo_protocol::object::{EncodedObject, purge_at};
use rondo_protocol::repair::CachedLeaf;
use rondo_protocol::repair::tree_node::mark_of;
use rondo_protocol::ring::{ObjectKey, ReplicaGroup, Token, TokenRange};
use rondo_protocol::view::ClusterView;
use rondo_storage::{Lsn, ShardStore, Stored};

use super::acknowledged::has_seen;
use super::runs::Content;
use super::{Evidence, Violation};
use crate::history::Key;

/// A key as the stores name it: its token and its routed bytes.
pub type StoredKey = (Token, Bytes);

/// The latest objects that one shard has had durably as their replica.
#[derive(Debug, Default)]
pub struct DurableCopies {
    /// The state of the shard at the last check.
    pub checked: Option<ShardVersion>,
    /// Each object with the time at which it was first seen.
    objects: BTreeMap<StoredKey, (Bytes, Instant)>,
}

/// Changes whenever the objects of a shard, their durability or their replicas may have changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShardVersion {
    pub life: u64,
    pub epoch: u64,
    pub runs: (u64, u64),
    pub committed: Lsn,
    pub is_changing_in_bulk: bool,
}

impl DurableCopies {
    pub fn forget(&mut self, is_damaged: impl Fn(Token) -> bool) {
        self.objects.retain(|(token, _), _| !is_damaged(*token));
    }

    /// Checks that the `current` objects include the durable ones.
    pub fn check(&self, current: &Content, view: &ClusterView, evidence: &Evidence<'_>) -> Result<(), Violation> {
        let kept = self.objects.iter().filter(|(key, _)| is_replica(key, view));
        match first_missing(kept.map(|(key, (object, _))| (key, object)), current, evidence) {
            Some(what) => Err(Violation::new("durable", format!("has lost {what}, which it had durably"))),
            None => Ok(()),
        }
    }

    /// Notes the durable ones among the `current` objects.
    pub fn note(&mut self, current: Content, view: &ClusterView, version: ShardVersion, now: Instant) {
        self.objects.retain(|key, _| is_replica(key, view));
        // A drop that began before the node became a replica again may still remove them.
        if version.is_changing_in_bulk {
            return;
        }
        for (key, Stored { object, lsn }) in current {
            let is_known = self.objects.get(&key).is_some_and(|(known, _)| *known == object);
            if !is_known && lsn <= version.committed && is_replica(&key, view) {
                self.objects.insert(key, (object, now));
            }
        }
    }

    /// The objects of `tokens` that the shard has had since before `time`.
    pub fn before(&self, time: Instant, tokens: TokenRange) -> impl Iterator<Item = (&StoredKey, &Bytes)> {
        let within =
            self.objects.range((tokens.first, Bytes::new())..).take_while(move |(key, _)| key.0 <= tokens.last);
        within.filter(move |(_, (_, since))| *since < time).map(|(key, (object, _))| (key, object))
    }
}

pub fn group_of((token, routed): &StoredKey, view: &ClusterView) -> Option<ReplicaGroup> {
    let (_, copies) = view.place(rondo_protocol::ring::KeyRef::from_routed(routed)?.keyspace())?;
    Some(ReplicaGroup { vnode: view.ring.vnode(*token), copies })
}

fn is_replica(key: &StoredKey, view: &ClusterView) -> bool {
    group_of(key, view).is_some_and(|group| view.is_replica(group))
}

/// Describes the first version among the workload's `owed` objects that the `current` ones neither have nor replace.
pub fn first_missing<'a>(
    mut owed: impl Iterator<Item = (&'a StoredKey, &'a Bytes)>,
    current: &Content,
    evidence: &Evidence<'_>,
) -> Option<String> {
    owed.find_map(|(stored_key, object)| {
        let own = current.get(stored_key).map(|stored| &stored.object);
        if own == Some(object) {
            return None;
        }
        let key = Key::of(&ObjectKey::from_routed(stored_key.1.clone())?)?;
        let seen = own.map(|own| EncodedObject::from_checked(own.clone()).seen()).unwrap_or_default();
        let object = EncodedObject::from_checked(object.clone());
        let mut dots = object.siblings().map(|sibling| sibling.dot);
        let dot =
            dots.find(|dot| !has_seen(key, &seen, *dot) && evidence.buried_by(key, *dot, evidence.healed_at).is_none());
        dot.map(|dot| format!("the version {dot:?} of {key}"))
    })
}

/// Checks that no cache entry differs from the `runs`, and that no memtable hides a later record of them.
pub fn check_memory(memory: &ShardStore, runs: &Content, is_damaged: impl Fn(Token) -> bool) -> Result<(), Violation> {
    let broken = |what, routed: &[u8]| Err(Violation::new("memory", format!("{what} {}", routed.escape_ascii())));
    for (token, routed) in (0..).map_while(|segment| memory.cached_keys(segment)).flatten() {
        let Some(cached) = memory.cached(token, &routed) else { continue };
        let stored = runs.get(&(token, Bytes::copy_from_slice(&routed))).map(|stored| &stored.object);
        // Compaction purges objects without telling the cache.
        let is_purged = stored.is_none() && cached.as_deref().is_some_and(|object| purge_at(object).is_some());
        if cached.as_ref() != stored && !is_purged && !is_damaged(token) {
            return broken("has another object in its cache than in its runs, of", &routed);
        }
    }
    let newest: BTreeMap<_, _> = memory
        .unflushed(TokenRange::ALL)
        .into_iter()
        .filter(|(token, ..)| !is_damaged(*token))
        .map(|(token, routed, stored)| ((token, routed), stored))
        .collect();
    for ((token, routed), unflushed) in newest {
        let Some((unflushed, stored)) = unflushed.zip(runs.get(&(token, Bytes::copy_from_slice(&routed)))) else {
            continue;
        };
        if unflushed.lsn < stored.lsn || unflushed.lsn == stored.lsn && unflushed.object != stored.object {
            return broken("has a record in its memtable that hides the stored one of", &routed);
        }
    }
    Ok(())
}

/// Checks the `leaves` of `group` against the `current` objects of its virtual node.
pub fn check_leaves(
    leaves: &[CachedLeaf],
    group: ReplicaGroup,
    current: &Content,
    view: &ClusterView,
) -> Result<(), Violation> {
    for leaf in leaves {
        let (mut fingerprint, mut objects) = (0, 0);
        for (key, stored) in
            current.iter().filter(|(key, _)| leaf.tokens.contains(key.0) && group_of(key, view) == Some(group))
        {
            let object = EncodedObject::from_checked(stored.object.clone());
            let is_gone = object.purge_at().is_some_and(|purge_at| view.is_gone(purge_at));
            if let Some(key) = ObjectKey::from_routed(key.1.clone()).filter(|_| !is_gone) {
                (fingerprint, objects) = (fingerprint ^ mark_of(&key, object.digest()), objects + 1);
            }
        }
        // An object too many only makes a comparison look closer.
        let is_harmless = leaf.is_excused && objects < leaf.objects;
        if fingerprint != leaf.fingerprint && !is_harmless {
            let what = format!("has cached a leaf with {} objects for {objects} others in {group:?}", leaf.objects);
            return Err(Violation::new("digests", what));
        }
    }
    Ok(())
}
