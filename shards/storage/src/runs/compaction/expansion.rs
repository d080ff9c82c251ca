//! Decides whether a merge decompresses the records of keyspaces whose compression is off.
//!
//! Decompression grows the data, and all replicas of a keyspace do it at the same time. It therefore happens only while
//! the disk keeps its [reserve](DiskSpace::growth_reserve). Below that, a merge whose only purpose is to decompress
//! waits. All other merges copy the records compressed: pausing them too would let runs pile up, and would keep deletes
//! from freeing space.

use super::choice::{Merge, Reason};
use super::room::{Fit, fit_growth};
use super::{may_punch, output_bytes};
use crate::disk::DiskSpace;
use crate::runs::RunDisk;
use crate::runs::compression::CompressionSettings;
use crate::runs::run_set::RunSet;
use crate::runs::state::StoreState;
use core::sync::atomic::Ordering;

impl<D: RunDisk> StoreState<D> {
    /// Returns how much of the merge's output fits with its records decompressed. `None` if nothing fits, or if there
    /// is nothing to decompress.
    pub(super) fn fit_expanded(
        &self,
        run_set: &RunSet<D>,
        merge: &Merge,
        settings: &CompressionSettings,
        space: Option<DiskSpace>,
    ) -> Option<Fit> {
        let expansion = run_set.within(merge.area).map(|part| part.expansion(settings)).fold(1.0, f64::max);
        if expansion <= 1.0 || self.is_full() {
            return None;
        }
        let bytes = (expansion * output_bytes(run_set, merge) as f64) as u64;
        match fit_growth(bytes, space, self.free_min_bytes.load(Ordering::Relaxed), &self.limits) {
            Fit::Piece(_) if !may_punch(run_set, merge) => None,
            Fit::None => None,
            fit @ (Fit::Whole | Fit::Piece(_)) => Some(fit),
        }
    }

    /// True if the free space has fallen below the reserve. The other shards on the disk use it up too.
    pub(super) fn is_below_reserve(&self) -> bool {
        let free_min_bytes = self.free_min_bytes.load(Ordering::Relaxed);
        self.disk.space().is_some_and(|space| space.free_bytes < space.growth_reserve(free_min_bytes))
    }

    /// Records whether decompression is paused: some of the `due` merges wait for it, and none of them fits.
    pub(super) fn note_pause(
        &self,
        run_set: &RunSet<D>,
        due: &[Merge],
        settings: &CompressionSettings,
        space: Option<DiskSpace>,
    ) {
        // A full disk has no such merges, and a trouble of its own.
        if self.is_full() {
            return;
        }
        let Some(known) = space else { return };
        let mut waiting = due.iter().filter(|merge| only_expands(run_set, merge, settings)).peekable();
        let is_paused = waiting.peek().is_some()
            && waiting.all(|merge| self.fit_expanded(run_set, merge, settings, space).is_none());
        match (self.is_expansion_paused.swap(is_paused, Ordering::Relaxed), is_paused) {
            (false, true) => tracing::warn!(
                free_bytes = known.free_bytes,
                reserve_bytes = known.growth_reserve(self.free_min_bytes.load(Ordering::Relaxed)),
                "decompression of stored values is paused, because it would leave too little disk space for puts"
            ),
            (true, false) => tracing::info!("the pause in the decompression of stored values has ended"),
            (false, false) | (true, true) => {}
        }
    }
}

/// True if the only purpose of the merge is to decompress records.
pub(super) fn only_expands<D: RunDisk>(run_set: &RunSet<D>, merge: &Merge, settings: &CompressionSettings) -> bool {
    merge.reason == Reason::Compression && !run_set.within(merge.area).any(|part| part.awaits_compression(settings))
}
