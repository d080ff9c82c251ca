//! Collects what each replica holds of a key, for an operator.
//!
//! ```text
//! asking for digests ──all have answered──► asking one replica per digest for the object ──all have answered──► reported
//! ```
//! Values are large, and replicas normally hold the same, so at most one replica per digest sends the object. At the
//! deadline the answers so far are reported.
//!
//! The answers are neither merged nor repaired, and fallbacks are not asked. Like every read, an inspection returns
//! only durable data.

pub(crate) mod operation;

use crate::deadline::Deadline;
use crate::effect::{Effect, Holding};
use crate::limits::KEY_INSPECTION_WITHIN;
use crate::node::NodeId;
use crate::operations::in_flight::{InFlight, Operation};
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Origin;
use crate::wire::peer::{FetchAnswer, PeerMessage};
use crate::wire::reply::Refusal;
use operation::KeyInspection;

/// Starts an inspection of `key` by asking all its replicas for digests.
pub(crate) fn start(origin: Origin, key: &ObjectKey, operations: &mut InFlight, cx: &mut Context<'_>) {
    let place = cx.members.place(key.borrowed()).map(|(_, group)| group);
    let refusal = match place {
        None => Some(Refusal::UnknownKeyspace),
        Some(_) if !cx.members.owns(key.borrowed()) => Some(Refusal::BadRequest),
        Some(_) if !operations.has_room() => Some(Refusal::Busy),
        Some(_) => None,
    };
    let (Some(group), None) = (place, refusal) else {
        let outcome = Err(refusal.unwrap_or(Refusal::BadRequest));
        return cx.effects.push(Effect::KeyInspected { origin, outcome });
    };
    let nodes: Vec<NodeId> = cx.members.view().replicas(group).collect();
    let holdings = nodes.iter().map(|node| Holding { node: *node, answer: None }).collect();
    let call = KeyInspection { origin, key: key.clone(), holdings, awaited: ReplicaSet::NONE, own: None };
    let ticket = operations.insert(Operation::KeyInspection(call), Some(cx.now.instant + KEY_INSPECTION_WITHIN));
    let Some(Operation::KeyInspection(call)) = operations.get_mut(ticket) else { return };
    for (place, node) in nodes.into_iter().enumerate() {
        if node == cx.members.view().me {
            if cx.state.local_replica().is_recovering(group, key.token()) {
                call.holdings[place].answer = Some(FetchAnswer::Refused(Refusal::Unreadable));
                continue;
            }
            cx.load(ticket, key);
        } else if let Some(to) = cx.members.reach().owner(node, group.vnode) {
            cx.send_back(
                to,
                PeerMessage::Fetch {
                    ticket,
                    key: key.clone(),
                    digest_only: true,
                    cover: None,
                    deadline: Deadline::UNSAID,
                },
            );
        } else {
            continue;
        }
        call.awaited.set(place);
    }
    let progress = call.advance(ticket, cx);
    operations.settle(ticket, progress);
}
