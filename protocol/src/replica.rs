//! The replica's side of reads and writes: returns stored objects to coordinators on other nodes, and merges the
//! objects that they replicate.
//!
//! ```text
//! fetch:     loading ──► (waiting until the object is durable) ──► fetched
//! replicate: queued, loading ──► merged ──appended if changed; in any case durable──► replicated
//! ```
//! Objects from a repair pull or a read repair are merged the same way, but the outcome is reported within this shard.
//!
//! A request is valid only in its epoch: after a view change the answer is `EpochTooOld`. Each request times out after
//! [`PEER_WAIT_MAX`], by which time the coordinator has given up. Otherwise requests would pile up behind a hung disk.
//!
//! An acknowledgement covers everything that the key holds after the merge. So it waits until the key's last log record
//! is durable, even if the merge appended nothing.

use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation, Progress};
use crate::coordinator::write_back::WriteBackStep;
use crate::event::LoadResult;
use crate::key_queue;
use crate::limits::{PEER_WAIT_MAX, SIBLINGS_WARN};
use crate::node::PeerShard;
use crate::object::EncodedObject;
use crate::planted::{Planted, is_planted};
use crate::register::RegisterRecord;
use crate::ring::{ObjectKey, ReplicaGroup, VNode};
use crate::ticket::{Lsn, Ticket};
use crate::view::ConflictPolicy;
use crate::wire::peer::{FetchAnswer, PeerMessage};
use crate::wire::reply::Refusal;

/// Identifies a peer's request by its sender, its topology epoch and its `ticket`, the ID of the operation on the
/// sender.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerRequest {
    pub(crate) peer: PeerShard,
    pub(crate) ticket: Ticket,
    pub(crate) epoch: u64,
}

impl PeerRequest {
    /// True if the request was sent in an older topology epoch than the current one. Such a request must be refused,
    /// and is counted in the statistics.
    pub(crate) fn is_outdated(self, cx: &mut Context<'_>) -> bool {
        let is_outdated = self.epoch < cx.state.view.epoch;
        cx.state.stats.epoch_refused += u64::from(is_outdated);
        is_outdated
    }

    /// Acknowledges or refuses a replicated object.
    fn reply(self, outcome: Result<(), Refusal>, cx: &mut Context<'_>) {
        let outcome = if self.is_outdated(cx) { Err(Refusal::EpochTooOld) } else { outcome };
        cx.state.stats.busy += u64::from(outcome == Err(Refusal::Busy));
        cx.send_back(self.peer, PeerMessage::Replicated { ticket: self.ticket, outcome });
    }
}

/// A replica read in progress: loads one object for a coordinator on another node.
#[derive(Debug)]
pub(crate) struct ServeFetch {
    question: PeerRequest,
    digest_only: bool,
    /// The loaded object, held back until its log record is durable.
    found: Option<EncodedObject>,
    /// Set if the coordinator checks a covered answer: the key's virtual node, and the end of the log at the time of
    /// the request. The cursor covers the loaded object unless that virtual node has been written since.
    covered_at: Option<(VNode, Lsn)>,
}

/// Loads an object for a peer. `is_covered` is true if the peer's cursor covers the key, and the peer checks that.
pub(crate) fn fetch(
    question: PeerRequest,
    key: &ObjectKey,
    (digest_only, is_covered): (bool, bool),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let covered_at = is_covered.then(|| (cx.state.view.ring.vnode(key.token()), cx.state.durability.appended()));
    let serve = ServeFetch { question, digest_only, found: None, covered_at };
    if !operations.has_room() || question.epoch < cx.state.view.epoch {
        return serve.answer(FetchAnswer::Refused(Refusal::Busy), cx);
    }
    let is_recovering = cx.state.group(key).is_some_and(|group| cx.state.repair.is_recovering(group, key.token()));
    if is_recovering {
        return serve.answer(FetchAnswer::Refused(Refusal::Unreadable), cx);
    }
    let ticket = operations.insert(Operation::ServeFetch(serve), Some(cx.now.instant + PEER_WAIT_MAX));
    cx.load(ticket, key);
}

impl ServeFetch {
    pub(crate) fn loaded(&mut self, ticket: Ticket, found: LoadResult, cx: &mut Context<'_>) -> Progress {
        match found {
            LoadResult::Nothing => self.answer(FetchAnswer::Nothing, cx),
            LoadResult::Lost | LoadResult::Unreadable => self.answer(FetchAnswer::Refused(Refusal::Unreadable), cx),
            LoadResult::Object { object, lsn } => {
                self.found = Some(object);
                if cx.state.durability.is_durable(lsn) {
                    return self.durable(cx);
                }
                if cx.state.durability.is_failing() {
                    return self.refuse(Refusal::DiskFailed, cx);
                }
                cx.await_durable(lsn, ticket);
                return Progress::Waits;
            }
        }
        Progress::Settled
    }

    /// Answers the fetch with the object or its digest, once the object is durable.
    pub(crate) fn durable(&mut self, cx: &mut Context<'_>) -> Progress {
        let is_covered = self.covered_at.is_some_and(|(vnode, lsn)| !cx.state.repair.history.has_changed(vnode, lsn));
        let answer = match self.found.take() {
            Some(object) if is_covered => FetchAnswer::Checked(object),
            Some(object) if self.digest_only => FetchAnswer::Digest(object.digest()),
            Some(object) => FetchAnswer::Object(object),
            None => FetchAnswer::Nothing,
        };
        self.answer(answer, cx);
        Progress::Settled
    }

    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.answer(FetchAnswer::Refused(refusal), cx);
        Progress::Settled
    }

    fn answer(&self, answer: FetchAnswer, cx: &mut Context<'_>) {
        let is_outdated = self.question.is_outdated(cx);
        let answer = if is_outdated { FetchAnswer::Refused(Refusal::EpochTooOld) } else { answer };
        cx.send_back(self.question.peer, PeerMessage::Fetched { ticket: self.question.ticket, answer });
    }
}

/// Where an object to be merged comes from.
#[derive(Clone, Copy, Debug)]
enum MergeSource {
    /// The coordinator of a write, which waits for an acknowledgement.
    Peer(PeerRequest),
    /// The object was fetched by an anti-entropy repair session of this shard.
    Pull(PulledBy),
    /// The object comes from a read repair. If the merge fails, anti-entropy repair runs for the whole replica group.
    ReadRepair(Option<ReplicaGroup>),
    /// This shard has read the object on behalf of a watch, and is writing it back to the replicas.
    WriteBack(Ticket),
}

/// Identifies the anti-entropy repair session that fetched an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PulledBy {
    pub(crate) ticket: Ticket,
    /// True if incremental repair should already have delivered this object. If the merge still changes the store, the
    /// `cursor_misses` counter is incremented.
    pub(crate) is_covered: bool,
}

/// An object of another replica that is being merged into the store.
#[derive(Debug)]
pub(crate) struct Merge {
    merge_source: MergeSource,
    key: ObjectKey,
    object: EncodedObject,
    policy: ConflictPolicy,
    group: ReplicaGroup,
}

/// Handles a replicated write from a coordinator, by merging it into the local store. The second element of `object` is
/// the key's stored object, if the caller already has it; this saves a load.
pub(crate) fn replicate(
    question: PeerRequest,
    key: ObjectKey,
    object: (EncodedObject, Option<LoadResult>),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    merge(MergeSource::Peer(question), key, object, operations, cx);
}

/// Merges an object that a pull or a read repair has fetched.
pub(crate) fn absorb(
    pull: Option<PulledBy>,
    key: ObjectKey,
    object: EncodedObject,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let merge_source = pull.map_or_else(|| MergeSource::ReadRepair(cx.state.group(&key)), MergeSource::Pull);
    merge(merge_source, key, (object, None), operations, cx);
}

/// Merges the result of a read into the local store, as part of writing it back to the replicas. Notifies the operation
/// `ticket` when the result is durable.
pub(crate) fn merge_for_write_back(
    ticket: Ticket,
    key: ObjectKey,
    object: EncodedObject,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    merge(MergeSource::WriteBack(ticket), key, (object, None), operations, cx);
}

fn merge(
    merge_source: MergeSource,
    key: ObjectKey,
    (object, known): (EncodedObject, Option<LoadResult>),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    match admit(merge_source, &key, &object, operations, cx) {
        Err(refusal) => merge_source.reply(Err(refusal), cx),
        Ok((policy, group)) => {
            let merge = Merge { merge_source, key, object, policy, group };
            let ticket = operations.insert(Operation::Merge(merge), Some(cx.now.instant + PEER_WAIT_MAX));
            key_queue::begin_knowing(ticket, known, operations, cx);
        }
    }
}

fn admit(
    merge_source: MergeSource,
    key: &ObjectKey,
    object: &EncodedObject,
    operations: &InFlight,
    cx: &mut Context<'_>,
) -> Result<(ConflictPolicy, ReplicaGroup), Refusal> {
    let (keyspace, group) = cx.state.place(key.borrowed()).ok_or(Refusal::UnknownKeyspace)?;
    let policy = keyspace.policy;
    if let MergeSource::Peer(question) = merge_source {
        if question.epoch < cx.state.view.epoch {
            return Err(Refusal::EpochTooOld);
        }
        if cx.state.repair.is_recovering(group, key.token()) {
            return Err(Refusal::Unreadable);
        }
        if !cx.state.view.is_replica(group) {
            let room = cx.state.repair.hints.check_room(group, object.bytes().len());
            cx.state.stats.hints_refused += u64::from(room.is_err());
            room?;
        }
    }
    cx.state.durability.check_append(object.is_deleted())?;
    if cx.state.is_overloaded || !operations.has_room_for_write(object.bytes().len()) {
        return Err(Refusal::Busy);
    }
    // Advance the clock past the object's timestamps before storing it, so that this shard's future versions are newer
    // than the versions that they replace.
    let is_in_time = cx.state.clock.observe(cx.now, object.latest()).is_ok();
    if !is_in_time {
        cx.state.stats.clock_refused += 1;
        return Err(Refusal::ClockSkew);
    }
    Ok((policy, group))
}

impl MergeSource {
    /// Tells the requester of the merge whether the object is durable or was refused.
    fn reply(self, outcome: Result<(), Refusal>, cx: &mut Context<'_>) {
        match self {
            MergeSource::Peer(question) => question.reply(outcome, cx),
            MergeSource::Pull(PulledBy { ticket, .. }) => cx.state.repair.merged.push((ticket, outcome)),
            MergeSource::ReadRepair(Some(group)) if outcome.is_err() => {
                cx.state.repair.rounds.missed_of_any(group, cx.now.instant);
            }
            MergeSource::ReadRepair(_) => {}
            MergeSource::WriteBack(ticket) => cx.state.write_backs.push(WriteBackStep::Merged(ticket, outcome)),
        }
    }
}

impl Merge {
    /// The bytes of the received object that this merge holds in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.object.bytes().len()
    }

    pub(crate) fn key(&self) -> &ObjectKey {
        &self.key
    }

    pub(crate) fn is_pulled(&self) -> bool {
        matches!(self.merge_source, MergeSource::Pull(_))
    }

    /// Merges the received object with the stored one (`current`). Appends the result to the log if it differs from the
    /// stored object.
    pub(crate) fn apply(
        &mut self,
        ticket: Ticket,
        mut current: Option<&mut LoadResult>,
        cx: &mut Context<'_>,
    ) -> Progress {
        // While the key was being loaded, its keyspace may have been dropped or given another replication factor.
        let Some(group) = cx.state.group(&self.key) else { return self.refuse(Refusal::UnknownKeyspace, cx) };
        self.group = group;
        if let MergeSource::Peer(question) = self.merge_source
            && question.epoch < cx.state.view.epoch
        {
            return self.refuse(Refusal::EpochTooOld, cx);
        }
        if let Err(refusal) = cx.state.durability.check_append(self.object.is_deleted()) {
            return self.refuse(refusal, cx);
        }
        let (merged, lsn_known) = match current.as_deref() {
            Some(LoadResult::Unreadable) => return self.refuse(Refusal::Unreadable, cx),
            // Refuse the write, because the local copy is lost. An acknowledgement would imply that this replica also
            // has the key's earlier versions.
            Some(LoadResult::Lost) if matches!(self.merge_source, MergeSource::Peer(_) | MergeSource::WriteBack(_)) => {
                return self.refuse(Refusal::Unreadable, cx);
            }
            Some(LoadResult::Nothing | LoadResult::Lost) | None => (self.object.clone(), None),
            Some(LoadResult::Object { object, lsn }) => {
                let overwrites =
                    matches!(self.merge_source, MergeSource::Pull(_)) && is_planted(Planted::PullOverwrites);
                let merged = match overwrites {
                    true => self.object.clone(),
                    false if self.policy == ConflictPolicy::Register => match self.meet(object, cx) {
                        Some(merged) => merged,
                        None => return self.leave_unsettled(cx),
                    },
                    false => object.merge(&self.object, self.policy, &mut cx.state.arena),
                };
                if merged.check_limits().is_err() {
                    return self.refuse(Refusal::TooManySiblings, cx);
                }
                let lsn_known = (merged == *object).then_some(*lsn);
                (merged, lsn_known)
            }
        };
        cx.state.stats.replicated_in += 1;
        let lsn = lsn_known.unwrap_or_else(|| self.append(merged, current.take(), cx));
        let is_early = matches!(self.merge_source, MergeSource::Pull(_)) && is_planted(Planted::PulledBeforeSync);
        if is_early || cx.await_durable(lsn, ticket) { self.durable(cx) } else { Progress::Waits }
    }

    /// Merges the received register record with the stored record `held`. Returns `None` if the merge would break this
    /// replica's Paxos promise.
    fn meet(&self, held: &EncodedObject, cx: &Context<'_>) -> Option<EncodedObject> {
        let (Some(own), Some(offered)) = (RegisterRecord::of(held), RegisterRecord::of(&self.object)) else {
            return Some(self.object.clone());
        };
        let votes = cx.state.repair.votes(self.group, self.key.token());
        own.meet(&offered, votes).map(|met| if met == own { held.clone() } else { met.encode() })
    }

    /// Queues a new Paxos round for a register, because another replica's copy could not be merged. If a repair session
    /// fetched that copy, it is notified after the round.
    fn leave_unsettled(&self, cx: &mut Context<'_>) -> Progress {
        let pull = match self.merge_source {
            MergeSource::Pull(pull) => Some(pull.ticket),
            MergeSource::Peer(_) | MergeSource::ReadRepair(_) | MergeSource::WriteBack(_) => None,
        };
        if is_planted(Planted::RefusedCopyCounts) {
            self.merge_source.reply(Ok(()), cx);
            return Progress::Settled;
        }
        cx.state.registers.unsettled.push((pull, self.key.clone()));
        Progress::Settled
    }

    fn append(&self, merged: EncodedObject, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Lsn {
        if self.policy == ConflictPolicy::Siblings {
            let is_crowded = SIBLINGS_WARN < merged.siblings().count();
            cx.state.stats.siblings_warned += u64::from(is_crowded);
        }
        if let MergeSource::Pull(PulledBy { is_covered: true, .. }) = self.merge_source {
            cx.state.stats.cursor_misses += 1;
        }
        let lsn = cx.append(self.group, &self.key, &merged);
        note_hint(self.group, current.as_deref(), &merged, cx);
        if let Some(current) = current {
            *current = LoadResult::Object { object: merged, lsn };
        }
        lsn
    }

    /// Acknowledges the merge, once its result is durable.
    pub(crate) fn durable(&mut self, cx: &mut Context<'_>) -> Progress {
        self.merge_source.reply(Ok(()), cx);
        Progress::Settled
    }

    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.merge_source.reply(Err(refusal), cx);
        Progress::Settled
    }
}

/// Counts a newly stored object as a hint, unless this node is a replica of `group`.
pub(crate) fn note_hint(group: ReplicaGroup, before: Option<&LoadResult>, now: &EncodedObject, cx: &mut Context<'_>) {
    if cx.state.view.is_replica(group) {
        return;
    }
    let before = match before {
        Some(LoadResult::Object { object, .. }) => object.bytes().len(),
        Some(LoadResult::Nothing | LoadResult::Lost | LoadResult::Unreadable) | None => 0,
    };
    cx.state.repair.hints.take(group, now.bytes().len().saturating_sub(before) as u64);
    cx.state.stats.hints_taken += 1;
}
