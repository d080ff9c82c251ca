//! A random choice among values with weights, written as `100@70,4000@30`.

use core::fmt;
use core::str::FromStr;

use rand::RngExt;
use rand::rngs::SmallRng;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Weighted<T> {
    /// Each value with its weight. Never empty.
    choices: Vec<(T, f64)>,
    total: f64,
}

impl<T> Weighted<T> {
    pub(crate) fn one(value: T) -> Weighted<T> {
        Weighted { choices: vec![(value, 1.0)], total: 1.0 }
    }

    /// The value, if there is no other.
    pub(crate) fn only(&self) -> Option<&T> {
        if let [(value, _)] = &self.choices[..] { Some(value) } else { None }
    }

    pub(crate) fn choose(&self, random: &mut SmallRng) -> &T {
        self.only().unwrap_or_else(|| {
            let mut dice = random.random::<f64>() * self.total;
            let chosen = self.choices.iter().find(|(_, weight)| {
                dice -= weight;
                dice < 0.0
            });
            &chosen.unwrap_or(&self.choices[0]).0
        })
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.choices.iter().map(|(value, _)| value)
    }
}

impl<T: FromStr<Err = String>> FromStr for Weighted<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Weighted<T>, String> {
        if !text.contains([',', '@']) {
            return text.parse().map(Weighted::one);
        }
        let choice = |choice: &str| {
            let (value, weight) = choice.split_once('@').unwrap_or((choice, ""));
            match weight.trim().trim_end_matches('%').parse::<f64>() {
                Ok(weight) if 0.0 < weight && weight < 1e18 => Ok((value.trim().parse()?, weight)),
                _ => Err(format!("{choice:?} has no weight above 0: write a list as VALUE@WEIGHT,VALUE@WEIGHT")),
            }
        };
        let choices = text.split(',').map(choice).collect::<Result<Vec<(T, f64)>, String>>()?;
        Ok(Weighted { total: choices.iter().map(|(_, weight)| weight).sum(), choices })
    }
}

impl<T: fmt::Display> fmt::Display for Weighted<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(value) = self.only() {
            return value.fmt(f);
        }
        let percent = |weight: &f64| (weight / self.total * 1e6).round() / 1e4;
        let choices = self.choices.iter().map(|(value, weight)| format!("{value} ({}%)", percent(weight)));
        f.write_str(&Vec::from_iter(choices).join(" or "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::ValueSizes;

    #[test]
    fn values_are_chosen_by_their_weights() {
        let mut random = crate::random::stream(1, 1);
        for _ in 0..20 {
            let [a, b, c] = [(); 3].map(|()| random.random_range(1..100_u32));
            let sizes: Weighted<ValueSizes> = format!("0@{a}, 1-1@{b}%,2 @ {c}.0").parse().expect("a list");
            let mut counts = [0_u32; 3];
            (0..5000).for_each(|_| counts[sizes.choose(&mut random).least()] += 1);
            for (count, weight) in counts.into_iter().zip([a, b, c]) {
                assert!(count.abs_diff(5000 * weight / (a + b + c)) < 150, "{sizes}: {counts:?}");
            }
        }
    }

    #[test]
    fn a_list_needs_a_weight_for_each_value() {
        for wrong in ["1,024", "1@0", "1@-1", "1@nan", "1@inf", "1@1,", "@1", "1@1@1"] {
            assert!(wrong.parse::<Weighted<ValueSizes>>().is_err(), "{wrong}");
        }
    }
}
