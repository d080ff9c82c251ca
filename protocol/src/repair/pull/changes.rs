//! An incremental pull (pull by cursor): fetches the objects that the source has written since the last pull, range by
//! range.
//!
//! Most of these objects have already arrived through ordinary replication. So each request lists the hashes of the
//! recent local objects in its range. The list need not be complete: an omitted object is only sent needlessly.

use super::operation::{Phase, PullStage};
use super::{fail, go_on, merging, waiting};
use crate::effect::Effect;
use crate::node::PeerShard;
use crate::object::KeyedObject;
use crate::operations::in_flight::InFlight;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::cursors::{FetchedHint, Naming, RelayedCursors};
use crate::repair::messages::{ChangeAnswer, SourceState};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

/// Handles the answer to an incremental repair request, which holds the objects that the other replica has written
/// recently. If `answer` is `None`, that replica has rejected the request's cursor. The pull then continues
/// without one.
pub(crate) fn on_changes(
    step: Ticket,
    (from, epoch): (PeerShard, u64),
    source_state: SourceState,
    answer: Option<ChangeAnswer>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let bytes = answer.iter().flat_map(|answer| &answer.objects).map(KeyedObject::bytes).sum();
    let Some((ticket, pull)) = waiting::take_answer(from, step, bytes, operations, cx) else { return };
    let (PullStage::FetchingChanges, Phase::Changes(changes)) = (&pull.stage, &pull.phase) else {
        return fail(ticket, operations, cx);
    };
    let first = changes.rest().map(|rest| rest.first);
    if answer.as_ref().is_some_and(|answer| Some(answer.first) != first) {
        return fail(ticket, operations, cx);
    }
    if !pull.accept_answer(epoch, source_state) {
        return fail(ticket, operations, cx);
    }
    let Some(ChangeAnswer { is_behind, next, mut objects, cursors, preview, matches, .. }) = answer else {
        probe::reach(Probe::CursorRefused);
        pull.give_up_cursor(cx);
        return go_on(ticket, operations, cx);
    };
    if objects.iter().any(|keyed| cx.members.group(&keyed.key) != Some(pull.task.group)) {
        cx.effects.push(Effect::Disconnect { peer: from });
        return fail(ticket, operations, cx);
    }
    pull.drop_untrusted(&mut objects, cx);
    if is_planted(Planted::ChangesDiscarded) {
        objects.clear();
    }
    let view = cx.members.view();
    let cursors = RelayedCursors::from_wire(cursors, view.me);
    let merged_upto = |FetchedHint(cursor)| cx.state.local_replica().merged_upto(view, pull.task.group, cursor);
    let fetched = cursors.hint.or(pull.relayed.hint).and_then(merged_upto);
    // The next pull begins at the source's cursor of this moment, so only what the source has fetched by now is old there.
    let fetched = *pull.fetched.get_or_insert(fetched.unwrap_or_default());
    if first == Some(view.ring.bits().tokens(pull.task.group.vnode).first) {
        pull.relayed = cursors;
    }
    pull.settle_matched(&matches, cx);
    let Phase::Changes(changes) = &mut pull.phase else { return };
    if is_behind && let Naming::After(named) = changes.position.naming {
        // The source replica is behind, and is about to fetch our recent objects. They will then look new in its log.
        // The next pull must name them again, but none that the source has fetched already.
        pull.own = pull.own.min(named.max(fetched));
    }
    changes.preview = preview.or(changes.preview.take());
    if !changes.advance(next) {
        return fail(ticket, operations, cx);
    }
    merging::take_in(ticket, objects, operations, cx);
}
