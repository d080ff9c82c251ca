//! Merges several backups, so that each key appears once.
//!
//! Every backup is sorted in ring order, so this is a k-way merge. The versions of a key are merged by its keyspace's
//! conflict policy, just as between replicas.

use std::collections::HashMap;
use std::time::UNIX_EPOCH;

use bytes::{Bytes, BytesMut};
use rondo_common::config::keyspaces::parse_policy;
use rondo_common::exit::{Exit, Failure};
use rondo_protocol::causality::Hlc;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_protocol::view::ConflictPolicy;
use rondo_storage::backup::{BackupManifest, Chain, ChainReader, Losses};
use rondo_storage::sorted_store::ScanEntry;

use super::selection::{SelectedKeys, Selection};
use super::slice::Slice;
use crate::limits::RESTORE_VALUE_OVERHEAD_BYTES;

/// A key and the values to restore.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Restored {
    pub(super) key: ObjectKey,
    /// The live values with their expiry times, oldest first. Empty if the key was deleted or all values have expired.
    pub(super) values: Vec<(Bytes, Option<Hlc>)>,
    /// True if the backup has a value that has expired.
    pub(super) has_expired_value: bool,
}

impl Restored {
    /// The disk space of one copy of the key.
    pub(super) fn disk_bytes(&self) -> u64 {
        let key_bytes = self.key.routed().len() as u64 + RESTORE_VALUE_OVERHEAD_BYTES;
        self.values.iter().map(|(value, _)| key_bytes + value.len() as u64).sum()
    }
}

/// Merging iterator over the keys of all backups.
pub(super) struct Merged {
    sources: Vec<(ChainReader, Option<ScanEntry>)>,
    policies: HashMap<Vec<u8>, ConflictPolicy>,
    /// For a single-keyspace restore, the name under which it is restored, and its keys. The readers skip the other
    /// keyspaces.
    only: Option<(String, SelectedKeys)>,
    read: u64,
    arena: BytesMut,
}

impl Merged {
    /// Opens every backup chain (a backup and its parents), positioned at its first key in `tokens`.
    pub(super) fn open(chains: &[Chain], selection: &Selection<'_>, tokens: TokenRange) -> Result<Merged, Failure> {
        let cluster = chains.first().map(|chain| chain.newest().cluster.clone()).unwrap_or_default();
        if let Some(other) = chains.iter().map(Chain::newest).find(|manifest| manifest.cluster != cluster) {
            let text =
                format!("{} belongs to cluster {}, but the first backup belongs to {cluster}", other.id, other.cluster);
            return Err(Failure::new(Exit::BadInput, text));
        }
        let mut merged = Merged {
            sources: Vec::new(),
            policies: policies_of(chains),
            only: match selection {
                Selection::All => None,
                Selection::One { new_name, keys, .. } => Some(((*new_name).to_owned(), keys.clone())),
            },
            read: 0,
            arena: BytesMut::new(),
        };
        for chain in chains {
            let mut reader = chain.read_keys(tokens, &selection.routed_prefix())?;
            let head = reader.next_entry()?;
            merged.sources.push((reader, head));
        }
        Ok(merged)
    }

    /// The number of records that were read or skipped so far.
    pub(super) fn position(&self) -> u64 {
        self.read + self.sources.iter().map(|(reader, _)| reader.skipped()).sum::<u64>()
    }

    /// The token that the next key has in the backups. `None` after the last key, and once data was found to be
    /// unreadable: a restore that began there could report that loss twice.
    pub(super) fn resume_token(&self) -> Option<Token> {
        let is_intact = self.sources.iter().all(|(reader, _)| reader.losses().is_empty());
        self.sources.iter().filter_map(|(_, head)| Some(head.as_ref()?.token)).min().filter(|_| is_intact)
    }

    /// The data found to be unreadable in the backups so far. The result is complete once the last key has been read.
    pub(super) fn losses(&self) -> Losses {
        let mut all = Losses::default();
        self.sources.iter().for_each(|(reader, _)| all.add(reader.losses()));
        all
    }

    /// Returns the next key to restore with its values, or `None` after the last key. If the key's stored object cannot
    /// be decoded, the inner `Err` holds the key's name.
    pub(super) fn next(&mut self) -> Result<Option<Result<Restored, String>>, Failure> {
        loop {
            let (next, only) = (self.next_stored()?, &self.only);
            let (Some(Ok(restored)), Some((new_name, keys))) = (&next, only) else { return Ok(next) };
            let key = restored.key.key();
            if keys.contains(key) {
                let renamed =
                    ObjectKey::new(new_name.as_bytes(), key).ok_or_else(|| format!("key {}", key.escape_ascii()));
                return Ok(Some(renamed.map(|key| Restored { key, ..restored.clone() })));
            }
        }
    }

    fn next_stored(&mut self) -> Result<Option<Result<Restored, String>>, Failure> {
        let heads = self.sources.iter().filter_map(|(_, head)| head.as_ref());
        let Some(first) = heads.map(|entry| (entry.token, entry.routed.clone())).min() else { return Ok(None) };
        let mut objects = Vec::new();
        for (reader, head) in &mut self.sources {
            if let Some(entry) = head.take_if(|entry| (entry.token, &entry.routed) == (first.0, &first.1)) {
                objects.extend(entry.object);
                self.read += 1;
                *head = reader.next_entry()?;
            }
        }
        let name = || format!("token {:032x}, key {}", first.0, first.1.escape_ascii());
        let key = ObjectKey::from_routed(first.1.clone()).filter(|key| key.token() == first.0);
        let Some(key) = key else { return Ok(Some(Err(name()))) };
        // If the keyspace's conflict policy is unknown, keep all siblings. That is the safer choice: users can notice
        // an extra value, but not a missing one.
        let policy = self.policies.get(key.keyspace()).copied().unwrap_or(ConflictPolicy::Siblings);
        let Some(object) = merge(objects, policy, &mut self.arena) else { return Ok(Some(Err(name()))) };
        let values = live_values(&object, now());
        let has_expired_value = values.len() < object.siblings().filter(|one| one.kind.value().is_some()).count();
        Ok(Some(Ok(Restored { key, values, has_expired_value })))
    }
}

/// Estimates the records of `slice` in all backups. A key may appear in several of them.
pub(super) fn records_in(chains: &[Chain], slice: Slice) -> u64 {
    chains.iter().flat_map(Chain::links).map(BackupManifest::records).sum::<u64>() / u64::from(slice.count)
}

/// Merges the copies of one key from the backups of several replicas. Skips copies that cannot be decoded, and returns
/// `None` if none can be.
fn merge(objects: Vec<Bytes>, policy: ConflictPolicy, arena: &mut BytesMut) -> Option<EncodedObject> {
    let objects = objects.into_iter().filter_map(|bytes| EncodedObject::decode(bytes).ok());
    objects.reduce(|one, other| one.merge(&other, policy, arena))
}

/// The conflict policy of each keyspace, from the newest backup that describes it.
fn policies_of(chains: &[Chain]) -> HashMap<Vec<u8>, ConflictPolicy> {
    let mut manifests: Vec<_> = chains.iter().map(Chain::newest).collect();
    manifests.sort_by_key(|manifest| manifest.created_unix);
    let rules = manifests.into_iter().flat_map(|manifest| &manifest.keyspaces);
    let policy = |word: &str| parse_policy(word).unwrap_or(ConflictPolicy::Siblings);
    rules.map(|rule| (rule.name.clone().into_bytes(), policy(&rule.policy))).collect()
}

/// Returns the object's values that are neither deleted nor expired. They are sorted by write time and writer, so that
/// the latest write is restored last.
fn live_values(object: &EncodedObject, now: Hlc) -> Vec<(Bytes, Option<Hlc>)> {
    let kinds = object.siblings().map(|sibling| sibling.kind);
    let alive = kinds.filter(|kind| kind.expires_at().is_none_or(|expiry| now < expiry));
    alive.filter_map(|kind| Some((object.bytes().slice_ref(kind.value()?), kind.expires_at()))).collect()
}

/// The current wall-clock time.
pub(super) fn now() -> Hlc {
    Hlc::from_unix(UNIX_EPOCH.elapsed().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::causality::{ActorId, Dot, VersionVector};
    use rondo_protocol::object::SiblingKind;

    /// An object with one version: a value, or a tombstone if it is empty.
    fn object(time: u64, actor: u64, value: &'static str, policy: ConflictPolicy) -> Bytes {
        let dot = Dot { hlc: Hlc(time), actor: ActorId::from_u64(actor) };
        let kind = if value.is_empty() { SiblingKind::Tombstone } else { SiblingKind::Value(value.as_bytes()) };
        let put = EncodedObject::put(None, policy, dot, &VersionVector::default(), kind, &mut BytesMut::new());
        put.expect("it is small").object.bytes().clone()
    }

    fn check(policy: ConflictPolicy, replicas: &[(u64, u64, &'static str)]) -> Option<Vec<Bytes>> {
        let objects = replicas.iter().map(|&(time, actor, value)| object(time, actor, value, policy)).collect();
        merge(objects, policy, &mut BytesMut::new()).map(|object| values(&object))
    }

    fn values(object: &EncodedObject) -> Vec<Bytes> {
        live_values(object, Hlc(5)).into_iter().map(|(value, _)| value).collect()
    }

    #[test]
    fn replicas_meet_in_a_restore_as_they_would_in_the_cluster() {
        use ConflictPolicy::{Lww, Siblings};
        let [a, b] = ["a", "b"].map(|value| Bytes::from_static(value.as_bytes()));
        assert_eq!(check(Lww, &[(1, 1, "a"), (2, 2, "b")]), Some(vec![b.clone()]));
        assert_eq!(check(Lww, &[(3, 1, ""), (2, 2, "b")]), Some(vec![]), "it was deleted after it was written");
        assert_eq!(check(Siblings, &[(1, 1, "a"), (2, 2, "b")]), Some(vec![a.clone(), b]), "oldest first");
        assert_eq!(check(Siblings, &[(1, 1, "a"), (1, 1, "a")]), Some(vec![a]), "one write on two replicas is one");
    }

    #[test]
    fn bytes_that_are_no_object_count_only_if_no_replica_has_one() {
        let policy = ConflictPolicy::Lww;
        let merged = merge(vec![Bytes::from_static(b"?"), object(1, 1, "a", policy)], policy, &mut BytesMut::new());
        assert_eq!(merged.map(|object| values(&object)), Some(vec![Bytes::from_static(b"a")]));
        assert_eq!(merge(vec![Bytes::from_static(b"?")], policy, &mut BytesMut::new()), None);
    }
}
