//! The floor of a quorum's cost on this machine: three processes that pass the messages of N = 3 and R = W = 2, read the
//! disk once for a get, and sync a log for each copy of a put. They have no store, checksums, TLS, timers or merges.
//!
//! `cargo xtask bench` runs them in turns with rondo, and measures CPU and latency of both alike.

mod connection;
mod load;
mod log;
mod node;
mod reads;

use std::io;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

const USAGE: &str = "usage: rondo-floor node DIRECTORY CORE [ADDRESS OF EACH EARLIER NODE]
       rondo-floor load RATE SECONDS SHARE_OF_GETS CONNECTIONS ADDRESS…";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("rondo-floor: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> io::Result<()> {
    match arguments {
        [verb, directory, core, peers @ ..] if verb == "node" => node::serve(directory.as_ref(), parse(core)?, peers),
        [verb, rate, seconds, gets, connections, nodes @ ..] if verb == "load" && !nodes.is_empty() => {
            let load = load::Load {
                rate: parse(rate)?,
                duration: Duration::from_secs(parse(seconds)?),
                gets: parse(gets)?,
                connections: parse(connections)?,
            };
            load.send_to(nodes).map(|result| println!("{result}"))
        }
        _ => Err(io::Error::other(USAGE)),
    }
}

fn parse<T: FromStr>(text: &str) -> io::Result<T> {
    text.parse().map_err(|_| io::Error::other(format!("{text:?} is not a valid number\n{USAGE}")))
}

fn random_of_process() -> SmallRng {
    SmallRng::seed_from_u64(u64::from(std::process::id()))
}
