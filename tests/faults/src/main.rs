//! Fault injection on real systems: power cuts under ext4, and damage to the files of a shard.
//!
//! Unlike in the simulator, the file system, the files and the processes are real. Each experiment tracks its writes
//! (`content`), so it can tell a correct answer from a stale, wrong or lost one. `damage` and `power` inject the faults
//! into child processes (`process`) and count the outcomes (`report`).

#![forbid(unsafe_code)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod content;
mod damage;
mod planted;
mod power;
mod process;
mod report;
mod shard;

use clap::{Parser, Subcommand, ValueEnum};
use planted::Bug;
use power::{Victim, disk};
use report::{Report, name};
use rondo_storage::Engine;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tempfile::TempDir;

/// The maximum number of violations printed per engine. The counts include all of them.
const VIOLATIONS_SHOWN: usize = 20;

/// Injects real faults and reports their effect on the data.
#[derive(Parser)]
#[command(name = "rondo-faults")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Damage the files of a shard, one fault at a time, and read everything back.
    Damage {
        #[command(flatten)]
        lab: Lab,
        /// The number of faults, divided among the engines.
        #[arg(long, default_value_t = 500)]
        faults: u64,
        /// Inject only the fault with this number, and keep its directory.
        #[arg(long)]
        only: Option<u64>,
    },
    /// Cut the power to running nodes and shards, and check that every acknowledged write survives.
    ///
    /// Needs root: an ext4 image is mounted through a loop device and shut down without flushing its journal.
    PowerCuts {
        #[command(flatten)]
        lab: Lab,
        /// The number of cuts per engine.
        #[arg(long, default_value_t = 20)]
        cuts: u64,
        /// The target of the cuts [default: a third of the cuts each].
        #[arg(long)]
        level: Option<Victim>,
    },
    /// Inject every kind of fault and print the effect of each: the matrix in `docs/faults.md`.
    Matrix {
        #[command(flatten)]
        lab: Lab,
        #[arg(long, default_value_t = 500)]
        faults: u64,
        #[arg(long, default_value_t = 20)]
        cuts: u64,
        /// Replace the matrix in this document.
        #[arg(long)]
        write: Option<PathBuf>,
    },
    /// Plant bugs in the storage, one after the other, and check that each is detected.
    #[command(mut_arg("engine", |engine| engine.default_value("sled")))]
    Planted {
        #[command(flatten)]
        lab: Lab,
    },
    /// The child process whose power is cut or whose files are damaged.
    #[command(hide = true)]
    Shard(process::ShardOptions),
}

/// Options shared by all experiments.
#[derive(clap::Args, Clone, Debug)]
struct Lab {
    /// The engine, or `both`.
    #[arg(long, default_value = "both")]
    engine: String,
    /// The random seed. It determines everything except how far a process has run when its power is cut.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Where to create directories and disk images. Memory will do: a cut loses the page cache above the image.
    #[arg(long, default_value = "/dev/shm")]
    directory: PathBuf,
    /// The binary of the node [default: `rondo` beside this program].
    #[arg(long)]
    rondo: Option<PathBuf>,
    /// Plant this bug in the shards. Violations are then expected.
    #[arg(long)]
    plant: Option<Bug>,
}

impl Lab {
    fn engines(&self) -> Result<Vec<Engine>, String> {
        if self.plant.is_some() && !cfg!(feature = "planted") {
            return Err("this build has no planted bugs: build it with --features planted".to_owned());
        }
        match self.engine.as_str() {
            "both" => Ok(Engine::ALL.to_vec()),
            name => name.parse().map(|engine| vec![engine]).map_err(|error| format!("{error}")),
        }
    }

    fn node(&self) -> PathBuf {
        let beside = || std::env::current_exe().unwrap_or_default().with_file_name("rondo");
        self.rondo.clone().unwrap_or_else(beside)
    }

    /// Creates an empty directory, which is deleted on drop.
    fn new_directory(&self) -> Result<TempDir, String> {
        let made = tempfile::Builder::new().prefix("rondo-faults-").tempdir_in(&self.directory);
        made.map_err(|error| format!("no directory in {}: {error}", self.directory.display()))
    }

    fn damage(&self, faults: u64, only: Option<u64>) -> Result<Vec<Report>, String> {
        let engines = self.engines()?;
        let share = faults.div_ceil(engines.len() as u64);
        let numbers = only.map_or(0..share, |only| only..only + 1);
        engines.into_iter().map(|engine| damage::campaign(self, engine, numbers.clone())).collect()
    }

    /// Runs the power cuts. Returns no reports if this machine does not support them.
    fn power_cuts(&self, cuts: u64, level: Option<Victim>) -> Result<Vec<Report>, String> {
        if cuts > 0
            && let Some(why) = disk::why_not(self)
        {
            println!("SKIPPED power cuts: {why}");
            return Ok(Vec::new());
        }
        let third = cuts / 3;
        let victims = match level {
            Some(level) => vec![(level, cuts)],
            None => vec![(Victim::Shard, cuts - 2 * third), (Victim::Node, third), (Victim::Cluster, third)],
        };
        self.engines()?.into_iter().map(|engine| power::campaign(self, engine, &victims)).collect()
    }
}

/// Prints the reports. Returns true if there is no violation.
fn print(reports: &[Report]) -> bool {
    for report in reports {
        println!("{}", report.summary());
        report.violations.iter().take(VIOLATIONS_SHOWN).for_each(|violation| println!("VIOLATION {violation}"));
    }
    reports.iter().all(|report| report.violations.is_empty())
}

fn matrix(lab: &Lab, faults: u64, cuts: u64, document: Option<&Path>) -> Result<bool, String> {
    let (damage, power) = (lab.damage(faults, None)?, lab.power_cuts(cuts, None)?);
    let text = format!("{}\n{}", Report::table(&damage), Report::table(&power));
    println!("\n{text}");
    document.map_or(Ok(()), |path| report::write_document(path, &text))?;
    Ok(print(&damage) & print(&power))
}

/// Plants each bug in turn. Returns true if all are detected.
fn planted(lab: &Lab) -> Result<bool, String> {
    let mut is_all_noticed = true;
    for bug in Bug::value_variants() {
        let lab = Lab { plant: Some(*bug), ..lab.clone() };
        let reports = match bug.shows_in_power_cuts() {
            true => lab.power_cuts(60, Some(Victim::Shard))?,
            false => lab.damage(2000, None)?,
        };
        for report in reports {
            println!("{}: {}", name(bug), report.violations.first().map_or("NOT NOTICED", String::as_str));
            is_all_noticed &= !report.violations.is_empty();
        }
    }
    Ok(is_all_noticed)
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Damage { lab, faults, only } => lab.damage(faults, only).map(|reports| print(&reports)),
        Command::PowerCuts { lab, cuts, level } => lab.power_cuts(cuts, level).map(|reports| print(&reports)),
        Command::Matrix { lab, faults, cuts, write } => matrix(&lab, faults, cuts, write.as_deref()),
        Command::Planted { lab } => planted(&lab),
        Command::Shard(options) => process::serve_shard(&options).map(|()| true),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(what) => {
            eprintln!("rondo-faults: {what}");
            ExitCode::from(70)
        }
    }
}
