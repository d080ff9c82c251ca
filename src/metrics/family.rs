//! A metric family: its name, its documentation, and the source of its samples.

use std::fmt::{Display, Write};

use rondo_shards::{Histogram, ShardStatus};

use super::Scrape;
use super::shard_sums::write_sums;

/// A metric family: one entry of the [catalogue](super::catalogue).
pub(crate) struct Family {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) help: &'static str,
    pub(super) read: Read,
}

/// The Prometheus metric type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// A value that only increases.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// A distribution of durations.
    Histogram,
}

impl Kind {
    pub(super) fn word(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

type ReadShard = fn(&ShardStatus) -> u64;

/// Specifies how the samples of a metric family are read.
pub(super) enum Read {
    Shard(ReadShard),
    /// A per-shard metric with one additional label. The first field is the label's name. The second lists the label's
    /// values, each with the function that reads its sample from a shard.
    Words(&'static str, &'static [(&'static str, ReadShard)]),
    /// One sample for the whole node.
    Node(fn(&Scrape<'_>) -> f64),
    /// A metric with arbitrary labels and any number of samples. The first field lists the label names. The second is
    /// the function that writes the samples.
    Each(&'static [&'static str], fn(&Scrape<'_>, &mut Samples<'_>)),
}

/// The exposition format of a scrape.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// The Prometheus text format, version 0.0.4.
    Text,
    /// OpenMetrics 1.0.0: the same lines, with an end marker that reveals a truncated response.
    OpenMetrics,
}

/// Whether counters and histograms have a series for each shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ShardSeries {
    Each,
    Sum,
}

/// A writer for the samples of one Prometheus metric family.
pub(super) struct Samples<'a> {
    text: &'a mut String,
    name: &'static str,
    labels: &'a [&'static str],
}

impl Family {
    /// Returns the metric's label names. Each comes with its possible values, if those are a fixed list.
    pub(super) fn labels(&self) -> Vec<(&'static str, Vec<&'static str>)> {
        match &self.read {
            Read::Shard(_) => vec![("shard", Vec::new())],
            Read::Words(label, words) => {
                vec![("shard", Vec::new()), (label, words.iter().map(|(word, _)| *word).collect())]
            }
            Read::Node(_) => Vec::new(),
            Read::Each(labels, _) => labels.iter().map(|label| (*label, Vec::new())).collect(),
        }
    }

    /// Writes the family's `HELP` and `TYPE` lines, and its samples.
    pub(super) fn write(&self, scrape: &Scrape<'_>, (format, series): (Format, ShardSeries), text: &mut String) {
        let Family { name, kind, help, .. } = self;
        // In OpenMetrics, a counter family is named without the `_total` suffix that its samples carry.
        let suffix = if format == Format::OpenMetrics && *kind == Kind::Counter { "_total" } else { "" };
        let headed = name.strip_suffix(suffix).unwrap_or(name);
        put(text, format_args!("# HELP {headed} {help}\n# TYPE {headed} {}\n", kind.word()));
        let labels: Vec<_> = self.labels().into_iter().map(|(label, _)| label).collect();
        // A sum of gauges may mean nothing, and the CPU of each shard shows a hot one.
        let is_summed = *kind != Kind::Gauge && labels.first() == Some(&"shard") && !name.starts_with("rondo_shard_");
        if series == ShardSeries::Sum && is_summed {
            let mut each = String::new();
            self.write_samples(scrape, &mut Samples { text: &mut each, name, labels: &labels });
            write_sums(&each, text);
        } else {
            self.write_samples(scrape, &mut Samples { text, name, labels: &labels });
        }
    }

    fn write_samples(&self, scrape: &Scrape<'_>, samples: &mut Samples<'_>) {
        let shards = &scrape.status.shards;
        match &self.read {
            Read::Shard(read) => shards.iter().for_each(|shard| samples.add(&[&shard.shard.0], read(shard))),
            Read::Words(_, words) => {
                for shard in shards {
                    words.iter().for_each(|(word, read)| samples.add(&[&shard.shard.0, word], read(shard)));
                }
            }
            Read::Node(read) => samples.add(&[], read(scrape)),
            Read::Each(_, read) => read(scrape, samples),
        }
    }
}

impl Samples<'_> {
    /// Writes one sample, with `values` for the family's labels.
    pub(super) fn add(&mut self, values: &[&dyn Display], value: impl Display) {
        self.text.push_str(self.name);
        if !values.is_empty() {
            let labels = self.braced(values);
            put(self.text, format_args!("{{{labels}}}"));
        }
        put(self.text, format_args!(" {value}\n"));
    }

    /// Writes the samples of one histogram.
    pub(super) fn add_histogram(&mut self, values: &[&dyn Display], histogram: &Histogram) {
        let (name, labels) = (self.name, self.braced(values));
        for (end, count) in histogram.cumulative() {
            put(self.text, format_args!("{name}_bucket{{{labels},le=\""));
            match end {
                // Format the bucket bound with a decimal point, as OpenMetrics requires. Do the same in the Prometheus
                // text format, so that both formats yield identical series.
                Some(end) => put(self.text, format_args!("{:?}", end.as_secs_f64())),
                None => self.text.push_str("+Inf"),
            }
            put(self.text, format_args!("\"}} {count}\n"));
        }
        put(self.text, format_args!("{name}_sum{{{labels}}} {}\n", histogram.sum().as_secs_f64()));
        put(self.text, format_args!("{name}_count{{{labels}}} {}\n", histogram.count()));
    }

    /// Formats the labels as comma-separated `name="value"` pairs. The caller adds the surrounding braces.
    fn braced(&self, values: &[&dyn Display]) -> String {
        assert_eq!(self.labels.len(), values.len(), "{}: a value for each label", self.name);
        let mut text = String::new();
        for (label, value) in self.labels.iter().zip(values) {
            let comma = if text.is_empty() { "" } else { "," };
            put(&mut text, format_args!("{comma}{label}=\""));
            let begin = text.len();
            put(&mut text, format_args!("{value}"));
            if text[begin..].contains(['\\', '"', '\n']) {
                let escaped = text[begin..].replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
                text.replace_range(begin.., &escaped);
            }
            text.push('"');
        }
        text
    }
}

fn put(text: &mut String, words: std::fmt::Arguments<'_>) {
    text.write_fmt(words).expect("a String takes all that is written");
}
