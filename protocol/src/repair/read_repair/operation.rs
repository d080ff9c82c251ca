//! The fetch of one stale key, and the fallback to a pull of its replica group.

use crate::node::NodeId;
use crate::operations::progress::Progress;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;

/// A read repair in progress: the fetch of `key` from `holder`, a replica with a newer version.
#[derive(Debug)]
pub(crate) struct ReadRepair {
    pub(super) key: ObjectKey,
    pub(super) holder: NodeId,
}

/// The fallback when read repair cannot fetch `key`: schedules anti-entropy repair of the key's whole replica group
/// from `holder`.
pub(super) fn compare(key: &ObjectKey, holder: NodeId, cx: &mut Context<'_>) {
    cx.state.read_repairs.count_dropped();
    if let Some(group) = cx.members.group(key) {
        cx.report_missed_from(group, holder);
    }
}

/// Schedules pulls of the key's whole replica group from all other replicas, because it is unknown which of them has
/// the missing version.
pub(crate) fn compare_with_all(key: &ObjectKey, cx: &mut Context<'_>) {
    cx.state.read_repairs.count_dropped();
    if let Some(group) = cx.members.group(key) {
        cx.report_missed(group);
    }
}

impl ReadRepair {
    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        if node == self.holder { self.woken(cx) } else { Progress::Waits }
    }

    pub(crate) fn woken(&mut self, cx: &mut Context<'_>) -> Progress {
        self.end(cx);
        compare_with_all(&self.key, cx);
        Progress::Settled
    }

    /// Ends this read repair fetch. If the key was reported as stale again meanwhile, queues a new fetch from the
    /// replica named in that report.
    pub(super) fn end(&self, cx: &mut Context<'_>) {
        cx.state.read_repairs.end_fetch(&self.key, cx.members.view().me);
    }
}
