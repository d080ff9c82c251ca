//! Builds or finds the programs that a benchmark measures.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::proc::{cargo, dist, output, release};

#[derive(Args)]
pub struct ProgramOptions {
    /// Measure `target/dist/rondo` as it is, for example after `cargo xtask dist`, instead of building it. `--only slo`
    /// measures `target/release/rondo`.
    #[arg(long)]
    as_built: bool,
    /// The rondo program to measure. Skips the build.
    #[arg(long, value_name = "PROGRAM")]
    rondo: Option<PathBuf>,
    /// The load generator [default: rondo-loadgen beside the rondo program]
    #[arg(long, value_name = "PROGRAM")]
    loadgen: Option<PathBuf>,
}

/// The build that is measured without `--rondo`.
#[derive(Clone, Copy)]
pub enum Profile {
    /// That of the packages.
    Dist,
    /// That of `cargo run --release`.
    Release,
}

pub struct Programs {
    pub rondo: PathBuf,
    pub loadgen: PathBuf,
    /// Whether `--rondo` has named the program, which may then come from other sources than those of the workspace.
    pub is_named: bool,
}

impl Programs {
    /// The programs in cargo's target directory, as they are.
    pub fn built(profile: Profile) -> Programs {
        Programs::at(profile, None, None)
    }

    /// Builds the programs unless the options forbid it, and checks that those which are needed exist.
    pub fn provide(options: &ProgramOptions, profile: Profile, needs_loadgen: bool) -> Result<Programs, String> {
        if !options.as_built && options.rondo.is_none() {
            build(profile)?;
        }
        let programs = Programs::at(profile, options.rondo.as_deref(), options.loadgen.as_deref());
        let needed = [Some(&programs.rondo), needs_loadgen.then_some(&programs.loadgen)];
        if let Some(missing) = needed.into_iter().flatten().find(|program| !program.is_file()) {
            return Err(format!("{} is missing; --rondo and --loadgen name the programs", missing.display()));
        }
        Ok(programs)
    }

    fn at(profile: Profile, rondo: Option<&Path>, loadgen: Option<&Path>) -> Programs {
        let built = match profile {
            Profile::Dist => dist("rondo"),
            Profile::Release => release("rondo"),
        };
        let (is_named, rondo) = (rondo.is_some(), rondo.map_or(built, Path::to_owned));
        let loadgen = loadgen.map_or_else(|| rondo.with_file_name("rondo-loadgen"), Path::to_owned);
        Programs { rondo, loadgen, is_named }
    }

    /// Another program of the workspace, which only one benchmark needs. `name` is its path below the directory of a
    /// profile. Returns the one beside the program of `--rondo` if it exists, and otherwise builds it with `flags`.
    pub fn other(&self, name: &str, flags: &str) -> Result<PathBuf, String> {
        match self.beside_named(name) {
            Some(program) => Ok(program),
            None => run_cargo(&format!("build --profile dist --quiet {flags}")).map(|()| dist(name)),
        }
    }

    /// The file `name` in the directory of the program of `--rondo`, if both exist.
    pub fn beside_named(&self, name: &str) -> Option<PathBuf> {
        Some(self.rondo.with_file_name(name)).filter(|program| self.is_named && program.is_file())
    }
}

fn build(profile: Profile) -> Result<(), String> {
    match profile {
        Profile::Dist => run_cargo("build --profile dist --quiet --package rondo --package rondo-loadgen"),
        Profile::Release => {
            // Build the node alone first, so that it gets exactly the features of `cargo run --release`.
            run_cargo("build --release --quiet")?;
            run_cargo("build --release --quiet --package rondo-loadgen")
        }
    }
}

fn run_cargo(arguments: &str) -> Result<(), String> {
    output(cargo().args(arguments.split_whitespace())).map(drop)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn named_programs_are_taken_as_they_are_and_a_needed_one_must_exist() {
        let directory = tempfile::tempdir().expect("a directory");
        let [rondo, beside, elsewhere] = ["rondo", "rondo-loadgen", "other"].map(|name| directory.path().join(name));
        let provide = |loadgen: Option<&PathBuf>, needs_loadgen| {
            let options = ProgramOptions { as_built: false, rondo: Some(rondo.clone()), loadgen: loadgen.cloned() };
            Programs::provide(&options, Profile::Dist, needs_loadgen)
        };
        assert!(provide(None, false).is_err());
        [&rondo, &elsewhere].into_iter().for_each(|file| fs::write(file, "").expect("written"));
        assert!(provide(None, true).is_err_and(|error| error.contains("rondo-loadgen is missing")));
        assert_eq!(provide(None, false).expect("it is not needed").loadgen, beside);
        let programs = provide(Some(&elsewhere), true).expect("both exist");
        assert_eq!((&programs.rondo, &programs.loadgen), (&rondo, &elsewhere));
        assert_eq!((programs.beside_named("other"), programs.beside_named("absent")), (Some(elsewhere), None));
    }
}
