//! Repair's part in the imports of a standby's first copy: the turn at the store, and the history of the log.
//! `standby::receive` has the invariants.

use super::ingest::state::{BulkKind, BulkWrite};
use crate::effect::{Effect, ObjectImport};
use crate::object::KeyedObject;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::ring::{ReplicaGroup, VNode};
use crate::shard_state::context::Context;

/// True if objects of `group` may bypass the log now. Fills, drops and wounds come first.
pub(crate) fn is_possible(group: ReplicaGroup, cx: &Context<'_>) -> bool {
    let (view, repair) = (cx.members.view(), &cx.state.repair);
    view.site.is_copying()
        && view.is_present(group)
        && !cx.state.is_stopping
        && cx.state.durability.check_append(false).is_ok()
        && repair.ingest.is_idle()
        && !repair.ingest.is_under_way()
        && !repair.wounds.touch(group.vnode)
}

/// Asks the store to place one piece with the ascending `pages`, for whose groups that [`is_possible`].
pub(crate) fn begin(pages: Vec<(ReplicaGroup, Vec<KeyedObject>)>, cx: &mut Context<'_>) {
    probe::reach(Probe::StandbyImportBegun);
    // The store rejects the objects beyond the clock's bound. Their merge then reports the wrong time.
    let latest = pages.iter().flat_map(|(_, objects)| objects).map(|keyed| keyed.object.latest()).max();
    let _is_credible = cx.observe(latest.unwrap_or_default());
    cx.raise_bound();
    let changed = pages.iter().map(|(group, _)| group.vnode).collect();
    let write =
        cx.state.repair.ingest.under_way.insert(BulkWrite { changed, kind: BulkKind::Copy, is_outdated: false });
    write.changed.clone().into_iter().for_each(|vnode| end_history(vnode, cx));
    let time_max = cx.state.clock.bound_appended();
    cx.effects.push(Effect::ImportObjects(Box::new(ObjectImport { pages, time_max })));
}

/// Invalidates all that says that the objects of `vnode` have log records, or came from a fill.
pub(super) fn end_history(vnode: VNode, cx: &mut Context<'_>) {
    if !is_planted(Planted::CursorOutlivesCopy) {
        let repair = &mut cx.state.repair;
        repair.history.draw_lineage(vnode);
        repair.history.forget_bases(vnode);
        repair.ingest.distrust(vnode);
    }
}
