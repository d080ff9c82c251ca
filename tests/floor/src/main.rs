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

/// A xorshift generator, which only has to spread requests and reads.
struct Random(u64);

impl Random {
    fn new() -> Random {
        Random(u64::from(std::process::id()).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// A number from 0 up to, but not including, 1.
    fn share(&mut self) -> f64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as f64 / (1u64 << 53) as f64
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.share() * bound as f64) as usize
    }
}
