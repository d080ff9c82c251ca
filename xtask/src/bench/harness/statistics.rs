//! Medians and percentiles. Each is one of the samples, never a mean of two.

/// The median; NaN if there are no numbers.
pub fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    percentile(&numbers, 50).unwrap_or(f64::NAN)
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
