//! Decides when the dictionary of a keyspace is trained again.
//!
//! The first training after a start is due at once, so the schedule needs no state on disk. The intervals then grow,
//! because early values are the least typical ones. A change of the compression ratio shortens the current interval.

use super::CompressedBytes;
use crate::limits::{CHANGED_INTERVAL_PART, CHANGED_RATIO_FACTOR, DictionaryLimits, TRAINING_INTERVAL_GROWTH};

#[derive(Clone, Debug, Default)]
pub(super) struct TrainingSchedule {
    /// The plain bytes between the last training and the next regular one.
    interval_bytes: u64,
    /// The plain bytes that were compressed since the last training.
    elapsed_bytes: u64,
    /// The objects since the last comparison with `expected_ratio`.
    window: CompressedBytes,
    /// `None` until the first window after a training is complete, unless that training has measured it.
    expected_ratio: Option<f64>,
    has_changed: bool,
}

impl TrainingSchedule {
    pub(super) fn is_due(&self) -> bool {
        self.interval_bytes / if self.has_changed { CHANGED_INTERVAL_PART } else { 1 } <= self.elapsed_bytes
    }

    pub(super) fn note_compressed(&mut self, bytes: CompressedBytes, limits: DictionaryLimits) {
        self.elapsed_bytes = self.elapsed_bytes.saturating_add(bytes.plain);
        self.window = self.window.and(bytes);
        let Some(ratio) = self.window.ratio().filter(|_| limits.sample_bytes as u64 <= self.window.plain) else {
            return;
        };
        self.window = CompressedBytes::default();
        // A higher ratio counts too: other values may compress better, and still lack a fitting dictionary.
        let expected = *self.expected_ratio.get_or_insert(ratio);
        self.has_changed |= CHANGED_RATIO_FACTOR < (ratio / expected).max(expected / ratio);
    }

    /// Starts the next interval. `expected_ratio` is that of the new dictionary, if there is one.
    pub(super) fn note_training(&mut self, expected_ratio: Option<f64>, limits: DictionaryLimits) {
        let grown = self.interval_bytes.max(limits.sample_bytes as u64).saturating_mul(TRAINING_INTERVAL_GROWTH);
        let interval_bytes = grown.min(limits.training_interval_bytes);
        *self = TrainingSchedule { interval_bytes, expected_ratio, ..TrainingSchedule::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of trainings in 4 GiB. `stored` gives the compressed size of each MiB.
    fn trainings(stored: impl Fn(u64) -> u64) -> usize {
        let mut schedule = TrainingSchedule::default();
        let trains = |mib: &u64| {
            schedule
                .note_compressed(CompressedBytes { plain: 1 << 20, stored: stored(*mib) }, DictionaryLimits::DEFAULT);
            schedule.is_due().then(|| schedule.note_training(None, DictionaryLimits::DEFAULT)).is_some()
        };
        (0..4096).filter(trains).count()
    }

    #[test]
    fn trainings_are_rare_even_if_the_values_always_change() {
        assert_eq!(trainings(|_| 400_000), 9);
        assert!((60..80).contains(&trainings(|mib| 200_000 << (mib % 2))));
    }
}
