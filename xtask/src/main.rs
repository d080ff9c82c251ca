//! The project's development tasks: `cargo xtask ci` runs all checks that a change must pass, and `cargo xtask bench`
//! runs the benchmarks.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod bench;
mod ci;
mod dashboards;
mod dist;
mod grpc;
mod instructions;
mod ports;
mod proc;
mod servers;
mod style;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

/// Development tasks of the rondo project.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    chore: Chore,
}

#[derive(Subcommand)]
enum Chore {
    /// Run the checks that each change must pass, or all with --full; the last line counts the tests.
    Ci(ci::CiOptions),
    /// Make the archive, the Debian package, the container image, the wheel and the jar, with their checksums.
    Dist(dist::DistOptions),
    /// Measure CPU per operation, latency and memory of the shipped binary.
    Bench(Box<bench::BenchOptions>),
    /// Count the instructions of a request, and fail at 3 % above those of the best release (needs valgrind).
    Instructions(instructions::InstructionsOptions),
    /// Generate Grafana's dashboards (JSON) from the pages next to them (TOML).
    Dashboards,
    /// Write the Rust code for the messages and services of `docs/spec/rondo.proto`.
    Grpc,
    /// A step of `ci` that is a function of this program.
    #[command(hide = true)]
    Call { step: String },
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().chore {
        Chore::Ci(options) => ci::run(&options),
        Chore::Call { step } => ci::call(&step),
        Chore::Dist(options) => dist::run(&options),
        Chore::Bench(options) => bench::run(&options),
        Chore::Instructions(options) => instructions::run(&options),
        Chore::Dashboards => dashboards::write(),
        Chore::Grpc => grpc::write(),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("xtask: {why}");
            ExitCode::FAILURE
        }
    }
}
