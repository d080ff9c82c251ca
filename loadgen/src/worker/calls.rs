//! Turns operations into calls of the client library (`--client`), and counts their results.
//!
//! The library chooses the node, hedges and retries. The worker repeats nothing, so a failed call is a failed operation.

use core::time::Duration;

use bytes::Bytes;
use rondo_client::session::{Answer, Completed};
use rondo_client::{Context, Operation as BatchItem, Options};

use super::{Operation, Worker};
use crate::results::tally::{Kind, NOT_SENT};
use crate::workload::value::Stamp;

/// One call of the client library.
#[derive(Debug)]
pub(crate) struct Call {
    /// The sequence number of the operation.
    pub(crate) sequence: u64,
    pub(crate) kind: CallKind,
    pub(crate) options: Options,
}

#[derive(Debug)]
pub(crate) enum CallKind {
    Get(String),
    Put(String, Bytes),
    Delete(String),
    Batch(Vec<BatchItem>),
}

impl Worker {
    /// Appends the call for `operation` to `calls`.
    pub(super) fn call(&mut self, operation: Operation, now: u64) {
        let left = if self.plan.callers_leave { operation.retry_until.saturating_sub(now) } else { u64::MAX };
        if left == 0 {
            return self.end_failed(operation, NOT_SENT, now);
        }
        let (is_writing, sequence) = (self.is_writing(&operation), operation.stamp.sequence);
        let key = self.plan.keys.name(operation.stamp.key_index);
        let (kind, ttl) = match operation.kind {
            Kind::BatchGet | Kind::BatchPut => {
                let items = self.batches[&sequence].iter().map(|key_index| self.batch_item(&operation, *key_index));
                (CallKind::Batch(items.collect()), None)
            }
            Kind::Delete => (CallKind::Delete(key), None),
            Kind::Put | Kind::Modify if is_writing => {
                let (value, ttl) = self.plan.value(operation.stamp, operation.content);
                (CallKind::Put(key, value.into()), ttl)
            }
            Kind::Get | Kind::Put | Kind::Modify => (CallKind::Get(key), None),
        };
        let wanted = self.plan.options(is_writing);
        let options = Options::new()
            .keyspace(self.plan.common.keyspace())
            .level(wanted.level)
            .quorum(wanted.quorum)
            .ttl(ttl)
            .context(self.seen.get(&sequence).cloned().map_or_else(Context::default, Context::from_bytes))
            .timeout(Duration::from_nanos(left.min(self.plan.nanos.timeout)));
        self.calls.push(Call { sequence, kind, options });
        // The library keeps the timeout.
        self.called.insert(sequence, Operation { overdue_at: u64::MAX, ..operation });
    }

    fn batch_item(&self, batch: &Operation, key_index: u64) -> BatchItem {
        let key = self.plan.keys.name(key_index).into();
        if batch.kind == Kind::BatchGet {
            return BatchItem::Get { key };
        }
        let (value, ttl) = self.plan.value(Stamp { key_index, ..batch.stamp }, batch.content);
        BatchItem::Put { key, value: value.into(), context: Context::default(), ttl }
    }

    /// Counts the result of a call, unless it was abandoned.
    pub(crate) fn on_return(&mut self, sequence: u64, answer: Answer, now: u64) {
        let Some(operation) = self.called.remove(&sequence) else { return };
        self.completed(Completed { tag: operation, answer }, now);
    }

    /// Counts retries that the library has made since the last call.
    pub(crate) fn count_library_retries(&mut self, retries: u64, now: u64) {
        let tally = if self.plan.window().0 <= now { &mut self.recent } else { &mut self.recent_beside };
        tally.retries += retries;
    }
}
