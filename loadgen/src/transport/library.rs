//! The event loop of a thread that sends through the client library (`--client`), as a program on tokio does.
//!
//! Each thread has one [`Client`], and each operation is a task that makes one call. A timer of the kernel starts the
//! operations on schedule, because tokio's own timers have a resolution of one millisecond.

use core::time::Duration;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use rondo_client::session::Answer;
use rondo_client::{Client, Login, Outcome};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::net::unix::pipe;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::limits::{START_TICK, TICK};
use crate::plan::Plan;
use crate::run::threads::{EventLoop, nanos_since};
use crate::worker::{Call, CallKind, Worker};

pub(crate) struct LibraryLoop {
    calls: Calls,
    counts: LibraryCounts,
    /// Declared last, because the tasks and the timer belong to it.
    runtime: Runtime,
}

/// The state that a turn uses inside the runtime.
struct Calls {
    worker: Worker,
    client: Client,
    tasks: JoinSet<Returned>,
    /// A timerfd. tokio's pipe waits for any readable descriptor, without the `unsafe` that `AsyncFd` needs.
    timer: pipe::Receiver,
    /// When the timer expires; `None` if it is not set.
    timer_at: Option<Instant>,
    started_at: Option<Instant>,
}

/// The result of a call.
struct Returned {
    sequence: u64,
    result: Answer,
    at: Instant,
}

/// A recorder that keeps two of the library's metrics, and discards the others.
#[derive(Default)]
struct LibraryCounts {
    retries: Arc<AtomicU64>,
    /// The bits of an `f64`.
    connections: Arc<AtomicU64>,
}

impl LibraryLoop {
    pub(crate) fn connect(plan: &Plan, worker: Worker) -> io::Result<LibraryLoop> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (counts, login) = (LibraryCounts::default(), plan.login.clone().unwrap_or_else(Login::anonymous));
        let connect = async {
            let client = Client::connect_as(login, &plan.common.addr).await.map_err(io::Error::other)?;
            client.set_rack(plan.common.rack.as_deref().unwrap_or_default());
            let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
            let timer = pipe::Receiver::from_owned_fd_unchecked(timer)?;
            io::Result::Ok(Calls { worker, client, tasks: JoinSet::new(), timer, timer_at: None, started_at: None })
        };
        let calls = metrics::with_local_recorder(&counts, || runtime.block_on(connect))?;
        Ok(LibraryLoop { calls, counts, runtime })
    }
}

impl EventLoop for LibraryLoop {
    fn worker(&mut self) -> &mut Worker {
        &mut self.calls.worker
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn start(&mut self, at: Instant) {
        self.calls.started_at = Some(at);
    }

    fn turn(&mut self) -> io::Result<()> {
        metrics::with_local_recorder(&self.counts, || self.runtime.block_on(self.calls.turn()))?;
        let retries = self.counts.retries.swap(0, Ordering::Relaxed);
        self.calls.worker.count_library_retries(retries, nanos_since(self.calls.started_at));
        Ok(())
    }

    fn connections(&self) -> usize {
        f64::from_bits(self.counts.connections.load(Ordering::Relaxed)) as usize
    }
}

impl Calls {
    /// Starts the operations that are due, and waits for a result or for the next operation.
    async fn turn(&mut self) -> io::Result<()> {
        let Some(started_at) = self.started_at else {
            tokio::time::sleep(START_TICK).await;
            return Ok(());
        };
        self.worker.turn(nanos_since(self.started_at));
        for call in self.worker.calls.drain(..) {
            self.tasks.spawn(perform(self.client.clone(), call));
        }
        let tick = Instant::now() + TICK;
        self.wake_by(self.worker.next_due().map_or(tick, |due| tick.min(started_at + Duration::from_nanos(due))))?;
        let mut joined = tokio::select! {
            Some(joined) = self.tasks.join_next() => Some(joined),
            expired = self.timer.readable() => {
                expired?;
                // Clear the readiness without a read. Setting the timer again resets its count.
                let _ = self.timer.try_io(|| io::Result::<()>::Err(io::ErrorKind::WouldBlock.into()));
                self.timer_at = None;
                None
            }
        };
        while let Some(returned) = joined.take().or_else(|| self.tasks.try_join_next()) {
            let Returned { sequence, result, at } = returned.map_err(io::Error::other)?;
            self.worker.on_return(sequence, result, (at - started_at).as_nanos() as u64);
        }
        Ok(())
    }

    /// Sets the timer, unless it expires by `at` already.
    fn wake_by(&mut self, at: Instant) -> io::Result<()> {
        if self.timer_at.is_some_and(|set| set <= at) {
            return Ok(());
        }
        // A time of zero would stop the timer. The wait is at most one tick, so it has no whole seconds.
        let nanos = at.saturating_duration_since(Instant::now()).subsec_nanos().max(1);
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        let once = Itimerspec { it_interval: zero, it_value: Timespec { tv_nsec: nanos.into(), ..zero } };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
        self.timer_at = Some(at);
        Ok(())
    }
}

async fn perform(client: Client, Call { sequence, kind, options }: Call) -> Returned {
    let result = match kind {
        CallKind::Get(key) => Answer::Data(client.get(key, &options).await.map(Outcome::Get)),
        CallKind::Put(key, value) => Answer::Data(client.put(key, value, &options).await.map(Outcome::Written)),
        CallKind::Delete(key) => Answer::Data(client.delete(key, &options).await.map(Outcome::Written)),
        // Boxed, so that the tasks of the other calls stay small.
        CallKind::Batch(items) => Answer::Batch(Box::pin(client.batch(items, &options)).await),
    };
    Returned { sequence, result, at: Instant::now() }
}

impl Recorder for LibraryCounts {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        match key.name() {
            "rondo_client_retries_total" => Counter::from_arc(self.retries.clone()),
            _ => Counter::noop(),
        }
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        match key.name() {
            "rondo_client_connections" => Gauge::from_arc(self.connections.clone()),
            _ => Gauge::noop(),
        }
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
