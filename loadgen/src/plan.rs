//! The plan of a run: the parsed command line, shared by all threads.

pub(crate) mod expectations;
mod setup;

use core::num::NonZeroU64;
use core::time::Duration;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use rondo_client::Login;
use rondo_client::limits::ANSWER_GRACE;
use rondo_command_line::login_of_environment;
use rondo_wire::message::request::{QuorumKind, RequestOptions};

use crate::cli::{CommonArguments, RunArguments, TimedArguments, ValueArguments};
use crate::console::say;
use crate::file_error::of_file;
use crate::limits::{ANSWERS_AFTER_INTERRUPT, RETRY_FOR};
use crate::random;
use crate::record::RecordedKeys;
use crate::record::file::{RecordHeader, RecordReader};
use crate::results::slo::Slo;
use crate::workload::key_file::KeyFile;
use crate::workload::keys::Keys;
use crate::workload::own_keys::HotKeys;
use crate::workload::part::Part;
use crate::workload::pass::{Pass, SampleSize};
use crate::workload::value::{Stamp, UNDATED, value_of};
use crate::workload::{KeyChoice, KeyDistribution, WorkloadFile};
use expectations::Expectations;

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
    /// The options for the values that are written, or for those that `verify` reads.
    pub(crate) values: ValueArguments,
    pub(crate) nanos: PlanNanos,
    /// The seed of `--seed`, or a new one.
    pub(crate) seed: u64,
    /// The number of keys that each thread may have inserted in earlier trials.
    pub(crate) earlier_inserts: u64,
    /// Whether to simulate callers that give up at their timeout. If true, the timeout starts at an operation's
    /// scheduled send time. An operation also fails immediately if all connections are full. This keeps requests from
    /// queueing in the load generator, which would make the server look slower than it is.
    pub(crate) callers_leave: bool,
    /// Set once the keyspace is known.
    pub(crate) expectations: Expectations,
    /// See [`Plan::hot_keys`].
    pub(crate) hot_keys: OnceLock<HotKeys>,
    /// The time of the interrupt, in nanoseconds since the start. No operation is due or retried afterwards.
    pub(crate) interrupted_at: OnceLock<u64>,
}

/// The plan's durations, converted to nanoseconds once because every request needs them.
#[derive(Debug)]
pub(crate) struct PlanNanos {
    /// How long each attempt may take.
    pub(crate) timeout: u64,
    /// How long an operation is retried.
    pub(crate) retry_for: u64,
    /// How long operations may continue after the end of a run.
    overtime: u64,
    /// The start and end of the measurement period, in nanoseconds since the start of the run.
    window: (u64, u64),
}

#[derive(Debug)]
pub(crate) enum Work {
    /// Requests random keys for a fixed duration.
    Run(RunArguments, KeyDistribution),
    /// Writes every key once.
    Load { pass: Pass, resume: Option<PathBuf> },
    /// Reads back all keys, or those of `record`, and checks their values.
    Verify { pass: Pass, record: Option<Mutex<RecordedKeys>>, sample: Option<SampleSize> },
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
            Work::Load { .. } | Work::Verify { .. } => (0, u64::MAX),
        };
        let overtime = nanos(common.timeout.max(common.retry_for.unwrap_or_default()) + ANSWER_GRACE);
        PlanNanos {
            timeout: nanos(common.timeout),
            retry_for: nanos(common.retry_for.unwrap_or(RETRY_FOR)),
            overtime,
            window,
        }
    }
}

impl Plan {
    /// The plan of `run`: requests random keys for a fixed duration.
    pub(crate) fn of_run(TimedArguments { mut common, values, run }: TimedArguments) -> io::Result<Plan> {
        let (mut workload, keys) = workload_of(&common, &values)?;
        workload.distribution = run.distribution.unwrap_or(workload.distribution);
        workload.operations = run.reads.unwrap_or(workload.operations);
        if workload.operations.0.batch_get + workload.operations.0.batch_put != 0.0 {
            if common.target.is_some() || common.unrouted || common.retry_for.is_some() || common.no_retry_unknown {
                return Err(io::Error::other(
                    "batches are sent through the client library: omit --target, --unrouted, --retry-for and \
                     --no-retry-unknown",
                ));
            }
            common.client = true;
        }
        let distribution = KeyDistribution::new(workload.distribution, workload.keys);
        Plan::new(Work::Run(run, distribution), common, workload, keys, values)
    }

    /// The plan of `load`: writes every key once.
    pub(crate) fn of_load(
        common: CommonArguments,
        values: ValueArguments,
        resume: Option<PathBuf>,
    ) -> io::Result<Plan> {
        let (workload, keys) = workload_of(&common, &values)?;
        let pass = Pass::new(common.part.among(workload.keys.get()), None, common.part);
        Plan::new(Work::Load { pass, resume }, common, workload, keys, values)
    }

    /// The plan of `verify`: reads all keys, or a sample.
    pub(crate) fn of_verify(
        common: CommonArguments,
        values: ValueArguments,
        sample: Option<SampleSize>,
    ) -> io::Result<Plan> {
        let (workload, keys) = workload_of(&common, &values)?;
        let pass = Pass::new(common.part.among(workload.keys.get()), sample, common.part);
        Plan::new(Work::Verify { pass, record: None, sample }, common, workload, keys, values)
    }

    /// The plan of `verify --record`. The record supplies the options that name its keys.
    pub(crate) fn of_record(
        mut common: CommonArguments,
        values: ValueArguments,
        path: &Path,
        sample: Option<SampleSize>,
    ) -> io::Result<Plan> {
        let named = |error| of_file(path, &error);
        let reader = RecordReader::open(path).map_err(named)?;
        if let Some(header) = &reader.header {
            common.keyspace.get_or_insert_with(|| header.keyspace.clone());
            common.prefix.get_or_insert_with(|| header.prefix.clone());
            common.ring_share = common.ring_share.or_else(|| header.ring_share.as_ref()?.parse().ok());
            common.part = if common.part == Part::WHOLE { header.part } else { common.part };
        }
        let mut plan = Plan::of_verify(common, values, sample)?;
        let part = plan.common.part;
        if let Some(header) = &reader.header {
            // Several parts may divide a record of all keys.
            let part = if header.part == Part::WHOLE { Part::WHOLE } else { part };
            header.check(&RecordHeader { part, ..plan.record_header() }).map_err(named)?;
        }
        if !plan.common.quiet {
            say(&format!("sorting {}", path.display()));
        }
        let keys = RecordedKeys::sort(reader, path, part).map_err(named)?;
        if keys.cut_from.is_some() {
            say(&format!(
                "a run did not finish {}: keys that it deleted in its last second count as missing",
                path.display()
            ));
        }
        plan.work =
            Work::Verify { pass: Pass::new(keys.count(), sample, part), record: Some(Mutex::new(keys)), sample };
        Ok(plan)
    }

    fn new(
        work: Work,
        common: CommonArguments,
        workload: WorkloadFile,
        keys: Keys,
        values: ValueArguments,
    ) -> io::Result<Plan> {
        let login = match &common.target {
            Some(_redis) => None,
            None => {
                let login = login_of_environment().map_err(io::Error::other)?;
                Some(login.unwrap_or_else(Login::anonymous))
            }
        };
        let nanos = PlanNanos::of(&work, &common);
        let (interrupted_at, seed) = (OnceLock::new(), common.seed.unwrap_or_else(random::fresh_seed));
        Ok(Plan {
            work,
            common,
            login,
            keys,
            workload,
            values,
            nanos,
            seed,
            earlier_inserts: 0,
            callers_leave: false,
            expectations: Expectations::default(),
            hot_keys: OnceLock::new(),
            interrupted_at,
        })
    }

    pub(crate) fn threads(&self) -> usize {
        self.common.threads.get()
    }

    /// Returns the maximum number of requests in flight per connection.
    pub(crate) fn depth(&self) -> usize {
        let usual = match &self.work {
            Work::Run(run, _) if run.rate.is_some() => OPEN_DEPTH,
            Work::Run(..) => CLOSED_DEPTH,
            Work::Load { .. } | Work::Verify { .. } => BULK_DEPTH,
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
        RequestOptions { level: level.unwrap_or_default(), quorum, ..RequestOptions::default() }
    }

    /// Generates the value of a write, and its TTL. `content` is the write's own seed.
    pub(crate) fn value(&self, mut stamp: Stamp, content: u64) -> (Vec<u8>, Option<Duration>) {
        let (workload, mut random) = (&self.workload, random::stream(stamp.key_index, content));
        let listed = self.keys.file.size(stamp.key_index).filter(|_| self.has_listed_sizes());
        let bytes = listed.unwrap_or_else(|| workload.value_size.choose(&mut random).draw(&mut random));
        let ttl = workload.ttl.choose(&mut random).0;
        stamp.key_index = self.keys.identity(stamp.key_index);
        if self.writes_undated() {
            stamp.sequence = UNDATED;
        }
        (value_of(stamp, bytes, workload.values, random), ttl)
    }

    /// True if `--seed` repeats whole values. A record needs the time, to tell the writes of two such runs apart.
    pub(crate) fn writes_undated(&self) -> bool {
        self.common.seed.is_some() && !self.is_recording()
    }

    /// True if the sizes of `--keys-file` apply. `--value-size` overrides them.
    pub(crate) fn has_listed_sizes(&self) -> bool {
        self.values.value_size.is_none()
    }

    /// True if acknowledged writes are logged to a record file.
    pub(crate) fn is_recording(&self) -> bool {
        self.values.record.is_some()
    }

    /// The keys of `load` or `verify`.
    pub(crate) fn pass(&self) -> Option<&Pass> {
        match &self.work {
            Work::Run(..) => None,
            Work::Load { pass, .. } | Work::Verify { pass, .. } => Some(pass),
        }
    }

    pub(crate) fn run(&self) -> Option<&RunArguments> {
        match &self.work {
            Work::Run(run, _) => Some(run),
            Work::Load { .. } | Work::Verify { .. } => None,
        }
    }

    pub(crate) fn is_load(&self) -> bool {
        matches!(self.work, Work::Load { .. })
    }

    /// The progress file of `load --resume`.
    pub(crate) fn resume(&self) -> Option<&Path> {
        match &self.work {
            Work::Load { resume, .. } => resume.as_deref(),
            Work::Run(..) | Work::Verify { .. } => None,
        }
    }

    pub(crate) fn objectives(&self) -> &[Slo] {
        self.run().map_or(&[], |run| &run.slo)
    }

    /// The times between the windows of `--slo-window`. A remainder of less than half a window joins the last one.
    pub(crate) fn window_borders(&self) -> impl Iterator<Item = u64> {
        let (start, end) = self.nanos.window;
        self.run().and_then(|run| run.slo_window).into_iter().flat_map(move |length| {
            let length = length.as_nanos() as u64;
            (1..(end - start + length / 2) / length).map(move |number| start + number * length)
        })
    }

    /// No operation is due from this time on.
    pub(crate) fn schedule_end(&self) -> u64 {
        self.interrupted_at.get().map_or(self.nanos.window.1, |at| self.nanos.window.1.min(*at))
    }

    /// All operations that have not ended by this time have failed.
    pub(crate) fn deadline(&self) -> u64 {
        let usual = self.nanos.window.1.saturating_add(self.nanos.overtime);
        self.interrupted_at.get().map_or(usual, |at| usual.min(at + ANSWERS_AFTER_INTERRUPT.as_nanos() as u64))
    }

    /// Start and end of the measured window, in nanoseconds since the start of the run. An interrupt ends it early.
    pub(crate) fn window(&self) -> (u64, u64) {
        let (start, end) = self.nanos.window;
        (start, self.interrupted_at.get().map_or(end, |at| end.min(start.max(*at))))
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupted_at.get().is_some()
    }

    /// The keys that one thread overwrites and deletes.
    pub(crate) fn written_by(&self, thread: usize, has_registers: bool) -> Part {
        let own = self.part_of_thread(thread);
        // Threads that shared a register would measure their conflicts.
        if has_registers && own.among(self.workload.keys.get()) != 0 {
            own
        } else if has_registers || self.is_recording() {
            self.common.part
        } else {
            Part::WHOLE
        }
    }

    /// The hot keys of a run whose keys are divided among writers. With inserts, no key of `latest` stays hot.
    pub(crate) fn hot_keys(&self) -> &HotKeys {
        self.hot_keys.get_or_init(|| {
            let WorkloadFile { distribution, operations, .. } = &self.workload;
            let is_latest = matches!(distribution, KeyChoice::Latest { .. } | KeyChoice::YcsbLatest);
            let is_even = *distribution == KeyChoice::Uniform || (is_latest && operations.0.insert != 0.0);
            let is_divided = self.written_by(0, self.expectations.has_registers) != Part::WHOLE;
            match &self.work {
                Work::Run(_, keys) if !is_even && is_divided => HotKeys::of(keys),
                Work::Run(..) | Work::Load { .. } | Work::Verify { .. } => HotKeys::default(),
            }
        })
    }

    /// The keys and the share of the rate that belong to one thread.
    pub(crate) fn part_of_thread(&self, thread: usize) -> Part {
        self.common.part.of_thread(thread, self.threads())
    }
}

/// Returns the workload file, or the default workload, with the command line's overrides applied, and its keys.
fn workload_of(common: &CommonArguments, values: &ValueArguments) -> io::Result<(WorkloadFile, Keys)> {
    let mut workload = common.workload.clone().unwrap_or_default();
    let mut keys = Keys::new(common.keyspace(), common.prefix(), common.ring_share).map_err(io::Error::other)?;
    if let Some(path) = common.keys_file.as_ref().or(workload.keys_file.as_ref()) {
        let wrong = |why: &str| of_file(path, &io::Error::other(why));
        if common.ring_share.is_some() {
            return Err(wrong("--ring-share cannot move the keys of a file"));
        }
        keys.file = KeyFile::read(path, common.literal_keys).map_err(|why| wrong(&why))?;
        workload.keys = NonZeroU64::new(keys.file.count()).expect("a file without keys is refused");
        if Some(workload.keys) < common.keys {
            return Err(wrong(&format!("the file has {} keys, fewer than --keys", workload.keys)));
        }
    }
    workload.keys = common.keys.unwrap_or(workload.keys);
    workload.value_size = values.value_size.clone().unwrap_or(workload.value_size);
    workload.values = values.kind.unwrap_or(workload.values);
    workload.ttl = values.ttl.clone().unwrap_or(workload.ttl);
    Ok((workload, keys))
}
