//! The figures of one workload, and their table.

use serde::Serialize;

use super::load::Second;
use crate::bench::harness::table::{Column, grouped, line, table};

/// The cluster is normal again at the first of this many normal seconds in a row.
pub const NORMAL_SECONDS: usize = 3;

/// The figures at 0.8, 2 and 5 times the capacity. One that has no samples is NaN.
#[derive(Debug, Serialize)]
pub struct OverloadRow {
    pub workload: String,
    /// Requests a second.
    pub capacity: f64,
    /// Relative to the capacity.
    pub goodput_at_2: f64,
    pub goodput_at_5: f64,
    pub usual_p99_millis: f64,
    pub p99_millis_at_2: f64,
    pub unknown_writes_percent_at_2: f64,
    /// `None` if the cluster was not normal again within the last phase.
    pub seconds_until_normal: Option<usize>,
    /// As the nodes count them. A client may have repeated these requests with success.
    pub usual_refusals: u64,
    /// As the clients count them.
    pub usual_failures: u64,
    pub status_said_overloaded: bool,
}

/// The time until the clients at `rate` see normal seconds: nine tenths of the rate succeed, at most 1 % fail, and the
/// P99 is at most three times the usual one.
pub fn seconds_until_normal(seconds: &[Second], rate: f64, usual_p99_millis: f64) -> Option<usize> {
    let is_normal = |second: &Second| {
        0.9 * rate <= second.done as f64
            && 100 * second.failed <= second.done + second.failed
            && second.p99_millis <= 3.0 * usual_p99_millis
    };
    seconds.windows(NORMAL_SECONDS).position(|window| window.iter().all(is_normal))
}

pub fn markdown(rows: &[OverloadRow]) -> String {
    let figures = [
        "capacity, /s",
        "goodput at 2",
        "goodput at 5",
        "P99 at 0.8, ms",
        "P99 at 2, ms",
        "ratio",
        "unknown writes at 2, %",
        "normal after, s",
        "refused at 0.8",
        "failed at 0.8",
        "status says `overloaded`",
    ];
    table([Column::Left("workload")].into_iter().chain(figures.map(Column::Right)), rows.iter().map(OverloadRow::line))
}

impl OverloadRow {
    fn line(&self) -> String {
        let figure =
            |value: f64, digits: usize| if value.is_nan() { "-".to_owned() } else { format!("{value:.digits$}") };
        line([
            self.workload.clone(),
            grouped(self.capacity as i64),
            figure(self.goodput_at_2, 2),
            figure(self.goodput_at_5, 2),
            figure(self.usual_p99_millis, 0),
            figure(self.p99_millis_at_2, 0),
            figure(self.p99_millis_at_2 / self.usual_p99_millis, 1),
            figure(self.unknown_writes_percent_at_2, 1),
            self.seconds_until_normal
                .map_or_else(|| "**not within the run**".to_owned(), |seconds| seconds.to_string()),
            grouped(self.usual_refusals as i64),
            grouped(self.usual_failures as i64),
            if self.status_said_overloaded { "yes" } else { "no" }.to_owned(),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_normal_after_its_last_silent_failing_or_slow_second() {
        let normal = Second { done: 100, failed: 1, p99_millis: 30.0 };
        for bad in [Second::default(), Second { failed: 2, ..normal }, Second { p99_millis: 31.0, ..normal }] {
            assert_eq!(seconds_until_normal(&[normal, bad, normal, normal, normal], 100.0, 10.0), Some(2));
            assert_eq!(seconds_until_normal(&[normal, normal, bad, normal, normal], 100.0, 10.0), None);
        }
    }
}
