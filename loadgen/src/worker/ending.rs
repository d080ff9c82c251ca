//! Handles the end of an attempt: counts the operation as done or failed, or schedules a retry.

use core::time::Duration;
use std::io;

use bytes::Bytes;
use rand::RngExt;
use rondo_client::retry::RetryPolicy;
use rondo_client::session::{Answer, Completed};
use rondo_client::{Changed, Error, Outcome};

use super::{Operation, Worker};
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};
use crate::plan::Work;
use crate::record::append_line;
use crate::results::tally::{Kind, Tally};
use crate::transport::dialogue::Found;
use crate::workload::value::{Stamp, Wrong, read_value};

/// The retry policy of the load generator. The number of attempts is unlimited, so only the operation's deadline ends
/// the retries.
const POLICY: RetryPolicy =
    RetryPolicy { backoff_first: BACKOFF_FIRST, backoff_max: BACKOFF_MAX, attempts_max: usize::MAX };

/// The error for requests that were in flight on a lost connection.
pub(super) fn connection_lost() -> Error {
    Error::ConnectionLost { address: "".into(), reason: "".into() }
}

impl Worker {
    /// Handles a get reply with one value. The reply frame's checksum is usually not verified, because the value has
    /// its own checksum over its bytes and its key. The frame is verified only if the value's checksum is wrong or
    /// missing, or if a write will use the reply's causal context.
    ///
    /// # Errors
    /// The reply is damaged, and the connection must be closed.
    pub(super) fn found(&mut self, operation: Operation, found: &Found<'_>, now: u64) -> io::Result<()> {
        let value = read_value(found.value(), operation.stamp.key_index);
        if (!matches!(value, Ok(Some(_))) || operation.kind == Kind::Modify)
            && let Err(error) = found.verify()
        {
            self.failed(operation, &connection_lost(), now);
            return Err(error);
        }
        self.got(operation, &[value], found.context(), now);
        Ok(())
    }

    /// Handles a reply of any kind. Get replies with exactly one value usually take the fast path, `found`, instead.
    pub(super) fn completed(&mut self, Completed { tag: operation, answer }: Completed<Operation>, now: u64) {
        match answer {
            Answer::Data(Ok(Outcome::Get(get))) => {
                let read = |value: &Bytes| read_value(value, operation.stamp.key_index);
                let values: Vec<_> = get.values.iter().map(read).collect();
                self.got(operation, &values, get.context.as_bytes(), now);
            }
            Answer::Data(Ok(Outcome::Written(_) | Outcome::Change(_))) => {
                if self.plan.is_recording() {
                    append_line(true, operation.stamp, &mut self.record_lines);
                }
                self.done(operation, now);
            }
            Answer::Data(Err(error)) => self.failed(operation, &error, now),
            // Only `NotUnderstood` can occur here. The other variants are never the reply to a single-key request.
            Answer::NotUnderstood(_) | Answer::Batch(_) | Answer::Pong | Answer::Topology(_) => {
                let error = Error::Rejected { address: "".into(), reason: "not understood".into() };
                self.failed(operation, &error, now);
            }
        }
    }

    /// Verifies the values that a get returned. For a read-modify-write, then sends the write; otherwise completes the
    /// operation.
    fn got(&mut self, operation: Operation, values: &[Result<Option<Stamp>, Wrong>], context: &[u8], now: u64) {
        let key_index = operation.stamp.key_index;
        if let Work::Verify { record, .. } = &self.plan.work {
            let verdict = match record {
                Some(record) => record.judge(key_index, values),
                None if values.is_empty() => Err(Wrong::Missing),
                None => values.iter().try_for_each(|value| value.map(|_| ())),
            };
            self.measured.wrong_keys.extend(verdict.err().map(|wrong| (key_index, wrong.name())));
        } else if let Some(wrong) = values.iter().find_map(|value| value.err()) {
            let is_foreign = wrong == Wrong::Overwritten;
            return self.end_failed(operation, if is_foreign { "overwritten_value" } else { "damaged_value" });
        }
        if values.is_empty() {
            self.tally_of(&operation).not_found += 1;
        }
        if operation.kind == Kind::Modify {
            self.seen.insert(operation.stamp.sequence, Bytes::copy_from_slice(context));
            return self.send(operation, None, now);
        }
        self.done(operation, now);
    }

    fn done(&mut self, operation: Operation, now: u64) {
        let latency = Duration::from_nanos(now.saturating_sub(operation.intended));
        self.tally_of(&operation).record_done(operation.kind, latency);
        self.end(operation);
    }

    /// Handles a failed attempt: schedules a retry if one is allowed and time remains, and otherwise fails the
    /// operation.
    pub(super) fn failed(&mut self, mut operation: Operation, error: &Error, now: u64) {
        let is_writing = self.is_writing(&operation);
        if is_writing && error.changed() == Changed::Perhaps && !operation.is_suspect {
            operation.is_suspect = true;
            if self.plan.is_recording() {
                append_line(false, operation.stamp, &mut self.record_lines);
            }
        }
        if self.plan.common.client {
            return self.end_failed(operation, error.kind());
        }
        let is_repeatable = !is_writing || !self.plan.common.no_retry_unknown;
        let random = self.source.random().random();
        let after = POLICY.retry_after(error, is_repeatable, operation.attempt, random);
        match after.map(|after| now + after.as_nanos() as u64) {
            Some(at) if at < operation.retry_until && !self.plan.is_interrupted() => {
                operation.attempt += 1;
                self.tally_of(&operation).record_repeated(operation.kind, error.kind());
                self.retry(operation, at);
            }
            Some(_) | None => self.end_failed(operation, error.kind()),
        }
    }

    pub(super) fn retry(&mut self, operation: Operation, at: u64) {
        self.retries.insert((at, operation.stamp.sequence), operation);
    }

    pub(super) fn end_failed(&mut self, operation: Operation, failure: &'static str) {
        self.tally_of(&operation).record_failed(operation.kind, failure);
        if matches!(self.plan.work, Work::Verify { .. }) && !self.plan.is_interrupted() {
            self.measured.wrong_keys.push((operation.stamp.key_index, "unread"));
        }
        self.end(operation);
    }

    fn end(&mut self, operation: Operation) {
        self.active -= 1;
        if operation.kind != Kind::Get {
            self.seen.remove(&operation.stamp.sequence);
            self.source.written(operation.stamp.key_index);
        }
    }

    /// Returns the counters in which to record `operation`. Operations scheduled outside the measurement period, such
    /// as during warm-up, are counted separately.
    pub(super) fn tally_of(&mut self, operation: &Operation) -> &mut Tally {
        let (start, end) = self.plan.window();
        if (start..end).contains(&operation.intended) { &mut self.recent } else { &mut self.recent_beside }
    }
}
