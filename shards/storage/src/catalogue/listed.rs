//! The part of a catalogue that listings read.

use super::names::NameTable;
use super::ranges::TokenRanges;
use std::collections::BTreeSet;

/// A snapshot of the catalogue, used to serve requests that list keys.
pub(super) struct Listed {
    pub(super) table: NameTable,
    pub(super) stale: TokenRanges,
    /// The keyspaces for which the catalogue keeps only a sample of the key names. For any other keyspace, the
    /// catalogue has all key names, or the keyspace is empty.
    pub(super) sampled: BTreeSet<Vec<u8>>,
}
