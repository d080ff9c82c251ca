//! The part of a catalogue that listings read.

use super::names::NameTable;
use super::ranges::TokenRanges;
use crate::limits::SEARCH_COST_NAMES;
use bytes::Bytes;
use rondo_protocol::probe;
use std::collections::{BTreeMap, BTreeSet};

/// A snapshot of the catalogue, used to serve requests that list keys.
pub(super) struct Listed {
    pub(super) table: NameTable,
    pub(super) stale: TokenRanges,
    /// The keyspaces for which the catalogue keeps only a sample of the key names. For any other keyspace, the
    /// catalogue has all key names, or the keyspace is empty.
    pub(super) sampled: BTreeSet<Vec<u8>>,
    /// The estimated number of stored keys of each keyspace that has any, and their sum.
    pub(super) keys: BTreeMap<Vec<u8>, i64>,
    pub(super) all_keys: i64,
}

impl Listed {
    /// True if the catalogue has all names of `keyspaces`, and a search for each costs less than reading all names.
    pub(super) fn has_few(&self, keyspaces: &[Bytes]) -> bool {
        let keys: i64 = keyspaces.iter().filter_map(|name| self.keys.get(&name[..])).sum();
        keys.saturating_mul(probe::small(SEARCH_COST_NAMES) as i64) <= self.all_keys
            && keyspaces.iter().all(|name| !self.sampled.contains(&name[..]))
    }
}
