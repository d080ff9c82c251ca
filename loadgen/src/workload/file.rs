//! Workload files, and the presets that are built in.
//!
//! A workload file is TOML. The presets in `loadgen/workloads` are examples. Omitted settings keep their defaults.

use core::fmt;
use core::num::NonZeroU64;
use core::str::FromStr;
use std::path::{Path, PathBuf};

use rondo_command_line::{TextFileError, expand_home, read_text_file};
use rondo_wire::limits::BATCH_ITEMS_MAX;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::{KeyChoice, Ttl, ValueSizes, Weighted};
use crate::limits::WORKLOAD_BYTES_MAX;
use crate::results::tally::Kind;

/// The built-in workloads by name. YCSB workload E is missing, because it needs range scans, which rondo does not
/// support.
const PRESETS: [(&str, &str); 5] = [
    ("ycsb-a", include_str!("../../workloads/ycsb-a.toml")),
    ("ycsb-b", include_str!("../../workloads/ycsb-b.toml")),
    ("ycsb-c", include_str!("../../workloads/ycsb-c.toml")),
    ("ycsb-d", include_str!("../../workloads/ycsb-d.toml")),
    ("ycsb-f", include_str!("../../workloads/ycsb-f.toml")),
];

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct WorkloadFile {
    /// The number of keys before any inserts.
    pub(crate) keys: NonZeroU64,
    pub(crate) keys_file: Option<PathBuf>,
    #[serde(deserialize_with = "from_text")]
    pub(crate) distribution: KeyChoice,
    #[serde(deserialize_with = "from_text")]
    pub(crate) value_size: Weighted<ValueSizes>,
    #[serde(deserialize_with = "from_text")]
    pub(crate) ttl: Weighted<Ttl>,
    /// The number of keys in a batch.
    #[serde(deserialize_with = "batch_size")]
    pub(crate) batch_size: usize,
    pub(crate) values: ValueKind,
    pub(crate) operations: Mix,
}

/// The content of the values that are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ValueKind {
    /// Random bytes, which do not compress
    Random,
    /// JSON records of a shop, which compress
    Json,
}

/// The fraction of the workload that each kind of operation makes up. The fractions add up to 1.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(try_from = "Shares")]
pub(crate) struct Mix(pub(crate) Shares);

/// The operation mix as written in a workload file, not yet validated. Each field is the fraction of operations of one
/// kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct Shares {
    pub(crate) get: f64,
    /// The fraction of operations that write a key without reading it first.
    pub(crate) put: f64,
    pub(crate) insert: f64,
    /// Read-modify-write: a get, then a put with its context. Counts as one operation.
    pub(crate) modify: f64,
    pub(crate) delete: f64,
    pub(crate) batch_get: f64,
    pub(crate) batch_put: f64,
}

impl Shares {
    /// The share of a kind without the inserts, which results count as puts.
    pub(crate) fn of_existing_keys(&self, kind: Kind) -> f64 {
        match kind {
            Kind::Get => self.get,
            Kind::Put => self.put,
            Kind::Modify => self.modify,
            Kind::Delete => self.delete,
            Kind::BatchGet => self.batch_get,
            Kind::BatchPut => self.batch_put,
        }
    }

    /// The shares of a writer that overwrites and deletes `weight` times as often, and the factor of its rate.
    pub(crate) fn weighted(self, weight: f64) -> (Shares, f64) {
        let Shares { get, put, insert, modify, delete, batch_get, batch_put } = self;
        let factor = 1.0 + (weight - 1.0) * (put + modify + delete + batch_put).min(1.0);
        let [get, insert, batch_get] = [get, insert, batch_get].map(|share| share / factor);
        let [put, modify, delete, batch_put] = [put, modify, delete, batch_put].map(|share| share * weight / factor);
        (Shares { get, put, insert, modify, delete, batch_get, batch_put }, factor)
    }

    fn named(self) -> [(&'static str, f64); 7] {
        let Shares { get, put, insert, modify, delete, batch_get, batch_put } = self;
        [
            ("get", get),
            ("put", put),
            ("insert", insert),
            ("modify", modify),
            ("delete", delete),
            ("batch-get", batch_get),
            ("batch-put", batch_put),
        ]
    }
}

impl Default for WorkloadFile {
    fn default() -> WorkloadFile {
        WorkloadFile {
            keys: NonZeroU64::new(100_000).expect("not 0"),
            distribution: KeyChoice::Uniform,
            value_size: Weighted::one(ValueSizes::Fixed(1024)),
            keys_file: None,
            ttl: Weighted::one(Ttl(None)),
            batch_size: 10,
            values: ValueKind::Random,
            operations: Mix::of_reads(0.9),
        }
    }
}

impl Mix {
    /// Creates a mix in which the fraction `share` of the operations are gets, and the rest are puts.
    pub(crate) fn of_reads(share: f64) -> Mix {
        Mix(Shares { get: share, put: 1.0 - share, ..Shares::default() })
    }
}

impl TryFrom<Shares> for Mix {
    type Error = String;

    fn try_from(shares: Shares) -> Result<Mix, String> {
        let all = shares.named().map(|(_, share)| share);
        let sum: f64 = all.iter().sum();
        if all.iter().any(|share| !(0.0..=1.0).contains(share)) || (sum - 1.0).abs() > 1e-6 {
            return Err(format!(
                "the shares of the operations must be from 0 to 1 and add up to 1; these add up to {}",
                (sum * 1e6).round() / 1e6
            ));
        }
        Ok(Mix(shares))
    }
}

/// Formats the mix like `get 50%, put 50%`.
impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = self.0.named();
        let present = named.iter().filter(|(_, share)| *share > 0.0);
        let words: Vec<String> =
            present.map(|(name, share)| format!("{name} {}%", (share * 1e6).round() / 1e4)).collect();
        f.write_str(&words.join(", "))
    }
}

/// Deserialises a TOML number or string with the parser of the corresponding command-line flag.
fn from_text<'de, T: FromStr<Err = String>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    let text = match toml::Value::deserialize(deserializer)? {
        toml::Value::String(text) => text,
        other => other.to_string(),
    };
    text.parse().map_err(D::Error::custom)
}

fn batch_size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<usize, D::Error> {
    match usize::deserialize(deserializer)? {
        size @ 1..=BATCH_ITEMS_MAX => Ok(size),
        _ => Err(D::Error::custom(format!("a batch has 1 to {BATCH_ITEMS_MAX} keys"))),
    }
}

impl FromStr for WorkloadFile {
    type Err = String;

    /// Loads the preset of this name, or else the file at this path.
    fn from_str(name: &str) -> Result<WorkloadFile, String> {
        if let Some((_, text)) = PRESETS.iter().find(|(preset, _)| *preset == name) {
            return toml::from_str(text).map_err(|error| error.to_string());
        }
        let path = expand_home(Path::new(name))?;
        let text = read_text_file(&path, WORKLOAD_BYTES_MAX).map_err(|error| match error {
            TextFileError::Io(error) => {
                let presets = PRESETS.map(|(preset, _)| preset).join(", ");
                format!(
                    "{error}; it is not a preset either: the presets are {presets} (E needs scans, which rondo \
                    does not support)"
                )
            }
            error => error.to_string(),
        })?;
        let mut workload: WorkloadFile = toml::from_str(&text).map_err(|error| error.to_string())?;
        let settings: toml::Table = toml::from_str(&text).map_err(|error| error.to_string())?;
        if settings.is_empty() {
            return Err("the file has no settings; omit --workload for the default workload".to_owned());
        }
        if let Some(keys_file) = &mut workload.keys_file {
            if settings.contains_key("keys") {
                return Err("`keys-file` gives the number of keys: remove `keys`".to_owned());
            }
            *keys_file = path.parent().unwrap_or(&path).join(expand_home(keys_file)?);
        }
        Ok(workload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, complaint: &str) {
        let error = toml::from_str::<WorkloadFile>(text).expect_err(text).to_string();
        assert!(error.contains(complaint), "{text}: {error}");
    }

    #[test]
    fn all_presets_are_read_and_add_up() {
        for (name, _) in PRESETS {
            let workload: WorkloadFile = name.parse().expect(name);
            assert_ne!(workload, WorkloadFile::default(), "{name}");
        }
    }

    #[test]
    fn what_a_file_does_not_say_is_as_without_one() {
        let workload: WorkloadFile = toml::from_str("keys = 7\nvalue-size = \"10-20\"").expect("valid");
        let wanted = WorkloadFile {
            keys: NonZeroU64::new(7).expect("not 0"),
            value_size: Weighted::one(ValueSizes::Between(10, 20)),
            ..WorkloadFile::default()
        };
        assert_eq!(workload, wanted);
        assert_eq!(toml::from_str("value-size = 1024"), Ok(WorkloadFile::default()));
    }

    #[test]
    fn a_file_that_does_not_parse_or_add_up_is_refused_with_the_place_and_the_reason() {
        check("keys = 0", "line 1");
        check("keys = 10\ncolour = 1", "unknown field `colour`");
        check("distribution = \"zipf\"", "not one of uniform");
        check("value-size = 2000000", "at most 1048576");
        check("[operations]\nget = 0.5\nput = 0.4", "add up to 0.9");
        check("[operations]\nget = 1.5\nput = -0.5", "from 0 to 1");
        check("[operations]\nscan = 1.0", "unknown field `scan`");
        check("values = \"xml\"", "expected `random` or `json`");
        check("batch-size = 0", "1 to 1024");
        check("ttl = 60", "a number and a unit");
        check("keys = ", "line 1");
    }

    #[test]
    fn a_name_that_is_neither_file_nor_preset_is_told_the_presets() {
        assert!("ycsb-e".parse::<WorkloadFile>().expect_err("no such preset").contains("ycsb-a"));
    }
}
