//! Adds up the parts of one command, and checks that they are complete and ran together.
//!
//! Each part is added when it is read, so that memory does not grow with their number.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::Findings;
use crate::limits::START_SPREAD_MAX;
use crate::results::summary::Summary;
use crate::workload::part::Part;

/// The fields that a merged result takes from its first part.
const CIRCUMSTANCES: [&str; 3] = ["machine", "command", "ended_at_unix_seconds"];

pub(super) struct PartGroup<'a> {
    /// Its times are those of the first file's clock.
    sum: Summary,
    first: &'a Path,
    circumstances: [Value; CIRCUMSTANCES.len()],
    /// By the index of the part.
    files: BTreeMap<u64, PartFile<'a>>,
}

struct PartFile<'a> {
    path: &'a Path,
    /// By the first file's clock.
    started_at_seconds: f64,
    /// The seconds by which the part's clock is behind that one; `None` if they have read no common server.
    behind: Option<f64>,
}

impl<'a> PartGroup<'a> {
    pub(super) fn new(path: &'a Path, summary: Summary, document: &mut Value) -> PartGroup<'a> {
        let file = PartFile { path, started_at_seconds: summary.timeline.started_at.as_secs_f64(), behind: Some(0.0) };
        let circumstances = CIRCUMSTANCES.map(|name| document[name].take());
        PartGroup { files: [(summary.part.index, file)].into(), sum: summary, first: path, circumstances }
    }

    pub(super) fn takes(&self, summary: &Summary) -> bool {
        self.sum.setup == summary.setup
    }

    pub(super) fn add(&mut self, path: &'a Path, summary: Summary) -> Result<(), String> {
        // Only the parts of a run read the clocks at the same time, so that no restart comes between.
        let behind = self.sum.setup.duration().and_then(|_| self.sum.clocks.lead_over(&summary.clocks));
        let started_at_seconds = summary.timeline.started_at.as_secs_f64() + behind.unwrap_or(0.0);
        if let Some(other) = self.files.insert(summary.part.index, PartFile { path, started_at_seconds, behind }) {
            let (other, path) = (other.path.display(), path.display());
            return Err(format!("{other} and {path} are both part {}: pass each once", summary.part));
        }
        self.sum.add(summary, behind.unwrap_or(0.0));
        Ok(())
    }

    /// `all` are the groups of all files, among which a missing part may be.
    pub(super) fn check(&self, all: &[&PartGroup<'_>]) -> Result<(), String> {
        let (setup, count, name) = (&self.sum.setup, self.sum.part.count, self.first.display());
        let parts = (1..=count).map(|number| Part { index: number % count, count });
        let missing = Vec::from_iter(parts.filter(|part| !self.files.contains_key(&part.index)).map(String::from));
        if missing.is_empty() {
            return self.check_together();
        }
        let mut others = all.iter().filter(|other| (other.files.len() as u64) < other.sum.part.count);
        Err(match others.find(|other| other.sum.setup.verb == setup.verb && other.sum.setup != *setup) {
            Some(other) => {
                let differences = setup.differences(&other.sum.setup).join(", ");
                format!("{name} and {} do not belong together: {differences}", other.first.display())
            }
            None => format!("{name} is one of {count} parts, and these are missing: {}", missing.join(", ")),
        })
    }

    /// The parts of a run must have overlapped for at least half of it.
    fn check_together(&self) -> Result<(), String> {
        let (spread, duration) = (self.sum.spread, self.sum.setup.duration());
        if duration.is_none_or(|duration| spread <= START_SPREAD_MAX.min(duration / 2)) {
            return Ok(());
        }
        let mut files = Vec::from_iter(self.files.values());
        files.sort_by(|a, b| a.started_at_seconds.total_cmp(&b.started_at_seconds));
        let (first, last) = (files[0], files[files.len() - 1]);
        let remedy = match first.behind.unwrap_or(0.0) == last.behind.unwrap_or(0.0) {
            true => "give all parts one --start-at",
            false => "by the cluster's clock, so synchronise the clocks of the generators and give them one --start-at",
        };
        Err(format!("{} began {spread:.1?} after {}: {remedy}", last.path.display(), first.path.display()))
    }

    pub(super) fn finish(mut self) -> (Findings, Summary) {
        self.sum.part = Part::WHOLE;
        let mut merged = Findings::of(&self.sum);
        if self.sum.setup.duration().is_some() && self.files.values().any(|file| file.behind.is_none()) {
            merged.text += "the parts have read no common clock of a server, so their own clocks are believed\n";
        }
        (merged.document["name"], merged.document["parts"]) = (json!(self.name()), json!(self.files.len()));
        CIRCUMSTANCES.into_iter().zip(self.circumstances).for_each(|(field, value)| merged.document[field] = value);
        (merged, self.sum)
    }

    /// The name that the files share before their numbers, if there is one.
    fn name(&self) -> String {
        let stem = |path: &'a Path| path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy();
        let shared = |path| {
            stem(path).trim_end_matches(|c: char| c.is_ascii_digit()).trim_end_matches(['-', '_', '.']).to_owned()
        };
        let name = shared(self.first);
        if !name.is_empty() && self.files.values().all(|file| shared(file.path) == name) {
            return name;
        }
        format!("{} and {} more", stem(self.first), self.files.len() - 1)
    }
}
