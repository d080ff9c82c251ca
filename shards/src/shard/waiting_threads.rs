//! Tracks the threads that wait for an operation of a shard, and defines the outcomes that they receive.

use flume::Sender;
use rondo_driver::calls::{CallAnswer, CallFailure};
use rondo_protocol::effect::Holding;
use rondo_protocol::topology::Undecided;
use rondo_protocol::wire::reply::Refusal;

/// The result of inspecting a key: what each replica stores for it, or the reason why the inspection was refused.
pub type KeyInspected = Result<Vec<Holding>, Refusal>;

/// The outcome of a proposed topology change: the epoch that contains it, or the reason why it was not made.
pub(crate) type ChangeOutcome = Result<u64, Undecided>;

/// The answer to an admin call, or a failure that says why there is none and whether the call may have been executed.
pub type CallOutcome = Result<CallAnswer, CallFailure>;

/// The second part of the origin of a thread's task for a standby. That of a connection's request has 32 bits.
pub(crate) const OF_THREAD: u64 = u64::MAX;

/// Threads that are waiting for this shard to complete an operation. Each is stored with the ID of its operation.
#[derive(Debug)]
pub(crate) struct WaitingThreads<T> {
    last: u64,
    waiting: Vec<(u64, Sender<T>)>,
}

impl<T> Default for WaitingThreads<T> {
    fn default() -> WaitingThreads<T> {
        WaitingThreads { last: 0, waiting: Vec::new() }
    }
}

impl<T> WaitingThreads<T> {
    /// Registers a thread that waits for the outcome of an operation. `thread` is the channel that receives the
    /// outcome. Returns a new ID for the operation, never 0.
    pub(crate) fn add(&mut self, thread: Sender<T>) -> u64 {
        self.last += 1;
        self.waiting.push((self.last, thread));
        self.last
    }

    /// Passes the outcome of an operation to the thread that waits for it.
    pub(crate) fn complete(&mut self, number: u64, outcome: T) {
        if let Some(place) = self.waiting.iter().position(|(waiting, _)| *waiting == number) {
            // Ignore a failed send: the thread may have stopped waiting.
            let _ = self.waiting.swap_remove(place).1.try_send(outcome);
        }
    }
}
