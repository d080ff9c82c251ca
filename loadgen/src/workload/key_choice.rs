//! Distributions of the requested keys.
//!
//! Under Zipf's law, which real caches follow, key number k is requested in proportion to 1 / k^theta. With theta 0.99
//! and a million keys, the first key gets about 7 % of all requests. The *hot set* distribution sends a given fraction
//! of the requests to a given fraction of the keys. The *latest* distribution applies Zipf's law from the newest key
//! backwards.

use core::fmt;
use core::num::NonZeroU64;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand_distr::{Distribution, Zipf};

use super::ycsb::YcsbKeys;

/// A key distribution, as specified on the command line or in a workload file.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum KeyChoice {
    /// All keys are equally likely.
    Uniform,
    /// Zipf's law; the first keys are the hottest.
    Zipfian { theta: f64 },
    /// Zipf's law; the newest keys are the hottest.
    Latest { theta: f64 },
    /// YCSB's zipfian: the hottest key gets 3.8 % of the requests, and hot keys are scattered.
    YcsbZipfian,
    /// YCSB's "latest" distribution, which favours the newest keys.
    YcsbLatest,
    /// The fraction `keys` of the keys gets the fraction `requests` of the requests.
    HotSet { keys: f64, requests: f64 },
}

/// A sampler of key indices, counted from 0.
#[derive(Debug)]
pub(crate) enum KeyDistribution {
    Uniform { keys: u64 },
    Ycsb(YcsbKeys),
    Ranked { zipf: Zipf<f64>, keys: u64, is_from_newest: bool },
    HotSet { hot: u64, keys: u64, requests: f64 },
}

const THETA: f64 = 0.99;

impl core::str::FromStr for KeyChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<KeyChoice, String> {
        let (name, numbers) = text.split_once(':').map_or((text, None), |(name, numbers)| (name, Some(numbers)));
        let theta = || numbers.map_or(Ok(THETA), parse_theta);
        match name {
            "uniform" if numbers.is_none() => Ok(KeyChoice::Uniform),
            "zipfian" => Ok(KeyChoice::Zipfian { theta: theta()? }),
            "latest" => Ok(KeyChoice::Latest { theta: theta()? }),
            "ycsb-zipfian" if numbers.is_none() => Ok(KeyChoice::YcsbZipfian),
            "ycsb-latest" if numbers.is_none() => Ok(KeyChoice::YcsbLatest),
            "hot-set" => parse_hot_set(numbers.unwrap_or("0.2:0.8")),
            _ => Err(format!(
                "{text:?} is not one of uniform, zipfian, zipfian:THETA, latest, latest:THETA, ycsb-zipfian, \
                 ycsb-latest, hot-set, hot-set:KEYS:REQUESTS"
            )),
        }
    }
}

fn parse_theta(text: &str) -> Result<f64, String> {
    let theta = text.parse().ok().filter(|theta| *theta > 0.0 && *theta <= 10.0);
    theta.ok_or_else(|| format!("the Zipfian exponent THETA must be a number above 0 and at most 10, not {text:?}"))
}

fn parse_hot_set(text: &str) -> Result<KeyChoice, String> {
    let share = |text: &str| text.parse::<f64>().ok().filter(|share| *share > 0.0 && *share < 1.0);
    let shares = text.split_once(':').and_then(|(keys, requests)| Some((share(keys)?, share(requests)?)));
    let (keys, requests) = shares.ok_or_else(|| {
        format!(
            "invalid hot set {text:?}: expected two fractions between 0 and 1, as in hot-set:0.01:0.9 (1 % of the \
            keys get 90 % of the requests)"
        )
    })?;
    Ok(KeyChoice::HotSet { keys, requests })
}

impl fmt::Display for KeyChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyChoice::Uniform => f.write_str("uniform"),
            KeyChoice::Zipfian { theta } => write!(f, "zipfian:{theta}"),
            KeyChoice::Latest { theta } => write!(f, "latest:{theta}"),
            KeyChoice::YcsbZipfian => f.write_str("ycsb-zipfian"),
            KeyChoice::YcsbLatest => f.write_str("ycsb-latest"),
            KeyChoice::HotSet { keys, requests } => write!(f, "hot-set:{keys}:{requests}"),
        }
    }
}

impl KeyDistribution {
    /// Creates a sampler over `keys` keys.
    pub(crate) fn new(choice: KeyChoice, keys: NonZeroU64) -> KeyDistribution {
        let keys = keys.get();
        let ranked = |theta, is_from_newest| {
            let zipf = Zipf::new(keys as f64, theta).expect("there is a key, and theta is not negative");
            KeyDistribution::Ranked { zipf, keys, is_from_newest }
        };
        match choice {
            KeyChoice::Uniform => KeyDistribution::Uniform { keys },
            KeyChoice::Zipfian { theta } => ranked(theta, false),
            KeyChoice::Latest { theta } => ranked(theta, true),
            KeyChoice::YcsbZipfian => KeyDistribution::Ycsb(YcsbKeys::zipfian(keys)),
            KeyChoice::YcsbLatest => KeyDistribution::Ycsb(YcsbKeys::latest(keys)),
            KeyChoice::HotSet { keys: share, requests } => {
                KeyDistribution::HotSet { hot: ((keys as f64 * share) as u64).clamp(1, keys), keys, requests }
            }
        }
    }

    /// Draws a key index. `newer` is the number of keys inserted since the sampler was created.
    pub(crate) fn draw(&self, newer: u64, random: &mut SmallRng) -> u64 {
        match self {
            KeyDistribution::Ycsb(keys) => keys.draw(newer, random),
            KeyDistribution::Uniform { keys } => random.random_range(0..*keys),
            KeyDistribution::Ranked { zipf, keys, is_from_newest } => {
                let rank = zipf.sample(random) as u64;
                if *is_from_newest { keys + newer - rank } else { rank - 1 }
            }
            // If the hot set contains all keys, always draw from it, because there are no cold keys.
            KeyDistribution::HotSet { hot, keys, requests } if hot == keys || random.random::<f64>() < *requests => {
                random.random_range(0..*hot)
            }
            KeyDistribution::HotSet { hot, keys, .. } => random.random_range(*hot..*keys),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(choice: &str, keys: u64, newer: u64, draws: usize) -> Vec<usize> {
        let choice = choice.parse().expect("a valid choice");
        let distribution = KeyDistribution::new(choice, NonZeroU64::new(keys).expect("not 0"));
        let mut random = crate::random::stream(42, 0);
        let mut counts = vec![0; (keys + newer) as usize];
        for _ in 0..draws {
            counts[distribution.draw(newer, &mut random) as usize] += 1;
        }
        counts
    }

    #[test]
    fn uniform_asks_for_all_keys_alike() {
        let counts = counts("uniform", 10, 0, 100_000);
        assert!(counts.iter().all(|count| (9_500..10_500).contains(count)), "{counts:?}");
    }

    #[test]
    fn zipfian_follows_its_law_below_at_and_above_one() {
        for theta in [0.5, 0.99, 1.0, 1.5] {
            let (keys, draws) = (100, 200_000);
            let counts = counts(&format!("zipfian:{theta}"), keys, 0, draws);
            let total: f64 = (1..=keys).map(|rank| (rank as f64).powf(-theta)).sum();
            for rank in [1, 2, 10, 50] {
                let wanted = (rank as f64).powf(-theta) / total * draws as f64;
                let found = counts[rank - 1] as f64;
                assert!(
                    (found - wanted).abs() < 6.0 * wanted.sqrt(),
                    "theta {theta} rank {rank}: {found} for {wanted}"
                );
            }
        }
    }

    #[test]
    fn latest_is_zipfian_from_the_newest_key_back() {
        let (mut first, latest) = (counts("zipfian:0.9", 50, 0, 10_000), counts("latest:0.9", 50, 7, 10_000));
        first.reverse();
        assert_eq!(latest[7..], first);
        assert_eq!(latest[..7], [0; 7]);
    }

    #[test]
    fn a_hot_set_takes_its_share() {
        let counts = counts("hot-set:0.1:0.9", 100, 0, 100_000);
        let hot: usize = counts[..10].iter().sum();
        assert!((89_000..91_000).contains(&hot), "{hot}");
        assert!(counts[10..].iter().all(|count| *count > 0));
    }

    #[test]
    fn one_key_is_always_itself() {
        for choice in ["uniform", "zipfian", "latest", "ycsb-zipfian", "ycsb-latest", "hot-set"] {
            assert_eq!(counts(choice, 1, 0, 100), [100], "{choice}");
        }
    }

    #[test]
    fn the_command_line_names_the_choice() {
        for (text, shown) in [
            ("uniform", "uniform"),
            ("zipfian:1.2", "zipfian:1.2"),
            ("zipfian", "zipfian:0.99"),
            ("latest", "latest:0.99"),
            ("ycsb-zipfian", "ycsb-zipfian"),
            ("ycsb-latest", "ycsb-latest"),
            ("hot-set", "hot-set:0.2:0.8"),
            ("hot-set:0.01:0.9", "hot-set:0.01:0.9"),
        ] {
            assert_eq!(text.parse().map(|choice: KeyChoice| choice.to_string()), Ok(shown.to_owned()));
        }
        for wrong in [
            "zipf",
            "uniform:1",
            "zipfian:0",
            "zipfian:nan",
            "latest:-1",
            "ycsb-zipfian:1",
            "hot-set:1",
            "hot-set:0:1",
            "",
        ] {
            assert!(wrong.parse::<KeyChoice>().is_err(), "{wrong}");
        }
    }
}
