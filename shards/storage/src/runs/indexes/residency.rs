//! Decides which Bloom filters and sparse indexes stay in memory when not all of them fit.
//!
//! The store drops the following in this order, for one run at a time:
//! 1. The filters of the oldest runs. Only a get of an absent key then costs an extra read.
//! 2. Every second sparse index entry, up to [`THINNING_MAX`] times. Each get then reads more bytes.
//! 3. The other filters, oldest first. Each dropped filter adds a read to gets of older keys, until compaction merges
//!    the run with the oldest one.
//! 4. The rest of the sparse indexes. The store thread then searches the full key indexes on disk.

use super::fences::FENCE_BYTES;

/// The maximum number of times that a run's fences are halved to save memory. At this limit a get reads about 64 KiB.
const THINNING_MAX: u8 = 4;

/// The memory, in bytes, that a run needs to load its whole filter and all of its fences.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::runs) struct IndexNeed {
    pub(in crate::runs) filter: usize,
    pub(in crate::runs) fences: usize,
    /// True if no older run covers this run's token range.
    pub(in crate::runs) is_oldest: bool,
}

/// Describes which of a run's indexes (filter and fences) are kept in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::runs) struct Residency {
    pub(in crate::runs) has_filter: bool,
    /// How many times the sparse index is halved to save memory. `None` means that it is not kept in memory at all.
    pub(in crate::runs) thinning: Option<u8>,
}

impl Residency {
    fn bytes(self, need: &IndexNeed) -> usize {
        usize::from(self.has_filter) * need.filter
            + self.thinning.map_or(0, |times| need.fences.div_ceil(FENCE_BYTES << times) * FENCE_BYTES)
    }
}

/// Decides which Bloom filters and sparse indexes stay in memory, within `bytes_max` bytes. `needs` has one element per
/// run, oldest first.
pub(in crate::runs) fn fit(needs: &[IndexNeed], bytes_max: usize) -> Vec<Residency> {
    let mut plan = vec![Residency { has_filter: true, thinning: Some(0) }; needs.len()];
    let mut bytes: usize = needs.iter().map(|need| need.filter + need.fences).sum();
    let mut reduce = |change: &dyn Fn(&mut Residency, &IndexNeed)| {
        for (residency, need) in plan.iter_mut().zip(needs) {
            if bytes <= bytes_max {
                return;
            }
            bytes -= residency.bytes(need);
            change(residency, need);
            bytes += residency.bytes(need);
        }
    };
    reduce(&|residency, need| residency.has_filter = !need.is_oldest);
    (1..=THINNING_MAX).for_each(|times| reduce(&|residency, _| residency.thinning = Some(times)));
    reduce(&|residency, _| residency.has_filter = false);
    reduce(&|residency, _| residency.thinning = None);
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_memory_costs_one_step_after_the_other_and_is_never_exceeded() {
        let needs = [(1000, true), (100, false), (10, false)].map(|(size, is_oldest)| IndexNeed {
            filter: 16 * size,
            fences: 16 * size,
            is_oldest,
        });
        let plan = |bytes| fit(&needs, bytes).iter().map(|run| (run.has_filter, run.thinning)).collect::<Vec<_>>();
        assert_eq!(plan(35_520), [(true, Some(0)); 3]);
        assert_eq!(plan(35_519), [(false, Some(0)), (true, Some(0)), (true, Some(0))]);
        assert_eq!(plan(12_000), [(false, Some(1)), (true, Some(0)), (true, Some(0))]);
        assert_eq!(plan(2000), [(false, Some(4)), (false, Some(4)), (true, Some(4))]);
        for bytes_max in (0..36_000).step_by(97) {
            let bytes: usize = fit(&needs, bytes_max).iter().zip(&needs).map(|(run, need)| run.bytes(need)).sum();
            assert!(bytes <= bytes_max && (bytes_max < 2000 || bytes_max / 3 < bytes), "{bytes} of {bytes_max}");
        }
    }
}
