//! A histogram of how many bytes of a run can be purged at which time. It lets compaction notice many expired values
//! even if the run also holds a few long-lived ones.

/// The maximum number of buckets in a histogram of purge times. Each bucket holds about the same number of bytes, so at
/// most 1/64 of the purgeable bytes is noticed late.
pub(in crate::runs) const BUCKETS_MAX: usize = 64;

/// A bucket of a cumulative histogram. It holds the number and total size of all objects whose purge time is at or
/// before `at`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::runs) struct Bucket {
    pub(in crate::runs) at: u64,
    pub(in crate::runs) objects: u64,
    pub(in crate::runs) bytes: u64,
}

/// Cumulative histogram of purge times, with ascending buckets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Expiry(pub(in crate::runs) Vec<Bucket>);

impl Expiry {
    /// Builds the histogram from the purge time and size of each record that has a purge time.
    pub(in crate::runs) fn of(mut records: Vec<(u64, u32)>) -> Expiry {
        records.sort_unstable();
        let total: u64 = records.iter().map(|(_, bytes)| u64::from(*bytes)).sum();
        let (mut buckets, mut sum) = (Vec::new(), Bucket::default());
        for (at, bytes) in records {
            sum = Bucket { at, objects: sum.objects + 1, bytes: sum.bytes + u64::from(bytes) };
            if (buckets.len() as u64 + 1) * total <= sum.bytes * BUCKETS_MAX as u64 {
                buckets.push(sum);
            }
        }
        Expiry(buckets)
    }

    /// Returns the number and size of the expired or deleted objects that can be purged by the time `horizon`. Both are
    /// lower bounds.
    pub(in crate::runs) fn due(&self, horizon: u64) -> Bucket {
        self.0.iter().take_while(|bucket| bucket.at <= horizon).last().copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_long_lived_values_do_not_hide_the_expired_ones() {
        let expiry = Expiry::of((0..50_000).map(|n| (100 + n % 3, 1000)).chain([(1 << 50, 1000); 350]).collect());
        assert!(expiry.0.len() <= BUCKETS_MAX);
        assert_eq!(expiry.due(99), Bucket::default());
        assert!((49_000..=50_000).contains(&expiry.due(102).objects), "{:?}", expiry.due(102));
        assert_eq!(expiry.due(1 << 50).bytes, 50_350_000);
    }
}
