//! A shard's catalogue on an engine in memory, its faults, and the check that it lists all keys of the store.

use std::collections::BTreeMap;

use rondo_protocol::ring::TokenRange;
use rondo_protocol::ring::{KeyRef, Token};
use rondo_storage::catalogue::{CataloguedStore, MemoryHome};
use rondo_storage::limits::CatalogueLimits;
use rondo_storage::sorted_store::ScanPage;
use rondo_storage::{Keyring, PageLimits, ScanEntry, SortedStore};

use crate::random::Random;

/// Small limits, so that with a few dozen keys some keyspaces are sampled and a scan takes several steps.
const LIMITS: CatalogueLimits =
    CatalogueLimits { space_bytes: 32 << 10, tiny_keys_max: 24, sample_max: 16, step_keys: 32, step_names: 16 };
const ALL: PageLimits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };

pub fn open(store: impl SortedStore + 'static, home: &MemoryHome) -> CataloguedStore {
    CataloguedStore::open(Box::new(store), Box::new(home.clone()), LIMITS, &Keyring::PLAIN)
}

/// A power cut: the engine loses recent changes, and sometimes synced ones, or is damaged.
pub fn crash(home: &MemoryHome, random: &mut Random) {
    let mut below = |end| random.index(end);
    home.roll_back(below(6).saturating_sub(2), below(2) * below(20));
    match below(16) {
        0 => home.damage(below(1000)),
        1 => home.break_engine(),
        _ => {}
    }
}

/// Finds a key of the store that the catalogue omits or lists with a different expiry. Skips keys that are still in the
/// log (they are listed from the memtable) and keys that `horizon` purges.
pub fn find_unlisted(store: &dyn SortedStore, horizon: u64) -> Option<String> {
    let (catalogue, upto) = (store.catalogue()?, store.durable_upto().ok()?);
    let stored = store.scan(TokenRange::ALL, ALL, false).ok()?.entries;
    let is_owed =
        |entry: &&ScanEntry| entry.digest.is_some() && entry.lsn <= upto && !(1..=horizon).contains(&entry.purge_at);
    let mut pages = BTreeMap::new();
    stored.iter().filter(is_owed).find_map(|entry| {
        let keyspace = KeyRef::from_routed(&entry.routed)?.keyspace();
        let covers = |page: &ScanPage| page.next.is_none_or(|next| entry.token < next);
        if !pages.get(keyspace).is_some_and(covers) {
            pages.insert(keyspace, catalogue.list(keyspace, TokenRange { first: entry.token, last: Token::MAX }, ALL)?);
        }
        let is_listed =
            pages[keyspace].entries.iter().any(|name| name.routed == entry.routed && name.purge_at == entry.purge_at);
        (!is_listed).then(|| format!("the catalogue does not list {:?} of record {}", entry.routed, entry.lsn))
    })
}
