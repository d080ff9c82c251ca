//! One pass over a list of keys, or over a sample of it, shared by the threads of `load` or `verify`.

use core::ops::Range;
use core::str::FromStr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::part::Part;
use crate::random;
use crate::units::parse_share;

/// The size of a sample, for all parts together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SampleSize {
    Share(f64),
    Count(u64),
}

/// Hands out numbered steps, each of which visits one position of the list.
#[derive(Debug)]
pub(crate) struct Pass {
    /// The length of the list.
    keys: u64,
    pub(crate) steps: u64,
    /// The steps that an earlier process has finished.
    pub(crate) skipped: u64,
    /// True if each key is read before it is written, so that the value of an earlier process is no sibling of it.
    pub(crate) replaces: bool,
    next: AtomicU64,
    is_stopped: AtomicBool,
}

impl Pass {
    pub(crate) fn new(keys: u64, sample: Option<SampleSize>, part: Part) -> Pass {
        let steps = match sample {
            None => keys,
            Some(SampleSize::Share(share)) => (keys as f64 * share).ceil() as u64,
            Some(SampleSize::Count(count)) => part.among(count),
        };
        Pass {
            keys,
            steps: steps.min(keys),
            skipped: 0,
            replaces: false,
            next: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
        }
    }

    pub(crate) fn skip(&mut self, steps: u64) {
        self.skipped = steps.min(self.steps);
        self.next = AtomicU64::new(self.skipped);
    }

    /// Takes at most `count` steps. Returns none at the end, and after [`Pass::stop`].
    pub(crate) fn take(&self, count: u64) -> Range<u64> {
        let count = if self.is_stopped() { 0 } else { count };
        let first = self.next.fetch_add(count, Ordering::Relaxed);
        first.min(self.steps)..(first + count).min(self.steps)
    }

    /// The position that `step` visits. A sample cuts the list into equal stretches, and has a random key of each.
    pub(crate) fn position(&self, step: u64, seed: u64) -> u64 {
        if self.steps == self.keys {
            return step;
        }
        let border = |step| (u128::from(step) * u128::from(self.keys) / u128::from(self.steps)) as u64;
        border(step) + random::derive(seed, step) % (border(step + 1) - border(step))
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }
}

impl FromStr for SampleSize {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<SampleSize, &'static str> {
        match (text.parse(), parse_share(text)) {
            (Ok(count @ 1..), _) => Ok(SampleSize::Count(count)),
            (_, Ok(share)) if 0.0 < share => Ok(SampleSize::Share(share)),
            _ => Err("expected a number of keys or a percentage above 0, as in 100000 or 0.1%"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_covers_the_whole_list_and_depends_on_the_seed() {
        let pass = Pass::new(10_000_000_000, Some(SampleSize::Count(1000)), Part::WHOLE);
        assert_eq!(pass.take(2000), 0..1000);
        assert!((0..1000).all(|step| pass.position(step, 1) / 10_000_000 == step));
        assert!((0..1000).all(|step| pass.position(step, 1) != pass.position(step, 2)));
    }
}
