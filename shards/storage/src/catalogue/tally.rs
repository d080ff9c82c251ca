//! Key totals of one keyspace. They are kept per rank (the number of trailing zeros of a key's token), so that
//! the totals for any sampling level are available without a scan.

use super::names::KeyName;
use super::sampling::rank_of;
use crate::limits::CATALOGUE_NAME_BYTES;
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct NameSums {
    /// The number of stored keys, including deleted and expired ones.
    pub(super) names: i64,
    /// The space that the key names take in the catalogue, in bytes.
    pub(super) space: i64,
    /// Keys with a value that does not expire.
    pub(super) lasting: i64,
    /// Keys whose values have a TTL and have not expired yet.
    pub(super) expiring: i64,
}

impl NameSums {
    /// Adds `other`, multiplied by `times`.
    pub(super) fn plus(self, other: NameSums, times: i64) -> NameSums {
        let sum = |of: fn(NameSums) -> i64| of(self).saturating_add(of(other).saturating_mul(times));
        NameSums {
            names: sum(|sums| sums.names),
            space: sum(|sums| sums.space),
            lasting: sum(|sums| sums.lasting),
            expiring: sum(|sums| sums.expiring),
        }
    }
}

/// The key totals of one keyspace, grouped by rank (the number of trailing zeros of a key's token). Totals can
/// be negative, because a tally can also describe a difference.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    ranks: Vec<NameSums>,
    /// The number of keys that expire after `now`, grouped by `(expiry time, rank)`. A key's rank is the number of
    /// trailing zeros of its token, and determines which samples include it.
    expiries: BTreeMap<(u64, u8), i64>,
    now: u64,
}

impl Tally {
    /// Adds a key to the totals if `times` is 1, or subtracts it if `times` is -1.
    pub(super) fn count(&mut self, name: &KeyName, times: i64) {
        let (rank, length) = (rank_of(name.token), name.routed.len() as i64);
        let is_expiring = self.now < name.purge_at;
        let sums = NameSums {
            names: 1,
            space: CATALOGUE_NAME_BYTES as i64 + length,
            lasting: (name.purge_at == 0).into(),
            expiring: is_expiring.into(),
        };
        let index = usize::from(rank);
        self.ranks.resize(self.ranks.len().max(index + 1), NameSums::default());
        self.ranks[index] = self.ranks[index].plus(sums, times);
        if is_expiring {
            let keys = self.expiries.entry((name.purge_at, rank)).or_default();
            *keys += times;
            if *keys == 0 {
                self.expiries.remove(&(name.purge_at, rank));
            }
        }
    }

    /// Advances the time to `now`, and removes the keys that have expired by then from the `expiring` counts.
    pub(super) fn expire(&mut self, now: u64) {
        self.now = self.now.max(now);
        while let Some(next) = self.expiries.first_entry().filter(|next| next.key().0 <= self.now) {
            let ((_, rank), keys) = next.remove_entry();
            self.ranks[usize::from(rank)].expiring -= keys;
        }
    }

    /// Returns the totals over the keys in the sample of `level`, that is, the keys whose tokens have at least `level`
    /// trailing zeros.
    pub(super) fn sample(&self, level: u8) -> NameSums {
        self.ranks.iter().skip(level.into()).fold(NameSums::default(), |all, rank| all.plus(*rank, 1))
    }

    /// Estimates the totals of the whole keyspace by scaling up the sample of `level`.
    pub(super) fn estimate(&self, level: u8) -> NameSums {
        NameSums::default().plus(self.sample(level), 1 << level)
    }
}
