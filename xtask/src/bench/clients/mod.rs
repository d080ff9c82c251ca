//! Compares the Go and Java clients with Redis clients of their language, against the same node and keys.
//!
//! Each language has one program with all its clients: `main.go` and `Gets.java`. Its arguments are the node's client
//! address and Redis address. For each input line `CLIENT CALLERS MILLISECONDS` it makes gets, and prints their number.
//! The turns, the CPU time and the medians are taken here.

use std::path::Path;
use std::process::Command;
use std::time::Instant;
use std::{fs, thread};

use super::harness::dialogue::Dialogue;
use super::harness::process::Usage;
use super::harness::statistics::median;
use super::harness::table::{Goal, Row};
use super::harness::{Harness, go, say};
use super::report::Report;
use crate::ports::free_address;
use crate::proc::output;

const SOURCES: &str = "xtask/src/bench/clients";
const CALLERS: [usize; 2] = [1, 64];
const ROUNDS: usize = 7;
/// The gets of each client and case before any is measured. The JVM compiles a method fully after some 15,000 calls, on
/// the one core that the client has.
const WARM_UP_GETS: f64 = 200_000.0;
/// Rounds that do not count, in which pools fill.
const WARM_UP_ROUNDS: usize = 2;

/// The program of one language, and the names of its clients.
struct Contest {
    language: &'static str,
    command: Command,
    ours: &'static [&'static str],
    theirs: &'static [&'static str],
}

/// One turn of one client.
#[derive(Clone, Copy)]
struct Turn {
    /// Gets a second.
    rate: f64,
    /// The CPU time of the whole program for one get.
    cpu_micros: f64,
}

pub fn measure(harness: &Harness, jedis: Option<&str>, report: &mut Report) -> Result<(), String> {
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let contests = [build_go(directory.path())?, build_java(directory.path(), jedis)?];
    if jedis.is_none() {
        report.note("Java has no Redis client to compare with: name one with --jedis");
    }
    let redis = free_address()?;
    let cluster = harness.cluster(1, &[&format!("--redis-listen={redis}")])?;
    for mut contest in contests {
        let mut program = Dialogue::start(contest.command.args([cluster.addresses(), redis.to_string()]))?;
        if !harness.is_quick {
            contest.warm_up(&mut program)?;
        }
        for callers in CALLERS {
            contest.compare(&mut program, callers, harness.seconds() * 75, report)?;
        }
    }
    Ok(())
}

fn build_go(directory: &Path) -> Result<Contest, String> {
    let libraries = [
        ("github.com/gomodule/redigo", "golang-github-gomodule-redigo-dev"),
        ("gopkg.in/redis.v5", "golang-gopkg-redis.v5-dev"),
    ];
    let program = go::build(directory, &[format!("{SOURCES}/main.go")], &libraries)?;
    Ok(Contest { language: "Go", command: beside_node(&program), ours: &["rondo"], theirs: &["redigo", "go-redis"] })
}

fn build_java(directory: &Path, jedis: Option<&str>) -> Result<Contest, String> {
    let classes = directory.join("classes");
    let class_path = format!("{}:{}", classes.display(), jedis.unwrap_or_default());
    let mut javac = Command::new("javac");
    javac.args(["-encoding", "UTF-8", "-J-XX:TieredStopAtLevel=1", "-cp", &class_path, "-d"]).arg(&classes);
    let package = "client/java/src/main/java/rondo/client";
    let files = fs::read_dir(package).map_err(|error| format!("{package}: {error}"))?;
    javac.args(files.flatten().map(|file| file.path())).arg(format!("{SOURCES}/Gets.java"));
    output(javac.args(jedis.map(|_| format!("{SOURCES}/JedisGet.java"))))?;
    let mut command = beside_node(Path::new("java"));
    command.args(["-cp", &class_path, "Gets"]);
    let theirs: &[&str] = if jedis.is_some() { &["Jedis"] } else { &[] };
    Ok(Contest { language: "Java", command, ours: &["rondo", "rondo-futures"], theirs })
}

/// Runs a program on all cores but the first, which is the node's.
fn beside_node(program: &Path) -> Command {
    let last = thread::available_parallelism().map_or(0, |cores| cores.get() - 1);
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", &format!("{}-{last}", last.min(1))]).arg(program);
    command
}

impl Contest {
    fn warm_up(&self, program: &mut Dialogue) -> Result<(), String> {
        say(&format!("{} warms up", self.language));
        for callers in CALLERS.into_iter().rev() {
            for client in [self.ours, self.theirs].concat() {
                let mut gets = 0.0;
                while gets < WARM_UP_GETS {
                    gets += take_turn(program, client, callers, 1000)?.rate;
                }
            }
        }
        Ok(())
    }

    /// Lets the clients take turns of `millis`, and compares ours with the best of the others in each round.
    fn compare(&self, program: &mut Dialogue, callers: usize, millis: u64, report: &mut Report) -> Result<(), String> {
        let case = format!("{}, {callers} at once", self.language);
        say(&case);
        let (clients, mut rounds) = ([self.ours, self.theirs].concat(), Vec::new());
        for _ in 0..WARM_UP_ROUNDS + ROUNDS {
            let turns = clients.iter().map(|client| take_turn(program, client, callers, millis));
            rounds.push(turns.collect::<Result<Vec<Turn>, String>>()?);
        }
        let of_rounds =
            |figure: &dyn Fn(&[Turn]) -> f64| median(rounds[WARM_UP_ROUNDS..].iter().map(|it| figure(it)).collect());
        for (index, client) in clients.iter().enumerate() {
            let cpu_micros = of_rounds(&|turns| turns[index].cpu_micros);
            report.add_amount(format!("{case}, {client}: rate"), of_rounds(&|turns| turns[index].rate), "gets/s", None);
            report.add_amount(format!("{case}, {client}: CPU of the client"), cpu_micros, "us a get", None);
        }
        // Without another client the best figure is NaN, and the goal counts as not measured.
        let best_rate = |turns: &[Turn]| turns[self.ours.len()..].iter().map(|it| it.rate).fold(f64::NAN, f64::max);
        let best_cpu =
            |turns: &[Turn]| turns[self.ours.len()..].iter().map(|it| it.cpu_micros).fold(f64::NAN, f64::min);
        for (index, client) in self.ours.iter().enumerate() {
            let rate = of_rounds(&|turns| turns[index].rate / best_rate(turns));
            let rate = Row::new(format!("{case}, {client}: rate, of the best Redis client's"), rate, "");
            report.add_row(rate.with_goal(Goal::AtLeast(if callers == 1 { 1.0 } else { 2.0 })));
            let cpu = of_rounds(&|turns| turns[index].cpu_micros / best_cpu(turns));
            let cpu = Row::new(format!("{case}, {client}: CPU, of the best Redis client's"), cpu, "");
            report.add_row(if callers == 1 { cpu } else { cpu.with_goal(Goal::AtMost(0.6)) });
        }
        Ok(())
    }
}

fn take_turn(program: &mut Dialogue, client: &str, callers: usize, millis: u64) -> Result<Turn, String> {
    let pids = [program.pid()];
    let (before, began) = (Usage::of(&pids)?, Instant::now());
    let gets: f64 = program.ask(&format!("{client} {callers} {millis}"))?;
    let rate = gets / began.elapsed().as_secs_f64();
    Ok(Turn { rate, cpu_micros: (Usage::of(&pids)?.cpu_micros - before.cpu_micros) / gets })
}
