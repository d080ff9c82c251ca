//! The runs of a snapshot, with a flat table of their Bloom filters.
//!
//! A lookup in a large store tests about 30 filters. From a run to the blocks of its filter there are five dependent
//! pointers, and each misses the CPU cache. The table resolves them once for each snapshot.

use super::RunView;
use super::block::{ArchivedBlock, Hash};
use super::run_filter::SLICES;
use crate::record::Lsn;
use self_cell::self_cell;

/// The Bloom filter of one run in one slice of the ring.
pub(super) struct SliceFilter<'a> {
    /// `None` if every key matches.
    blocks: Option<&'a [ArchivedBlock]>,
    /// A copy of [`RunView::upto`].
    pub(super) upto: Lsn,
}

/// Ordered by slice, and then by run.
type SliceFilters<'a> = Vec<SliceFilter<'a>>;

self_cell!(
    pub(super) struct RunTable {
        owner: Box<[RunView]>,
        #[covariant]
        dependent: SliceFilters,
    }
);

impl RunTable {
    pub(super) fn of(runs: Box<[RunView]>) -> RunTable {
        RunTable::new(runs, |runs| {
            let mut filters = Vec::with_capacity(SLICES * runs.len());
            for slice in 0..SLICES {
                filters.extend(runs.iter().map(|run| SliceFilter { blocks: run.filter.blocks(slice), upto: run.upto }));
            }
            filters
        })
    }

    pub(super) fn runs(&self) -> &[RunView] {
        self.borrow_owner()
    }

    /// The filter of each run in `slice`.
    pub(super) fn filters(&self, slice: usize) -> &[SliceFilter<'_>] {
        let runs = self.runs().len();
        &self.borrow_dependent()[slice * runs..][..runs]
    }
}

impl SliceFilter<'_> {
    /// True if the run may have the key; false if it definitely does not.
    pub(super) fn may_have(&self, hash: &Hash) -> bool {
        self.blocks.is_none_or(|blocks| hash.may_be_in(blocks))
    }

    pub(super) fn prefetch(&self, hash: &Hash) {
        self.blocks.into_iter().for_each(|blocks| hash.prefetch(blocks));
    }
}
