//! Measures a cluster under overload, for each kind of client: three nodes with default settings, data in memory, and
//! a CPU quota each, so that the clients are not the limit.
//!
//! ```text
//! new cluster ──► closed loop ──► 0.8 ──► 2 ──► 5, then at once 0.8      (times the rate of the closed loop)
//! ```
//!
//! The metrics are read in the pauses at the arrows, because a scrape uses up a node's quota for several periods.
//! `library` and `pool` offer the load.

mod library;
mod load;
mod pool;
mod protocol;
pub mod row;

use std::thread;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use rondo_test_common::node::series_in;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::harness::Harness;
use super::harness::interrupt::catch_interrupts;
use super::harness::load_generator::{result_of, without_failures};
use super::harness::table::{Goal, Row, grouped};
use super::harness::waiting::pause;
use super::report::Report;
use super::site::{Site, SiteOptions, ended};
use super::steps::Results;
use crate::servers::ControlGroup;
use library::{CLOSED_CALLS, LibraryClients};
use load::{KEYS, Load, Observed, Phase, READS};
use pool::{CONNECTIONS_MAX, Pool};
use protocol::Protocol;
use row::{NORMAL_SECONDS, OverloadRow, seconds_until_normal};

/// The load before and after the spike, relative to the capacity.
const USUAL: f64 = 0.8;
const PIPELINE_COMMANDS: u64 = 16;
/// The keyspace of registers, which is also database 0 of Redis.
const REGISTERS: &str = "db0";
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Twice the interval at which shards publish their metrics.
const PUBLISHED_WITHIN: Duration = Duration::from_millis(500);
const STEADY_PERCENT_MIN: f64 = 99.9;

/// Options of `--only overload`.
#[derive(Args)]
#[command(next_help_heading = "With --only overload")]
pub struct OverloadOptions {
    /// The workloads to run, each on a new cluster [default: all]
    #[arg(long, value_name = "WORKLOAD,…", value_delimiter = ',', requires = "only")]
    workloads: Vec<Workload>,
    /// The CPU quota of each node, in percent of a core. Lower it if the generator is a limit.
    #[arg(long, value_name = "PERCENT", default_value_t = 10, value_parser = value_parser!(u64).range(1..=100), requires = "only")]
    cpu_percent: u64,
    /// The duration of the closed loop, and of the load at 0.8, 2 and 5 times the capacity.
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = value_parser!(u16).range(2..), conflicts_with = "quick", requires = "only")]
    load_seconds: u16,
    /// The duration of the load at 0.8 times the capacity after the spike.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u16).range(3..), conflicts_with = "quick", requires = "only")]
    recovery_seconds: u16,
}

#[derive(Clone, Copy, ValueEnum)]
enum Workload {
    /// The Rust client, 90 % gets.
    Lww,
    /// The Rust client, only puts.
    Puts,
    /// The Rust client, 90 % gets of registers.
    Registers,
    /// One command on each connection, 90 % GET.
    Redis,
    /// The same in pipelines of 16 commands.
    RedisPipelined,
    /// HTTP/1.1, 90 % gets.
    Rest,
    /// One call on each connection, 90 % gets.
    Grpc,
    /// `lww` at a fifth of the capacity, during a flood of puts of 1 MiB.
    LargeValues,
}

enum Clients {
    Library(LibraryClients),
    Pool(Pool),
}

/// The cluster of one workload.
struct Run<'a> {
    /// Declared first, so that the nodes exit before their groups are removed.
    site: Site<'a>,
    groups: Vec<ControlGroup>,
    workload: Workload,
    load_seconds: usize,
    recovery_seconds: usize,
}

/// The requests that all nodes have counted since their start.
struct Counts {
    refused: f64,
    done_puts: f64,
    unknown_puts: f64,
}

/// Runs the chosen workloads. Fails if one of them could not be measured, but not for a missed goal.
pub fn measure(harness: &Harness, options: &OverloadOptions, report: &mut Report) -> Result<(), String> {
    catch_interrupts().map_err(|error| format!("cannot catch signals: {error}"))?;
    let _priority = ControlGroup::prioritise_this_process()?;
    raise_file_limit()?;
    tempfile::env::override_temp_dir("/dev/shm".as_ref()).map_err(|_| "another directory is in use already")?;
    let results = Results::create("overload")?;
    let program = harness.programs.rondo.display();
    report.note(&format!("{program}: three nodes with {} % of a core each.", options.cpu_percent));
    let workloads = if options.workloads.is_empty() { Workload::value_variants() } else { &options.workloads };
    results.run_steps(workloads.to_vec(), None, report, |workload, report| {
        let run = Run::start(harness, options, workload)?;
        let measured = run.perform(report).and_then(|()| run.site.check_members());
        for node in &run.site.members {
            results.write(&format!("{}-n{node}.log", workload.name()), &run.site.cluster.log_of(*node).text());
        }
        measured.map_err(|error| run.site.explain(error))
    })
}

fn raise_file_limit() -> Result<(), String> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let needed = CONNECTIONS_MAX as u64 + 1_000;
    if maximum.is_some_and(|files| files < needed) {
        return Err(format!("the limit of open files is below {needed}; raise it with `ulimit -n`"));
    }
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).map_err(|error| format!("setrlimit: {error}"))
}

impl Workload {
    fn name(self) -> String {
        self.to_possible_value().expect("no workload is hidden").get_name().to_owned()
    }

    fn keyspace(self) -> &'static str {
        match self {
            Workload::Registers | Workload::Redis | Workload::RedisPipelined => REGISTERS,
            Workload::Lww | Workload::Puts | Workload::Rest | Workload::Grpc | Workload::LargeValues => "default",
        }
    }
}

impl Clients {
    fn offer<const N: usize>(&mut self, phases: [Phase; N]) -> Result<[Observed; N], String> {
        let observed = match self {
            Clients::Library(clients) => clients.offer(&phases),
            Clients::Pool(pool) => pool.offer(&phases),
        }?;
        Ok(observed.try_into().ok().expect("each phase is observed"))
    }
}

impl<'a> Run<'a> {
    /// Starts the nodes and writes the keys. Only then do the quotas apply.
    fn start(harness: &'a Harness, options: &OverloadOptions, workload: Workload) -> Result<Run<'a>, String> {
        let (load_seconds, recovery_seconds) = if harness.is_quick {
            (2, NORMAL_SECONDS)
        } else {
            (options.load_seconds.into(), options.recovery_seconds.into())
        };
        let site = Site::start(harness, WAIT_LIMIT, SiteOptions { has_redis_ports: true, ..SiteOptions::of(KEYS) })?;
        let mut run = Run { site, groups: Vec::new(), workload, load_seconds, recovery_seconds };
        if workload.keyspace() == REGISTERS {
            run.site.order(&["keyspace", "create", REGISTERS, "--policy=register"])?;
        }
        let mut load = run.site.generator(KEYS).writing("load");
        without_failures(result_of(load.args(["--keyspace", workload.keyspace()]))?)?;
        ended(run.site.until_in_sync(WAIT_LIMIT)?)?;
        for pid in run.site.cluster.pids() {
            let group = ControlGroup::with_priority()?;
            group.limit_cpu(options.cpu_percent)?;
            group.add(pid)?;
            run.groups.push(group);
        }
        Ok(run)
    }

    fn perform(&self, report: &mut Report) -> Result<(), String> {
        let (redis, http) = (&self.site.cluster.redis_ports, &self.site.cluster.http_ports);
        let clients = match self.workload {
            Workload::Lww | Workload::Registers => Clients::Library(self.library(READS)),
            Workload::Puts => Clients::Library(self.library(0.0)),
            Workload::Redis => Clients::Pool(Pool::new(Protocol::Redis, 1, redis)?),
            Workload::RedisPipelined => Clients::Pool(Pool::new(Protocol::Redis, PIPELINE_COMMANDS, redis)?),
            Workload::Rest => Clients::Pool(Pool::new(Protocol::Rest, 1, http)?),
            Workload::Grpc => Clients::Pool(Pool::new(Protocol::Grpc, 1, http)?),
            Workload::LargeValues => return self.large_values(report),
        };
        self.spike(clients, report)
    }

    fn spike(&self, mut clients: Clients, report: &mut Report) -> Result<(), String> {
        let capacity = self.capacity(&mut clients)?;
        let at = |factor| Phase { load: Load::Open { capacity, factor }, seconds: self.load_seconds };
        let at_start = self.counts()?;
        let [usual] = clients.offer([at(USUAL)])?;
        let after_usual = self.counts()?;
        let (twice, status_said_overloaded) = concurrently(|| clients.offer([at(2.0)]), || self.says_overloaded());
        let [twice] = twice?;
        let after_twice = self.counts()?;
        let [five_times, after] = clients.offer([at(5.0), Phase { seconds: self.recovery_seconds, ..at(USUAL) }])?;

        let unknown_puts = after_twice.unknown_puts - after_usual.unknown_puts;
        let started_puts = unknown_puts + after_twice.done_puts - after_usual.done_puts;
        report.add_overload(OverloadRow {
            workload: self.workload.name(),
            capacity,
            goodput_at_2: twice.goodput() / capacity,
            goodput_at_5: five_times.goodput() / capacity,
            usual_p99_millis: usual.p99_millis,
            p99_millis_at_2: twice.p99_millis,
            unknown_writes_percent_at_2: 100.0 * unknown_puts / started_puts,
            seconds_until_normal: seconds_until_normal(&after.seconds, USUAL * capacity, usual.p99_millis),
            usual_refusals: (after_usual.refused - at_start.refused) as u64,
            usual_failures: usual.failed(),
            status_said_overloaded: status_said_overloaded?,
        });
        for (phase, observed) in [("at 0.8", usual), ("at 2", twice), ("at 5", five_times), ("afterwards", after)] {
            let done: Vec<_> = observed.seconds.iter().map(|second| second.done).collect();
            eprintln!("successes in each second {phase}: {done:?}");
            if let Some(why) = observed.generator_limit {
                report.note(&format!("In `{}` {phase}, the generator was a limit: {why}.", self.workload.name()));
            }
        }
        Ok(())
    }

    /// The flood has three times the rate that the cluster can serve of it alone.
    fn large_values(&self, report: &mut Report) -> Result<(), String> {
        let generator = self.site.generator(1).with_value_bytes(1 << 20);
        let mut large =
            Clients::Library(LibraryClients { generator, prefix: "large-", closed_calls: 3, ..self.library(0.0) });
        let mut small = Clients::Library(self.library(READS));
        let (small_capacity, large_capacity) = (self.capacity(&mut small)?, self.capacity(&mut large)?);
        let at = |capacity, factor| [Phase { load: Load::Open { capacity, factor }, seconds: 3 * self.load_seconds }];
        let (steady, flood) =
            concurrently(|| small.offer(at(small_capacity, 0.2)), || large.offer(at(large_capacity, 3.0)));
        let ([steady], [flood]) = (steady?, flood?);
        let requests = steady.done() + steady.failed();
        let what = format!(
            "successes among {} requests at a fifth of the capacity, during {} puts of 1 MiB, of which {} succeed",
            grouped(requests as i64),
            flood.done() + flood.failed(),
            flood.done(),
        );
        let percent = 100.0 * steady.done() as f64 / requests as f64;
        report.add_row(Row::new(what, percent, "%").with_goal(Goal::AtLeast(STEADY_PERCENT_MIN)));
        Ok(())
    }

    fn library(&self, reads: f64) -> LibraryClients {
        let (generator, keyspace) = (self.site.generator(KEYS), self.workload.keyspace());
        LibraryClients { generator, keyspace, prefix: "key-", reads, closed_calls: CLOSED_CALLS }
    }

    /// Measures the goodput of a closed loop, and waits until the replicas have caught up with it.
    fn capacity(&self, clients: &mut Clients) -> Result<f64, String> {
        let [closed] = clients.offer([Phase { load: Load::Closed, seconds: self.load_seconds }])?;
        if closed.goodput() == 0.0 {
            return Err(format!("no request of the closed loop has succeeded, and {} have failed", closed.failed()));
        }
        ended(self.site.until(WAIT_LIMIT, || Ok(self.site.is_in_sync()))?)?;
        Ok(closed.goodput())
    }

    /// Runs `rondo status` in the last second of a phase that begins now.
    fn says_overloaded(&self) -> Result<bool, String> {
        pause(Duration::from_secs(self.load_seconds as u64 - 1))?;
        let status =
            self.site.client_command(&["status"]).output().map_err(|error| format!("rondo status: {error}"))?;
        let text = String::from_utf8_lossy(&status.stdout);
        eprintln!("the status at 2: {}", text.lines().next().unwrap_or("no answer"));
        Ok(text.contains("overloaded"))
    }

    /// Repeats the scrape until all nodes answer, which an overloaded one may not.
    fn counts(&self) -> Result<Counts, String> {
        pause(PUBLISHED_WITHIN)?;
        let mut scrape = String::new();
        self.site.until(WAIT_LIMIT, || {
            scrape = self.site.members.iter().map(|node| self.site.get(*node, "/metrics")).collect::<Result<_, _>>()?;
            Ok(true)
        })?;
        let puts = scrape.lines().filter(|line| !line.contains("operation=\"get\"")).collect::<Vec<_>>().join("\n");
        let count =
            |scrape, outcome| series_in(scrape, &format!("rondo_requests_total{{outcome=\"{outcome}\"}}")).iter().sum();
        Ok(Counts {
            refused: count(&scrape, "refused"),
            done_puts: count(&puts, "done"),
            unknown_puts: count(&puts, "unknown"),
        })
    }
}

/// Runs `there` on another thread.
fn concurrently<A: Send, B>(there: impl FnOnce() -> A + Send, here: impl FnOnce() -> B) -> (A, B) {
    thread::scope(|scope| {
        let (there, here) = (scope.spawn(there), here());
        (there.join().expect("the clients do not panic"), here)
    })
}
