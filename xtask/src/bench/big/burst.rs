//! The device reads of a quorum get right after a load, while the repair cursors are still behind it.

use std::time::{Duration, Instant};

use super::Setup;
use super::loaded::{CALM_RATE, Loaded};
use crate::bench::harness::table::{Goal, Row};
use crate::bench::report::Report;

const WATCHED_FOR: Duration = Duration::from_secs(40);
/// From this time after the load on, a get should take one read.
const GOAL_FROM: Duration = Duration::from_secs(10);

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let loaded = Loaded::unsettled(setup, &setup.harness.programs.rondo, (setup.pair_keys, true), false)?;
    let loaded_at = Instant::now();
    while loaded_at.elapsed() < WATCHED_FOR {
        let (after, cost) = (loaded_at.elapsed(), loaded.cost(setup, 1.0, Some(CALM_RATE))?);
        let (seconds, p99) = (after.as_secs(), cost.get_p99_millis);
        let what = format!("device reads of a quorum get, {seconds} s after a load (P99 {p99:.1} ms)");
        let row = Row::new(what, cost.device_reads, "");
        report.add_row(if after < GOAL_FROM { row } else { row.with_goal(Goal::AtMost(1.15)) });
    }
    loaded.generator.expect_all_keys()
}
