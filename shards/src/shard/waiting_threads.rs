//! Tracks the threads that wait for an operation of a shard, and defines the outcomes that they receive.

use flume::Sender;
use rondo_driver::calls::{CallAnswer, CallFailure};
use rondo_protocol::effect::Holding;
use rondo_protocol::standby::{StandbyOutcome, StandbyTask};
use rondo_protocol::ticket::Origin;
use rondo_protocol::topology::Undecided;
use rondo_protocol::wire::reply::Refusal;

/// The result of inspecting a key: what each replica stores for it, or the reason why the inspection was refused.
pub type KeyInspected = Result<Vec<Holding>, Refusal>;

/// The outcome of a proposed topology change: the epoch that contains it, or the reason why it was not made.
pub(crate) type ChangeOutcome = Result<u64, Undecided>;

/// The answer to an admin call, or a failure that says why there is none and whether the call may have been executed.
pub type CallOutcome = Result<CallAnswer, CallFailure>;

/// The second part of the origin of a thread's task for a standby. That of a connection's request has 32 bits.
const OF_THREAD: u64 = u64::MAX;

/// The threads that wait for this shard. Each `add_*` returns the ID under which the driver outputs the outcome.
#[derive(Debug, Default)]
pub(super) struct WaitingThreads {
    /// The protocol's limit on concurrent operations bounds their number.
    inspections: Waiters<KeyInspected>,
    standby_tasks: Waiters<StandbyOutcome>,
    changes: Waiters<ChangeOutcome>,
    calls: Waiters<CallOutcome>,
}

impl WaitingThreads {
    pub(super) fn add_inspection(&mut self, thread: Sender<KeyInspected>) -> Origin {
        Origin(self.inspections.add(thread), 0)
    }

    pub(super) fn on_key_inspected(&mut self, origin: Origin, outcome: KeyInspected) {
        self.inspections.complete(origin.0, outcome);
    }

    /// Drops `thread` if the task has no outcome.
    pub(super) fn add_standby_task(&mut self, task: &StandbyTask, thread: Sender<StandbyOutcome>) -> Origin {
        let has_outcome = !matches!(task, StandbyTask::Note { .. });
        Origin(if has_outcome { self.standby_tasks.add(thread) } else { 0 }, OF_THREAD)
    }

    pub(super) fn on_standby_outcome(&mut self, origin: Origin, outcome: StandbyOutcome) {
        self.standby_tasks.complete(origin.0, outcome);
    }

    pub(super) fn add_change(&mut self, thread: Sender<ChangeOutcome>) -> u64 {
        self.changes.add(thread)
    }

    pub(super) fn on_decided(&mut self, id: u64, outcome: ChangeOutcome) {
        self.changes.complete(id, outcome);
    }

    pub(super) fn add_call(&mut self, thread: Sender<CallOutcome>) -> u64 {
        self.calls.add(thread)
    }

    pub(super) fn on_call_ended(&mut self, id: u64, outcome: CallOutcome) {
        self.calls.complete(id, outcome);
    }
}

/// True if a task for a standby comes from a thread, and not from a connection.
pub(super) fn is_of_thread(origin: Origin) -> bool {
    origin.1 == OF_THREAD
}

/// The threads that wait for operations of one kind. Each is stored with the ID of its operation.
#[derive(Debug)]
struct Waiters<T> {
    last: u64,
    waiting: Vec<(u64, Sender<T>)>,
}

impl<T> Default for Waiters<T> {
    fn default() -> Waiters<T> {
        Waiters { last: 0, waiting: Vec::new() }
    }
}

impl<T> Waiters<T> {
    /// Registers a thread that waits for the outcome of an operation. `thread` is the channel that receives the
    /// outcome. Returns a new ID for the operation, never 0.
    fn add(&mut self, thread: Sender<T>) -> u64 {
        self.last += 1;
        self.waiting.push((self.last, thread));
        self.last
    }

    /// Passes the outcome of an operation to the thread that waits for it.
    fn complete(&mut self, number: u64, outcome: T) {
        if let Some(place) = self.waiting.iter().position(|(waiting, _)| *waiting == number) {
            // Ignore a failed send: the thread may have stopped waiting.
            let _ = self.waiting.swap_remove(place).1.try_send(outcome);
        }
    }
}
