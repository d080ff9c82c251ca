//! Backpressure on writers: delays log batches, and makes them smaller, while a checkpoint or compaction is behind.
//!
//! A write is acknowledged when its batch is durable, so a delayed batch slows down all writers evenly. The
//! alternative, a full memtable, refuses writes and leaves this replica out of sync.
//!
//! Invariants:
//! 1. No batch waits longer than [`WRITES_WAIT_MAX`]. A lower rate makes the batches smaller instead.
//! 2. A batch takes at least one [`PENDING_BATCHES_MAX`]th of the pending bytes, up to the usual size of a batch. These
//!    records are in the memtable already, so a longer queue would only make their requests time out.

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_storage::{Batch, ShardStore};

use crate::limits::{FREE_MEMTABLE_BATCHES, PENDING_BATCHES_MAX, THROTTLED_BATCH_BYTES_MIN, WRITES_WAIT_MAX};
use crate::phase::ShardPhase;
use crate::store::checkpoint::Checkpoint;

const MIB: f64 = (1 << 20) as f64;
/// Delays add up to this much before a batch waits, because a timer cannot end a shorter wait in time.
const DEBT_FREE: Duration = Duration::from_millis(5);

/// Limits the rate of the log to what compaction can keep up with.
#[derive(Debug, Default)]
pub(crate) struct WriteThrottle {
    /// The least time that logging one MiB must take, as the sorted store last reported it.
    delay_per_mib: Duration,
    paid_until: Instant,
    /// Since when a batch has been delayed, by a checkpoint or by compaction.
    waiting_since: Option<Instant>,
    /// When the last batch became durable.
    written_at: Instant,
    /// The sum of all delays, in microseconds.
    delayed_micros: u64,
}

impl WriteThrottle {
    pub(crate) fn set_delay(&mut self, delay_per_mib: Duration) {
        self.delay_per_mib = delay_per_mib;
    }

    /// True if compaction is behind, and limits the rate of the log.
    pub(crate) fn limits_rate(&self) -> bool {
        !self.delay_per_mib.is_zero()
    }

    /// The time until which the next log batch must wait; `None` if it need not wait.
    #[inline]
    pub(crate) fn batch_waits_until(
        &self,
        now: Instant,
        phase: ShardPhase,
        store: &ShardStore,
        checkpoint: &Checkpoint,
    ) -> Option<Instant> {
        let until = self.written_at + WRITES_WAIT_MAX;
        let for_checkpoint = (now < until && checkpoint.is_outpaced(now, store)).then_some(until);
        for_checkpoint.max(self.wait_until(now)).filter(|_| phase != ShardPhase::Stopping)
    }

    /// Takes the next batch of pending records, unless it must wait.
    #[inline]
    pub(crate) fn take_batch(
        &mut self,
        now: Instant,
        phase: ShardPhase,
        store: &mut ShardStore,
        checkpoint: &Checkpoint,
    ) -> Option<Batch> {
        if !store.has_pending() {
            return None;
        }
        if let Some(until) = self.batch_waits_until(now, phase, store, checkpoint) {
            debug_assert!(until <= now + WRITES_WAIT_MAX, "invariant 1 of the throttle: a batch waits too long");
            self.waiting_since.get_or_insert(now);
            return None;
        }
        if let Some(since) = self.waiting_since.take() {
            self.delayed_micros += (now - since).as_micros() as u64;
        }
        let batch = store.take_batch_of(self.next_batch_bytes(now, phase, store, checkpoint))?;
        self.charge(batch.payload_bytes(), now);
        Some(batch)
    }

    /// Records that a batch has become durable.
    pub(crate) fn written(&mut self, now: Instant) {
        self.written_at = now;
    }

    #[inline]
    pub(crate) fn delayed_micros(&self) -> u64 {
        self.delayed_micros
    }

    fn next_batch_bytes(&self, now: Instant, phase: ShardPhase, store: &ShardStore, checkpoint: &Checkpoint) -> usize {
        if phase == ShardPhase::Stopping {
            return usize::MAX;
        }
        let for_checkpoint = match checkpoint.is_outpaced(now, store) {
            true => (store.memtable_free_bytes() / FREE_MEMTABLE_BATCHES).max(THROTTLED_BATCH_BYTES_MIN),
            false => usize::MAX,
        };
        for_checkpoint.min(self.batch_bytes()).max(store.pending_bytes() / PENDING_BATCHES_MAX)
    }

    fn wait_until(&self, now: Instant) -> Option<Instant> {
        (now + DEBT_FREE < self.paid_until).then(|| now + (self.paid_until - now - DEBT_FREE))
    }

    /// The size of a batch whose delay is within [`WRITES_WAIT_MAX`].
    fn batch_bytes(&self) -> usize {
        (MIB * (WRITES_WAIT_MAX - DEBT_FREE).div_duration_f64(self.delay_per_mib)) as usize
    }

    fn charge(&mut self, bytes: usize, now: Instant) {
        let delay = self.delay_per_mib.mul_f64(bytes as f64 / MIB);
        self.paid_until = (self.paid_until.max(now) + delay).min(now + WRITES_WAIT_MAX + DEBT_FREE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Logs batches of at most `offered` bytes for ten seconds, on a timer of 5 ms and a disk that takes 0.1 ms. Returns
    /// the MiB a second and the longest wait.
    fn log(delay_per_mib: Duration, offered: usize) -> (f64, Duration) {
        let mut throttle = WriteThrottle { delay_per_mib, ..WriteThrottle::default() };
        let (mut now, mut logged, mut longest) = (Instant(0), 0, Duration::ZERO);
        while now < Instant::from_millis(10_000) {
            let bytes = offered.min(throttle.batch_bytes());
            throttle.charge(bytes, now);
            logged += bytes;
            now = now + Duration::from_micros(100);
            if let Some(until) = throttle.wait_until(now) {
                longest = longest.max(until - now);
                now = Instant(until.0.next_multiple_of(5_000_000));
            }
        }
        (logged as f64 / MIB / 10.0, longest)
    }

    #[test]
    fn a_backlog_lowers_the_rate_of_the_log_by_short_waits() {
        for (millis, offered) in [(5, 1 << 20), (40, 1 << 20), (150, 1 << 20), (150, 4096)] {
            let (rate, longest) = log(Duration::from_millis(millis), offered);
            assert!((0.95..1.05).contains(&(rate * millis as f64 / 1000.0)), "{millis} ms a MiB: {rate} MiB a second");
            assert!(longest <= WRITES_WAIT_MAX, "{longest:?}");
        }
    }

    #[test]
    fn without_a_backlog_batches_are_neither_cut_nor_delayed() {
        assert_eq!(log(Duration::ZERO, 1 << 20), (10_000.0, Duration::ZERO));
    }

    #[test]
    fn one_huge_record_causes_no_long_wait() {
        let mut throttle = WriteThrottle { delay_per_mib: Duration::from_millis(150), ..WriteThrottle::default() };
        throttle.charge(8 << 20, Instant(0));
        assert_eq!(throttle.wait_until(Instant(0)), Some(Instant(0) + WRITES_WAIT_MAX));
    }
}
