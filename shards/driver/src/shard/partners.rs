//! Runs the core's exchange with the shard's partners, and records a rollback that it finds.

use rondo_protocol::cluster::LinkAction;
use rondo_protocol::cluster::Links;
use rondo_protocol::cluster::links::Caller;
use rondo_protocol::node::PeerShard;
use rondo_protocol::now::Now;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::PeerVersion;
use rondo_storage::{Wound, WoundCause};

use super::Shard;

impl Shard {
    /// Registers a new link with `open`, and sends the core's first message ahead of those that have waited for it.
    pub(super) fn open_link(
        &mut self,
        now: Now,
        caller: Caller,
        open: impl FnOnce(&mut Links, Caller, &mut Vec<LinkAction>) -> Ticket,
    ) -> Ticket {
        let (peer, version, epoch) = (caller.0.from, caller.1, self.core.epoch());
        let first = (PeerVersion::Nine <= version).then(|| self.core.open_link(peer));
        let link = self.peers.update(|links, actions| {
            let earlier = actions.len();
            let link = open(links, caller, actions);
            if let Some(message) = first {
                actions.insert(earlier, LinkAction::Say { link, epoch, message });
            }
            link
        });
        self.inform_partners(now);
        link
    }

    /// Lets the core send its partners what is due. The effects are performed by the end of the turn.
    pub(super) fn inform_partners(&mut self, now: Now) {
        if !self.log.is_sealing() && !self.has_unrecorded_rollback() {
            self.core.inform_partners(now, &self.peers.partners(), &mut self.effects);
        }
    }

    /// Performs [`rondo_protocol::Effect::RolledBack`].
    #[cold]
    pub(super) fn record_rollback(&mut self, now: Now, witness: PeerShard) {
        tracing::warn!(
            shard = self.index.0,
            witness = self.view().ring.node(witness.node).map_or("?", |node| &node.name),
            "the data directory was rolled back: another member has seen a later state of it; the node serves its keys \
             again when it has compared them with the other replicas"
        );
        self.store.add_wounds([Wound::of_new_directory(now.wall.millis() / 1000)]);
    }

    /// True while only the bound in the log and that of a peer prove a rollback. Neither may change until the wound is on
    /// disk.
    #[inline]
    pub(super) fn has_unrecorded_rollback(&self) -> bool {
        self.store.has_unrecorded_loss() && self.core.is_rolled_back()
    }
}

/// True if a shard that starts with `wound` may have an earlier bound than its peers know, and repairs all that it lacks.
pub(super) fn explains_earlier_bound(wound: &Wound) -> bool {
    wound.cause == WoundCause::NewDirectory || wound.cause.is_loss_of_log()
}
