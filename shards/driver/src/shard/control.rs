//! Routes to the parts that the first shard runs for its node: the control plane, admin calls and quotas.

use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::access::PeerCredentials;
use rondo_protocol::cluster::gossip::MemberView;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Now;
use rondo_protocol::topology::{AgreementMessage, Topology, TopologyChange};
use rondo_protocol::wire::gossip::NodeState;
use rondo_protocol::wire::quota::QuotaDemand;
use rondo_protocol::wire::{PeerAdmitted, PeerHello, PeerJoin, PeerReject, RejectReason};

use super::Shard;
use crate::calls::{Call, CallAnswer, CallerTicket};
use crate::cluster::control::{Control, ControlContext};
use crate::cluster::proposals::DiskPressure;
use crate::cluster::quotas::{QuotaShares, ShardUse};
use crate::cluster::sweep_blockers::SweepWait;
use crate::output::Outputs;

/// The control plane.
impl Shard {
    /// Runs `work` on the control plane. Returns `None` on all shards but the first.
    pub(super) fn with_control<T>(
        &mut self,
        now: Now,
        out: &mut Outputs,
        work: impl FnOnce(&mut Control, &mut ControlContext<'_>) -> T,
    ) -> Option<T> {
        let Shard { control, core, introduction, peers, .. } = self;
        Some(work(control.as_mut()?, &mut ControlContext { now, core, introduction, peers, out }))
    }

    /// Runs one periodic step of gossip and of the topology consensus. Called whenever the peer links are checked.
    pub(super) fn look_at_members(&mut self, now: Now, out: &mut Outputs) {
        let stats = self.core.stats();
        self.rate.count(stats.gets + stats.puts + stats.deletes, now.instant);
        if self.control.is_some() {
            self.calls.end_late(now, out);
            let state = self.part(now);
            let is_full = self.disk.is_full();
            let needs_sweep = (is_full || self.disk.is_below_reserve()) && 0 < self.dead_objects();
            self.with_control(now, out, |control, cx| control.step(cx, state, DiskPressure { is_full, needs_sweep }));
        }
    }

    /// Sets the number of clients that have connected to this node without a login. Only has an effect on the first
    /// shard.
    pub fn set_anonymous_clients(&mut self, count: u32) {
        if let Some(control) = &mut self.control {
            control.set_anonymous_clients(count);
        }
    }

    /// Stores the state that another shard of this node has reported.
    pub fn on_shard_state(&mut self, now: Now, from: ShardIndex, part: NodeState) {
        if let Some(control) = &mut self.control {
            control.on_shard_state(now.instant, from, part);
        }
    }

    /// The known state of the members, on the first shard of a node; empty on others.
    pub fn members(&self, now: Now) -> impl Iterator<Item = MemberView> {
        self.control.iter().flat_map(move |control| control.members(now.instant))
    }

    /// Proposes a change of the topology. [`Output::Decided`] returns the result under `id`, which must not be 0.
    ///
    /// [`Output::Decided`]: crate::Output::Decided
    pub fn request(&mut self, now: Now, id: u64, change: TopologyChange, out: &mut Outputs) {
        self.with_control(now, out, |control, cx| control.request(cx, id, change));
    }

    /// Keeps this node from proposing the next step of a move for `time`, which replaces that of an earlier call. Keys
    /// are still copied. Other keepers may propose the step, so no guarantee may depend on this.
    pub fn hold_move(&mut self, now: Now, time: Duration) {
        if let Some(control) = &mut self.control {
            control.hold_move(now.instant + time);
        }
    }

    /// Receives the result of [`Output::Keep`](crate::Output::Keep): whether the consensus state was saved durably.
    pub fn kept(&mut self, now: Now, is_durable: bool, out: &mut Outputs) {
        self.with_control(now, out, |control, cx| control.on_saved(cx, is_durable));
        if !self.log.is_sealing() {
            self.core.log_progress(now, &mut self.effects);
        }
    }

    /// Returns the latest decided topology that this node knows. Returns `None` on all shards but the first.
    pub fn decided(&self) -> Option<&Topology> {
        self.control.as_ref().map(Control::topology)
    }

    /// Handles a join request from a new node, or from a member that returns with a new data directory. Returns the
    /// topology that contains the node.
    ///
    /// # Errors
    /// Returns the reason why the node is refused or must ask again later.
    pub fn admit(
        &mut self,
        now: Now,
        join: &PeerJoin,
        credentials: &PeerCredentials,
        out: &mut Outputs,
    ) -> Result<PeerAdmitted, PeerReject> {
        let answer = self.with_control(now, out, |control, cx| control.admit(cx, join, credentials));
        let wrong_shard = PeerReject { reason: RejectReason::WrongTarget, message: String::new() };
        answer.unwrap_or(Err(wrong_shard))
    }

    /// If the peer that sent `hello` has been removed from the cluster, returns the topology to send to it. The peer
    /// learns of its removal from that topology.
    pub fn farewell(&self, hello: &PeerHello) -> Option<PeerAdmitted> {
        self.control.as_ref()?.farewell(hello)
    }

    /// Handles a topology that the peer `from` has sent in reply to a connection attempt. A peer sends one instead of
    /// accepting the connection if this node has been removed from the cluster.
    pub fn on_topology(&mut self, now: Now, from: NodeId, told: PeerAdmitted, out: &mut Outputs) {
        let word = AgreementMessage::Decided { topology: told.topology };
        self.with_control(now, out, |control, cx| control.on_agreement_message(cx, from, word));
    }

    /// Returns the members that delay a due sweep, each with how long the purge has been due. A member delays it while
    /// unreachable, or until it has compared all its data with the other replicas. Only the node's first shard knows
    /// this; the others return an empty list.
    pub fn sweep_blockers(&self, now: Now) -> Vec<SweepWait> {
        self.control.as_ref().map(|control| control.sweep_blockers(now.instant, self.view())).unwrap_or_default()
    }
}

/// Admin calls.
impl Shard {
    /// Calls the admin service of another node. [`Output::CallEnded`] returns the result under `id`. Must be called
    /// only on a node's first shard.
    ///
    /// [`Output::CallEnded`]: crate::Output::CallEnded
    pub fn call(&mut self, now: Now, id: u64, call: Call, out: &mut Outputs) {
        self.calls.call(now.instant, id, call, self.core.view(), &mut self.peers, out);
    }

    /// Answers a call received with [`Output::Call`]. An answer that is too long is replaced by an error.
    ///
    /// [`Output::Call`]: crate::Output::Call
    pub fn answer_call(&mut self, now: Now, caller: CallerTicket, answer: CallAnswer, out: &mut Outputs) {
        self.calls.answer(now.instant, caller, answer, self.core.view(), &mut self.peers, out);
    }
}

/// Quotas.
impl Shard {
    /// Adds the stored bytes to the demand of this shard's clients, from
    /// [`Clients::take_demand`](crate::clients::Clients::take_demand). Pass the result to [`Shard::share_quotas`] on the
    /// node's first shard.
    pub fn quota_use(&self, users: BTreeMap<u64, QuotaDemand>) -> ShardUse {
        ShardUse::new(self.index, users, &self.catalogue, &self.core)
    }

    /// Takes the report of one of this node's shards, and returns the answer for its
    /// [`Clients::set_shares`](crate::clients::Clients::set_shares). The first shard's own report also starts the next
    /// exchange with the other nodes.
    pub fn share_quotas(&mut self, now: Now, used: ShardUse) -> QuotaShares {
        self.quotas.share(now.instant, used, self.introduction.shards, self.core.view(), &mut self.peers)
    }

    /// The size of a keyspace with a quota, as the quota counts it. Known only on the first shard.
    pub fn size_for_quota(&self, keyspace: &str) -> Option<u64> {
        self.quotas.keyspace_size(keyspace)
    }
}
