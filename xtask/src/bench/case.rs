//! The usual case: gets or puts from many connections at a pipeline depth, measured as CPU of the server.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use super::harness::load_generator::LoadGenerator;
use super::harness::{Harness, say};
use super::report::{Figure, Report};

/// The number of connections in each load.
pub const CONNECTIONS: usize = 50;
/// The number of keys in the Redis cases: the same as in rondo's cached cases.
pub const REDIS_KEYS: u64 = 10_000;
/// The pipeline depths (requests in flight per connection) of the usual cases.
pub const DEPTHS: [usize; 2] = [1, 16];

/// The load generator's arguments for gets or puts at this pipeline depth.
pub fn arguments_of(kind: &str, depth: usize) -> String {
    format!("--reads {} --depth {depth} --cpus 1", u8::from(kind == "get"))
}

/// Measures one case, gets or puts as `kind` says, and adds its figure to the report.
pub fn measure_case(
    harness: &Harness,
    generator: &LoadGenerator,
    report: &mut Report,
    (name, kind, depth): (&str, &str, usize),
    arguments: &str,
) -> Result<Figure, String> {
    say(&format!("{name}, depth {depth}"));
    let arguments = format!("{} {arguments}", arguments_of(kind, depth));
    let result = generator.measure(harness.seconds(), &arguments)?;
    let figure = Figure::of_load(name, depth, &result, kind)?;
    report.add(figure.clone());
    Ok(figure)
}

/// Runs `converse` on [`CONNECTIONS`] threads for `seconds`, passing the thread's number and the end time. Returns the
/// sum of their reply counts.
pub fn converse_on_all(
    seconds: u64,
    converse: impl Fn(u64, Instant) -> io::Result<u64> + Copy + Send + 'static,
) -> Result<u64, String> {
    let ends = Instant::now() + Duration::from_secs(seconds);
    let clients: Vec<_> = (0..CONNECTIONS as u64).map(|client| thread::spawn(move || converse(client, ends))).collect();
    let answered = clients.into_iter().map(|client| client.join().expect("a client does not panic"));
    answered.sum::<io::Result<u64>>().map_err(|error| format!("a client failed: {error}"))
}
