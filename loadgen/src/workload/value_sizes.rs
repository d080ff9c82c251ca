//! Distributions of value sizes.
//!
//! Real sizes have a long tail: a few huge values fill buffers, split packets and delay the requests behind them.

use core::fmt;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand_distr::{Distribution, LogNormal};
use rondo_wire::limits::VALUE_BYTES_MAX;

use crate::limits::STAMP_BYTES;

/// A distribution of value sizes in bytes, as specified on the command line or in a workload file.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum ValueSizes {
    /// All values have this size.
    Fixed(usize),
    /// Uniform between these bounds, inclusive.
    Between(usize, usize),
    /// Log-normal sizes with this median and 99th percentile. Sizes are clamped to at least the size of the
    /// verification header, and at most the maximum value size.
    Tailed { median: usize, p99: usize, sizes: LogNormal<f64> },
}

/// The standard normal distribution's 99th percentile.
const NORMAL_P99: f64 = 2.326_348;

impl ValueSizes {
    pub(crate) fn draw(&self, random: &mut SmallRng) -> usize {
        match self {
            ValueSizes::Fixed(bytes) => *bytes,
            ValueSizes::Between(least, most) => random.random_range(*least..=*most),
            ValueSizes::Tailed { sizes, .. } => (sizes.sample(random) as usize).clamp(STAMP_BYTES, VALUE_BYTES_MAX),
        }
    }

    pub(crate) fn least(&self) -> usize {
        match self {
            ValueSizes::Fixed(bytes) | ValueSizes::Between(bytes, _) => *bytes,
            ValueSizes::Tailed { .. } => STAMP_BYTES,
        }
    }
}

impl core::str::FromStr for ValueSizes {
    type Err = String;

    fn from_str(text: &str) -> Result<ValueSizes, String> {
        let size = |text: &str| match text.parse::<usize>() {
            Ok(bytes) if bytes <= VALUE_BYTES_MAX => Ok(bytes),
            Ok(_) => Err(format!("a value must have at most {VALUE_BYTES_MAX} bytes, not {text}")),
            Err(_) => Err(format!(
                "{text:?} is not a valid size: use bytes (1024), a range (100-4000), or a median and a 99th percentile \
                 (1000:50000)"
            )),
        };
        if let Some((median, p99)) = text.split_once(':') {
            let (median, p99) = (size(median)?, size(p99)?);
            if median < STAMP_BYTES || p99 <= median {
                return Err(format!(
                    "invalid sizes {text}: the median must be at least {STAMP_BYTES} bytes, and the 99th percentile \
                     must be larger"
                ));
            }
            let spread = (p99 as f64 / median as f64).ln() / NORMAL_P99;
            let sizes = LogNormal::new((median as f64).ln(), spread).map_err(|error| error.to_string())?;
            return Ok(ValueSizes::Tailed { median, p99, sizes });
        }
        match text.split_once('-') {
            None => size(text).map(ValueSizes::Fixed),
            Some((least, most)) => match (size(least)?, size(most)?) {
                (least, most) if least <= most => Ok(ValueSizes::Between(least, most)),
                _ => Err(format!("invalid range {text}: its start is greater than its end")),
            },
        }
    }
}

/// Formats the sizes like `1024 B`, `100-4000 B` or `1000:50000 B`.
impl fmt::Display for ValueSizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ValueSizes::Fixed(bytes) => write!(f, "{bytes} B"),
            ValueSizes::Between(least, most) => write!(f, "{least}-{most} B"),
            ValueSizes::Tailed { median, p99, .. } => write!(f, "{median}:{p99} B"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(text: &str) -> Vec<usize> {
        let sizes: ValueSizes = text.parse().expect("valid sizes");
        let mut random = crate::random::stream(1, 2);
        let mut drawn: Vec<usize> = (0..100_000).map(|_| sizes.draw(&mut random)).collect();
        drawn.sort_unstable();
        assert!(sizes.least() <= drawn[0]);
        drawn
    }

    #[test]
    fn sizes_lie_where_they_should() {
        assert_eq!(sorted("1024")[0], 1024);
        let range = sorted("10-20");
        assert_eq!((range[0], range[99_999]), (10, 20));
        let tailed = sorted("1000:50000");
        assert!((950..1050).contains(&tailed[50_000]), "{}", tailed[50_000]);
        assert!((45_000..55_000).contains(&tailed[99_000]), "{}", tailed[99_000]);
    }

    #[test]
    fn a_tail_ends_where_values_end() {
        let tailed = sorted("100:1000000");
        assert_eq!((tailed[0], tailed[99_999]), (STAMP_BYTES, VALUE_BYTES_MAX));
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for wrong in ["", "x", "1048577", "20-10", "-5", "10:100", "1000:1000", "1000:9999999", "1:2:3"] {
            assert!(wrong.parse::<ValueSizes>().is_err(), "{wrong}");
        }
    }
}
