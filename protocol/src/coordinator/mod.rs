//! Coordinates client requests until they are answered.
//!
//! Each kind of request has its own module with a state diagram. A request is first turned into a `plan` (which
//! replicas, how many answers, which deadline). Planning also refuses as many requests as possible, before any work is
//! done. All requests share the state in `shard_state`.

pub(crate) mod counted_cover;
pub(crate) mod flow;
pub(crate) mod forward;
pub(crate) mod get;
pub mod key_inspection;
pub(crate) mod key_list;
pub(crate) mod late_replicas;
pub(crate) mod lifetime;
pub(crate) mod missed;
pub(crate) mod own_read;
pub(crate) mod plan;
pub(crate) mod put;
pub(crate) mod quorum;
pub(crate) mod register;
pub(crate) mod remedies;
pub(crate) mod requester;
pub(crate) mod sharing;
pub(crate) mod stand_ins;
pub(crate) mod write_back;

use crate::access::GuardedAction;
use crate::deadline::Deadline;
use crate::event::{ClientRequest, OwnCopy};
use crate::limits::{REQUESTS_IN_FLIGHT_MAX, VALUE_BYTES_MAX};
use crate::now::Instant;
use crate::operations::in_flight::{InFlight, Operation};
use crate::replica::peer_request::PeerRequest;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;
use crate::ticket::{Origin, Ticket};
use crate::view::ConflictPolicy;
use crate::wire::reply::Refusal;
use crate::wire::request::{DataRequest, Level, QuorumKind, RequestOptions};
use plan::{Access, Plan};
use put::operation::WhenStuck;
use requester::Requester;

/// Starts a client's request. `own` is the local copy of a get's key, if the caller has it.
#[inline]
pub(crate) fn request(request: ClientRequest, own: Option<OwnCopy>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let ClientRequest { origin, principal, arrived, request } = request;
    let counters = &mut cx.state.request_counters;
    counters.in_flight += 1;
    match &request {
        DataRequest::Get { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. } => counters.gets += 1,
        DataRequest::Put { .. } | DataRequest::Change { .. } | DataRequest::Edit { .. } => counters.puts += 1,
        DataRequest::Delete { .. } => counters.deletes += 1,
    }
    if !cx.members.view().access.allows(principal, action_of(&request)) {
        // Report a permission error as `UnknownKeyspace`, which clients of all versions understand. Its message
        // mentions both causes: a missing keyspace and a missing permission.
        return cx.refuse(Requester::Client(origin), Refusal::UnknownKeyspace);
    }
    if !matches!(request, DataRequest::ListKeys { .. }) {
        cx.state.hot_keys.count(request.key().borrowed(), cx.now.instant);
    }
    if cx.state.first_contact.is_awaited()
        && let Some(deadline) = deadline_of_single_read(arrived, &request, operations, cx)
    {
        let read = ClientRequest { origin, principal, arrived, request: detached(request) };
        return cx.state.first_contact.hold(read, deadline, cx.now.instant);
    }
    match request {
        DataRequest::Get { key, options } => match admit(arrived, (&key, &options), Access::Read, operations, cx) {
            Ok(plan) => start_get(Requester::Client(origin), (key, own), plan, operations, cx),
            Err(refusal) => cx.refuse(Requester::Client(origin), refusal),
        },
        DataRequest::WatchGet { key, options } => begin_watch_get(origin, arrived, (key, options), operations, cx),
        request => arrive(Requester::Client(origin), arrived, request, operations, cx),
    }
}

/// The deadline of a read that one of several replicas can answer. `None` for any other request, and for a refused one.
#[cold]
fn deadline_of_single_read(
    arrived: Instant,
    request: &DataRequest,
    operations: &InFlight,
    cx: &Context<'_>,
) -> Option<Instant> {
    if !matches!(request, DataRequest::Get { .. } | DataRequest::ListKeys { .. }) {
        return None;
    }
    let plan = admit_request(arrived, request, operations, cx).ok()?;
    (plan.quorum.required() == 1 && 1 < plan.quorum.copies()).then_some(plan.deadline)
}

/// Copies the bytes of a read, so that it does not pin its receive buffer while it waits.
#[cold]
fn detached(mut read: DataRequest) -> DataRequest {
    match &mut read {
        DataRequest::Get { key, .. } => *key = key.copied(),
        DataRequest::ListKeys { from, prefix, .. } => (*from, *prefix) = (from.copied(), prefix.to_vec().into()),
        _ => {}
    }
    read
}

/// Ends the wait for the [first contact](crate::shard_state::first_contact), unless a peer has a still later topology.
#[cold]
pub(crate) fn confirm_topology(operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.first_contact.peer_ahead_of(cx.members.epoch()).is_none() {
        trust_topology(operations, cx);
    }
}

/// Ends the reads that have waited too long for the first contact.
#[cold]
pub(crate) fn end_held_reads(operations: &mut InFlight, cx: &mut Context<'_>) {
    let ahead = cx.state.first_contact.peer_ahead_of(cx.members.epoch());
    if !cx.members.reach().peers().any(|peer| Some(peer) == ahead) {
        return trust_topology(operations, cx);
    }
    for read in cx.state.first_contact.take_held() {
        cx.refuse(Requester::Client(read.origin), Refusal::EpochTooOld);
    }
}

/// Ends the wait for the first contact, and starts the reads that it has delayed.
fn trust_topology(operations: &mut InFlight, cx: &mut Context<'_>) {
    for ClientRequest { origin, principal, arrived, request } in cx.state.first_contact.end() {
        // A later topology may have withdrawn the permission.
        if cx.members.view().access.allows(principal, action_of(&request)) {
            begin(Requester::Client(origin), arrived, request, operations, cx);
        } else {
            cx.refuse(Requester::Client(origin), Refusal::UnknownKeyspace);
        }
    }
}

/// Starts a get on behalf of a watch ([`Requester::Watcher`]). It runs as an ordinary get with a strict majority
/// quorum.
#[cold]
fn begin_watch_get(
    origin: Origin,
    arrived: Instant,
    (key, options): (ObjectKey, RequestOptions),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    cx.state.read_counters.watch_gets += 1;
    if !plan::wants_majority(&options) {
        return cx.refuse(Requester::Watcher(origin), Refusal::BadQuorum);
    }
    let options = RequestOptions { level: Level::Quorum, quorum: QuorumKind::Strict, takes_any_copy: false, ..options };
    begin(Requester::Watcher(origin), arrived, DataRequest::Get { key, options }, operations, cx);
}

/// The permission that a request needs.
fn action_of(request: &DataRequest) -> GuardedAction<'_> {
    let keyspace = request.key().keyspace();
    match request {
        DataRequest::Get { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. } => {
            GuardedAction::Read(keyspace)
        }
        DataRequest::Put { .. }
        | DataRequest::Delete { .. }
        | DataRequest::Change { .. }
        | DataRequest::Edit { .. } => GuardedAction::Write(keyspace),
    }
}

/// Starts a write that a peer has forwarded to this node.
pub(crate) fn forwarded_request(
    question: PeerRequest,
    request: DataRequest,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let requester = Requester::Peer { peer: question.peer, ticket: question.ticket };
    match request {
        _ if question.is_outdated(cx) => cx.refuse(requester, Refusal::EpochTooOld),
        // Peers never forward these requests. The node that receives one from a client always coordinates it itself.
        DataRequest::Get { .. }
        | DataRequest::WatchGet { .. }
        | DataRequest::Change { .. }
        | DataRequest::Edit { .. }
        | DataRequest::ListKeys { .. } => {
            cx.refuse(requester, Refusal::BadRequest);
        }
        // Refuse a forwarded write that has no deadline, because it may have been in transit for any length of time.
        DataRequest::Put { options, .. } | DataRequest::Delete { options, .. }
            if options.deadline == Deadline::UNSAID =>
        {
            cx.refuse(requester, Refusal::DeadlinePassed);
        }
        DataRequest::Put { .. } | DataRequest::Delete { .. } => {
            arrive(requester, cx.now.instant, request, operations, cx);
        }
    }
}

/// Restarts the request with the ID `ticket` and selects its replicas and quorum again, for example after a topology
/// change. The request must have had no effect yet.
pub(crate) fn start_over(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some((requesters, request)) = operations.remove(ticket).and_then(Operation::into_restart) else { return };
    for requester in requesters {
        begin(requester, cx.now.instant, request.clone(), operations, cx);
    }
}

/// Starts a request that has just arrived. A write that this shard coordinates must pass flow control first.
#[inline]
fn arrive(
    requester: Requester,
    arrived: Instant,
    request: DataRequest,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let plan = match admit_request(arrived, &request, operations, cx) {
        Ok(plan) => plan,
        Err(refusal) => return cx.refuse(requester, refusal),
    };
    let is_paced = match request {
        DataRequest::Put { .. } | DataRequest::Delete { .. } => plan.me.is_some(),
        DataRequest::Change { .. } | DataRequest::Edit { .. } => true,
        DataRequest::Get { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. } => false,
    };
    if is_paced && !flow::is_free(&plan, cx) {
        return flow::hold(requester, request, &plan, operations, cx);
    }
    dispatch(requester, request, plan, operations, cx);
}

/// Starts a request without flow control.
fn begin(
    requester: Requester,
    arrived: Instant,
    request: DataRequest,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    match admit_request(arrived, &request, operations, cx) {
        Ok(plan) => dispatch(requester, request, plan, operations, cx),
        Err(refusal) => cx.refuse(requester, refusal),
    }
}

/// Passes a planned request to the module of its kind.
#[inline]
fn dispatch(requester: Requester, request: DataRequest, plan: Plan, operations: &mut InFlight, cx: &mut Context<'_>) {
    if requester.is_watcher() && plan.me.is_none() {
        return cx.refuse(requester, if plan.is_recovering { Refusal::Unreadable } else { Refusal::EpochTooOld });
    }
    if let DataRequest::ListKeys { from, upto, prefix, keys_max, .. } = request {
        return key_list::start(requester, (&from, upto, prefix, keys_max), &plan, operations, cx);
    }
    match request {
        DataRequest::Get { key, .. } | DataRequest::WatchGet { key, .. } => {
            start_get(requester, (key, None), plan, operations, cx);
        }
        _ if plan.policy == ConflictPolicy::Register => register::start(requester, request, plan, operations, cx),
        DataRequest::Change { .. } | DataRequest::Edit { .. } | DataRequest::ListKeys { .. } => {
            cx.refuse(requester, Refusal::OtherPolicy);
        }
        DataRequest::Put { .. } | DataRequest::Delete { .. } if plan.me.is_none() => {
            forward::start(requester, request, plan, operations, cx);
        }
        // The node stays ready on a full disk, so load balancers keep sending it puts.
        DataRequest::Put { .. } if cx.state.durability.is_full() && matches!(requester, Requester::Client(_)) => {
            forward::start(requester, request, plan, operations, cx);
        }
        DataRequest::Put { .. } | DataRequest::Delete { .. } => {
            put::start(requester, request, plan, WhenStuck::PassesOn, operations, cx);
        }
    }
}

/// Passes a planned get to the module for the policy of its keyspace.
#[inline]
fn start_get(
    requester: Requester,
    (key, own): (ObjectKey, Option<OwnCopy>),
    plan: Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    // A standby runs no Paxos, so it reads a register like any other key.
    let is_linearizable = plan.policy == ConflictPolicy::Register && !plan.options.takes_any_copy;
    if is_linearizable && cx.members.view().site.is_primary() {
        register::start(requester, DataRequest::Get { key, options: plan.options }, plan, operations, cx);
    } else {
        get::start(requester, (key, own), plan, operations, cx);
    }
}

/// Like [`admit`], for a request of any kind.
#[inline]
fn admit_request(
    arrived: Instant,
    request: &DataRequest,
    operations: &InFlight,
    cx: &Context<'_>,
) -> Result<Plan, Refusal> {
    let (access, value_bytes) = match request {
        DataRequest::Get { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. } => (Access::Read, 0),
        DataRequest::Put { value, .. } => (Access::Write, value.len()),
        // The wire decoder has already checked the value sizes in a `Change` request.
        DataRequest::Change { .. } => (Access::Write, 0),
        // An edit is a read-modify-write function, so the size of its new value can only be checked when it runs.
        DataRequest::Edit { .. } => (Access::Write, 0),
        DataRequest::Delete { .. } => (Access::Write, 0),
    };
    match admit(arrived, (request.key(), request.options()), access, operations, cx) {
        // No later attempt can succeed, so this refusal precedes those that pass.
        Ok(_) | Err(Refusal::DeadlinePassed | Refusal::Busy) if VALUE_BYTES_MAX < value_bytes => {
            Err(Refusal::ValueTooLarge)
        }
        admitted => admitted,
    }
}

/// Selects the replicas, quorum and deadline of a request, or refuses the request before any work is done.
#[inline]
fn admit(
    arrived: Instant,
    (key, options): (&ObjectKey, &RequestOptions),
    access: Access,
    operations: &InFlight,
    cx: &Context<'_>,
) -> Result<Plan, Refusal> {
    if cx.state.is_stopping {
        return Err(Refusal::Stopping);
    }
    let plan = Plan::new(key.borrowed(), access, *options, arrived, cx.members, cx.state.local_replica(), cx.now)?;
    if plan.deadline <= cx.now.instant {
        return Err(Refusal::DeadlinePassed);
    }
    // The connections name the primary to the clients of a standby. A pause passes, and so does the start of a term.
    let view = cx.members.view();
    let is_closed = match access {
        Access::Write => cx.now.wall < view.writable_from || cx.state.standby.holds_writes,
        Access::Read => view.is_copying,
    };
    if is_closed {
        return Err(Refusal::Busy);
    }
    // Check the request counter too: a get that shares another get's answer takes no slot in `operations`, but still
    // counts as in flight.
    if !operations.has_room() || (REQUESTS_IN_FLIGHT_MAX as u64) < cx.state.request_counters.in_flight {
        return Err(Refusal::Busy);
    }
    Ok(plan)
}
