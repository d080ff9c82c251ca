//! Advances the cursors as soon as a burst of writes has ended.
//!
//! A quorum get reads a second disk for each key that is newer than its cursor. After a load that is most keys, and the
//! round would take a minute to pass them. Pulling early reads no more names, since each pull reads only the new ones.

use super::{NextPull, RepairScheduler, Urgency};
use crate::limits::{BURST_LOOK_INTERVAL, BURST_RECORDS_MIN, BURST_TIMES_RATE, CURSOR_INTERVAL};
use crate::now::Instant;
use crate::ticket::Lsn;

/// Follows the rate of the shard's own log, which has about the same writes as those of the other replicas.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BurstMeter {
    looked: Option<(Instant, Lsn)>,
    /// The estimated records that the round has not passed yet.
    backlog: f64,
}

impl BurstMeter {
    /// Returns true once when the backlog is far more than the current rate would leave.
    fn has_ended(&mut self, appended: Lsn, now: Instant) -> bool {
        let (since, before) = *self.looked.get_or_insert((now, appended));
        if now < since + BURST_LOOK_INTERVAL {
            return false;
        }
        self.looked = Some((now, appended));
        let (records, rounds) = ((appended.0 - before.0) as f64, (now - since).div_duration_f64(CURSOR_INTERVAL));
        self.backlog = self.backlog * (1.0 - rounds).max(0.0) + records;
        let has_ended = BURST_RECORDS_MIN.max(BURST_TIMES_RATE * records / rounds.min(1.0)) <= self.backlog;
        if has_ended {
            self.backlog = 0.0;
        }
        has_ended
    }

    /// When to look again. A shard without a backlog does not wake up for that.
    pub(super) fn next_at(&self) -> Option<Instant> {
        if self.backlog < BURST_RECORDS_MIN {
            return None;
        }
        self.looked.map(|(at, _)| at + BURST_LOOK_INTERVAL)
    }
}

impl RepairScheduler {
    /// Queues a periodic pull of each pair with a cursor, if a burst has ended. `appended` is the end of the log.
    pub(crate) fn pull_after_burst(&mut self, appended: Lsn, now: Instant) {
        if !self.bursts.has_ended(appended, now) {
            return;
        }
        for place in 0..self.pairs.len() {
            let pair = &self.pairs[place];
            if pair.proof.is_some() && pair.next == NextPull::Unplanned {
                self.want(place, Urgency::Round, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    /// The seconds at whose end a burst is reported, in phases of so many seconds and records a second.
    fn ends(phases: &[(usize, u64)]) -> Vec<u64> {
        let (mut meter, mut appended) = (BurstMeter::default(), 0);
        let rates = phases.iter().flat_map(|&(seconds, rate)| core::iter::repeat_n(rate, seconds));
        let has_ended = |&(second, rate): &(u64, u64)| {
            appended += rate;
            meter.has_ended(Lsn(appended), Instant(0) + Duration::from_secs(second))
        };
        (1..).zip(rates).filter(has_ended).map(|(second, _)| second).collect()
    }

    #[test]
    fn a_load_is_reported_once_at_its_end_also_beside_other_writes() {
        assert_eq!(ends(&[(30, 20_000), (200, 0)]), [31]);
        assert_eq!(ends(&[(30, 20_000), (200, 500)]), [31]);
    }

    #[test]
    fn a_steady_rate_a_slower_one_and_a_small_burst_are_left_to_the_round() {
        assert_eq!(ends(&[(300, 20_000), (300, 10_000)]), [0; 0]);
        assert_eq!(ends(&[(3, 10_000), (200, 0)]), [0; 0]);
    }
}
