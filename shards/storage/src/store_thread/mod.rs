//! The shard's store thread, which makes the blocking calls to the sorted store.
//!
//! ```text
//! shard ──requests── [bounded] ──► store thread: a loop around `StoreWorker` ──tasks──► flush thread
//!       ◄──answers── [bounded] ◄──┘                                          ◄──done──┘
//! ```
//! The worker decides what is done and in which order ([`crate::store_thread::worker`]).

pub(crate) mod job;
pub(crate) mod worker;

use crate::background_thread;
use crate::limits::STORE_QUEUE_MAX;
use crate::panics::panic_text;
use crate::runs::ShardThrottle;
use crate::sorted_store::{FlushTask, SortedStore, SortedStoreError};
use crate::store_thread::worker::{StoreAnswer, StoreRequest, StoreWorker};
use core::time::Duration;
use flume::{Receiver, Selector, Sender};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

/// A handle on the store thread. After it is dropped, the thread finishes the pending requests and exits.
#[derive(Debug)]
pub struct StoreThread {
    requests: Sender<StoreRequest>,
    answers: Receiver<StoreAnswer>,
}

impl StoreThread {
    /// Starts the store thread under the name `name`. `store` must already be open. Open it and call this function from
    /// an unpinned thread, because new threads inherit the CPU affinity of their parent.
    pub fn spawn(name: String, store: Box<dyn SortedStore>, throttle: ShardThrottle) -> io::Result<StoreThread> {
        let (request_sender, requests) = flume::bounded(STORE_QUEUE_MAX);
        let (answer_sender, answers) = flume::bounded(STORE_QUEUE_MAX);
        let (tasks, done) = start_flush_thread(format!("{name}-flush"), throttle.clone())?;
        let mut turns = Turns { requests, answers: answer_sender, tasks, done, throttle, is_alone: false };
        background_thread::spawn(name, move || turns.run_guarded(StoreWorker::new(store)))?;
        Ok(StoreThread { requests: request_sender, answers })
    }

    /// Sends a request without blocking. Returns the request as `Err` if the queue is full or the store thread has
    /// exited.
    pub fn ask(&self, request: StoreRequest) -> Result<(), StoreRequest> {
        self.requests.try_send(request).map_err(flume::TrySendError::into_inner)
    }

    /// The channel of answers; clone it into a task that waits with `recv_async`.
    pub fn answers(&self) -> &Receiver<StoreAnswer> {
        &self.answers
    }
}

/// The result of a flush task.
type Flushed = Result<(), SortedStoreError>;

/// Starts the thread that runs the worker's flush tasks. It exits when the task channel closes.
fn start_flush_thread(name: String, throttle: ShardThrottle) -> io::Result<(Sender<FlushTask>, Receiver<Flushed>)> {
    // A capacity of 1 suffices, because the worker starts a task only after the previous one has finished.
    let (tasks, given) = flume::bounded::<FlushTask>(1);
    let (finished, done) = flume::bounded(1);
    let work = move || {
        for task in given {
            let flushed = catch_unwind(AssertUnwindSafe(task)).unwrap_or_else(|panic| {
                Err(SortedStoreError::Failed(format!("internal error: a write panicked: {}", panic_text(&*panic))))
            });
            throttle.charge_thread();
            if finished.send(flushed).is_err() {
                return;
            }
        }
    };
    background_thread::spawn(name, work)?;
    Ok((tasks, done))
}

/// The event that woke the store thread.
enum Moment {
    Asked(StoreRequest),
    Done(Flushed),
    /// No message has arrived, but the `StoreWorker` has work to do.
    Quiet,
    /// The request channel has closed, because the shard has dropped its handle on the store thread.
    Alone,
    /// The flush thread has exited. It must have panicked, because it normally outlives the store thread.
    Lost,
}

/// The state of the store thread's event loop.
struct Turns {
    requests: Receiver<StoreRequest>,
    answers: Sender<StoreAnswer>,
    tasks: Sender<FlushTask>,
    done: Receiver<Flushed>,
    throttle: ShardThrottle,
    /// True once the shard has dropped its handle on the store thread.
    is_alone: bool,
}

impl Turns {
    fn run_guarded(&mut self, mut worker: StoreWorker) {
        let failure = match catch_unwind(AssertUnwindSafe(|| self.run(&mut worker))) {
            Ok(Ok(())) => return,
            Ok(Err(what)) => what.to_owned(),
            Err(panic) => format!("internal error: the storage thread panicked: {}", panic_text(&*panic)),
        };
        // Ignore a send error: it only means that the shard has stopped listening.
        let _ = self.answers.send(StoreAnswer::Failed(failure));
    }

    /// Runs the store thread's event loop until the worker reports that it has stopped, or until the answer channel
    /// closes.
    fn run(&mut self, worker: &mut StoreWorker) -> Result<(), &'static str> {
        let start = Instant::now();
        loop {
            match self.wait(worker.next_step(start.elapsed()), worker.waiting() == 0) {
                Moment::Asked(request) => worker.ask(request),
                Moment::Done(done) => worker.task_done(done, start.elapsed()),
                Moment::Quiet => {}
                Moment::Alone => {
                    self.is_alone = true;
                    worker.ask(StoreRequest::Stop);
                }
                Moment::Lost => return Err("a background thread of the storage engine has exited"),
            }
            worker.step(start.elapsed());
            self.throttle.charge_thread();
            if let Some(task) = worker.take_task() {
                self.tasks.send(task).map_err(|_| "a background thread of the storage engine has exited")?;
            }
            while let Some(answer) = worker.take_answer() {
                let is_last = matches!(answer, StoreAnswer::Stopped);
                if self.answers.send(answer).is_err() || is_last {
                    return Ok(());
                }
            }
        }
    }

    /// Waits for the next event, but does not block if work is already due. Requests have priority. If the worker
    /// already has a request queued, leaves further requests in the bounded channel. This applies backpressure to the
    /// shard.
    fn wait(&self, wait: Option<Duration>, is_free: bool) -> Moment {
        if wait == Some(Duration::ZERO) {
            let asked = if is_free { self.requests.try_recv().ok() } else { None };
            let done = || self.done.try_recv().ok().map(Moment::Done);
            return asked.map(Moment::Asked).or_else(done).unwrap_or(Moment::Quiet);
        }
        let done = |done: Result<_, _>| done.map_or(Moment::Lost, Moment::Done);
        let asked = |request: Result<_, _>| request.map_or(Moment::Alone, Moment::Asked);
        let selector = Selector::new().recv(&self.done, done);
        let selector = if self.is_alone { selector } else { selector.recv(&self.requests, asked) };
        match wait {
            Some(wait) => selector.wait_timeout(wait).unwrap_or(Moment::Quiet),
            None => selector.wait(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemorySortedStore;

    #[test]
    fn a_thread_whose_handle_is_gone_ends() {
        let store = Box::new(MemorySortedStore::new());
        let thread =
            StoreThread::spawn("store-test".to_owned(), store, ShardThrottle::of(".".as_ref())).expect("a thread");
        let answers = thread.answers().clone();
        drop(thread);
        assert!(matches!(answers.recv_timeout(Duration::from_secs(60)), Ok(StoreAnswer::Stopped)));
    }
}
