//! Runs the model of three sites.

use std::process::ExitCode;

use clap::Parser;
use rondo_site_model::SiteSearch;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Explores all sequences of commands and events on three sites
#[derive(Parser)]
struct Arguments {
    /// The number of steps after each of the three beginnings
    #[arg(long, default_value_t = 4)]
    depth: usize,
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

fn main() -> ExitCode {
    let Arguments { depth, threads } = Arguments::parse();
    let searched = SiteSearch { depth, threads, planted: None }.run();
    println!("{} states", searched.states);
    let Some((claim, what, steps)) = searched.failure else { return ExitCode::SUCCESS };
    steps.iter().for_each(|step| println!("  {step:?}"));
    println!("VIOLATION {claim:?}: {what}");
    ExitCode::FAILURE
}
