//! The actions that the follower of a standby returns to its caller.

use std::sync::Arc;

use super::ledger::MemberReport;
use crate::node::{NodeId, ShardIndex};
use crate::standby::{CopyTask, StandbyRequest};
use crate::topology::TopologyChange;

#[derive(Debug)]
pub enum StandbyAction {
    /// Send a request to a shard of the primary. It fails after [`PULL_WITHIN`](crate::standby::limits::PULL_WITHIN).
    Ask { id: u64, address: Arc<str>, shard: ShardIndex, request: StandbyRequest },
    /// Pass a [`StandbyTask::Copy`](crate::standby::StandbyTask::Copy) to a shard of this node.
    Copy { id: u64, shard: ShardIndex, task: CopyTask },
    /// Send a report to the follower of a keeper, and return its answer. Both may be lost.
    Report { to: NodeId, report: MemberReport },
    /// Propose a change of the standby's topology. Its outcome does not matter.
    Propose(Box<TopologyChange>),
}

#[derive(Debug)]
pub(super) struct Actions {
    last_id: u64,
    due: Vec<StandbyAction>,
}

impl Actions {
    pub(super) fn after(last_id: u64) -> Actions {
        Actions { last_id, due: Vec::new() }
    }

    pub(super) fn push(&mut self, action: StandbyAction) {
        self.due.push(action);
    }

    /// Adds the action that `make` builds for a new ID, and returns that ID.
    pub(super) fn begin(&mut self, make: impl FnOnce(u64) -> StandbyAction) -> u64 {
        self.last_id += 1;
        self.due.push(make(self.last_id));
        self.last_id
    }

    pub(super) fn take(&mut self) -> Vec<StandbyAction> {
        core::mem::take(&mut self.due)
    }
}
