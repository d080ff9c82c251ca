//! Medians and percentiles. Each is one of the samples, never a mean of two.

/// The median; NaN if there are no numbers.
pub fn median(numbers: Vec<f64>) -> f64 {
    median_by(numbers, |number| *number).unwrap_or(f64::NAN)
}

/// The sample whose `figure` is the median.
pub fn median_by<T: Clone>(mut samples: Vec<T>, figure: impl Fn(&T) -> f64) -> Option<T> {
    samples.sort_by(|one, other| figure(one).total_cmp(&figure(other)));
    percentile(&samples, 50)
}

/// The sample that `percent` of the `sorted` ones precede; `None` if there are none. `percent` is below 100.
pub fn percentile<T: Clone>(sorted: &[T], percent: usize) -> Option<T> {
    sorted.get(sorted.len() * percent / 100).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_upper_of_two_middle_samples_is_the_median() {
        assert_eq!((median(vec![3.0, 1.0, 2.0]), median(vec![4.0, 1.0, 3.0, 2.0])), (2.0, 3.0));
        assert!(median(Vec::new()).is_nan());
        assert_eq!(percentile(&Vec::from_iter(0..200), 99), Some(198));
    }
}
