//! Checks the sorted runs of a shard: compaction changes no object, a backup holds every live key, and the cache agrees
//! with the runs.

use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::sorted_store::{ScanEntry, split_stored_key};
use rondo_storage::testing::BackupChain;
use rondo_storage::{PageLimits, RunDisk, ShardStore, SortedStore, Stored, Wound};

/// Objects by token and routed key.
pub type Content = BTreeMap<(Token, Bytes), Stored>;

/// The objects of a store that can be read, without those that may be purged at `horizon`, and the tokens of the
/// records and blocks that cannot be read.
pub fn content(store: &dyn SortedStore, horizon: u64) -> (Content, Vec<TokenRange>) {
    let page = store.scan(TokenRange::ALL, PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX }, true);
    let page = page.expect("no read of a checker fails");
    let entries = page.entries.into_iter().filter(|entry| !(1..=horizon).contains(&entry.purge_at));
    let stored =
        |ScanEntry { token, routed, object, lsn, .. }| Some(((token, routed), Stored { object: object?, lsn }));
    let token_of = |key: &Vec<u8>| split_stored_key(key).expect("a stored key begins with its token").0;
    let records = page.unreadable.iter().map(token_of).map(TokenRange::single);
    (entries.filter_map(stored).collect(), records.chain(page.gaps.iter().map(Wound::tokens)).collect())
}

fn object_of<'a>(content: &'a Content, key: &(Token, Bytes)) -> Option<&'a Bytes> {
    content.get(key).map(|stored| &stored.object)
}

fn name((_, routed): &(Token, Bytes)) -> String {
    routed.escape_ascii().to_string()
}

/// Checks that compaction changed no object and lost none. `losses` are the wounds that the store reports afterwards.
pub fn check_compaction(before: &Content, after: &Content, losses: &[Wound]) -> Result<(), String> {
    if let Some(key) = before.keys().chain(after.keys()).find(|key| object_of(before, key) != object_of(after, key)) {
        let (before, after) = (before.get(key), after.get(key));
        return Err(format!("compaction has changed the object of {} from {before:?} to {after:?}", name(key)));
    }
    losses.first().map_or(Ok(()), |loss| Err(format!("compaction has left a gap: {loss:?}")))
}

/// Checks that the key indexes have the digests of the plain objects, which repair compares between replicas.
pub fn check_digests(store: &dyn SortedStore, content: &Content) -> Result<(), String> {
    let page = store.scan(TokenRange::ALL, PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX }, false);
    for ScanEntry { token, routed, digest, .. } in page.expect("reads of the simulated disk do not fail").entries {
        let key = (token, routed);
        if object_of(content, &key)
            .is_some_and(|object| digest != Some(EncodedObject::from_checked(object.clone()).digest()))
        {
            return Err(format!("the key index has a wrong digest of {}", name(&key)));
        }
    }
    Ok(())
}

/// Checks that restoring the backups yields every readable object of the store, and no key that the store lacks.
pub fn check_backup<D: RunDisk>(store: &dyn SortedStore, backups: &BackupChain<D>) -> Result<(), String> {
    let restored = backups.objects().map_err(|error| format!("a backup cannot be read: {error}"))?;
    let has = |(token, routed): &(Token, Bytes)| restored.get(&(*token, routed.to_vec())).map(|stored| &stored.object);
    if let Some((key, _)) = content(store, 0).0.iter().find(|(key, stored)| has(key) != Some(&stored.object)) {
        return Err(format!("a backup lacks the object of {}", name(key)));
    }
    // A merge turns a purgeable object into a removal with the same sequence number, which incremental backups skip.
    let is_surplus = |(token, routed): &(Token, Vec<u8>), object: &Bytes| {
        store.get(*token, routed) == Ok(None) && rondo_protocol::object::purge_at(object).is_none()
    };
    match restored.iter().find(|(key, stored)| is_surplus(key, &stored.object)) {
        Some(((_, routed), _)) => Err(format!("a backup has {}, which its store lacks", routed.escape_ascii())),
        None => Ok(()),
    }
}

/// Checks that no cache entry differs from the object stored in the runs. The cache keeps the keys of an unreadable
/// block, one of the `gaps`, until the store thread has reported it.
pub fn check_cache(memory: &ShardStore, stored: &Content, gaps: impl Fn() -> Vec<TokenRange>) -> Result<(), String> {
    let is_hidden = |(token, routed): &(Token, Bytes), object| {
        memory.cached(*token, routed).is_some_and(|cached| cached.as_ref() != Some(object))
    };
    let is_readable = |token: Token| !gaps().iter().any(|gap| gap.contains(token));
    match stored.iter().find(|(key, stored)| is_hidden(key, &stored.object) && is_readable(key.0)) {
        Some((key, _)) => Err(format!("the cache has another object of {} than the runs", name(key))),
        None => Ok(()),
    }
}
