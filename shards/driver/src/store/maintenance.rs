//! Measures a shard's files after each checkpoint and every few seconds.

use rondo_protocol::now::{Instant, Now};
use rondo_storage::ShardSizes;

use crate::limits::{
    BACKLOG_RUNS_PER_KEY, BACKLOG_TROUBLE_AFTER, QUICK_MEASUREMENTS, SIZES_INTERVAL, SIZES_INTERVAL_THROTTLED,
};
use crate::output::{Output, Outputs};

#[derive(Clone, Copy, Debug, Default)]
pub struct MaintenanceReport {
    /// The sizes of the shard's files at the last measurement.
    pub sizes: ShardSizes,
    /// Bytes that the sorted store has written since the start.
    pub store_written_total: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    report: MaintenanceReport,
    /// The number of bytes that the sorted store had written before it was last reopened.
    written_before: u64,
    is_measuring: bool,
    measured_at: Option<Instant>,
    /// When the current compaction backlog began. Reset by any measurement that shows no backlog.
    backlog_since: Option<Instant>,
    /// True if a checkpoint has finished since the last measurement.
    is_stale: bool,
    /// The number of measurements that still follow at the short interval.
    quick_left: u8,
}

impl Maintenance {
    /// Makes the next measurement due at once, because the files have changed.
    pub(crate) fn mark_stale(&mut self) {
        self.is_stale = true;
    }

    /// Shortens the interval of the next measurements, because compaction or a fill changes the files.
    pub(crate) fn expect_rewrite(&mut self) {
        self.quick_left = QUICK_MEASUREMENTS;
    }

    /// Requests a measurement of the shard's file sizes if one is due. They are due more often while writes are
    /// throttled.
    pub(crate) fn measure_if_due(&mut self, now: Instant, is_throttled: bool, out: &mut Outputs) {
        let interval = if is_throttled || 0 < self.quick_left { SIZES_INTERVAL_THROTTLED } else { SIZES_INTERVAL };
        let is_old = |at| self.is_stale || interval <= now - at;
        if !self.is_measuring && self.measured_at.is_none_or(is_old) {
            self.is_measuring = true;
            self.measured_at = Some(now);
            self.is_stale = false;
            self.quick_left = self.quick_left.saturating_sub(1);
            out.push(Output::Measure);
        }
    }

    /// Handles the result of measuring the shard's file sizes. `None` means that the measurement failed.
    pub(crate) fn measured(&mut self, sizes: Option<ShardSizes>) {
        self.is_measuring = false;
        let Some(sizes) = sizes else { return };
        let since = self.backlog_since.or(self.measured_at);
        self.backlog_since = if BACKLOG_RUNS_PER_KEY < sizes.store.runs_per_key { since } else { None };
        let report = &mut self.report;
        // A reopened store restarts its written-bytes counter at zero, so carry the earlier total over.
        if sizes.store.written_bytes_total < report.sizes.store.written_bytes_total {
            self.written_before += report.sizes.store.written_bytes_total;
        }
        report.sizes = sizes;
        report.store_written_total = self.written_before + sizes.store.written_bytes_total;
    }

    /// True if compaction has been backlogged long enough to be reported as a health problem.
    pub(crate) fn has_lasting_backlog(&self, now: Now) -> bool {
        self.backlog_since.is_some_and(|since| BACKLOG_TROUBLE_AFTER <= now.instant - since)
    }

    pub(crate) fn report(&self) -> MaintenanceReport {
        self.report
    }
}
