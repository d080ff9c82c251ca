//! The plan of a run: the parsed command line, shared by all threads.

use core::time::Duration;
use std::io;
use std::path::Path;
use std::sync::OnceLock;

use rand::rngs::SmallRng;
use rondo_client::Login;
use rondo_command_line::login_of_environment;
use rondo_protocol::wire::request::{QuorumKind, RequestOptions};

use crate::cli::{CommonArguments, RunArguments, TimedArguments, ValueArguments};
use crate::file_error::of_file;
use crate::random;
use crate::record::Record;
use crate::workload::keys::Keys;
use crate::workload::{KeyDistribution, WorkloadFile};

/// The parameters of one load test, shared by all threads.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) work: Work,
    pub(crate) common: CommonArguments,
    /// The credentials for the rondo cluster. `None` means that the target is a Redis server.
    pub(crate) login: Option<Login>,
    pub(crate) keys: Keys,
    /// The workload settings: those of the workload file, overridden by command-line flags.
    pub(crate) workload: WorkloadFile,
    /// The options for written values. `None` if the command writes nothing.
    pub(crate) values: Option<ValueArguments>,
    pub(crate) nanos: PlanNanos,
    /// Whether to simulate callers that give up at their timeout. If true, the timeout starts at an operation's
    /// scheduled send time. An operation also fails immediately if all connections are full. This keeps requests from
    /// queueing in the load generator, which would make the server look slower than it is.
    pub(crate) callers_leave: bool,
    /// The time of the interrupt, in nanoseconds since the start. No operation is started or retried afterwards.
    pub(crate) interrupted_at: OnceLock<u64>,
}

/// The plan's durations, converted to nanoseconds once because every request needs them.
#[derive(Debug)]
pub(crate) struct PlanNanos {
    /// How long each attempt may take.
    pub(crate) timeout: u64,
    /// How long an operation is retried.
    pub(crate) retry_for: u64,
    /// The start and end of the measurement period, in nanoseconds since the start of the run.
    window: (u64, u64),
}

#[derive(Debug)]
pub(crate) enum Work {
    /// Requests random keys for a fixed duration.
    Run(RunArguments, KeyDistribution),
    /// Writes every key once.
    Load,
    /// Reads back the keys with these indices and checks their values. With `record`, also checks them against that log
    /// of acknowledged writes.
    Verify { keys: Vec<u64>, record: Option<Record> },
}

/// The default number of requests in flight per connection in a closed loop (no fixed rate).
const CLOSED_DEPTH: usize = 1;
/// The default number of requests in flight per connection for the commands `load` and `verify`.
const BULK_DEPTH: usize = 32;
/// The default limit on requests in flight per connection in an open loop (fixed rate).
const OPEN_DEPTH: usize = rondo_client::limits::IN_FLIGHT_MAX;

impl PlanNanos {
    fn of(work: &Work, common: &CommonArguments) -> PlanNanos {
        let nanos = |time: Duration| time.as_nanos() as u64;
        let window = match work {
            Work::Run(run, _) => (nanos(run.warmup), nanos(run.warmup + run.duration)),
            Work::Load | Work::Verify { .. } => (0, u64::MAX),
        };
        PlanNanos { timeout: nanos(common.timeout), retry_for: nanos(common.retry_for), window }
    }
}

impl Plan {
    /// The plan of `run`: requests random keys for a fixed duration.
    pub(crate) fn of_run(TimedArguments { common, values, run }: TimedArguments) -> io::Result<Plan> {
        let mut workload = workload_of(&common, Some(&values));
        workload.distribution = run.distribution.unwrap_or(workload.distribution);
        workload.operations = run.reads.unwrap_or(workload.operations);
        let distribution = KeyDistribution::new(workload.distribution, workload.keys);
        Plan::new(Work::Run(run, distribution), common, workload, Some(values))
    }

    /// The plan of `load`: writes every key once.
    pub(crate) fn of_load(common: CommonArguments, values: ValueArguments) -> io::Result<Plan> {
        let workload = workload_of(&common, Some(&values));
        Plan::new(Work::Load, common, workload, Some(values))
    }

    /// The plan of `verify`: reads all keys, or those in `record`.
    pub(crate) fn of_verify(common: CommonArguments, record: Option<&Path>) -> io::Result<Plan> {
        let read = |path| Record::read(path).map_err(|error| of_file(path, &error));
        let record = record.map(read).transpose()?;
        let workload = workload_of(&common, None);
        let keys = record.as_ref().map_or_else(|| (0..workload.keys.get()).collect(), Record::key_indices);
        Plan::new(Work::Verify { keys, record }, common, workload, None)
    }

    fn new(
        work: Work,
        common: CommonArguments,
        workload: WorkloadFile,
        values: Option<ValueArguments>,
    ) -> io::Result<Plan> {
        let keys = Keys::new(&common.keyspace, &common.prefix, common.ring_share).map_err(io::Error::other)?;
        let login = match &common.target {
            Some(_redis) => None,
            None => {
                let login = login_of_environment().map_err(io::Error::other)?;
                Some(login.unwrap_or_else(Login::anonymous))
            }
        };
        let nanos = PlanNanos::of(&work, &common);
        let interrupted_at = OnceLock::new();
        Ok(Plan { work, common, login, keys, workload, values, nanos, callers_leave: false, interrupted_at })
    }

    pub(crate) fn threads(&self) -> usize {
        self.common.threads.get()
    }

    /// Returns the maximum number of requests in flight per connection.
    pub(crate) fn depth(&self) -> usize {
        let usual = match &self.work {
            Work::Run(run, _) if run.rate.is_some() => OPEN_DEPTH,
            Work::Run(..) => CLOSED_DEPTH,
            Work::Load | Work::Verify { .. } => BULK_DEPTH,
        };
        self.common.depth.map_or(usual, usize::from)
    }

    /// Returns how many connections one thread opens to each target (a shard of a node), given the number of targets.
    pub(crate) fn connections_per_target(&self, targets: usize) -> usize {
        (self.common.connections.get() / (self.threads() * targets.max(1))).max(1)
    }

    /// Returns the request options for a write or a read.
    pub(crate) fn options(&self, writes: bool) -> RequestOptions {
        let level = if writes { self.common.write } else { self.common.read };
        let quorum = if self.common.strict { QuorumKind::Strict } else { QuorumKind::Default };
        let ttl = self.values.as_ref().and_then(|values| values.ttl).filter(|_| writes);
        RequestOptions { level: level.unwrap_or_default(), quorum, ttl, ..RequestOptions::default() }
    }

    /// True if acknowledged writes are logged to a record file.
    pub(crate) fn is_recording(&self) -> bool {
        self.values.as_ref().is_some_and(|values| values.record.is_some())
    }

    /// How many operations there are, if that is known in advance.
    pub(crate) fn operations(&self) -> Option<u64> {
        match &self.work {
            Work::Run(..) => None,
            Work::Load => Some(self.workload.keys.get()),
            Work::Verify { keys, .. } => Some(keys.len() as u64),
        }
    }

    /// Start and end of the measured window, in nanoseconds since the start of the run. An interrupt ends it early.
    pub(crate) fn window(&self) -> (u64, u64) {
        let (start, end) = self.nanos.window;
        (start, self.interrupted_at.get().map_or(end, |at| end.min(start.max(*at))))
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupted_at.get().is_some()
    }

    /// Returns the seeded random number generator of one thread.
    pub(crate) fn random(&self, thread: usize) -> SmallRng {
        let seed = match &self.work {
            Work::Run(run, _) => run.seed,
            Work::Load | Work::Verify { .. } => 0,
        };
        random::stream(seed, thread as u64)
    }
}

/// Returns the workload file, or the default workload, with the command line's overrides applied.
fn workload_of(common: &CommonArguments, values: Option<&ValueArguments>) -> WorkloadFile {
    let mut workload = common.workload.clone().unwrap_or_default();
    workload.keys = common.keys.unwrap_or(workload.keys);
    workload.value_size = values.and_then(|values| values.value_size).unwrap_or(workload.value_size);
    workload.values = values.and_then(|values| values.kind).unwrap_or(workload.values);
    workload
}
