//! A write that waits for flow control.

use crate::coordinator::plan::{Access, Plan};
use crate::coordinator::requester::Requester;
use crate::now::Instant;
use crate::shard_state::context::Context;
use crate::wire::request::DataRequest;

/// A write that flow control has not started yet.
#[derive(Debug)]
pub(crate) struct HeldWrite {
    pub(crate) requester: Requester,
    pub(super) request: DataRequest,
    pub(super) arrived: Instant,
}

impl HeldWrite {
    /// The bytes of the request's payload that this operation holds in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.request.payload_bytes()
    }

    pub(super) fn plan(&self, cx: &Context<'_>) -> Option<Plan> {
        let (key, options) = (self.request.key().borrowed(), *self.request.options());
        Plan::new(key, Access::Write, options, self.arrived, cx.members, cx.state.local_replica(), cx.now).ok()
    }
}
