//! Compares every case with Redis and Valkey, both in memory and durable, and with the program of `--beside`.
//!
//! Other work on the machine affects even the CPU time of a request. So all servers run at once, the load alternates
//! between them, and medians are reported.

use std::time::Duration;

use tempfile::TempDir;

use super::case::arguments_of;
use super::harness::load_generator::Target;
use super::harness::statistics::median;
use super::harness::{Harness, say};
use super::report::{Comparison, Report, Standing};
use super::rondo::{Case, HOT_KEYS, ONE_NODE, three_nodes};
use crate::servers::{Cluster, Server};

/// The number of turns per server and case.
const ROUNDS: usize = 9;
/// Turns are short, so that all servers of a round see the same machine conditions.
const TURN: Duration = Duration::from_millis(600);
const WARMUP: Duration = Duration::from_millis(200);

/// A server or cluster that is compared.
struct Contestant {
    name: String,
    target: Target,
    pids: Vec<u32>,
}

impl Contestant {
    fn of_cluster(name: String, cluster: &Cluster) -> Contestant {
        Contestant { name, target: cluster.into(), pids: cluster.pids() }
    }

    fn of_redis(name: &str, redis: &Server) -> Contestant {
        Contestant { name: name.to_owned(), target: Target::Redis(redis.address), pids: vec![redis.pid()] }
    }

    fn is_redis(&self) -> bool {
        matches!(self.target, Target::Redis(_))
    }

    /// Runs one turn and returns the server's CPU per request, in microseconds.
    fn take_turn(&self, harness: &Harness, case: &Case) -> Result<f64, String> {
        let levels = if self.is_redis() { String::new() } else { case.levels() };
        let arguments = format!("{} {} {levels}", arguments_of(case.kind, case.depth), case.arguments());
        let generator = harness.load_generator(self.target.clone(), case.keys).watching(self.pids.clone());
        let result = generator.window(WARMUP, TURN, &arguments)?;
        let micros = result["server_cpu_micros_per_operation"].as_f64();
        micros.ok_or_else(|| format!("{} has answered nothing", self.name))
    }
}

/// The servers of the Redis protocol, each with its names without and with a synced log.
const PEERS: [(&str, [&str; 2]); 2] = [
    ("redis-server", ["Redis", "Redis, appendfsync always"]),
    ("valkey-server", ["Valkey", "Valkey, appendfsync always"]),
];

pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let directory = TempDir::with_prefix("rondo-bench-").map_err(|error| error.to_string())?;
    let mut redis = Vec::new();
    for (program, names) in PEERS {
        let log = directory.path().join(program);
        std::fs::create_dir(&log).map_err(|error| error.to_string())?;
        for (name, durable_in) in names.into_iter().zip([None, Some(&*log)]) {
            redis.extend(Server::like_redis(program, durable_in)?.map(|server| (name, server)));
        }
        if redis.iter().all(|(name, _)| *name != names[0]) {
            report.note(&format!("{program} is not on this machine; its columns are missing"));
        }
    }
    for (nodes, cases) in [(1, ONE_NODE.to_vec()), (3, three_nodes().collect::<Vec<_>>())] {
        let ours = harness.cluster(nodes, "")?;
        let mut contestants = vec![Contestant::of_cluster("this version".to_owned(), &ours)];
        let theirs = harness.other_cluster(nodes)?;
        if let Some((other, theirs)) = harness.beside.as_ref().zip(theirs.as_ref()) {
            contestants.push(Contestant::of_cluster(other.display().to_string(), theirs));
        }
        // Redis has no quorums, so it takes part only in the single-node cases.
        contestants.extend(redis.iter().filter(|_| nodes == 1).map(|(name, redis)| Contestant::of_redis(name, redis)));
        for contestant in &contestants {
            harness.load_generator(contestant.target.clone(), HOT_KEYS).fill("")?;
        }
        for case in cases {
            report.add_comparison(compare(&contestants, &case, harness)?);
        }
    }
    Ok(())
}

fn compare(contestants: &[Contestant], case: &Case, harness: &Harness) -> Result<Comparison, String> {
    say(&format!("{}, depth {}", case.name, case.depth));
    // Redis would hold each new key in memory.
    let contestants = || contestants.iter().filter(|contestant| !contestant.is_redis() || case.keys_are_few());
    let rounds = if harness.is_quick { 1 } else { ROUNDS };
    let mut micros: Vec<Vec<f64>> = contestants().map(|_| Vec::new()).collect();
    for round in 0..rounds {
        let mut turns: Vec<_> = contestants().zip(0..).collect();
        if round % 2 == 1 {
            turns.reverse();
        }
        for (contestant, place) in turns {
            micros[place].push(contestant.take_turn(harness, case)?);
        }
    }
    let standings = contestants().zip(&micros).map(|(contestant, theirs)| Standing {
        name: contestant.name.clone(),
        cpu_micros: median(theirs.clone()),
        // Compare within each round: noise that slowed one server has usually slowed both.
        ours_to_theirs: median(micros[0].iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect()),
    });
    Ok(Comparison { case: case.name, depth: case.depth, standings: standings.collect() })
}
