//! The use of a member's cores and disk over the last day, and when its disk will be full at that pace.

use std::collections::VecDeque;

use rondo_common::admin_api::cluster::MemberTrend;
use rondo_common::admin_api::insight::{Unanswered, rounded, share};
use rondo_shards::{Node, ShardPast};

use super::load::{disk_use, running_shares};
use super::questions::Answers;
use super::{Insight, locked};
use crate::calls::Question;
use crate::limits::{FORECAST_MAX, FORECAST_SAMPLES_MIN, TREND_INTERVAL, TREND_SAMPLES_MAX};

/// One sample for each [`TREND_INTERVAL`], oldest first.
#[derive(Debug, Default)]
pub(super) struct Trend(VecDeque<TrendSample>);

#[derive(Clone, Copy, Debug)]
struct TrendSample {
    busiest_core: f64,
    free_bytes: u64,
}

pub(crate) fn of_all(insight: &Insight, node: &Node) -> (Vec<MemberTrend>, Vec<Unanswered>) {
    let Answers { of, unanswered } = insight.ask_all::<MemberTrend>(node, &Question::Trend);
    (of.into_iter().map(|(_, trend)| trend).collect(), unanswered)
}

pub(super) fn sample(insight: &Insight, node: &Node) {
    let Some(sample) = latest(node) else { return };
    let samples = &mut locked(&insight.trend).0;
    if samples.len() == TREND_SAMPLES_MAX {
        samples.pop_front();
    }
    samples.push_back(sample);
}

fn latest(node: &Node) -> Option<TrendSample> {
    let shards: Vec<ShardPast> = node.past(TREND_INTERVAL).into_iter().collect::<Option<_>>()?;
    let busiest_core = running_shares(&shards).into_iter().fold(0.0, f64::max);
    Some(TrendSample { busiest_core, free_bytes: disk_use(&node.status()).1 })
}

pub(super) fn of_node(insight: &Insight, node: &Node) -> Option<MemberTrend> {
    let (latest, status) = (latest(node)?, node.status());
    let ((used, free), trend) = (disk_use(&status), locked(&insight.trend));
    Some(MemberTrend {
        observed_seconds: status.uptime.as_secs().min(TREND_SAMPLES_MAX as u64 * TREND_INTERVAL.as_secs()),
        core_share: rounded(trend.peak_with(latest)),
        disk_share: share(used as f64, (used + free) as f64),
        disk_full_in_seconds: trend.disk_full_in_seconds(),
        name: status.name,
    })
}

impl Trend {
    /// The load of the busiest core, in all but the busiest twentieth of the samples.
    fn peak_with(&self, latest: TrendSample) -> f64 {
        let mut loads: Vec<f64> = self.0.iter().chain([&latest]).map(|sample| sample.busiest_core).collect();
        loads.sort_by(|one, other| other.total_cmp(one));
        loads[loads.len() / 20]
    }

    /// Extends the least-squares line through the free space. The line evens out the ups and downs of compaction.
    pub(super) fn disk_full_in_seconds(&self) -> Option<u64> {
        let last = self.0.back().filter(|_| FORECAST_SAMPLES_MIN <= self.0.len())?;
        let middle = (self.0.len() - 1) as f64 / 2.0;
        let points =
            || self.0.iter().enumerate().map(|(index, sample)| (index as f64 - middle, sample.free_bytes as f64));
        let slope = points().map(|(x, free)| x * free).sum::<f64>() / points().map(|(x, _)| x * x).sum::<f64>();
        let seconds = last.free_bytes as f64 / -slope * TREND_INTERVAL.as_secs_f64();
        (slope < 0.0 && seconds <= FORECAST_MAX.as_secs_f64()).then(|| seconds.round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trend(minutes: u64, sample: impl Fn(u64) -> (f64, u64)) -> Trend {
        Trend(
            (0..minutes)
                .map(sample)
                .map(|(busiest_core, free_bytes)| TrendSample { busiest_core, free_bytes })
                .collect(),
        )
    }

    #[test]
    fn the_forecast_follows_the_growth_and_not_the_teeth_of_compaction() {
        let teeth = |minute| minute % 10 * (100 << 20);
        let filling = trend(600, |minute| (0.0, (1000 << 30) - (minute << 30) - teeth(minute)));
        assert_eq!(filling.disk_full_in_seconds().map(|seconds| seconds / 600), Some(40), "400 GiB at 1 GiB a minute");
        assert_eq!(trend(600, |minute| (0.0, (1000 << 30) - teeth(minute))).disk_full_in_seconds(), None);
        assert_eq!(trend(5, |minute| (0.0, (10 - minute) << 30)).disk_full_in_seconds(), None, "observed too briefly");
    }

    #[test]
    fn the_peak_is_that_of_the_busy_hours_and_not_of_one_minute() {
        let night = TrendSample { busiest_core: 0.05, free_bytes: 0 };
        let day = trend(1440, |minute| {
            (
                if minute == 7 {
                    1.0
                } else if minute < 240 {
                    0.8
                } else {
                    0.1
                },
                0,
            )
        });
        assert_eq!(day.peak_with(night), 0.8);
        assert_eq!(Trend::default().peak_with(night), 0.05);
    }
}
