//! A shard's links to other nodes.
//!
//! [`Links`] decides what to do with each link. Decisions that concern the protocol core are passed to the core
//! immediately. The other decisions go to the caller, which owns the sockets.

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::cluster::links::Partner;
use rondo_protocol::cluster::{KnownAddresses, LinkAction, Links};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::PeerMessage;

use crate::output::{Output, Outputs};

/// The shard that runs the control plane on every node.
pub(crate) const CONTROL: ShardIndex = ShardIndex(0);
/// Time between two checks of the links.
const LINK_LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The links of a shard, and the actions on them that are not performed yet.
#[derive(Debug)]
pub(crate) struct PeerLinks {
    links: Links,
    looked_at: Instant,
    /// Pending actions on the connections to peers, as decided by [`Links`].
    actions: Vec<LinkAction>,
}

impl PeerLinks {
    pub(crate) fn new(
        index: ShardIndex,
        shards: NonZeroU16,
        view: Arc<ClusterView>,
        addresses: KnownAddresses,
        now: Instant,
    ) -> PeerLinks {
        let mut actions = Vec::new();
        let links = Links::new(index, shards, view, addresses, now, &mut actions);
        PeerLinks { links, looked_at: now, actions }
    }

    #[inline]
    pub(crate) fn links(&self) -> &Links {
        &self.links
    }

    pub(crate) fn partners(&self) -> Vec<Partner> {
        self.links.partners().collect()
    }

    #[inline]
    pub(crate) fn send(&mut self, to: PeerShard, epoch: u64, message: PeerMessage, now: Instant) {
        self.links.send(to, epoch, message, now, &mut self.actions);
    }

    /// Like [`PeerLinks::send`], but a message for an open link goes straight to `out`.
    #[inline]
    pub(crate) fn send_at_once(
        &mut self,
        to: PeerShard,
        epoch: u64,
        message: PeerMessage,
        now: Instant,
        out: &mut Outputs,
    ) {
        match self.links.use_link(to, &message, now).filter(|_| self.actions.is_empty()) {
            Some(link) => out.push(Output::Link(LinkAction::Say { link, epoch, message })),
            None => self.send(to, epoch, message, now),
        }
    }

    /// Sends `message` to the first shard of `node`.
    pub(crate) fn send_to_control(&mut self, node: NodeId, epoch: u64, message: PeerMessage, now: Instant) {
        self.send(PeerShard { node, shard: CONTROL }, epoch, message, now);
    }

    /// Passes any other event to the links, and queues the actions that it causes.
    #[inline]
    pub(crate) fn update<T>(&mut self, event: impl FnOnce(&mut Links, &mut Vec<LinkAction>) -> T) -> T {
        event(&mut self.links, &mut self.actions)
    }

    /// Detects unresponsive peers and dials missing links, if a check is due. Returns true in that case.
    pub(crate) fn look_if_due(&mut self, now: Instant) -> bool {
        let is_due = LINK_LOOK_INTERVAL <= now - self.looked_at;
        if is_due {
            self.looked_at = now;
            self.links.look(now, &mut self.actions);
        }
        is_due
    }

    pub(crate) fn looked_at(&self) -> Instant {
        self.looked_at
    }

    /// When the next check must run. `None` if all links are open: the ticks of an idle shard are frequent enough for
    /// their heartbeats.
    #[inline]
    pub(crate) fn next_look(&self) -> Option<Instant> {
        (!self.links.are_all_open()).then_some(self.looked_at + LINK_LOOK_INTERVAL)
    }

    #[inline]
    pub(crate) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    /// Takes the pending actions. Return the emptied buffer with [`PeerLinks::reuse`] before the links are used again.
    #[inline]
    pub(crate) fn take_actions(&mut self) -> Vec<LinkAction> {
        core::mem::take(&mut self.actions)
    }

    #[inline]
    pub(crate) fn reuse(&mut self, buffer: Vec<LinkAction>) {
        self.actions = buffer;
    }
}
