//! Compares the Go and Java clients with Redis clients of their language, against the same node and keys.
//!
//! Each language has one program with all its clients: `main.go` and `Gets.java`. Its arguments are the node's client
//! address and Redis address. For each input line `CLIENT CALLERS MILLISECONDS` it makes gets, and prints their number.
//! The turns, the CPU time and the medians are taken here.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};
use std::time::Instant;
use std::{fs, thread};

use rondo_test_common::launcher::Process;

use super::harness::process::Usage;
use super::harness::statistics::median;
use super::harness::table::{Goal, Row};
use super::harness::{Harness, say};
use super::report::Report;
use crate::ports::free_address;
use crate::proc::output;

const SOURCES: &str = "xtask/src/bench/clients";
/// The directory in which Debian installs Go libraries.
const DEBIAN_GOPATH: &str = "/usr/share/gocode";
const CALLERS: [usize; 2] = [1, 64];
const ROUNDS: usize = 7;
/// Rounds that do not count, in which pools fill and the JVM compiles.
const WARM_UP_ROUNDS: usize = 2;

/// The program of one language, and the names of its clients.
struct Contest {
    language: &'static str,
    command: Command,
    ours: &'static [&'static str],
    theirs: &'static [&'static str],
}

/// A running program. It is killed on drop.
struct Program {
    process: Process,
    lines: BufReader<ChildStdout>,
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
        let mut program = Program::start(contest.command.args([cluster.addresses(), redis.to_string()]))?;
        for callers in CALLERS {
            contest.compare(&mut program, callers, harness.seconds() * 75, report)?;
        }
    }
    Ok(())
}

/// Builds without modules, because Debian's libraries are packaged for that.
fn build_go(directory: &Path) -> Result<Contest, String> {
    if !["github.com/gomodule/redigo", "gopkg.in/redis.v5"].iter().all(|it| has_go_library(it)) {
        return Err("install golang-github-gomodule-redigo-dev and golang-gopkg-redis.v5-dev".to_owned());
    }
    let (module, program) = (directory.join("src/rondo.example/rondo.git/client"), directory.join("gets"));
    fs::create_dir_all(&module).map_err(|error| format!("{}: {error}", module.display()))?;
    output(Command::new("cp").args(["-r", "client/go"]).arg(module))?;
    let mut go = Command::new("go");
    go.envs([("GO111MODULE", "off"), ("CGO_ENABLED", "0")]);
    go.env("GOPATH", format!("{}:{DEBIAN_GOPATH}", directory.display()));
    output(go.args(["build", "-o"]).arg(&program).arg(format!("{SOURCES}/main.go")))?;
    Ok(Contest { language: "Go", command: beside_node(&program), ours: &["rondo"], theirs: &["redigo", "go-redis"] })
}

fn has_go_library(name: &str) -> bool {
    Path::new(DEBIAN_GOPATH).join("src").join(name).is_dir()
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
    /// Lets the clients take turns of `millis`, and compares ours with the best of the others in each round.
    fn compare(&self, program: &mut Program, callers: usize, millis: u64, report: &mut Report) -> Result<(), String> {
        let case = format!("{}, {callers} at once", self.language);
        say(&case);
        let (clients, mut rounds) = ([self.ours, self.theirs].concat(), Vec::new());
        for _ in 0..WARM_UP_ROUNDS + ROUNDS {
            let turns = clients.iter().map(|client| program.take_turn(client, callers, millis));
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

impl Program {
    fn start(command: &mut Command) -> Result<Program, String> {
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let lines = BufReader::new(process.0.stdout.take().expect("stdout was asked to be piped"));
        Ok(Program { process, lines })
    }

    fn take_turn(&mut self, client: &str, callers: usize, millis: u64) -> Result<Turn, String> {
        let (pids, mut line) = ([self.process.pid()], String::new());
        let (before, began) = (Usage::of(&pids)?, Instant::now());
        let input = self.process.0.stdin.as_mut().expect("stdin was asked to be piped");
        let talked = writeln!(input, "{client} {callers} {millis}").and_then(|()| self.lines.read_line(&mut line));
        let gets = talked.ok().and_then(|_| line.trim().parse::<f64>().ok());
        let gets = gets.ok_or_else(|| format!("the program with {client} has failed"))?;
        let rate = gets / began.elapsed().as_secs_f64();
        Ok(Turn { rate, cpu_micros: (Usage::of(&pids)?.cpu_micros - before.cpu_micros) / gets })
    }
}
