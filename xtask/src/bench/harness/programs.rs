//! Builds or finds the programs that a benchmark measures.

use std::path::PathBuf;

use clap::Args;

use crate::proc::{cargo, dist, output, release};

#[derive(Args)]
pub struct ProgramOptions {
    /// Measure `target/dist/rondo`, the program of `cargo xtask dist`, instead of that of `cargo build --release`.
    #[arg(long)]
    as_built: bool,
    /// The rondo program to measure. Skips the build.
    #[arg(long, value_name = "PROGRAM")]
    rondo: Option<PathBuf>,
    /// The load generator [default: rondo-loadgen beside the rondo program]
    #[arg(long, value_name = "PROGRAM")]
    loadgen: Option<PathBuf>,
}

pub struct Programs {
    pub rondo: PathBuf,
    pub loadgen: PathBuf,
}

impl Programs {
    /// The programs of `cargo xtask dist`.
    pub fn of_packages() -> Programs {
        Programs { rondo: dist("rondo"), loadgen: dist("rondo-loadgen") }
    }

    /// Builds the programs unless the options name others, and checks that those which are needed exist.
    pub fn provide(options: &ProgramOptions, needs_loadgen: bool) -> Result<Programs, String> {
        let rondo = match &options.rondo {
            Some(named) => named.clone(),
            None if options.as_built => dist("rondo"),
            None => build(&[]).map(|()| release("rondo"))?,
        };
        let loadgen = options.loadgen.clone().unwrap_or_else(|| rondo.with_file_name("rondo-loadgen"));
        let needed = [Some(&rondo), needs_loadgen.then_some(&loadgen)];
        if let Some(missing) = needed.into_iter().flatten().find(|program| !program.is_file()) {
            return Err(format!("{} is missing; --rondo and --loadgen name the programs", missing.display()));
        }
        Ok(Programs { rondo, loadgen })
    }
}

/// Builds the program of a package that only one benchmark needs. Both have the name `name`.
pub fn build_other(name: &str) -> Result<PathBuf, String> {
    // The node and the load generator are named for their features, so that the dependencies are shared.
    build(&["--package=rondo", "--package=rondo-loadgen", "--package", name, "--bin", name]).map(|()| release(name))
}

fn build(flags: &[&str]) -> Result<(), String> {
    output(cargo().args(["build", "--release", "--quiet"]).args(flags)).map(drop)
}
