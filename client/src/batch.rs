//! Executes single operations and batches: groups them by owning shard and kind, sends them, and retries them.
//!
//! The work proceeds in rounds. Each round sends the pending operations in one frame per shard and kind, or in several
//! if they are large. An operation that fails with a retryable error is sent again in the next round, to the next node
//! for its key. Results keep the order of the operations.
//!
//! A round costs at most one retry from the budget, and earns as one success. It counts as an attempt unless its
//! operations were only refused by the user's quota, or did not fit into a reply. Those go to the same node again.
//! While the quota refuses requests, a round takes only as many operations as the gate's window, the refused ones first.
//!
//! A register change keeps its client id and sequence number in every round, so that it is applied only once. That
//! also holds across a move to another site: see `prepare_for_new_site`.

use core::time::Duration;
use std::sync::Arc;

use ahash::AHashMap;
use bytes::Bytes;
use rondo_wire::limits::{BATCH_ITEMS_MAX, REQUEST_TIMEOUT_MAX, VALUE_BYTES_MAX};
use rondo_wire::message::BatchKind;
use rondo_wire::message::client_message::batch_item_bytes;
use rondo_wire::message::reply::Refusal;
use rondo_wire::message::request::{Action, Change, Condition, DataRequest, RequestOptions};
use rondo_wire::register::Version;
use rondo_wire::ring::ObjectKey;
use rondo_wire::view::ConflictPolicy;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::connection::Ask;
use crate::dispatch::{Attempt, Preference};
use crate::error::{BadInput, Changed, Error};
use crate::gate::Rank;
use crate::limits::{BATCH_FRAME_BYTES, SLOW_BUSY_LATENCY};
use crate::metrics::RequestKind;
use crate::options::{Options, RequestClass};
use crate::outcome::{self, Context, Get, Operation, Outcome};
use crate::pool::Pool;
use crate::routing::Target;
use crate::sent_frames::SentFrames;
use crate::session::Answer;

/// An operation of a batch that has no final result yet.
struct Open {
    /// The index of the operation in the batch.
    place: usize,
    request: DataRequest,
    /// The node at which the previous attempt has failed.
    failed_at: Option<Arc<str>>,
}

/// Pending operations, grouped for sending. The map key is the first-choice destination (node and shard), the operation
/// kind and the TTL. The map value is the list of destinations to try, in order, and the group's operations.
type Groups = AHashMap<(Option<Target>, BatchKind, Option<Duration>), (Vec<Target>, Vec<Open>)>;

/// A group of operations that are sent together in one protocol frame.
struct Chunk {
    kind: BatchKind,
    targets: Vec<Target>,
    places: Vec<usize>,
    items: Arc<[DataRequest]>,
    /// The node at which the previous attempt of the first operation has failed.
    failed_at: Option<Arc<str>>,
    /// True for changes of registers that the other replicas can make without the first target.
    is_repeated: bool,
    /// The number of the latest attempt. It grows when the changes are sent to a further node.
    attempt: usize,
    /// The number of moves between sites for which the items were prepared.
    moves: u64,
    sent_frames: Option<SentFrames>,
}

/// A callback that lets the caller limit the memory of batch results. It gets an operation's index and outcome, and
/// returns false to drop the outcome. See [`Client::batch_within`](crate::Client::batch_within).
pub(crate) type Admit<'a> = &'a mut (dyn FnMut(usize, &mut Outcome) -> bool + Send);

/// Runs the operations until each has succeeded, failed permanently or timed out. Records them in the client's metrics.
pub(crate) async fn perform(
    pool: &Arc<Pool>,
    operations: Vec<Operation>,
    options: &Options,
    admit: Admit<'_>,
) -> Vec<Result<Outcome, Error>> {
    let began_at = Instant::now();
    let deadline = began_at + options.timeout.min(REQUEST_TIMEOUT_MAX);
    let kinds: Vec<RequestKind> = operations.iter().map(RequestKind::of).collect();
    let in_progress = pool.backlog.admit(began_at);
    if in_progress.is_none() && options.class == RequestClass::Ordinary {
        let results = vec![Err(Error::Refused { refusal: Refusal::Busy, retry_after: None }); kinds.len()];
        pool.metrics.count_call(&kinds, &results, Duration::ZERO);
        // A caller that tries again at once must not keep its thread from the calls in progress.
        tokio::task::coop::consume_budget().await;
        return results;
    }
    // The kind of frame for a put or delete depends on the keyspace, which may be newer than the topology.
    let has_write = kinds.iter().any(|kind| matches!(kind, RequestKind::Put | RequestKind::Delete));
    if has_write && pool.routing().keyspace(&options.keyspace).is_none() && options.check().is_ok() {
        // Without a topology the write is sent as it is, and a node refuses it if that is wrong.
        let _ = Box::pin(pool.refresh_with_retries(options.timeout / 2)).await;
    }
    let results = attempt_all(pool, operations, &kinds, options, deadline, admit).await;
    let now = Instant::now();
    // Calls that wait for their quota fail only for lack of time.
    if pool.gate.is_open() && results.iter().any(Result::is_ok) {
        pool.backlog.on_success(now - began_at, options.timeout, now);
    }
    pool.metrics.count_call(&kinds, &results, now - began_at);
    results
}

async fn attempt_all(
    pool: &Arc<Pool>,
    operations: Vec<Operation>,
    kinds: &[RequestKind],
    options: &Options,
    deadline: Instant,
    admit: Admit<'_>,
) -> Vec<Result<Outcome, Error>> {
    let mut moves = pool.moves();
    let mut results = Vec::with_capacity(operations.len());
    let mut open = Vec::with_capacity(operations.len());
    for (place, operation) in operations.into_iter().enumerate() {
        results.push(match request_of(operation, options, pool) {
            Ok(Some(request)) => {
                open.push(Open { place, request, failed_at: None });
                Err(Error::NoAnswer { address: "the cluster".into(), waited: options.timeout })
            }
            Ok(None) => Ok(Outcome::of_empty_delete(pool.routing().epoch())),
            Err(wrong) => Err(Error::BadInput(wrong)),
        });
        yield_after_frame(place).await;
    }
    let changer = |open: &Open| match &open.request {
        DataRequest::Change { change, .. } => Some((change.client, change.number)),
        _ => None,
    };
    let changers: Vec<(u64, u64)> = open.iter().filter_map(changer).collect();
    let (class, timeout) = (options.class, options.timeout);
    // Rounds take operations from the end of `open`. So those below the index `tried_from` have not been tried.
    let (mut attempt, mut tried_from, mut was_refused) = (1, usize::MAX, false);
    while !open.is_empty() {
        if pool.moves() != moves {
            moves = pool.moves();
            let may_be_applied = |place: usize| tried_from <= place && is_doubtful(&results[place]);
            prepare_for_new_site(&mut open, pool.since(&pool.routing()), may_be_applied);
            continue;
        }
        pool.refresh_if_wanted();
        let rank = match (class, core::mem::take(&mut was_refused)) {
            (RequestClass::Lease, _) => Rank::Exempt,
            (RequestClass::Ordinary, true) => Rank::Refused,
            (RequestClass::Ordinary, false) => Rank::New,
        };
        let round = take_round(&mut open, pool.gate.batch_items_max());
        if round.iter().all(|open| open.place < tried_from) {
            attempt = 1;
        }
        let lowest = round.iter().map(|open| open.place).fold(tried_from, usize::min);
        let (mut chunks, mut sent) = (split(pool, round, options, attempt, moves).await, JoinSet::new());
        // A single chunk needs no task.
        let mut only = if chunks.len() == 1 { chunks.pop() } else { None };
        for chunk in chunks {
            let pool = pool.clone();
            sent.spawn(async move { chunk.send(&pool, class, rank, timeout, deadline).await });
        }
        let (mut longest, mut forgotten, mut is_paid, mut has_earned) = (Duration::ZERO, Vec::new(), None, false);
        loop {
            let (chunk, Attempt { answer, address, .. }) = match only.take() {
                Some(chunk) => chunk.send(pool, class, rank, timeout, deadline).await,
                None => match sent.join_next().await {
                    Some(Ok(ended)) => ended,
                    Some(Err(_)) => continue,
                    None => break,
                },
            };
            attempt = attempt.max(chunk.attempt);
            let answers = results_of(answer, chunk.items.len());
            let has_advanced = answers.iter().any(Result::is_ok);
            if has_advanced && !core::mem::replace(&mut has_earned, true) {
                pool.on_success(chunk.attempt, class);
            }
            for ((&place, request), result) in chunk.places.iter().zip(&*chunk.items).zip(answers) {
                let (is_read, is_first) = (matches!(request, DataRequest::Get { .. }), place < tried_from);
                let was_doubtful = !is_first && is_doubtful(&results[place]);
                let again =
                    |failed_at: &Option<_>| Open { place, request: request.clone(), failed_at: failed_at.clone() };
                match &result {
                    Ok(outcome) => pool.notice_epoch(outcome.receipt().epoch),
                    Err(Error::Refused { refusal: Refusal::NotRemembered, .. }) if !was_doubtful => {
                        forgotten.push((place, request.clone()));
                        attempt = attempt.max(chunk.attempt + 1);
                    }
                    Err(Error::Refused { refusal: Refusal::ReplyFull, .. }) if has_advanced => {
                        open.push(again(&chunk.failed_at));
                    }
                    Err(error) => {
                        let is_once = matches!(request, DataRequest::Change { .. });
                        let is_repeatable = options.is_repeatable || is_read || is_once;
                        let is_certain = !was_doubtful && error.changed() == Changed::Nothing;
                        let retry_by = if is_certain { deadline - options.reserve } else { deadline };
                        if let Some(after) = pool.retry_delay(error, is_repeatable, chunk.attempt, retry_by)
                            && pool.pay_retry(error, class, &mut is_paid)
                        {
                            longest = longest.max(after);
                            if error.rate_delay().is_some() {
                                was_refused = true;
                                open.push(again(&chunk.failed_at));
                            } else {
                                attempt = attempt.max(chunk.attempt + usize::from(!error.awaits_primary()));
                                open.push(again(&address));
                            }
                        }
                    }
                }
                let result = result.and_then(|outcome| admitted(place, outcome.with_context_of_absence(), admit));
                // Store the result even if the operation will be retried. A retry's result replaces it only if
                // `says_more` finds the new one more informative.
                if is_first || says_more(&result, &results[place], is_read) {
                    results[place] = result;
                }
            }
        }
        for (place, request) in forgotten {
            match Box::pin(look_again(pool, request, options, deadline)).await {
                Ok(request) => open.push(Open { place, request, failed_at: None }),
                Err(outcome) => {
                    outcome.into_iter().for_each(|outcome| results[place] = admitted(place, outcome, admit))
                }
            }
        }
        if !open.is_empty() && !longest.is_zero() {
            Box::pin(pool.back_off(longest, moves)).await;
        }
        tried_from = lowest;
        if !open.is_empty() && deadline <= Instant::now() {
            // An operation that was tried keeps its result.
            let untried = open.drain(..).filter(|open| open.place < tried_from);
            untried.for_each(|open| results[open.place] = Err(pool.gate.refusal()));
        }
    }
    changers.into_iter().for_each(|changer| pool.put_back_changer(changer));
    results
        .into_iter()
        .zip(kinds)
        .map(|(result, kind)| result.and_then(|it| it.for_whom(matches!(kind, RequestKind::Change))))
        .collect()
}

fn is_doubtful(result: &Result<Outcome, Error>) -> bool {
    result.as_ref().is_err_and(|error| error.changed() == Changed::Perhaps)
}

/// Prepares the open changes for the site to which the client has moved, and whose `since` is given.
///
/// A change that `may_be_applied` keeps its `since`, by which the register notices that it may have forgotten the
/// change. That number is valid at all sites.
#[cold]
fn prepare_for_new_site(open: &mut [Open], since: u64, may_be_applied: impl Fn(usize) -> bool) {
    for open in open {
        if let DataRequest::Change { change, .. } = &mut open.request
            && !may_be_applied(open.place)
        {
            change.since = since;
        }
    }
}

/// Takes the last `count` operations.
fn take_round(open: &mut Vec<Open>, count: usize) -> Vec<Open> {
    if open.len() <= count { core::mem::take(open) } else { open.split_off(open.len() - count) }
}

impl Chunk {
    async fn send(
        mut self,
        pool: &Arc<Pool>,
        class: RequestClass,
        rank: Rank,
        timeout: Duration,
        deadline: Instant,
    ) -> (Chunk, Attempt) {
        let pass = match pool.gate.enter(self.items.len(), rank, timeout, deadline).await {
            Ok(pass) => pass,
            Err(refusal) => return (self, Attempt::unsent(refusal)),
        };
        if pool.moves() != self.moves {
            return (self, Attempt::unsent(Error::of_former_site(&"the cluster".into())));
        }
        let sent_frames = self.sent_frames.take();
        let ask = match &*self.items {
            [request] => Ask::Data { request: request.clone(), sent_frames },
            items => {
                Ask::Batch { kind: self.kind, options: *items[0].options(), items: self.items.clone(), sent_frames }
            }
        };
        let began_at = Instant::now();
        let attempt = if self.is_repeated {
            Box::pin(pool.ask_change(&mut self.targets, &ask, class, &mut self.attempt, deadline)).await
        } else {
            pool.ask(&mut self.targets, &ask, class, deadline).await
        };
        attempt.report(pass);
        if let ([request], Some(first), Some(_)) = (&*self.items, self.targets.first(), &attempt.address) {
            let now = Instant::now();
            let latency = if attempt.is_busy() { SLOW_BUSY_LATENCY } else { now - began_at };
            pool.slow_nodes.record(&first.address, request.key().token(), latency, now);
        }
        (self, attempt)
    }
}

/// Lets other tasks run if the operation at `index` fills a frame. Preparing a large batch must not delay the renewal
/// of a lock on the same thread.
async fn yield_after_frame(index: usize) {
    if (index + 1).is_multiple_of(BATCH_ITEMS_MAX) {
        tokio::task::yield_now().await;
    }
}

/// Asks the `admit` callback whether to keep an outcome, and returns `Busy` if not. The outcome of a successful write
/// is always kept.
fn admitted(index: usize, mut outcome: Outcome, admit: Admit<'_>) -> Result<Outcome, Error> {
    let has_written = matches!(outcome, Outcome::Written(_) | Outcome::Change(outcome::Change { is_made: true, .. }));
    if has_written || admit(index, &mut outcome) {
        return Ok(outcome);
    }
    Err(Error::Refused { refusal: Refusal::Busy, retry_after: None })
}

/// Decides whether the `result` of a retry replaces `before`, the result of the earlier attempt. Returns true except in
/// two cases:
///
/// - Both are errors, and the new one only says that the deadline has passed.
/// - The earlier error says that a write may have been applied, and the new one says that nothing changed.
fn says_more(result: &Result<Outcome, Error>, before: &Result<Outcome, Error>, is_read: bool) -> bool {
    let (Err(error), Err(before)) = (result, before) else { return true };
    let is_over = matches!(error, Error::NotSent | Error::Refused { refusal: Refusal::DeadlinePassed, .. });
    !is_over && (is_read || error.changed() == Changed::Perhaps || before.changed() == Changed::Nothing)
}

/// Prepares to retry a conditional write to a register after the refusal `NotRemembered`. To detect duplicate writes, a
/// register keeps a list of its recent clients. The refusal means that too many entries were evicted to check this
/// write.
///
/// Resending is safe, because no earlier attempt can have been applied. This function reads the key and returns the
/// request with the fresh causal context. That context proves to the register that the write is not a duplicate.
///
/// Returns `Err(None)` if the read failed. Returns `Err(Some(conflict))` if the write expects a version that has since
/// been replaced.
async fn look_again(
    pool: &Arc<Pool>,
    request: DataRequest,
    options: &Options,
    deadline: Instant,
) -> Result<DataRequest, Option<Outcome>> {
    let DataRequest::Change { key, options: on_the_wire, mut change } = request else { return Ok(request) };
    let left = options.clone().timeout(deadline.saturating_duration_since(Instant::now()));
    let get = vec![Operation::get(Bytes::copy_from_slice(key.key()))];
    let Ok(Outcome::Get(Get { values, context, receipt, .. })) =
        attempt_all(pool, get, &[RequestKind::Get], &left, deadline, &mut |_, _| true).await.remove(0)
    else {
        return Err(None);
    };
    let seen = context.clone().checked().map_err(|_| None)?;
    let written = |context| Version::of_context(context, key.token()).map(|version| version.written).ok();
    if change.condition == Condition::Unchanged && written(&change.context) != written(&seen) {
        let value = values.into_iter().next();
        return Err(Some(Outcome::Change(outcome::Change { is_made: false, value, context, receipt })));
    }
    change.context = seen;
    Ok(DataRequest::Change { key, options: on_the_wire, change })
}

/// Validates an operation and builds its request. In a register keyspace, a put or delete is sent as an atomic
/// `Change`. With a causal context, it applies only if the key still has the context's version. Without one, it always
/// applies. Returns `None` for a delete that has nothing to delete.
fn request_of(operation: Operation, options: &Options, pool: &Pool) -> Result<Option<DataRequest>, BadInput> {
    options.check()?;
    let routing = pool.routing();
    let keyspace = routing.keyspace(&options.keyspace);
    let is_register = keyspace.is_some_and(|keyspace| keyspace.policy == ConflictPolicy::Register);
    let ttl = match &operation {
        Operation::Put { ttl, .. } => ttl.or(options.ttl),
        Operation::Change { .. } => options.ttl,
        Operation::Get { .. } | Operation::Delete { .. } => None,
    };
    if ttl.is_some_and(|ttl| ttl.is_zero()) {
        return Err(BadInput::Ttl);
    }
    let condition =
        |context: &Context| if context.as_bytes().is_empty() { Condition::Always } else { Condition::Unchanged };
    let operation = match operation {
        Operation::Put { key, value, context, .. } if is_register => {
            Operation::Change { key, condition: condition(&context), action: Action::Put(value), context }
        }
        Operation::Delete { key, context } if is_register => {
            Operation::Change { key, condition: condition(&context), action: Action::Delete, context }
        }
        operation => operation,
    };
    let key = operation.key();
    let key = ObjectKey::new(&options.keyspace, key).ok_or(BadInput::Key { bytes: key.len() })?;
    let options = RequestOptions { ttl, ..options.on_the_wire() };
    Ok(Some(match operation {
        Operation::Get { .. } => DataRequest::Get { key, options },
        Operation::Put { value, .. } if value.len() > VALUE_BYTES_MAX => {
            return Err(BadInput::Value { bytes: value.len() });
        }
        Operation::Put { value, context, .. } => DataRequest::Put { key, options, context: context.checked()?, value },
        Operation::Delete { context, .. } if context.is_of_absent_key() => return Ok(None),
        Operation::Delete { context, .. } => DataRequest::Delete { key, options, context: context.checked()? },
        Operation::Change { condition, action, context, .. } => {
            let (context, since) = (context.checked()?, pool.since(&routing));
            let change = Change { client: 0, number: 0, since, context, condition, action };
            if let (Condition::Value(value), _) | (_, Action::Put(value)) = (&change.condition, &change.action)
                && value.len() > VALUE_BYTES_MAX
            {
                return Err(BadInput::Value { bytes: value.len() });
            }
            let (client, number) = pool.take_changer();
            DataRequest::Change { key, options, change: Box::new(Change { client, number, ..change }) }
        }
    }))
}

/// Groups operations by target and kind into frames of bounded size.
async fn split(pool: &Arc<Pool>, mut open: Vec<Open>, options: &Options, attempt: usize, moves: u64) -> Vec<Chunk> {
    let routing = pool.routing();
    let keyspace = routing.keyspace(&options.keyspace);
    let has_other_replicas = 1 < routing.nodes().len() && keyspace.is_none_or(|keyspace| 1 < keyspace.replicas);
    let chunk = |kind, targets, places, items, failed_at| {
        let is_repeated = kind == BatchKind::Change && has_other_replicas;
        Chunk {
            kind,
            targets,
            places,
            items,
            failed_at,
            is_repeated,
            attempt,
            moves,
            sent_frames: options.sent_frames.clone(),
        }
    };
    // A register stays with its coordinator unless that is silent or slow, because two would compete for it.
    let keyspace = keyspace.filter(|keyspace| keyspace.policy != ConflictPolicy::Register);
    let equals = keyspace.map_or(0, |keyspace| usize::from(keyspace.replicas));
    let targets_of = |open: &Open| {
        let (token, failed_at) = (open.request.key().token(), open.failed_at.as_ref());
        let mut targets = match keyspace.filter(|_| matches!(open.request, DataRequest::Get { .. })) {
            Some(keyspace) => pool.targets_of_get(token, keyspace),
            None => pool.targets(token),
        };
        pool.order(&mut targets, Preference { equals, failed_at, skipped: options.skipped_nodes });
        targets
    };
    if open.len() == 1
        && let Some(only) = open.pop()
    {
        let (kind, targets) = (BatchKind::of(&only.request), targets_of(&only));
        return vec![chunk(kind, targets, vec![only.place], [only.request].into(), only.failed_at)];
    }
    let mut groups = Groups::new();
    for (index, open) in open.into_iter().enumerate() {
        yield_after_frame(index).await;
        let targets = targets_of(&open);
        let group = (targets.first().cloned(), BatchKind::of(&open.request), open.request.options().ttl);
        groups.entry(group).or_insert_with(|| (targets, Vec::new())).1.push(open);
    }
    let mut chunks = Vec::new();
    for ((_, kind, _), (targets, members)) in groups {
        let mut members = members.into_iter().peekable();
        while let Some(failed_at) = members.peek().map(|first| first.failed_at.clone()) {
            let (mut places, mut items, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some(open) = members.next_if(|next| {
                items.is_empty()
                    || items.len() < BATCH_ITEMS_MAX && bytes + batch_item_bytes(&next.request) <= BATCH_FRAME_BYTES
            }) {
                bytes += batch_item_bytes(&open.request);
                places.push(open.place);
                items.push(open.request);
            }
            chunks.push(chunk(kind, targets.clone(), places, items.into(), failed_at));
        }
    }
    chunks
}

/// Splits the reply to a frame into one result for each of its `count` operations. If the whole frame failed, each
/// operation gets that error.
fn results_of(answer: Result<Answer, Error>, count: usize) -> Vec<Result<Outcome, Error>> {
    match answer {
        Ok(Answer::Data(result)) => vec![result],
        Ok(Answer::Batch(results)) => results,
        // The session never returns these kinds of answer for a data request.
        Ok(Answer::Pong | Answer::Topology(_) | Answer::NotUnderstood(_)) => Vec::new(),
        Err(error) => vec![Err(error); count],
    }
}
