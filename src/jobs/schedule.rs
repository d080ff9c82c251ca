//! Starts a throttled scrub whenever the configured interval has passed.
//!
//! A file in the data directory stores the time of the last scrub, so that frequent restarts do not postpone the next
//! one forever. If the file is missing or invalid, the interval counts from the start of the process. A scrub that a
//! restart interrupts is still due, and continues where it has stopped.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rondo_common::admin_api::jobs::ScrubParams;
use rondo_common::clock::unix_millis;
use rondo_common::config::ScrubSchedule;
use rondo_shards::IntervalTimer;

use super::{JobKind, Jobs, NotBegun};
use crate::limits::SCRUB_LOOK_INTERVAL;

/// The name of the file, in the data directory, that stores the time of the last scrub.
const LAST: &str = "last-scrub";

/// Starts a timer that begins a scrub whenever one is due. It runs until the process exits.
pub(crate) fn start(
    jobs: Arc<Jobs>,
    data: PathBuf,
    schedule: impl Fn() -> ScrubSchedule + Send + 'static,
) -> io::Result<()> {
    let mut since = read(&data).unwrap_or(unix_millis() / 1000);
    let mut noted = 0;
    let look = move || {
        let schedule = schedule();
        if schedule.interval.is_zero() {
            return ControlFlow::Continue(());
        }
        let (last, now) = (jobs.totals().scrub_ended_at.load(Ordering::Relaxed), unix_millis() / 1000);
        since = read(&data).unwrap_or(since);
        let next = counts_from(since, (last != noted).then_some(last), now);
        if next != since {
            note(&data, next);
        }
        (since, noted) = (next, last);
        if is_due(now, since, schedule.interval) {
            begin(&jobs, schedule);
        }
        ControlFlow::Continue(())
    };
    IntervalTimer::start("scrub-schedule", SCRUB_LOOK_INTERVAL, look).map(IntervalTimer::detach)
}

fn begin(jobs: &Jobs, schedule: ScrubSchedule) {
    match jobs.scheduled_scrub(ScrubParams { share_percent: Some(schedule.share_percent), resume: true }) {
        Ok(id) => tracing::info!(job = id, share_percent = schedule.share_percent, "scheduled scrub started"),
        // A scrub is already running, or the node is not serving; try again at the next check.
        Err(NotBegun::Running { kind: JobKind::Scrub, .. } | NotBegun::NotServing) => {}
        Err(error) => tracing::warn!(?error, "the scheduled scrub could not start"),
    }
}

/// Returns the time from which the interval counts: the end of a scrub that has just `ended`, or else `since`. A time in
/// the future comes from a wrong clock, and is replaced by `now`.
fn counts_from(since: u64, ended: Option<u64>, now: u64) -> u64 {
    ended.unwrap_or(since).min(now)
}

/// True if a scrub is due. A clock that was set back does not trigger one.
fn is_due(now: u64, last: u64, interval: Duration) -> bool {
    !interval.is_zero() && interval.as_secs() <= now.saturating_sub(last)
}

fn read(data: &Path) -> Option<u64> {
    std::fs::read_to_string(data.join(LAST)).ok()?.trim().parse().ok()
}

fn note(data: &Path, last: u64) {
    if let Err(error) = std::fs::write(data.join(LAST), format!("{last}\n")) {
        tracing::warn!(%error, "cannot record the time of the last scrub; a restart will delay the next one");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scrub_is_due_when_its_interval_has_passed_and_never_without_one() {
        let hour = Duration::from_secs(3600);
        assert!(!is_due(10_000, 9_000, hour));
        assert!(is_due(12_600, 9_000, hour));
        assert!(!is_due(5_000, 9_000, hour), "the clock was set back");
        assert!(!is_due(1_000_000, 0, Duration::ZERO));
    }

    #[test]
    fn a_scrub_with_the_clock_ahead_does_not_postpone_the_next_one() {
        assert_eq!([counts_from(5, None, 9), counts_from(5, Some(8), 9), counts_from(9000, None, 9)], [5, 8, 9]);
    }

    #[test]
    fn what_was_noted_is_read_and_nonsense_is_not() {
        let data = tempfile::tempdir().expect("a temporary directory");
        assert_eq!(read(data.path()), None);
        note(data.path(), 77);
        assert_eq!(read(data.path()), Some(77));
        std::fs::write(data.path().join(LAST), "yesterday").expect("writable");
        assert_eq!(read(data.path()), None);
    }
}
