//! The worker threads of the load generator. Each has its own connections and event loop; they share no mutable state.
//!
//! A thread connects, waits for the common start, and turns its event loop until the last operation has ended. It
//! reports its results at each whole second of the run.

use core::num::NonZeroU64;
use core::time::Duration;
use std::io;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Instant;

use core_affinity::CoreId;
use rondo_client::Routing;

use crate::limits::REPORTS_MAX;
use crate::plan::Plan;
use crate::results::own_cost::{OwnCost, ThreadClock};
use crate::results::summary::Windows;
use crate::results::tally::Tally;
use crate::transport::library::LibraryLoop;
use crate::transport::sockets::SocketLoop;
use crate::worker::Worker;

const SECOND_NANOS: u64 = 1_000_000_000;

/// A message from a worker thread to the main thread, where [`Watch`](crate::run::watch::Watch) collects the results.
#[derive(Debug)]
pub(crate) enum Report {
    /// The thread has opened its first connection and is ready to start the run.
    Ready,
    /// The thread's results since its previous report, sent about once a second.
    Recent(Box<Recent>),
    /// The last message of a thread.
    Finished(Box<Totals>),
    Failed(io::Error),
}

/// The final results of one thread, or of several.
#[derive(Default, Debug)]
pub(crate) struct Totals {
    pub(crate) tally: Tally,
    pub(crate) windows: Windows,
    pub(crate) own_cost: OwnCost,
    /// When the last operation succeeded, in nanoseconds since the start of the run.
    pub(crate) last_done_at: u64,
    /// When the last thread ended, likewise.
    pub(crate) ended_at: u64,
    /// The most keys that one thread has inserted.
    pub(crate) inserts: u64,
}

impl Totals {
    pub(crate) fn add(&mut self, other: Totals) {
        self.tally.add(&other.tally);
        self.windows.add(other.windows);
        self.own_cost += other.own_cost;
        self.last_done_at = self.last_done_at.max(other.last_done_at);
        self.ended_at = self.ended_at.max(other.ended_at);
        self.inserts = self.inserts.max(other.inserts);
    }
}

/// A worker thread's results since its previous report.
#[derive(Debug)]
pub(crate) struct Recent {
    pub(crate) thread: usize,
    /// The time of the report, since the start of the run.
    pub(crate) until: Duration,
    /// Whether the thread has finished.
    pub(crate) is_last: bool,
    pub(crate) tally: Tally,
    pub(crate) connections: usize,
    pub(crate) backlog: u64,
    pub(crate) record_lines: Vec<u8>,
    /// With `--resume`, the thread has finished all of its steps before this one.
    pub(crate) finished_before: u64,
    /// The fraction of the time since the previous report in which the thread was busy.
    pub(crate) busy_share: f64,
}

/// The I/O of one thread: it sends the operations of a [`Worker`], and passes their results to it.
pub(crate) trait EventLoop {
    fn worker(&mut self) -> &mut Worker;
    /// True once the run can start.
    fn is_ready(&self) -> bool;
    /// Sets the start of the run. No operation is sent until then.
    fn start(&mut self, at: Instant);
    /// Sends the operations that are due, and waits for results for at most one tick.
    fn turn(&mut self) -> io::Result<()>;
    /// The number of open connections.
    fn connections(&self) -> usize;
}

/// The common start time of all threads, also as the time since 1970. It is set once all are ready.
pub(crate) type Start = Arc<OnceLock<(Instant, Duration)>>;

#[derive(Debug)]
pub(crate) struct Threads {
    pub(crate) reports: flume::Receiver<Report>,
    pub(crate) start: Start,
}

impl Threads {
    /// Spawns the threads of the plan.
    pub(crate) fn start(plan: &Arc<Plan>, routing: &Arc<Routing>) -> io::Result<Threads> {
        let (reports, received) = flume::bounded(REPORTS_MAX);
        let start = Start::default();
        for number in 0..plan.threads() {
            let (plan, routing, reports, start) = (plan.clone(), routing.clone(), reports.clone(), start.clone());
            thread::Builder::new().name(format!("load-{number}")).spawn(move || {
                let ended = Thread { plan, number, reports: &reports }.run(routing, &start);
                // A send error can be ignored: the receiver is dropped only when the process exits.
                let _ = reports.send(ended.unwrap_or_else(Report::Failed));
            })?;
        }
        Ok(Threads { reports: received, start })
    }
}

struct Thread<'a> {
    plan: Arc<Plan>,
    number: usize,
    reports: &'a flume::Sender<Report>,
}

impl Thread<'_> {
    fn run(self, routing: Arc<Routing>, start: &Start) -> io::Result<Report> {
        if let Some(&id) = self.plan.common.cpus.get(self.number)
            && !core_affinity::set_for_current(CoreId { id })
        {
            return Err(io::Error::other(format!("cannot pin a thread to processor {id}")));
        }
        // Minimise the timer slack, because the default can delay a wake-up by 50 us.
        rustix::thread::set_current_timer_slack(NonZeroU64::new(1))?;
        let worker = Worker::new(self.plan.clone(), self.number, routing);
        if self.plan.common.client {
            self.drive(LibraryLoop::connect(&self.plan, worker)?, start)
        } else {
            self.drive(SocketLoop::connect(self.plan.clone(), worker)?, start)
        }
    }

    fn drive(&self, mut events: impl EventLoop, start: &Start) -> io::Result<Report> {
        while !events.is_ready() {
            events.turn()?;
        }
        let _ = self.reports.send(Report::Ready);
        let (started_at, wall_clock) = loop {
            events.turn()?;
            if let Some(started_at) = start.get() {
                break *started_at;
            }
        };
        let now = || nanos_since(Some(started_at));
        events.worker().set_wall_clock_at_start(wall_clock.as_nanos() as u64);
        events.start(started_at);
        let (mut clock, mut report_at) = (ThreadClock::default(), SECOND_NANOS);
        clock.busy_share_since_last(0);
        let (mut tally, mut windows) = (Tally::default(), Windows::default());
        let mut end_window = |window: Tally| {
            windows.push(self.plan.objectives(), &window);
            tally.add(&window);
        };
        let mut borders = self.plan.window_borders().peekable();
        while !events.worker().is_finished() {
            events.turn()?;
            let now = now();
            clock.look(self.plan.window(), now);
            while borders.next_if(|border| *border <= now).is_some() {
                end_window(events.worker().take_window());
            }
            if report_at <= now {
                report_at = (now / SECOND_NANOS + 1) * SECOND_NANOS;
                events.worker().read_clocks(now);
                self.report_recent(&mut events, &mut clock, now, false);
            }
        }
        let now = now();
        self.report_recent(&mut events, &mut clock, now, true);
        let own_cost = clock.finish(self.plan.window(), now);
        let worker = events.worker();
        end_window(worker.sum_up());
        if let Some(error) = worker.source.error.take() {
            return Err(io::Error::new(error.kind(), format!("cannot read the sorted record: {error}")));
        }
        let (last_done_at, inserts) = (worker.last_done_at, worker.source.inserts);
        Ok(Report::Finished(Box::new(Totals { tally, windows, own_cost, last_done_at, ended_at: now, inserts })))
    }

    fn report_recent(&self, events: &mut impl EventLoop, clock: &mut ThreadClock, now: u64, is_last: bool) {
        let recent = Recent {
            thread: self.number,
            until: Duration::from_nanos(now),
            is_last,
            tally: events.worker().take_recent(),
            connections: events.connections(),
            backlog: events.worker().backlog(now),
            record_lines: core::mem::take(&mut events.worker().record_lines),
            finished_before: events.worker().source.finished_before(),
            busy_share: clock.busy_share_since_last(now),
        };
        let _ = self.reports.send(Report::Recent(Box::new(recent)));
    }
}

/// Returns the nanoseconds since the start of the run, or 0 if the run has not started.
pub(crate) fn nanos_since(started_at: Option<Instant>) -> u64 {
    started_at.map_or(0, |started_at| started_at.elapsed().as_nanos() as u64)
}
