//! The per-keyspace key counts that the catalogue reports.

use super::recent::RecentChanges;
use super::sampling::Samples;
use super::tally::NameSums;
use crate::runs::CompressedBytes;
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CatalogueReport {
    /// The counts by keyspace name. A keyspace that is missing has no keys.
    pub keyspaces: BTreeMap<Vec<u8>, KeyspaceCount>,
    /// The sizes of the objects in the runs, for each keyspace that is compressed or still has compressed objects.
    pub compressed: BTreeMap<Vec<u8>, CompressedBytes>,
    /// True if the catalogue is up to date. While parts of it are being rebuilt, the counts may be too low or too high.
    pub is_complete: bool,
    /// True if the catalogue has pending work, so its next background step should run soon.
    pub has_work: bool,
    /// The number of key names in the catalogue.
    pub names: u64,
    pub disk_bytes: u64,
    /// How often the catalogue's engine has failed or was found damaged since startup.
    pub failures: u64,
}

/// Key counts of one keyspace in one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyspaceCount {
    /// The number of keys that have a value.
    pub keys: u64,
    /// Keys whose values have a TTL; a subset of `keys`.
    pub expiring: u64,
    /// Bytes of the keys and their newest objects, tombstones included.
    pub bytes: u64,
    /// The part of `bytes` that belongs to `keys`.
    pub live_bytes: u64,
    /// True if the counts are estimated from a sample.
    pub is_estimate: bool,
}

impl KeyspaceCount {
    /// The sum of two counts.
    #[must_use]
    pub fn and(self, other: KeyspaceCount) -> KeyspaceCount {
        KeyspaceCount {
            keys: self.keys.saturating_add(other.keys),
            expiring: self.expiring.saturating_add(other.expiring),
            bytes: self.bytes.saturating_add(other.bytes),
            live_bytes: self.live_bytes.saturating_add(other.live_bytes),
            is_estimate: self.is_estimate || other.is_estimate,
        }
    }
}

/// Computes the key counts of each keyspace at time `now`. It adds the memtable's estimated changes (`recent`) to the
/// counts of the stored keys (`samples`).
pub(super) fn count(samples: &mut Samples, recent: &mut RecentChanges, now: u64) -> BTreeMap<Vec<u8>, KeyspaceCount> {
    let stored = samples.keyspaces.iter_mut().map(|(keyspace, sample)| {
        let bytes = [sample.bytes(), sample.sizes.estimate_live(sample.counted_levels(), now)];
        (keyspace, &mut sample.tally, sample.counted_level, bytes)
    });
    let recent = recent.iter_mut().map(|(keyspace, change)| {
        let bytes = [change.bytes, change.live_bytes(now)];
        (keyspace, &mut change.tally, change.level, bytes)
    });
    let mut sums = BTreeMap::<Vec<u8>, (NameSums, [i64; 2], bool)>::new();
    for (keyspace, tally, level, more_bytes) in stored.chain(recent) {
        tally.expire(now);
        let (sum, bytes, is_estimate) = sums.entry(keyspace.clone()).or_default();
        *sum = sum.plus(tally.estimate(level), 1);
        *bytes = [0, 1].map(|index| bytes[index].saturating_add(more_bytes[index]));
        *is_estimate |= 0 < level;
    }
    let count = |(sums, [bytes, live_bytes], is_estimate): (NameSums, [i64; 2], bool)| {
        // Clamp at zero, because the memtable's changes are estimates and can make a sum negative.
        let [lasting, expiring, bytes, live_bytes] =
            [sums.lasting, sums.expiring, bytes, live_bytes].map(|sum| sum.max(0).cast_unsigned());
        KeyspaceCount { keys: lasting + expiring, expiring, bytes, live_bytes, is_estimate }
    };
    sums.into_iter().map(|(keyspace, sums)| (keyspace, count(sums))).collect()
}
