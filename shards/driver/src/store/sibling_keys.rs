//! Remembers the keys of a shard that have most siblings.
//!
//! The index of the store has no sibling counts, so they are noted when a key is written. The list is saved in the
//! catalogue. It lacks keys that reached this replica only by a fill, and those that a key with more siblings displaced,
//! until they are written again.

use bytes::Bytes;
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{ObjectKey, ReplicaGroup};
use rondo_protocol::view::{ClusterView, ConflictPolicy};
use rondo_storage::StoreJob;
use rondo_storage::catalogue::NamedValues;

use super::thread::StoreThread;
use crate::limits::{SIBLING_KEYS_MAX, SIBLING_KEYS_SAVE_INTERVAL};

/// The name of the list in the catalogue. Each entry is `u16 siblings | u32 bytes | u16 length | routed key`.
const NAME: &str = "sibling-keys";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiblingKey {
    pub key: ObjectKey,
    pub siblings: u16,
    /// The size of the key's object.
    pub bytes: u32,
}

#[derive(Debug, Default)]
pub(crate) struct SiblingKeys {
    /// At most [`SIBLING_KEYS_MAX`], sorted by key.
    keys: Vec<SiblingKey>,
    is_saved: bool,
    saved_at: Instant,
}

impl SiblingKeys {
    pub(crate) fn load(values: &NamedValues) -> SiblingKeys {
        let mut rest = values.get(NAME).map_or(&[][..], |value| &value[..]);
        let next = || {
            let (siblings, bytes, length) = (take(&mut rest)?, take(&mut rest)?, take(&mut rest)?);
            let key =
                ObjectKey::from_routed(Bytes::copy_from_slice(rest.split_off(..u16::from_le_bytes(length).into())?))?;
            Some(SiblingKey { key, siblings: u16::from_le_bytes(siblings), bytes: u32::from_le_bytes(bytes) })
        };
        SiblingKeys {
            keys: core::iter::from_fn(next).take(SIBLING_KEYS_MAX).collect(),
            is_saved: true,
            saved_at: Instant(0),
        }
    }

    /// Notes a write of `key`. `None` is its removal.
    #[inline]
    pub(crate) fn on_write(&mut self, key: &ObjectKey, object: Option<&EncodedObject>, view: &ClusterView) {
        let object = object.filter(|object| 1 < object.sibling_count());
        if object.is_some() || !self.keys.is_empty() {
            self.update(key, object, view);
        }
    }

    #[inline(never)]
    fn update(&mut self, key: &ObjectKey, object: Option<&EncodedObject>, view: &ClusterView) {
        if let Ok(index) = self.keys.binary_search_by(|known| known.key.cmp(key)) {
            self.keys.remove(index);
            self.is_saved = false;
        }
        let has_siblings =
            || view.keyspace(key.keyspace()).is_some_and(|keyspace| keyspace.policy == ConflictPolicy::Siblings);
        if !has_siblings() {
            return;
        }
        let Some(object) = object else { return };
        let siblings = object.siblings().filter(|sibling| sibling.kind.value().is_some()).count() as u16;
        let least = self.keys.iter().enumerate().min_by_key(|(_, known)| known.siblings);
        let evicted = if self.keys.len() == SIBLING_KEYS_MAX { least } else { None };
        match evicted {
            _ if siblings < 2 => return,
            Some((_, least)) if siblings <= least.siblings => return,
            Some((index, _)) => drop(self.keys.remove(index)),
            None => {}
        }
        let index = self.keys.partition_point(|known| known.key < *key);
        self.keys
            .insert(index, SiblingKey { key: key.borrowed().to_owned(), siblings, bytes: object.bytes().len() as u32 });
        self.is_saved = false;
    }

    /// The keys with most siblings of which this node is a replica.
    pub(crate) fn held(&self, view: &ClusterView) -> Vec<SiblingKey> {
        let is_held = |known: &&SiblingKey| {
            let (vnode, place) = (view.ring.vnode(known.key.token()), view.place(known.key.keyspace()));
            place.is_some_and(|(_, copies)| view.is_replica(ReplicaGroup { vnode, copies }))
        };
        self.keys.iter().filter(is_held).cloned().collect()
    }

    /// Saves the list if it has changed, at most once in [`SIBLING_KEYS_SAVE_INTERVAL`] unless `is_last`.
    pub(crate) fn save(&mut self, now: Instant, is_last: bool, view: &ClusterView, thread: &mut StoreThread) {
        if self.is_saved || !is_last && now - self.saved_at < SIBLING_KEYS_SAVE_INTERVAL {
            return;
        }
        *self = SiblingKeys { keys: self.held(view), is_saved: true, saved_at: now };
        thread.run(StoreJob::keep_value(NAME, self.encode()));
    }

    /// Forgets the keys of keyspaces that the current view does not have.
    pub(crate) fn forget_dropped(&mut self, view: &ClusterView) {
        let before = self.keys.len();
        self.keys.retain(|known| view.keyspace(known.key.keyspace()).is_some());
        self.is_saved &= before == self.keys.len();
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        for SiblingKey { key, siblings, bytes } in &self.keys {
            let length = (key.routed().len() as u16).to_le_bytes();
            out.extend([&siblings.to_le_bytes()[..], &bytes.to_le_bytes(), &length, key.routed()].concat());
        }
        out.into()
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}
