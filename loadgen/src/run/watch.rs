//! Monitors the worker threads during a run: shows the progress, writes the record of acknowledged writes, reads the
//! servers' CPU time, and adds up the results.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Instant;

use indicatif::{ProgressBar, ProgressStyle};

use crate::console::say_if_read;
use crate::interrupt;
use crate::limits::{READY_WITHIN, SIGNAL_TICK, SILENCE_MAX};
use crate::plan::{Plan, Work};
use crate::record::file::RecordWriter;
use crate::results::clocks::ServerClocks;
use crate::results::metrics::LoadMetrics;
use crate::results::server_cpu;
use crate::results::stalls::StallProbes;
use crate::results::steal;
use crate::results::summary::{Setup, Summary};
use crate::results::tally::{Kind, MISSES, Tally};
use crate::results::timeline::{Sample, Second, Timeline};
use crate::run::node_pings::NodePings;
use crate::run::progress::LoadProgress;
use crate::run::threads::{Recent, Report, Threads, Totals};
use crate::units::wall_clock;
use crate::workload::value::Wrong;

#[derive(Debug)]
pub(crate) struct Watch<'a> {
    plan: &'a Plan,
    record: Option<RecordWriter>,
    progress: Option<LoadProgress>,
    /// For each thread, the step of the load before which it has finished all of its own.
    finished_before: Vec<u64>,
    probes: StallProbes,
    pings: NodePings,
    bar: Option<ProgressBar>,
    metrics: Option<LoadMetrics>,
    started_at: Instant,
    /// The servers' CPU time at the start and end of the measured window; `None` if a server has ended.
    server_cpu: Vec<Option<Duration>>,
    /// The reports for the seconds that not all threads have reported yet.
    recent: BTreeMap<u64, Vec<Recent>>,
    /// For each thread, the last second that it has reported; `u64::MAX` once it has finished.
    reported: Vec<u64>,
    /// The machine's steal time at the end of the timeline.
    stolen: Option<Duration>,
    timeline: Timeline,
    done: u64,
    /// The warning that most gets find nothing has been shown.
    has_told_misses: bool,
}

impl<'a> Watch<'a> {
    pub(super) fn new(plan: &'a Plan, record: Option<RecordWriter>, progress: Option<LoadProgress>) -> Watch<'a> {
        let bar = (!plan.common.quiet && io::stderr().is_terminal()).then(|| bar_of(plan));
        Watch {
            plan,
            record,
            progress,
            finished_before: vec![0; plan.threads()],
            probes: StallProbes::default(),
            pings: NodePings::default(),
            bar,
            metrics: plan.common.metrics_listen.map(|_| LoadMetrics::new()),
            started_at: Instant::now(),
            server_cpu: Vec::new(),
            recent: BTreeMap::new(),
            reported: vec![0; plan.threads()],
            stolen: None,
            timeline: Timeline::new(Duration::ZERO, Duration::from_nanos(plan.window().0)),
            done: plan.pass().map_or(0, |pass| pass.skipped),
            has_told_misses: false,
        }
    }

    /// Starts the run once all threads are ready, and collects their reports until all have finished.
    pub(crate) fn follow(mut self, threads: &Threads, setup: Setup) -> io::Result<Summary> {
        let (mut ready, asked_at) = (0, Instant::now());
        while ready < self.plan.threads() {
            match threads.reports.recv_timeout(SIGNAL_TICK) {
                Ok(Report::Failed(error)) => return Err(error),
                Ok(_) => ready += 1,
                Err(_) if interrupt::is_interrupted() => {
                    return Err(io::Error::other("interrupted before any request was sent"));
                }
                Err(_) if asked_at.elapsed() < READY_WITHIN => {}
                Err(_) => {
                    return Err(io::Error::new(
                        io::ErrorKind::TimedOut,
                        "no connection could be opened within 10 s: check --addr, and that the server is running",
                    ));
                }
            }
        }
        let start_at = self.plan.common.start_at;
        start_at.map_or(Ok(()), interrupt::sleep_until)?;
        self.stolen = steal::total();
        let (now, wall_clock) = (Instant::now(), wall_clock());
        // A part of a run that is late keeps the common schedule, and the delay counts as latency.
        let late = self.plan.run().and(start_at).map_or(Duration::ZERO, |at| wall_clock.saturating_sub(at));
        (self.started_at, self.timeline.started_at) = (now - late, wall_clock - late);
        // Ignore the result: `set` fails only on a second call, and this is the only call.
        let _ = threads.start.set((self.started_at, self.timeline.started_at));
        if let Some(login) = &self.plan.login {
            self.pings.start(login.clone(), self.plan.common.addr.clone())?;
        }
        let mut totals = Totals::default();
        let (mut finished, mut heard_at) = (0, Instant::now());
        while finished < self.plan.threads() {
            if interrupt::is_interrupted() && !self.plan.is_interrupted() {
                // Ignore the result: `set` fails only on a second call, and it is called only here, once.
                let _ = self.plan.interrupted_at.set(self.now());
            }
            self.on_border(self.now())?;
            match threads.reports.recv_timeout(self.until_next_look()) {
                Ok(Report::Recent(recent)) => self.on_report(*recent)?,
                Ok(Report::Finished(more)) => {
                    totals.add(*more);
                    finished += 1;
                }
                Ok(Report::Failed(error)) => return Err(error),
                Ok(Report::Ready) => {}
                Err(_) if heard_at.elapsed() > SILENCE_MAX => {
                    return Err(io::Error::other(
                        "the benchmark was aborted: the load generator's worker threads stopped responding",
                    ));
                }
                Err(_) => continue,
            }
            heard_at = Instant::now();
        }
        self.end(totals, setup)
    }

    /// Returns the nanoseconds since the start of the run.
    fn now(&self) -> u64 {
        self.started_at.elapsed().as_nanos() as u64
    }

    /// Returns when the measurement period starts or, once it has started, when it ends. The time is in nanoseconds
    /// since the start of the run. Returns `None` after the period has ended.
    fn next_border(&self) -> Option<u64> {
        let (start, end) = self.plan.window();
        [start, end].get(self.server_cpu.len()).copied()
    }

    /// Reads the servers' CPU time if the measurement period has begun or ended. Stalls count from its beginning.
    fn on_border(&mut self, now: u64) -> io::Result<()> {
        if self.next_border().is_some_and(|border| border <= now) {
            self.server_cpu.push(server_cpu::time_of(&self.plan.common.server_pid).ok());
            if self.server_cpu.len() == 1 {
                let rate =
                    self.plan.run().and_then(|run| run.rate).map(|rate| rate / self.plan.common.part.count as f64);
                self.probes.start(&self.plan.common.cpus, rate)?;
            }
        }
        Ok(())
    }

    /// Returns how long the main thread may sleep. It must wake when the measurement period starts or ends, and
    /// regularly to check for signals.
    fn until_next_look(&self) -> Duration {
        let border = self.next_border().unwrap_or(u64::MAX);
        Duration::from_nanos(border.saturating_sub(self.now())).min(SIGNAL_TICK)
    }

    /// Handles one thread's report for a second. Shows the progress once all threads have reported.
    fn on_report(&mut self, recent: Recent) -> io::Result<()> {
        if let Some(record) = &mut self.record {
            record.append(&recent.record_lines)?;
        }
        self.finished_before[recent.thread] = recent.finished_before;
        let second = recent.until.as_secs() + u64::from(recent.is_last);
        self.reported[recent.thread] = if recent.is_last { u64::MAX } else { second };
        self.recent.entry(second).or_default().push(recent);
        let complete = self.reported.iter().copied().min().unwrap_or_default();
        while let Some(reports) = self.recent.first_entry().filter(|reports| *reports.key() <= complete) {
            let reports = reports.remove();
            self.end_second(&reports);
            if let Some(progress) = &mut self.progress {
                progress.save(self.finished_before.iter().copied().min().unwrap_or_default())?;
            }
        }
        Ok(())
    }

    /// Adds up the reports of one second, shows the sum and appends it to the timeline.
    fn end_second(&mut self, reports: &[Recent]) {
        let before = core::mem::replace(&mut self.stolen, steal::total());
        let stolen = self.stolen.zip(before).map(|(now, before)| now.saturating_sub(before));
        let (mut tally, mut sample, mut busy_share) = (Tally::default(), Sample { stolen, ..Sample::default() }, 0f64);
        for recent in reports {
            tally.add(&recent.tally);
            sample.until = sample.until.max(recent.until);
            sample.backlog += recent.backlog;
            sample.connections += recent.connections;
            busy_share = busy_share.max(recent.busy_share);
        }
        let second = self.timeline.push(&tally, sample);
        self.done += second.done + second.failed;
        if let Some(metrics) = &self.metrics {
            metrics.publish(&tally, &second, busy_share);
        }
        self.show(&second);
        if matches!(self.plan.work, Work::Run(..)) && tally.are_misses() && !self.has_told_misses {
            self.has_told_misses = true;
            self.say(MISSES);
        }
    }

    fn show(&self, second: &Second) {
        if self.plan.common.quiet {
            return;
        }
        let Second { second, done, failed, retries, backlog, connections, p99_micros, .. } = second;
        let p99 = p99_micros.map_or("-".to_owned(), |p99| format!("{:.2?}", Duration::from_micros(p99)));
        let line = format!(
            "{done}/s  p99 {p99}  failed {failed}  retries {retries}  backlog {backlog}  connections {connections}"
        );
        match &self.bar {
            Some(bar) => {
                let position = if self.plan.pass().is_some() { self.done } else { *second };
                bar.set_position(position);
                bar.set_message(line);
            }
            None => say_if_read(&format!("{second:>4}s  {line}")),
        }
    }

    /// Prints a line on the terminal, above the progress bar.
    fn say(&self, line: &str) {
        match &self.bar {
            Some(bar) => bar.println(line),
            None => say_if_read(line),
        }
    }

    fn end(mut self, totals: Totals, setup: Setup) -> io::Result<Summary> {
        self.on_border(u64::MAX)?;
        self.record.map_or(Ok(()), RecordWriter::finish)?;
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        let Totals { mut tally, windows, own_cost, last_done_at, ended_at, inserts } = totals;
        let (plan, (start, end)) = (self.plan, self.plan.window());
        let pass = plan.pass().filter(|_| !plan.is_interrupted());
        let left = pass.map_or(0, |pass| pass.steps - pass.skipped - tally.total());
        match plan.work {
            Work::Load { .. } => tally.record_unsent(Kind::Put, left),
            Work::Verify { .. } if left != 0 => {
                tally.record_unsent(Kind::Get, left);
                *tally.wrong_keys.entry(Wrong::Unread.name().into()).or_default() += left;
            }
            Work::Verify { .. } | Work::Run(..) => {}
        }
        let server_cpu = match self.server_cpu[..] {
            [Some(before), Some(after)] if !plan.common.server_pid.is_empty() => Some(after.saturating_sub(before)),
            _ => None,
        };
        Ok(Summary {
            setup,
            part: plan.common.part,
            seed: Some(plan.seed),
            is_interrupted: plan.is_interrupted(),
            tally,
            windows,
            took: Duration::from_nanos(if plan.run().is_some() { end.max(last_done_at) - start } else { ended_at }),
            spread: Duration::ZERO,
            server_cpu,
            own_cost,
            stalls: self.probes.finish(),
            timeline: self.timeline,
            clocks: ServerClocks::default(),
            outages: self.pings.outages(),
            in_flight: plan.run().filter(|run| run.rate.is_none()).map(|_| {
                (plan.common.connections.get().max(plan.threads()) as u64).saturating_mul(plan.depth() as u64)
            }),
            keys: Some(plan.expectations.keys),
            skipped: plan.pass().map_or(0, |pass| pass.skipped),
            inserts,
        })
    }
}

fn bar_of(plan: &Plan) -> ProgressBar {
    let (length, unit) = match &plan.work {
        Work::Run(run, _) => ((run.warmup + run.duration).as_secs(), "s"),
        Work::Load { pass, .. } | Work::Verify { pass, .. } => (pass.steps, " keys"),
    };
    let style = ProgressStyle::with_template(&format!("{{bar:30}} {{pos}}/{{len}}{unit}  {{msg}}"));
    ProgressBar::new(length).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
