//! The part of an executor that polls its tasks: glommio, or a [plain queue](task_queue) where glommio cannot start.
//!
//! Both schedulers poll tasks in the order in which they were woken. Neither blocks; waiting for events is left to
//! [`event_loop`](super::event_loop).

use core::future::Future;
use core::time::Duration;
use std::io;
use std::sync::Once;

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use rustix::thread::{CpuSet, sched_setaffinity};

use super::io_uring_probe::is_io_uring_available;
use super::task_queue;

/// Memory that each executor registers with io_uring: glommio's minimum, because its rings are not used for I/O.
const IO_MEMORY_BYTES: usize = 64 << 10;
/// The number of entries in each of glommio's io_uring rings.
const RING_DEPTH: usize = 256;
/// glommio's preemption interval, after which it polls its io_uring rings even if tasks are ready.
///
/// The interval is long to avoid a hang in glommio 0.9.0. That version starts the preemption timer and then checks its
/// queues for the first time. If the timer expires between these two steps, glommio sleeps forever.
const PREEMPT_AFTER: Duration = Duration::from_hours(1);

pub(super) enum Scheduler {
    Glommio(Box<LocalExecutor>),
    Plain,
}

impl Scheduler {
    /// A scheduler for the current thread, which is pinned to `core` if given.
    ///
    /// # Errors
    /// The thread may not run on `core`.
    pub(super) fn new(core: Option<usize>) -> io::Result<Scheduler> {
        static LOGGED: Once = Once::new();
        if !is_io_uring_available() {
            return Scheduler::plain(core);
        }
        let builder = LocalExecutorBuilder::new(core.map_or(Placement::Unbound, Placement::Fixed));
        match builder.io_memory(IO_MEMORY_BYTES).ring_depth(RING_DEPTH).preempt_timer(PREEMPT_AFTER).make() {
            Ok(executor) => Ok(Scheduler::Glommio(Box::new(executor))),
            // glommio usually fails here because the locked-memory limit is below the 512 KiB that it requires.
            Err(error) => Scheduler::plain(core).inspect(|_| {
                LOGGED.call_once(|| tracing::info!(%error, "cannot start glommio; using the fallback task scheduler"));
            }),
        }
    }

    /// Like [`Scheduler::new`], without glommio.
    pub(super) fn plain(core: Option<usize>) -> io::Result<Scheduler> {
        let Some(core) = core else { return Ok(Scheduler::Plain) };
        let refused =
            |reason: &dyn ToString| io::Error::other(format!("cannot run on core {core}: {}", reason.to_string()));
        if CpuSet::MAX_CPU <= core {
            return Err(refused(&"the core number is out of range"));
        }
        let mut cores = CpuSet::new();
        cores.set(core);
        sched_setaffinity(None, &cores).map_err(|error| refused(&error))?;
        Ok(Scheduler::Plain)
    }

    /// Polls `main` and all spawned tasks until `main` completes. `main` must always stay runnable: it must wake itself
    /// before it returns `Pending`.
    pub(super) fn run<T>(&self, main: impl Future<Output = T>) -> T {
        match self {
            Scheduler::Glommio(executor) => executor.run(main),
            Scheduler::Plain => task_queue::run(main),
        }
    }
}

/// Spawns a task on this thread's scheduler. The task is polled once before this function returns.
pub(super) fn spawn(task: impl Future<Output = ()> + 'static) {
    if task_queue::is_running() {
        task_queue::spawn(Box::pin(task));
    } else {
        glommio::spawn_local(task).detach();
    }
}
