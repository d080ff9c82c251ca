//! Persists the state of incremental repair and of change feeds, so that after a restart they read only what has
//! changed. The state has four parts: the repair cursors (positions in other replicas' logs), the history of this
//! shard's log, the feeds' index from times to log positions, and the groups with hints.
//!
//! It is safe to lose this state or restore an older copy, because an older cursor only repeats work. But a cursor must
//! not be restored after a ring change or a data loss has invalidated it. This module detects a ring change by
//! comparing topology epochs. The caller detects a data loss by saving its count of lost ranges next to this state.

use bytes::Bytes;

use super::cursors::ReplicaCursor;
use super::hints::state::SavedHints;
use super::history::{FormerLife, GroupHistory};
use super::messages::{CursorBase, RepairCursor};
use super::state::RepairState;
use crate::boot::Boot;
use crate::encoding::{DecodeError, Field, Reader, fields, read_body};
use crate::limits::SAVED_PAIRS_MAX;
use crate::node::NodeId;
use crate::ring::{ReplicaGroup, VNode};
use crate::ticket::Lsn;
use crate::view::ClusterView;
use crate::watch::feed::timeline::SavedTimeline;

/// The version of the format. Bytes of another version are ignored.
const VERSION: u8 = 1;

struct SavedCursors {
    version: u8,
    epoch: u64,
    /// The shard's recent lives (one per start), ending with the one that saved this state.
    lives: Vec<FormerLife>,
    lineages: Vec<(VNode, u64)>,
    pairs: Vec<SavedPair>,
    timeline: SavedTimeline,
    later: LaterParts,
}

/// The parts that later versions have added. A stored value lacks those that are empty.
struct LaterParts {
    groups: Vec<GroupHistory>,
    hints: Option<SavedHints>,
}

impl Field for LaterParts {
    fn append(&self, out: &mut Vec<u8>) {
        if !self.groups.is_empty() || self.hints.is_some() {
            self.groups.append(out);
        }
        self.hints.iter().for_each(|hints| hints.append(out));
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<LaterParts, DecodeError> {
        let groups = if reader.remaining() == 0 { Vec::new() } else { reader.read(what)? };
        Ok(LaterParts { groups, hints: (reader.remaining() != 0).then(|| reader.read(what)).transpose()? })
    }
}

struct SavedPair {
    group: ReplicaGroup,
    source: NodeId,
    cursor: RepairCursor,
    own: Lsn,
}

fields!(SavedCursors: version, epoch, lives, lineages, pairs, timeline, later);
fields!(SavedPair: group, source, cursor, own);

impl RepairState {
    /// Encodes the repair cursors and the log history, to be passed in [`Boot::cursors`] at the next start. The cursors
    /// record which objects have been merged. All those objects must be in the local log at or before position
    /// `durable`.
    pub(crate) fn save(&self, view: &ClusterView, durable: Lsn, timeline: SavedTimeline) -> Vec<u8> {
        let mut vnodes: Vec<VNode> = self.scheduler.groups().map(|group| group.vnode).collect();
        vnodes.dedup();
        vnodes.truncate(SAVED_PAIRS_MAX);
        let lineages = vnodes.iter().map(|vnode| (*vnode, self.history.vnode_lineage(*vnode)));
        // A group without a valid history may be filled again in this epoch, and this state may be the last one saved.
        let settled = |history: GroupHistory| {
            let base = if self.has_valid_history(view, history.group) { history.base } else { None };
            GroupHistory { base: base.map(|base| CursorBase { upto: base.upto.min(durable), ..base }), ..history }
        };
        let groups = self.history.groups().filter(|history| vnodes.binary_search(&history.group.vnode).is_ok());
        let pair = |(group, source, proof): (ReplicaGroup, NodeId, ReplicaCursor)| SavedPair {
            group,
            source,
            cursor: proof.cursor,
            own: proof.own.min(durable),
        };
        // With one replication factor, a virtual node has either hints or copies. A search for hints then reads no others.
        let has_several_factors = view.copies().any(|copies| view.copies().next() != Some(copies));
        let hints = has_several_factors.then(|| self.hints.save(durable)).flatten();
        let saved = SavedCursors {
            version: VERSION,
            epoch: view.epoch,
            lives: self.history.lives(durable),
            lineages: lineages.collect(),
            pairs: self.scheduler.proofs().take(SAVED_PAIRS_MAX).map(pair).collect(),
            timeline,
            later: LaterParts { groups: groups.map(settled).collect(), hints },
        };
        let mut bytes = Vec::new();
        saved.append(&mut bytes);
        bytes
    }

    /// Restores the repair cursors and the log history that were saved before the restart. They are discarded if the
    /// topology epoch has changed, or if the recovered log is shorter than it was when they were saved.
    pub(super) fn resume(&mut self, boot: &Boot) {
        // Objects of a standby's first copy may have bypassed the log since the save.
        if boot.view.site.is_copying() {
            return;
        }
        let is_valid = |saved: &SavedCursors| {
            let is_in_log = saved.lives.iter().all(|life| life.upto <= boot.recovered);
            saved.version == VERSION && saved.epoch == boot.view.epoch && is_in_log
        };
        let Some(saved) = read_body(Bytes::clone(&boot.cursors), "cursors").ok().filter(is_valid) else { return };
        self.history.resume(saved.lives, saved.lineages, saved.later.groups);
        saved.later.hints.into_iter().for_each(|hints| self.hints.resume(hints));
        for SavedPair { group, source, cursor, own } in saved.pairs {
            self.scheduler.set_proof(group, source, Some(ReplicaCursor { cursor, own }));
        }
    }
}

/// Returns the change feed timeline that was saved before the restart, and the topology epoch in which it was saved.
pub(crate) fn saved_timeline(boot: &Boot) -> Option<(u64, SavedTimeline)> {
    let saved: SavedCursors = read_body(Bytes::clone(&boot.cursors), "cursors").ok()?;
    (saved.version == VERSION).then_some((saved.epoch, saved.timeline))
}
