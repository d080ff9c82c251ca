//! Starts an executor on its own thread.

use core::future::Future;
use std::io;
use std::thread::{self, JoinHandle};

use super::event_loop;
use super::scheduler::Scheduler;

#[derive(Debug)]
pub(crate) struct Executor<T> {
    thread: JoinHandle<Result<T, String>>,
}

impl<T: Send + 'static> Executor<T> {
    /// Starts an executor, pinned to `core` if given, and runs the future that `main` returns. All other tasks are dropped when it ends.
    ///
    /// # Errors
    /// The thread could not be started.
    pub(crate) fn spawn<M, F>(name: &str, core: Option<usize>, main: M) -> io::Result<Executor<T>>
    where
        M: FnOnce() -> F + Send + 'static,
        F: Future<Output = T> + 'static,
    {
        Executor::spawn_with(name, move || Scheduler::new(core), main)
    }

    /// Like [`Executor::spawn`], with the scheduler that `scheduler` creates on the new thread.
    pub(super) fn spawn_with<S, M, F>(name: &str, scheduler: S, main: M) -> io::Result<Executor<T>>
    where
        S: FnOnce() -> io::Result<Scheduler> + Send + 'static,
        M: FnOnce() -> F + Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let run = move || {
            super::go_before_others();
            let ended = scheduler().and_then(|scheduler| event_loop::run(&scheduler, async move { main().await }));
            ended.map_err(|error| error.to_string())
        };
        Ok(Executor { thread: thread::Builder::new().name(name.to_owned()).spawn(run)? })
    }

    /// Waits until the executor has exited, and returns its result.
    ///
    /// # Errors
    /// The executor panicked or failed to start; the message says which.
    pub(crate) fn join(self) -> Result<T, String> {
        self.thread.join().unwrap_or_else(|_| Err("it panicked".to_owned()))
    }
}
