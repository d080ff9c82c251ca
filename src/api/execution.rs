//! Runs the operations of one REST or gRPC request on the node, within the memory budget. The two protocols differ only
//! in how they encode results.
//!
//! The size of a value is unknown until it arrives, so a read starts without reserving memory for its result. If the
//! result does not fit into the budget, the request drops it, waits for that much memory, and repeats the read. A write
//! cannot be repeated, so it reserves the memory for its result first.

use std::time::Duration;

use axum::http::request::Parts;
use bytes::Bytes;
use rondo_client::{Client, Context, Error, Keys, KeysWanted, Operation, Options, Outcome, Refusal};
use rondo_common::operations::is_read;
use tokio::time::{Instant, sleep};

use super::budget::{Budget, Reservation};
use super::bulk_pauses::{BulkPauses, is_busy};
use super::callers::{RequestOrigin, RequestTimer};
use super::outgoing::exact;
use crate::limits::{
    API_OPERATION_BYTES, API_PIECE_BYTES, API_RESERVE_BYTES, API_WRITE_BYTES, REST_BATCH_ANSWER_BYTES,
    REST_BATCH_READS_AT_ONCE,
};

pub(super) type OperationResult = Result<Outcome, Error>;

/// A function that returns an upper bound, in bytes, on the encoded size of one key's values in a response.
pub(super) type EncodedSize = fn(&[Bytes]) -> usize;

const BUSY: Error = Error::Refused { refusal: Refusal::Busy, retry_after: None };

/// The execution context of one API request: its client, its memory reservation and its deadline.
pub(super) struct Execution {
    pub(super) client: Client,
    pub(super) space: Reservation,
    pub(super) until: Instant,
    pub(super) origin: Option<RequestOrigin>,
}

/// The response to a batch request while it is being built: the encoded results of the operations completed so far.
pub(super) struct BatchAnswer {
    pieces: Vec<Vec<u8>>,
    operations: usize,
    size_of: EncodedSize,
}

impl Execution {
    pub(super) fn new(client: Client, (budget, head): (&Budget, &Parts), timeout: Duration) -> Execution {
        let origin = head.extensions.get().cloned();
        Execution { client, space: budget.reservation(), until: Instant::now() + timeout, origin }
    }

    /// Runs one operation, and charges its result to the request's memory reservation.
    pub(super) async fn run_one(
        &mut self,
        operation: Operation,
        options: &Options,
        size_of: EncodedSize,
    ) -> OperationResult {
        self.run(&[operation], options, size_of).await.pop().expect("each operation has a result")
    }

    /// Runs a group of operations and appends their encoded results to `answer`. The operations must be all reads or
    /// all writes, and their order must not matter. `encode` receives the index and the result of each one.
    pub(super) async fn run_group(
        &mut self,
        operations: &[Operation],
        options: &Options,
        answer: &mut BatchAnswer,
        mut encode: impl FnMut(usize, OperationResult) -> Vec<u8>,
    ) {
        let are_reads = operations.iter().all(is_read);
        let at_once = if are_reads { REST_BATCH_READS_AT_ONCE } else { operations.len() };
        for (first, chunk) in (0..).step_by(at_once).zip(operations.chunks(at_once)) {
            let results = match are_reads && REST_BATCH_ANSWER_BYTES <= answer.bytes() {
                true => vec![Err(Error::Refused { refusal: Refusal::ReplyFull, retry_after: None }); chunk.len()],
                false => self.run_patiently(chunk, options, answer.size_of).await,
            };
            (first..).zip(results).for_each(|(index, result)| answer.push(encode(index, result)));
            self.space.settle(answer.memory());
        }
    }

    /// Lists one page of keys, and encodes it with `encode`. Returns the encoded bytes, and any extra value that
    /// `encode` extracts from the page. The bytes are charged to the request's memory reservation.
    pub(super) async fn list<T>(
        &mut self,
        wanted: &KeysWanted,
        options: &Options,
        encode: impl Fn(Keys) -> (Bytes, T),
    ) -> Result<(Bytes, T), Error> {
        let mut lacking = 0;
        for _ in 0..2 {
            self.space.wait_for(lacking, self.until).await;
            let options = self.in_time(options).ok_or(if lacking == 0 { Error::NotSent } else { BUSY })?;
            let page = encode(self.client.keys(wanted, &options).await?);
            if self.space.try_add(page.0.len()) {
                return Ok(page);
            }
            lacking = page.0.len();
        }
        Err(BUSY)
    }

    /// Like [`Execution::run`], but repeats the operations that the node refuses as busy.
    async fn run_patiently(
        &mut self,
        operations: &[Operation],
        options: &Options,
        size_of: EncodedSize,
    ) -> Vec<OperationResult> {
        let mut results = self.run(operations, options, size_of).await;
        let mut pauses = BulkPauses::new(self.until);
        while results.iter().any(is_busy)
            && let Some(pause) = pauses.take(Instant::now())
        {
            sleep(pause).await;
            let refused: Vec<usize> = (0..results.len()).filter(|index| is_busy(&results[*index])).collect();
            let again = refused.iter().map(|index| operations[*index].clone()).collect();
            let (repeated, _) = self.attempt(again, options, size_of).await;
            refused.into_iter().zip(repeated).for_each(|(index, result)| results[index] = result);
        }
        results
    }

    async fn run(&mut self, operations: &[Operation], options: &Options, size_of: EncodedSize) -> Vec<OperationResult> {
        let in_progress = |operation| if is_read(operation) { operation.key().len() } else { API_WRITE_BYTES };
        let bytes = operations.iter().map(in_progress).sum();
        if self.space.add(bytes, self.until).await.is_err() {
            return vec![Err(BUSY); operations.len()];
        }
        let (mut results, dropped) = self.attempt(operations.to_vec(), options, size_of).await;
        if dropped.is_empty() {
            return results;
        }
        let lacking: usize = dropped.iter().map(|(_, bytes)| bytes).sum();
        self.space.wait_for(lacking.min(API_RESERVE_BYTES), self.until).await;
        if Instant::now() < self.until {
            let again = dropped.iter().map(|(index, _)| operations[*index].clone()).collect();
            let (repeated, _) = self.attempt(again, options, size_of).await;
            dropped.iter().zip(repeated).for_each(|((index, _), result)| results[*index] = result);
        }
        results
    }

    /// Runs each of `operations` once, and drops any result that does not fit into the memory budget. Returns the
    /// results of all operations, and a list of `(index, size in bytes)` for the dropped results.
    async fn attempt(
        &mut self,
        operations: Vec<Operation>,
        options: &Options,
        size_of: EncodedSize,
    ) -> (Vec<OperationResult>, Vec<(usize, usize)>) {
        let mut dropped = Vec::new();
        let Some(options) = self.in_time(options) else {
            return (vec![Err(Error::NotSent); operations.len()], dropped);
        };
        let timer = self.origin.as_ref().map(RequestOrigin::time);
        let options = options.record_frames(timer.as_ref().map(RequestTimer::frames));
        let admit = |index, outcome: &mut Outcome| {
            let (values, context) = parts_of(outcome);
            // Reserve twice the size of the causal context. That leaves space for its text encoding, which is a third
            // larger.
            let bytes = size_of(values) + 2 * context.as_bytes().len();
            if !self.space.try_add(bytes) {
                dropped.push((index, bytes));
                return false;
            }
            // Copy the values, because a slice would keep the whole receive buffer in memory.
            values.iter_mut().for_each(|value| *value = Bytes::copy_from_slice(value));
            *context = Context::from_bytes(context.as_bytes().to_vec());
            true
        };
        let results = self.client.batch_within(operations, &options, admit).await;
        (results, dropped)
    }

    /// Returns `options` with the remaining time as the timeout, or `None` if the deadline has passed.
    fn in_time(&self, options: &Options) -> Option<Options> {
        let left = self.until.saturating_duration_since(Instant::now());
        (!left.is_zero()).then(|| options.clone().timeout(left))
    }
}

impl BatchAnswer {
    /// Creates the answer for a batch of `operations` operations, starting with the bytes `beginning`.
    pub(super) fn new(operations: usize, beginning: &[u8], size_of: EncodedSize) -> BatchAnswer {
        BatchAnswer { pieces: vec![beginning.to_vec()], operations, size_of }
    }

    pub(super) fn push(&mut self, mut encoded: Vec<u8>) {
        match self.pieces.last_mut() {
            Some(last) if last.len() + encoded.len() <= API_PIECE_BYTES => last.extend_from_slice(&encoded),
            _ => {
                encoded.shrink_to_fit();
                self.pieces.push(encoded);
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.pieces.iter().map(Vec::len).sum()
    }

    /// Returns the memory in bytes that the batch request uses for its operations and for the results so far.
    pub(super) fn memory(&self) -> usize {
        self.operations * API_OPERATION_BYTES + self.pieces.iter().map(Vec::capacity).sum::<usize>()
    }

    /// Overwrites the first bytes of the response. gRPC uses this to fill in the length prefix once the length is
    /// known.
    pub(super) fn set_beginning(&mut self, beginning: &[u8]) {
        self.pieces[0][..beginning.len()].copy_from_slice(beginning);
    }

    pub(super) fn into_pieces(self) -> Vec<Bytes> {
        self.pieces.into_iter().map(exact).collect()
    }
}

/// The memory, in bytes, that `values` occupy in a response that sends them unencoded.
pub(super) fn raw_size(values: &[Bytes]) -> usize {
    values.iter().map(|value| size_of::<Bytes>() + value.len()).sum()
}

fn parts_of(outcome: &mut Outcome) -> (&mut [Bytes], &mut Context) {
    match outcome {
        Outcome::Get(found) => (&mut found.values, &mut found.context),
        Outcome::Change(change) => (change.value.as_mut_slice(), &mut change.context),
        Outcome::Written(written) => (&mut [], &mut written.context),
    }
}
