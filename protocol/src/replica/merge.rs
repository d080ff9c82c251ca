//! The state machine of one merge at a replica: joins a received object with the stored one, and reports the outcome
//! once the result is durable.

use super::peer_request::PeerRequest;
use crate::coordinator::write_back::operation::WriteBackStep;
use crate::event::LoadResult;
use crate::leases;
use crate::limits::SIBLINGS_WARN;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::planted::{Planted, is_planted};
use crate::register::RegisterRecord;
use crate::repair::SelfCheck;
use crate::ring::{ObjectKey, ReplicaGroup, TokenRange};
use crate::shard_state::context::Context;
use crate::ticket::{Lsn, Ticket};
use crate::view::ConflictPolicy;
use crate::wire::peer::WriteTerms;
use crate::wire::reply::Refusal;

/// Where an object to be merged comes from.
#[derive(Clone, Copy, Debug)]
pub(super) enum MergeSource {
    /// The coordinator of a write, which waits for an acknowledgement.
    Peer(PeerRequest, WriteTerms),
    /// The object was fetched by an anti-entropy repair session of this shard.
    Pull(PulledBy),
    /// The object comes from a read repair. If the merge fails, anti-entropy repair runs for the whole replica group.
    ReadRepair(Option<ReplicaGroup>),
    /// This shard has read the object on behalf of a watch, and is writing it back to the replicas.
    WriteBack(Ticket),
    /// The object comes from the primary of this standby.
    Standby(Ticket),
}

/// Identifies the anti-entropy repair session that fetched an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PulledBy {
    pub(crate) ticket: Ticket,
    /// True if incremental repair should already have delivered this object. If the merge still changes the store, a
    /// self-check has failed.
    pub(crate) is_covered: bool,
    /// The index of the object among those that the pull merges at once.
    pub(crate) index: u16,
}

/// An object of another replica that is being merged into the store.
#[derive(Debug)]
pub(crate) struct Merge {
    pub(super) merge_source: MergeSource,
    pub(super) key: ObjectKey,
    pub(super) object: EncodedObject,
    pub(super) policy: ConflictPolicy,
    pub(super) group: ReplicaGroup,
}

impl MergeSource {
    /// Tells the requester of the merge whether the object is durable or was refused.
    pub(super) fn reply(self, outcome: Result<(), Refusal>, cx: &mut Context<'_>) {
        match self {
            MergeSource::Peer(question, _) => question.reply(outcome, cx),
            MergeSource::Pull(PulledBy { ticket, index, .. }) => cx.report_merged(ticket, Some(index), outcome),
            MergeSource::ReadRepair(Some(group)) if outcome.is_err() => {
                cx.report_missed(group);
            }
            MergeSource::ReadRepair(_) => {}
            MergeSource::WriteBack(ticket) => cx.state.write_backs.push(WriteBackStep::Merged(ticket, outcome)),
            MergeSource::Standby(ticket) => cx.state.standby.report_merged(ticket, outcome),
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
    /// stored object, or if that is damaged.
    pub(crate) fn apply(
        &mut self,
        ticket: Ticket,
        mut current: Option<&mut LoadResult>,
        cx: &mut Context<'_>,
    ) -> Progress {
        // While the key was being loaded, its keyspace may have been dropped or given another replication factor.
        let Some(group) = cx.members.group(&self.key) else { return self.refuse(Refusal::UnknownKeyspace, cx) };
        self.group = group;
        if let MergeSource::Peer(question, _) = self.merge_source
            && question.epoch < cx.members.epoch()
        {
            return self.refuse(Refusal::EpochTooOld, cx);
        }
        let has_version = |dot| match current.as_deref() {
            Some(LoadResult::Object { object, .. }) => object.siblings().any(|sibling| sibling.dot == dot),
            Some(LoadResult::Nothing | LoadResult::Lost | LoadResult::Unreadable) | None => false,
        };
        if let Err(refusal) = cx.check_merge(&self.object, has_version) {
            return self.refuse(refusal, cx);
        }
        if let MergeSource::Peer(question, WriteTerms { absent, .. }) = self.merge_source
            && !absent.is_empty()
            && (question.epoch != cx.members.epoch() || !leases::take_without(group, absent, cx))
        {
            return self.refuse(Refusal::Busy, cx);
        }
        let mut conflict = None;
        let (merged, lsn_known) = match current.as_deref() {
            Some(LoadResult::Unreadable) => return self.refuse(Refusal::Unreadable, cx),
            // Refuse the write, because the local copy is lost. An acknowledgement would imply that this replica also
            // has the key's earlier versions.
            Some(LoadResult::Lost)
                if matches!(
                    self.merge_source,
                    MergeSource::Peer(..) | MergeSource::WriteBack(_) | MergeSource::Standby(_)
                ) =>
            {
                return self.refuse(Refusal::Unreadable, cx);
            }
            Some(LoadResult::Nothing | LoadResult::Lost) | None => (self.object.clone(), None),
            // The standby's clocks were ahead too. Its version from the future would hide the primary's later writes.
            Some(LoadResult::Object { object, .. })
                if matches!(self.merge_source, MergeSource::Standby(_))
                    && cx.state.clock_skew.is_in_future(object.latest(), cx.now) =>
            {
                return self.refuse(Refusal::ClockSkew, cx);
            }
            Some(LoadResult::Object { object, lsn }) => {
                let overwrites =
                    is_planted(Planted::PullOverwrites) && matches!(self.merge_source, MergeSource::Pull(_));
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
                // The cache may hold an object whose record is damaged. Repair removes its key unless it is written again.
                let is_unchanged = merged == *object;
                let is_rewritten = is_unchanged && cx.state.local_replica().is_damaged(&self.key);
                // A full disk admits a tombstone, but not the value that has won against it.
                if is_rewritten && let Err(refusal) = cx.check_append(&merged) {
                    return self.refuse(refusal, cx);
                }
                // In last-write-wins a changed object is the received one, which saves comparing their bytes.
                if let MergeSource::Peer(question, WriteTerms { reports_conflict: true, .. }) = self.merge_source
                    && (is_unchanged || self.policy != ConflictPolicy::Lww)
                    && merged != self.object
                {
                    conflict = Some((question, merged.seen()));
                }
                (merged, (is_unchanged && !is_rewritten).then_some(*lsn))
            }
        };
        cx.state.replica_counters.replicated_in += 1;
        let lsn = lsn_known.unwrap_or_else(|| self.append(merged, current.take(), cx));
        if let Some((question, seen)) = conflict {
            question.report_conflict(&seen, cx);
            return Progress::Settled;
        }
        // A pull waits for the log itself, once for many objects.
        if self.is_pulled() || cx.await_durable(lsn, ticket) { self.durable(cx) } else { Progress::Waits }
    }

    /// Merges the received register record with the stored record `held`. Returns `None` if the merge would break this
    /// replica's Paxos promise.
    fn meet(&self, held: &EncodedObject, cx: &Context<'_>) -> Option<EncodedObject> {
        let (Some(own), Some(offered)) = (RegisterRecord::of(held), RegisterRecord::of(&self.object)) else {
            return Some(self.object.clone());
        };
        // The promises on a standby are copies too, so they bind nothing.
        let votes = cx.state.local_replica().votes(self.group, self.key.token()) && cx.members.view().site.is_primary();
        own.meet(&offered, votes).map(|met| if met == own { held.clone() } else { met.encode() })
    }

    /// Queues a new Paxos round for a register, because another replica's copy could not be merged. If a repair session
    /// fetched that copy, it is notified after the round.
    fn leave_unsettled(&self, cx: &mut Context<'_>) -> Progress {
        // A copy from before a takeover may have waited for its key.
        if matches!(self.merge_source, MergeSource::Standby(_)) {
            self.merge_source.reply(Err(Refusal::EpochTooOld), cx);
        }
        let pull = match self.merge_source {
            MergeSource::Pull(pull) => Some(pull.ticket),
            MergeSource::Peer(..)
            | MergeSource::ReadRepair(_)
            | MergeSource::WriteBack(_)
            | MergeSource::Standby(_) => None,
        };
        cx.state.registers.queue_settling(pull, self.key.clone());
        Progress::Settled
    }

    fn append(&self, merged: EncodedObject, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Lsn {
        if self.policy == ConflictPolicy::Siblings {
            let is_crowded = SIBLINGS_WARN < merged.siblings().count();
            cx.state.write_counters.siblings_warned += u64::from(is_crowded);
        }
        if matches!(self.merge_source, MergeSource::Pull(PulledBy { is_covered: true, .. })) {
            self.judge_cursor(current.as_deref(), cx);
        }
        let lsn = cx.append(self.group, &self.key, &merged);
        note_hint(self.group, current.as_deref(), (&merged, lsn), cx);
        if let Some(current) = current {
            *current = LoadResult::Object { object: merged, lsn };
        }
        lsn
    }

    /// Reports a wrong cursor, because an object that it has covered changes the store.
    fn judge_cursor(&self, current: Option<&LoadResult>, cx: &mut Context<'_>) {
        // A copy that the disk has lost since is no fault of the cursor, also if an older one has taken its place.
        let (replica, token) = (cx.state.local_replica(), self.key.token());
        let is_lost = matches!(current, Some(LoadResult::Lost))
            || replica.is_recovering(self.group, token)
            || replica.is_damaged(&self.key);
        // Neither is one that a sweep has purged since the source sent its own.
        // A correction of the time may have set the horizon back, after this replica had purged it.
        let view = cx.members.view();
        let is_purged = self.object.purge_at().is_some_and(|purge_at| view.is_gone(purge_at) || view.is_retiming());
        if !is_lost && !is_purged {
            cx.state.replica_counters.cursor_misses += 1;
            cx.report_failed_check(SelfCheck::Cursor, TokenRange::single(token));
        }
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
pub(crate) fn note_hint(
    group: ReplicaGroup,
    before: Option<&LoadResult>,
    (now, lsn): (&EncodedObject, Lsn),
    cx: &mut Context<'_>,
) {
    if cx.members.view().is_replica(group) {
        return;
    }
    let before = match before {
        Some(LoadResult::Object { object, .. }) => object.bytes().len(),
        Some(LoadResult::Nothing | LoadResult::Lost | LoadResult::Unreadable) | None => 0,
    };
    cx.on_hint_stored(group, now.bytes().len().saturating_sub(before) as u64, lsn);
    cx.state.replica_counters.hints_taken += 1;
}
