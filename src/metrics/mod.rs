//! The metrics of a node for Prometheus, and their documentation.
//!
//! A scrape reads the latest reports of the shards on the thread of the admin port. Shards never wait for a scrape.

mod catalogue;
mod family;
mod page;
mod process;
mod readings;
mod shard_sums;

use std::time::{SystemTime, UNIX_EPOCH};

use rondo_common::admin_api::standby::SiteReport;
use rondo_shards::NodeStatus;

use crate::api::RestTotals;
use crate::jobs::Totals;
use catalogue::AREAS;
pub(crate) use family::{Format, ShardSeries};
pub use page::page;
use process::Process;
pub(crate) use process::{ShardThread, shard_threads};
pub(crate) use readings::refusal_word;

/// The input data for one Prometheus scrape.
pub(crate) struct Scrape<'a> {
    status: NodeStatus,
    site: SiteReport,
    process: Process,
    jobs: &'a Totals,
    rest: &'a RestTotals,
    /// The number of connections evicted from the admin port.
    evicted: u64,
    /// When the process started, in seconds since 1970.
    started_at: f64,
}

impl<'a> Scrape<'a> {
    /// Reads the process statistics, and combines them with the node's status.
    pub(crate) fn new(
        (status, site): (NodeStatus, SiteReport),
        jobs: &'a Totals,
        rest: &'a RestTotals,
        evicted: u64,
        started: SystemTime,
    ) -> Scrape<'a> {
        let started_at = started.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        Scrape { status, site, process: Process::look(), jobs, rest, evicted, started_at }
    }

    pub(crate) fn render(&self, format: Format, series: ShardSeries) -> String {
        let mut text = String::new();
        AREAS
            .iter()
            .flat_map(|(_, families)| *families)
            .for_each(|family| family.write(self, (format, series), &mut text));
        if format == Format::OpenMetrics {
            text.push_str("# EOF\n");
        }
        text
    }
}
