//! Runs the steps of a long benchmark, and keeps its results in files, so that a late failure loses nothing.

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use clap::ValueEnum;

use super::harness::interrupt::check_interrupt;
use super::harness::say;
use super::report::Report;
use super::site::Site;
use crate::proc::target;

/// The directory with the table and the logs of one run.
pub struct Results {
    directory: PathBuf,
    began: Instant,
}

impl Results {
    /// Creates the directory `name` in cargo's target directory, or empties it.
    pub fn create(name: &str) -> Result<Results, String> {
        let directory = target().join(name);
        let emptied = if directory.exists() { fs::remove_dir_all(&directory) } else { Ok(()) };
        let created = emptied.and_then(|()| fs::create_dir_all(&directory));
        created.map_err(|error| format!("{}: {error}", directory.display()))?;
        Ok(Results { directory, began: Instant::now() })
    }

    /// Performs the steps in their order. A step that fails is named in the report, and the run continues. Steps that
    /// would begin more than `skip_after` seconds after the start are skipped, except `verify`.
    pub fn run_steps<S: ValueEnum>(
        &self,
        steps: Vec<S>,
        skip_after: Option<u64>,
        report: &mut Report,
        mut perform: impl FnMut(S, &mut Report) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut failed = Vec::new();
        self.write("table.md", &report.table());
        for step in steps.into_iter().take_while(|_| check_interrupt().is_ok()) {
            let name = step.to_possible_value().expect("no step is hidden").get_name().to_owned();
            let elapsed = self.began.elapsed().as_secs();
            if name != "verify" && skip_after.is_some_and(|limit| limit < elapsed) {
                report.note(&format!("**`{name}` was skipped**, because of `--skip-after`."));
            } else {
                say(&format!("{name}, {elapsed} s after the start"));
                if let Err(error) = perform(step, report) {
                    eprintln!("FAILED: {name}: {error}");
                    report.note(&format!("**`{name}` failed:** {}", error.lines().next().unwrap_or_default()));
                    failed.push(name);
                }
            }
            self.write("table.md", &report.table());
        }
        eprintln!("the run took {} s; its results are in {}", self.began.elapsed().as_secs(), self.directory.display());
        if failed.is_empty() { check_interrupt() } else { Err(format!("these steps failed: {}", failed.join(", "))) }
    }

    pub fn write_logs(&self, site: &Site<'_>) {
        for node in 0..site.cluster.nodes.len() {
            self.write(&format!("n{node}.log"), &site.cluster.log_of(node).text());
        }
    }

    /// A failure does not end the run, whose table is also printed.
    pub fn write(&self, name: &str, text: &str) {
        if let Err(error) = fs::write(self.directory.join(name), text) {
            eprintln!("cannot write {name} in {}: {error}", self.directory.display());
        }
    }
}
