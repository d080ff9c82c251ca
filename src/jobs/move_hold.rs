//! Delays the next step of a move until all members have taken the snapshots for a cluster backup.
//!
//! The hold only makes it likely that the snapshots share an epoch: it expires, and other changes of the topology go on.
//! [`super::cluster_backup`] compares the epochs.

use std::sync::Arc;
use std::time::Instant;

use rondo_protocol::node::NodeId;
use rondo_protocol::view::ClusterView;
use rondo_shards::Node;
use serde_json::json;

use crate::calls::CallKind;
use crate::calls::json::{CallError, ask_meanwhile};
use crate::limits::{MOVE_HOLD_ANSWER_WITHIN, MOVE_HOLD_MAX};
use crate::supervisor::Lifecycle;

pub(super) struct MoveHold<'a> {
    lifecycle: &'a Lifecycle,
    members: Vec<NodeId>,
    began: Instant,
    /// `None` until the hold has ended.
    last_view: Option<Arc<ClusterView>>,
}

impl<'a> MoveHold<'a> {
    pub(super) fn begin(lifecycle: &'a Lifecycle, members: Vec<NodeId>) -> MoveHold<'a> {
        let hold = MoveHold { lifecycle, members, began: Instant::now(), last_view: None };
        hold.send(true);
        hold
    }

    /// Renews the hold, or ends it if all members for which `is_running` is true have their snapshots.
    pub(super) fn renew(&mut self, is_running: impl Fn(NodeId) -> bool) {
        if self.last_view.is_none()
            && (MOVE_HOLD_MAX < self.began.elapsed() || !self.send(true).into_iter().any(is_running))
        {
            self.end();
        }
    }

    /// Ends the hold, unless it has ended. Returns the view at its end, or `None` if the node is stopping.
    pub(super) fn end(&mut self) -> Option<Arc<ClusterView>> {
        if self.last_view.is_none() {
            self.last_view = self.lifecycle.with_node(Node::view);
            self.send(false);
        }
        self.last_view.clone()
    }

    /// Returns the members that lack their snapshots, or have not answered.
    fn send(&self, is_held: bool) -> Vec<NodeId> {
        let (call, question) = ((CallKind::HoldMove, MOVE_HOLD_ANSWER_WITHIN), json!({ "is_held": is_held }));
        let answers = self.lifecycle.with_node(|node| ask_meanwhile(node, call, (&self.members, &question), || ()).1);
        let awaited = self.members.iter().zip(answers.unwrap_or_default()).filter(|(_, answer)| match answer {
            Ok(answer) => answer["lacks_snapshot"] == true,
            Err(CallError::Unanswered(_)) => true,
            Err(CallError::Refused(_)) => false,
        });
        awaited.map(|(member, _)| *member).collect()
    }
}
