//! Persists the state of incremental repair and of change feeds, so that after a restart they read only what has
//! changed. The state has three parts: the repair cursors (positions in other replicas' logs), the history of this
//! shard's log, and the feeds' index from times to log positions.
//!
//! It is safe to lose this state or restore an older copy, because an older cursor only repeats work. But a cursor must
//! not be restored after a ring change or a data loss has invalidated it. This module detects a ring change by
//! comparing topology epochs. The caller detects a data loss by saving its count of lost ranges next to this state.

use bytes::Bytes;

use super::history::{FormerRun, GroupHistory};
use super::messages::{CursorBase, RepairCursor};
use super::scheduler::PullPosition;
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
    /// The shard's recent process runs (one per start), ending with the run that saved this state.
    runs: Vec<FormerRun>,
    lineages: Vec<(VNode, u64)>,
    pairs: Vec<SavedPair>,
    timeline: SavedTimeline,
    groups: SavedGroups,
}

/// Left out if it is empty. Versions up to 0.3.0 never write it, and ignore a value that has it.
struct SavedGroups(Vec<GroupHistory>);

impl Field for SavedGroups {
    fn append(&self, out: &mut Vec<u8>) {
        if !self.0.is_empty() {
            self.0.append(out);
        }
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<SavedGroups, DecodeError> {
        Ok(SavedGroups(if reader.remaining() == 0 { Vec::new() } else { reader.read(what)? }))
    }
}

struct SavedPair {
    group: ReplicaGroup,
    source: NodeId,
    cursor: RepairCursor,
    own: Lsn,
}

fields!(SavedCursors: version, epoch, runs, lineages, pairs, timeline, groups);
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
            let base = history.base.filter(|_| self.has_valid_history(view, history.group));
            GroupHistory { base: base.map(|base| CursorBase { upto: base.upto.min(durable), ..base }), ..history }
        };
        let groups = self.history.groups().filter(|history| vnodes.binary_search(&history.group.vnode).is_ok());
        let pair = |(group, source, position): (ReplicaGroup, NodeId, PullPosition)| SavedPair {
            group,
            source,
            cursor: position.cursor,
            own: position.own.min(durable),
        };
        let saved = SavedCursors {
            version: VERSION,
            epoch: view.epoch,
            runs: self.history.runs(durable),
            lineages: lineages.collect(),
            pairs: self.scheduler.positions().take(SAVED_PAIRS_MAX).map(pair).collect(),
            timeline,
            groups: SavedGroups(groups.map(settled).collect()),
        };
        let mut bytes = Vec::new();
        saved.append(&mut bytes);
        bytes
    }

    /// Restores the repair cursors and the log history that were saved before the restart. They are discarded if the
    /// topology epoch has changed, or if the recovered log is shorter than it was when they were saved.
    pub(super) fn resume(&mut self, boot: &Boot) {
        let is_valid = |saved: &SavedCursors| {
            let is_in_log = saved.runs.iter().all(|run| run.upto <= boot.recovered);
            saved.version == VERSION && saved.epoch == boot.view.epoch && is_in_log
        };
        let Some(saved) = read_body(Bytes::clone(&boot.cursors), "cursors").ok().filter(is_valid) else { return };
        self.history.resume(saved.runs, saved.lineages, saved.groups.0);
        for SavedPair { group, source, cursor, own } in saved.pairs {
            self.scheduler.set_position(group, source, Some(PullPosition { cursor, own }));
        }
    }
}

/// Returns the change feed timeline that was saved before the restart, and the topology epoch in which it was saved.
pub(crate) fn saved_timeline(boot: &Boot) -> Option<(u64, SavedTimeline)> {
    let saved: SavedCursors = read_body(Bytes::clone(&boot.cursors), "cursors").ok()?;
    (saved.version == VERSION).then_some((saved.epoch, saved.timeline))
}
