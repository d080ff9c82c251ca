//! Turns operations into calls of the client library (`--client`), and counts their results.
//!
//! The library chooses the node, hedges and retries. The worker repeats nothing, so a failed call is a failed operation.

use core::time::Duration;

use bytes::Bytes;
use rondo_client::session::{Answer, Completed};
use rondo_client::{Context, Error, Options, Outcome};

use super::{Operation, Worker};
use crate::workload::value::value_of;

/// One call of the client library.
#[derive(Debug)]
pub(crate) struct Call {
    /// The sequence number of the operation.
    pub(crate) sequence: u64,
    pub(crate) key: String,
    /// The value of a put; `None` for a get.
    pub(crate) value: Option<Bytes>,
    pub(crate) options: Options,
}

impl Worker {
    /// Appends the call for `operation` to `calls`.
    pub(super) fn call(&mut self, operation: Operation, now: u64) {
        let left = if self.plan.callers_leave { operation.retry_until.saturating_sub(now) } else { u64::MAX };
        if left == 0 {
            return self.end_failed(operation, "not_sent");
        }
        let (is_writing, sequence) = (self.is_writing(&operation), operation.stamp.sequence);
        let wanted = self.plan.options(is_writing);
        let options = Options::new()
            .keyspace(&self.plan.common.keyspace)
            .level(wanted.level)
            .quorum(wanted.quorum)
            .ttl(wanted.ttl)
            .context(self.seen.get(&sequence).cloned().map_or_else(Context::default, Context::from_bytes))
            .timeout(Duration::from_nanos(left.min(self.plan.nanos.timeout)));
        let key = self.plan.keys.name(operation.stamp.key_index);
        let value = is_writing
            .then(|| value_of(operation.stamp, &self.plan.workload.value_size, self.plan.workload.values).into());
        self.calls.push(Call { sequence, key, value, options });
        self.called.insert(sequence, operation);
    }

    /// Counts the result of a call, unless it was abandoned.
    pub(crate) fn on_return(&mut self, sequence: u64, result: Result<Outcome, Error>, now: u64) {
        let Some(operation) = self.called.remove(&sequence) else { return };
        self.completed(Completed { tag: operation, answer: Answer::Data(result) }, now);
    }

    /// Counts retries that the library has made since the last call.
    pub(crate) fn count_library_retries(&mut self, retries: u64, now: u64) {
        let tally = if self.plan.window().0 <= now { &mut self.recent } else { &mut self.recent_beside };
        tally.retries += retries;
    }

    /// Fails all calls in progress.
    pub(super) fn abandon_calls(&mut self, now: u64) {
        for operation in core::mem::take(&mut self.called).into_values() {
            self.time_out(operation, now);
        }
    }
}
