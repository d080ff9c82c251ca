//! Coordinates gets and changes of a register: leaderless Paxos for each key, at any node.
//!
//! ```text
//! get:     reading ──a majority holds the same──► replied
//!             │──they differ──► accepting the newest, as it is ──► replied      (if refused: a no-op change, see below)
//!             │──it has expired long ago──► confirming ──all have sealed it──► replied      (otherwise: queued)
//!             ╰──it has expired──► queued, to delete it
//! change:  queued ───► preparing ──a majority promises and returns its record────► accepting ──a majority has it──► replied
//!             │  ▲ ╲──this node made the last change───────────────────────────────────►  │
//!             │  ╰──pause──◄──a higher ballot exists───────────────────────────────────◄─╯
//!             ╰──deadline, too few left──► refused, or unknown if a majority may have it
//! ```
//!
//! A change takes four steps (`changing`, `rounds`, `ending`):
//!
//! - It queues for its key. Queued requests join the active operation until that sends a change.
//! - The coordinator chooses a ballot. A majority promises it and returns its records. Accepting a ballot also promises
//!   its successor, so the coordinator of the last change can skip this round.
//! - The coordinator applies all requests to the newest record (`requests`), and sends the result to all replicas.
//! - It replies when a majority has accepted. If a higher ballot prevents that, it pauses and tries again.
//!
//! A get (`reading`) needs no ballot if a majority holds the same unexpired record. If a replica's promise defeats its
//! write-back, the get queues as a no-op change. An expired record needs no ballot if all replicas have sealed it (`sealed`).
//!
//! Plain quorum reads and writes are not enough. Two coordinators could read the same value, and both replace it. A
//! read could return a minority's record, which the next read misses. Plain Paxos with retries is not enough either:
//! another coordinator can complete an attempt that seemed to fail, so a retry would apply the change twice.
//!
//! Invariants:
//!
//! 1. A ballot proposes at most one record. The coordinator consumes its remembered record when it uses the successor.
//! 2. A reply reports only a record that a majority holds durably. A get writes the newest record back if necessary.
//! 3. An answer counts only in its own round and epoch. Each round has a new ticket.
//! 4. An attempt lasts at most `REGISTER_TRY_MAX`, unless the coordinator is the only replica. A replica that has lost
//!    its promises does not vote for that long.
//! 5. A change takes effect at most once, because the record remembers recent outcomes. After an attempt has sent a
//!    change, a failure is reported as unknown, never as refused.
//! 6. Only the active operation of a key chooses ballots on this shard.
//!
//! The coordinator asserts its own part of each: `write` 1, `agreed` and `conclude_read` 2, `advance` 3 and 4,
//! `Register::fail` 5, `bid` and `pause` 6. The rest spans nodes: durable votes, lost promises and retries at another
//! coordinator. The simulator's checker `linearizable` detects those violations in the clients' results.

mod changing;
mod ending;
pub(crate) mod operation;
mod reading;
mod requests;
mod rounds;
mod sealed;

use core::time::Duration;

use super::plan::{Access, Plan};
use super::quorum::Quorum;
use super::requester::Requester;
use crate::causality::Ballot;
use crate::limits::{REGISTER_TRY_MAX, REQUEST_TIMEOUT_MAX};
use crate::operations::in_flight::{InFlight, Operation};
use crate::register::record::Version;
use crate::register::table::RegisterWork;
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;
use crate::wire::request::DataRequest;
use changing::{bid, enter, next_turn};
use ending::give_up;
use operation::{Register, RegisterStage};
use reading::{read, read_again};
use requests::{Purpose, RegisterRequest, settled};

pub(crate) use rounds::{link_down, on_answer};

/// Starts a request for a register: a get, a change, or a read-modify-write edit. `plan` holds its replicas, quorum and
/// deadline.
pub(crate) fn start(
    requester: Requester,
    request: DataRequest,
    plan: Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let (bytes, site) = (request.payload_bytes(), &cx.members.view().site);
    let (key, purpose) = match request {
        DataRequest::Get { key, .. } | DataRequest::WatchGet { key, .. } => (key, Purpose::Get(requester)),
        DataRequest::Change { key, change, .. } => match Version::of_context(&change.context, key.token()) {
            // The client has seen a topology epoch that this node does not know yet, so this node's view is outdated.
            Ok(version)
                if site.ballot_epoch(plan.epoch) < site.ballot_epoch_since(change.since).max(version.seen.epoch) =>
            {
                return cx.refuse(requester, Refusal::EpochTooOld);
            }
            Ok(Version { written, seen }) => {
                let written = cx.members.view().corrections.as_ref().map_or(written, |known| known.version(written));
                let since = Ballot { epoch: site.ballot_epoch_since(change.since), ..Ballot::default() };
                (key, Purpose::Change(requester, change, Version { written, seen: seen.max(since) }))
            }
            Err(_) => return cx.refuse(requester, Refusal::BadContext),
        },
        DataRequest::Edit { key, edit, .. } => (key, Purpose::Edit(requester, edit, Vec::new())),
        DataRequest::Put { .. } | DataRequest::Delete { .. } | DataRequest::ListKeys { .. } => {
            return cx.refuse(requester, Refusal::OtherPolicy);
        }
    };
    if cx.state.is_overloaded || !operations.has_room_for_write(bytes) {
        return cx.refuse(requester, Refusal::Busy);
    }
    begin(purpose, key, plan, operations, cx);
}

/// Runs a no-op Paxos round on `key`, so that the replicas agree on its value. `pull` is the ID of the repair operation
/// that waits for the outcome, if any.
pub(crate) fn settle(pull: Option<Ticket>, key: ObjectKey, operations: &mut InFlight, cx: &mut Context<'_>) {
    let plan = Plan::new(
        key.borrowed(),
        Access::Write,
        Default::default(),
        cx.now.instant,
        cx.members,
        cx.state.local_replica(),
        cx.now,
    );
    match plan.and_then(|plan| if operations.has_room() { Ok(plan) } else { Err(Refusal::Busy) }) {
        Ok(plan) => begin(Purpose::Settle(pull), key, plan, operations, cx),
        Err(refusal) => settled(pull, &key, Err(refusal), cx),
    }
}

fn begin(purpose: Purpose, key: ObjectKey, mut plan: Plan, operations: &mut InFlight, cx: &mut Context<'_>) {
    let now = cx.now.instant;
    let is_get = matches!(purpose, Purpose::Get(_));
    let attempt_end = plan.deadline.min(now + attempt_time(&plan));
    // A `Change` times out after the time limit of one Paxos attempt, because its client retries it, at another node if
    // necessary. An `Edit` keeps its full deadline, because its requester never retries it.
    let deadline = if matches!(purpose, Purpose::Edit(..)) { plan.deadline } else { attempt_end };
    plan.deadline = attempt_end;
    let register = Box::new(Register {
        requests: vec![RegisterRequest::new(purpose, &plan, now, deadline)],
        key,
        plan,
        stage: RegisterStage::Waiting,
        has_turn: false,
        first_sent: None,
        is_spreading: false,
        outbid: None,
        silent: ReplicaSet::NONE,
        hedged_at: now,
        sealed: ReplicaSet::NONE,
        pauses: 0,
        bid_at: now,
        refusal: Refusal::NotEnoughReplicas,
        has_passing_refusal: false,
    });
    if is_get {
        return read(register, true, operations, cx);
    }
    let ticket = operations.insert(Operation::Register(register), Some(deadline));
    enter(ticket, operations, cx);
}

/// Returns the time limit of one Paxos attempt. It is normally short, because a replica can lose its promises, and an
/// attempt must not rely on a lost promise for long. If the coordinator is the only replica, there is no such risk, and
/// a longer limit allows for a slow disk.
fn attempt_time(plan: &Plan) -> Duration {
    let is_alone = plan.me.is_some() && plan.quorum.replicas().count() == 1;
    if is_alone { REQUEST_TIMEOUT_MAX } else { REGISTER_TRY_MAX }
}

/// Abandons an attempt that `ballot` has outbid, and tries again after a pause.
fn back_off(ticket: Ticket, ballot: Ballot, operations: &mut InFlight, cx: &mut Context<'_>) {
    // Advance the clock, so that the next ballot is higher than the competing one. If the competing ballot is too far
    // in the future, the clock stays unchanged.
    let _ = cx.observe(ballot.dot.hlc);
    pause(ticket, operations, cx);
}

/// Backs off before the operation tries a new ballot.
fn pause(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    debug_assert!(register.has_turn, "invariant 6: only the active operation of a key waits for another ballot");
    register.stage = RegisterStage::Waiting;
    let pause_end = cx.now.instant + register.pause(cx.now.instant);
    register.pauses += 1;
    let wake = register.wake().min(pause_end);
    operations.wake_at(ticket, wake);
}

/// Handles the timer of a register operation. First fails the requests that are past their deadline. Then starts a new
/// Paxos attempt if the last one has timed out, or if the operation was waiting for a backoff or a timestamp. A slow
/// read is sent to more replicas instead, and a round that a replica has turned away ends.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    let now = cx.now.instant;
    let refusal = register.refusal;
    register.fail(refusal, |request| request.deadline <= now, cx);
    if register.requests.is_empty() {
        return give_up(ticket, refusal, operations, cx);
    }
    if matches!(register.stage, RegisterStage::Confirming { .. }) {
        return sealed::fall_back(ticket, operations, cx);
    }
    let is_waiting = matches!(register.stage, RegisterStage::Waiting);
    let is_attempt_over = is_waiting || register.plan.deadline <= now;
    let is_slow = matches!(register.stage, RegisterStage::Reading { is_first: true, .. });
    if is_slow {
        register.silent = register.plan.quorum.silent(register.plan.quorum.replicas());
        register.hedged_at = now;
    }
    let is_stuck = is_slow && is_read_stuck(register, cx);
    let (has_turn, wake, is_turned_away) = (register.has_turn, register.wake(), register.is_turned_away());
    operations.wake_at(ticket, wake);
    if has_turn && is_attempt_over {
        bid(ticket, operations, cx);
    } else if is_turned_away {
        rounds::give_up_on_silent(ticket, operations, cx);
    } else if is_stuck || is_slow && cx.state.late.hedging.spend() {
        cx.state.read_counters.read_hedges += 1;
        read_again(ticket, operations, cx);
    } else if let Some(register) = get_mut(ticket, operations) {
        register.silent = ReplicaSet::NONE;
        if is_slow {
            let again = cx.next_hedge_at(&register.plan, register.bid_at);
            operations.wake_at(ticket, wake.min(again));
        }
    }
}

/// True if the first round of a read needs no budget to ask all replicas. Those that it has not asked count as failed.
fn is_read_stuck(register: &Register, cx: &Context<'_>) -> bool {
    let plan = &register.plan;
    cx.least_late(plan, plan.quorum.failed()).is_some_and(|next| cx.is_get_stuck(plan, register.bid_at, next))
}

/// Begins a new attempt after a view change. Promises and acceptances of the old epoch do not count.
pub(crate) fn view_changed(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(register) = get_mut(ticket, operations) else { return };
    if register.has_turn {
        return bid(ticket, operations, cx);
    }
    if let Err(refusal) = replan(register, cx) {
        return give_up(ticket, refusal, operations, cx);
    }
    // Restart a read under a new operation ID. If the read was waiting in the key's queue, its old ID stays there and
    // is skipped.
    if register.requests.iter().any(RegisterRequest::is_get)
        && let Some(register) = take(ticket, operations)
    {
        read(register, true, operations, cx);
    }
}

/// Selects the replicas and quorum of a register operation again if the topology has changed.
fn replan(register: &mut Register, cx: &mut Context<'_>) -> Result<(), Refusal> {
    if register.plan.epoch == cx.members.epoch() {
        return Ok(());
    }
    register.is_spreading = false;
    let (deadline, options) = (register.plan.deadline, register.plan.options);
    let plan = Plan::new(
        register.key.borrowed(),
        Access::Write,
        options,
        cx.now.instant,
        cx.members,
        cx.state.local_replica(),
        cx.now,
    )?;
    register.plan = Plan { deadline, ..plan };
    Ok(())
}

/// True if more than half of the current ring's replicas have answered. The number of answers that `quorum` itself
/// requires is ignored.
fn has_majority(quorum: &Quorum) -> bool {
    quorum.copies() / 2 < quorum.answered()
}

fn get_mut(ticket: Ticket, operations: &mut InFlight) -> Option<&mut Register> {
    match operations.get_mut(ticket) {
        Some(Operation::Register(register)) => Some(register),
        Some(_) | None => None,
    }
}

fn take(ticket: Ticket, operations: &mut InFlight) -> Option<Box<Register>> {
    get_mut(ticket, operations)?;
    match operations.remove(ticket) {
        Some(Operation::Register(register)) => Some(register),
        Some(_) | None => None,
    }
}

/// Runs the register work that was queued during the current event:
///
/// - counts the votes that this shard has cast on its own Paxos requests;
/// - starts the next queued request of each key whose active request has ended;
/// - starts a Paxos round for each key whose records repair could not merge.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.registers.has_work() {
        run_queued(operations, cx);
    }
}

#[inline(never)]
fn run_queued(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(work) = cx.state.registers.take_work() {
        match work {
            RegisterWork::CountVote { ticket, epoch, vote } => {
                on_answer(ticket, (cx.members.view().me, epoch), vote, operations, cx);
            }
            RegisterWork::NextTurn(key) => next_turn(&key, operations, cx),
            RegisterWork::Settle { pull, key } => settle(pull, key, operations, cx),
        }
    }
}
