//! Measures a shard's files after each checkpoint and every few seconds.

use rondo_protocol::now::{Instant, Now};
use rondo_storage::ShardSizes;

use crate::limits::{BACKLOG_RUNS_PER_KEY, BACKLOG_TROUBLE_AFTER, SIZES_INTERVAL, SIZES_INTERVAL_THROTTLED};
use crate::output::{Output, Outputs};
use crate::shard::{Shard, ShardPhase};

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
    pub(crate) is_stale: bool,
}

impl Shard {
    /// Requests a measurement of the shard's file sizes if one is due. Called on every tick.
    pub(crate) fn maintain(&mut self, now: Now, out: &mut Outputs) {
        let maintenance = &mut self.maintenance;
        let interval = if self.throttle.delay_per_mib.is_zero() { SIZES_INTERVAL } else { SIZES_INTERVAL_THROTTLED };
        let is_old = |at| maintenance.is_stale || interval <= now.instant - at;
        let is_time = !maintenance.is_measuring && maintenance.measured_at.is_none_or(is_old);
        if is_time && self.phase == ShardPhase::Serving && self.cold_reads.trouble.is_none() {
            maintenance.is_measuring = true;
            maintenance.measured_at = Some(now.instant);
            maintenance.is_stale = false;
            out.push(Output::Measure);
        }
    }

    /// Handles the result of measuring the shard's file sizes. `None` means that the measurement failed.
    pub fn measured(&mut self, sizes: Option<ShardSizes>) {
        let maintenance = &mut self.maintenance;
        maintenance.is_measuring = false;
        let Some(sizes) = sizes else { return };
        self.throttle.delay_per_mib = sizes.store.write_delay_per_mib;
        let since = maintenance.backlog_since.or(maintenance.measured_at);
        maintenance.backlog_since = since.filter(|_| BACKLOG_RUNS_PER_KEY < sizes.store.runs_per_key);
        let report = &mut maintenance.report;
        // A reopened store restarts its written-bytes counter at zero, so carry the earlier total over.
        if sizes.store.written_bytes_total < report.sizes.store.written_bytes_total {
            maintenance.written_before += report.sizes.store.written_bytes_total;
        }
        report.sizes = sizes;
        report.store_written_total = maintenance.written_before + sizes.store.written_bytes_total;
    }

    /// True if compaction has been backlogged long enough to be reported as a health problem.
    pub(crate) fn has_lasting_backlog(&self, now: Now) -> bool {
        self.maintenance.backlog_since.is_some_and(|since| BACKLOG_TROUBLE_AFTER <= now.instant - since)
    }

    pub fn maintenance_report(&self) -> MaintenanceReport {
        self.maintenance.report
    }
}
