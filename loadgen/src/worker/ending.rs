//! Handles the end of an attempt: counts the operation as done or failed, or schedules a retry.

use core::time::Duration;
use std::io;

use bytes::Bytes;
use rand::RngExt;
use rondo_client::retry::RetryPolicy;
use rondo_client::session::{Answer, Completed};
use rondo_client::{Changed, Error, Get, Outcome};

use super::checking::ReadValues;
use super::{Operation, Worker};
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX};
use crate::plan::Work;
use crate::results::tally::{DAMAGED_VALUE, Kind, NOT_SENT, Tally};
use crate::transport::dialogue::Found;
use crate::workload::value::Wrong;

/// The retry policy of the load generator. The number of attempts is unlimited, so only the operation's deadline ends
/// the retries.
const POLICY: RetryPolicy =
    RetryPolicy { backoff_first: BACKOFF_FIRST, backoff_max: BACKOFF_MAX, attempts_max: usize::MAX };

impl Worker {
    /// The error for requests that were in flight on a lost connection.
    pub(super) fn connection_lost(&self, slot: usize, cause: &io::Error) -> Error {
        Error::ConnectionLost { address: self.target(slot).address, reason: cause.to_string().into() }
    }

    /// Handles a get reply with one value. The reply frame's checksum is usually not verified, because the value has
    /// its own checksum over its bytes and its key. The frame is verified only if the value's checksum is wrong or
    /// too short, or if a write will use the reply's causal context.
    ///
    /// # Errors
    /// The reply is damaged, and the connection must be closed.
    pub(super) fn found(&mut self, slot: usize, operation: Operation, found: &Found<'_>, now: u64) -> io::Result<()> {
        let key_index = operation.stamp.key_index;
        let value = self.plan.read(found.value(), key_index);
        if (value.is_err() || found.value().len() < size_of::<u64>() || operation.kind == Kind::Modify)
            && let Err(error) = found.verify()
        {
            self.failed(operation, &self.connection_lost(slot, &error), now);
            return Err(error);
        }
        let read = ReadValues { key_index, values: &[value], bytes: found.value().len(), context: found.context() };
        self.got(operation, read, now);
        Ok(())
    }

    /// Handles a reply of any kind. Get replies with exactly one value usually take the fast path, `found`, instead.
    pub(super) fn completed(&mut self, Completed { tag: operation, answer }: Completed<Operation>, now: u64) {
        match answer {
            Answer::Data(Ok(Outcome::Get(get))) => {
                let key_index = operation.stamp.key_index;
                let values = &Vec::from_iter(get.values.iter().map(|value| self.plan.read(value, key_index)));
                let read = ReadValues { key_index, values, bytes: longest(&get), context: get.context.as_bytes() };
                self.got(operation, read, now);
            }
            Answer::Data(Ok(Outcome::Written(_) | Outcome::Change(_))) => {
                self.record(&operation, operation.stamp.key_index, Some(now));
                self.done(operation, now);
            }
            Answer::Data(Err(error)) => self.failed(operation, &error, now),
            Answer::Batch(results) => self.on_batch(operation, &results, now),
            Answer::NotUnderstood(reply) => self.rejected(operation, &reply.message, now),
            Answer::Pong | Answer::Topology(_) => self.rejected(operation, "the reply does not match the request", now),
        }
    }

    fn rejected(&mut self, operation: Operation, reason: &str, now: u64) {
        let error = Error::Rejected { address: "".into(), reason: reason.into() };
        self.recent.record_message(error.kind(), &reason);
        self.failed(operation, &error, now);
    }

    /// Checks and records each key of a batch. The batch fails with any of them.
    fn on_batch(&mut self, operation: Operation, results: &[Result<Outcome, Error>], now: u64) {
        let (mut failure, mut has_miss) = (None, false);
        for (key_index, result) in self.batches.remove(&operation.stamp.sequence).into_iter().flatten().zip(results) {
            match result {
                Ok(Outcome::Get(get)) => {
                    has_miss |= get.values.is_empty();
                    let values = &Vec::from_iter(get.values.iter().map(|value| self.plan.read(value, key_index)));
                    let read = ReadValues { key_index, values, bytes: longest(get), context: get.context.as_bytes() };
                    failure = self.check(&operation, read).err().map(failure_of).or(failure);
                }
                Ok(Outcome::Written(_) | Outcome::Change(_)) => self.record(&operation, key_index, Some(now)),
                Err(error) => {
                    if operation.kind.writes() && error.changed() == Changed::Perhaps {
                        self.record(&operation, key_index, None);
                    }
                    self.recent.record_message(error.kind(), error);
                    failure = failure.or(Some(error.kind()));
                }
            }
        }
        if let Some(failure) = failure {
            return self.end_failed(operation, failure, now);
        }
        self.tally_of(&operation).not_found += u64::from(has_miss);
        self.done(operation, now);
    }

    /// Verifies the values that a get returned. For a read-modify-write, then sends the write; otherwise completes the
    /// operation.
    fn got(&mut self, operation: Operation, read: ReadValues<'_>, now: u64) {
        match &self.plan.work {
            Work::Verify { .. } => self.verify(read, now),
            Work::Run(..) => {
                if let Err(wrong) = self.check(&operation, read) {
                    return self.end_failed(operation, failure_of(wrong), now);
                }
            }
            // A load reads a key only for its context.
            Work::Load { .. } => {}
        }
        if read.values.is_empty() && !self.plan.is_load() {
            self.tally_of(&operation).not_found += 1;
        }
        if operation.kind == Kind::Modify {
            self.seen.insert(operation.stamp.sequence, Bytes::copy_from_slice(read.context));
            return self.send(operation, None, now);
        }
        self.done(operation, now);
    }

    fn done(&mut self, operation: Operation, now: u64) {
        let latency = Duration::from_nanos(now.saturating_sub(operation.intended));
        self.tally_of(&operation).record_done(operation.kind, latency);
        self.last_done_at = now;
        if operation.kind == Kind::Put || self.plan.is_load() {
            self.source.on_stored(operation.stamp.key_index);
        }
        self.end(operation, now);
    }

    /// Handles a failed attempt: schedules a retry if one is allowed and time remains, and otherwise fails the
    /// operation.
    pub(super) fn failed(&mut self, mut operation: Operation, error: &Error, now: u64) {
        self.recent.record_message(error.kind(), error);
        let is_writing = self.is_writing(&operation);
        if is_writing && error.changed() == Changed::Perhaps && !operation.is_suspect {
            operation.is_suspect = true;
            let keys =
                self.batches.remove(&operation.stamp.sequence).unwrap_or_else(|| vec![operation.stamp.key_index]);
            keys.into_iter().for_each(|key_index| self.record(&operation, key_index, None));
        }
        if self.plan.common.client {
            return self.end_failed(operation, error.kind(), now);
        }
        let is_repeatable = !is_writing || !self.plan.common.no_retry_unknown;
        let random = self.jitter.random();
        let after = POLICY.retry_after(error, is_repeatable, operation.attempt as usize, random);
        match after.map(|after| now + after.as_nanos() as u64) {
            Some(at) if at < operation.retry_until && !self.is_over && !self.plan.is_interrupted() => {
                operation.attempt += 1;
                self.tally_of(&operation).record_repeated(operation.kind, error.kind());
                self.retry(operation, error.kind(), at);
            }
            Some(_) | None => self.end_failed(operation, error.kind(), now),
        }
    }

    /// Sends the operation at `at`. If the time is over before, it ends with `failure`.
    pub(super) fn retry(&mut self, operation: Operation, failure: &'static str, at: u64) {
        self.retries.insert((at, operation.stamp.sequence), (operation, failure));
    }

    pub(super) fn end_failed(&mut self, mut operation: Operation, failure: &'static str, now: u64) {
        let (key_index, (start, _)) = (operation.stamp.key_index, self.plan.window());
        if !self.is_open_loop() && start <= now {
            // An operation of the warm-up has kept the closed loop from sending others.
            operation.intended = operation.intended.max(start);
        }
        let took = Duration::from_nanos(now.saturating_sub(operation.intended));
        self.tally_of(&operation).record_failed(operation.kind, failure, took);
        self.last_failed_at = now;
        match &self.plan.work {
            Work::Verify { .. } if !self.plan.is_interrupted() => {
                self.source.expected.remove(&key_index);
                self.measured.record_wrong(Wrong::Unread.name(), || self.plan.keys.name(key_index));
            }
            // The next process would write all later keys again.
            Work::Load { pass, resume: Some(_) } => pass.stop(),
            Work::Run(..) | Work::Load { .. } | Work::Verify { .. } => {}
        }
        self.batches.remove(&operation.stamp.sequence);
        self.end(operation, now);
    }

    fn end(&mut self, operation: Operation, now: u64) {
        self.active -= 1;
        if operation.kind == Kind::Modify {
            self.seen.remove(&operation.stamp.sequence);
        }
        if self.is_queued_by_key(operation.kind) {
            match self.queued.get_mut(&operation.stamp.key_index).and_then(|queue| queue.pop_front()) {
                Some(next) => self.retry(next, NOT_SENT, now),
                None => _ = self.queued.remove(&operation.stamp.key_index),
            }
        }
    }

    /// Returns the counters in which to record `operation`. Operations scheduled outside the measurement period, such
    /// as during warm-up, are counted separately.
    pub(super) fn tally_of(&mut self, operation: &Operation) -> &mut Tally {
        let (start, end) = self.plan.window();
        if (start..end).contains(&operation.intended) { &mut self.recent } else { &mut self.recent_beside }
    }
}

fn failure_of(wrong: Wrong) -> &'static str {
    match wrong {
        Wrong::Missing => "missing_value",
        Wrong::Stale => "stale_value",
        Wrong::Short => "short_value",
        Wrong::Overwritten => "overwritten_value",
        Wrong::Damaged | Wrong::OfOtherKey | Wrong::Unread => DAMAGED_VALUE,
    }
}

fn longest(get: &Get) -> usize {
    get.values.iter().map(Bytes::len).max().unwrap_or_default()
}
