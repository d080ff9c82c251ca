//! Closes links to peers. A peer's shard stays reachable if an idle link to it closes. If a link breaks while in use,
//! the shard counts as unreachable, because messages may be lost.

use super::link::Link;
use super::{LinkAction, Links};
use crate::limits::LINK_IDLE_AFTER;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::slab::Slab;
use crate::ticket::Ticket;

impl Links {
    /// Handles a half-close: the peer has stopped sending on `link`. Queued messages are still sent, and then
    /// [`Links::closed`] is called.
    pub fn ended(&mut self, link: Ticket, now: Instant, actions: &mut Vec<LinkAction>) {
        let Some(Link { peer, is_draining, .. }) = self.open.get(link).copied() else { return };
        if !is_draining {
            drain(&mut self.open, link, actions);
        }
        // A link that is not permanent is closed by the peer when it is idle. The peer still reads and answers messages
        // that were just sent.
        match self.routes.get_mut(&peer).filter(|route| !route.is_kept && route.link == Some(link)) {
            Some(route) => route.link = None,
            None => self.leave(link, peer, true, now, actions),
        }
    }

    /// Removes a link that both sides have closed, or that broke.
    pub fn closed(&mut self, link: Ticket, now: Instant, actions: &mut Vec<LinkAction>) {
        if let Some(Link { peer, is_draining, .. }) = self.open.remove(link) {
            self.leave(link, peer, is_draining, now, actions);
        }
    }

    /// Closes the link to a peer's shard immediately, because the shard has sent invalid data. A new link is opened
    /// later.
    pub fn disconnect(&mut self, peer: PeerShard, now: Instant, actions: &mut Vec<LinkAction>) {
        let link = self.routes.get(&peer).and_then(|route| route.link);
        link.into_iter().for_each(|link| self.break_off(link, now, actions));
    }

    /// Stops using `link` for messages to `peer`, and marks the peer as unreachable, because messages may have been
    /// lost. The peer stays reachable in two cases: the link was idle, or it closed cleanly (`is_in_order`) while a
    /// dial to the peer is in progress.
    fn leave(&mut self, link: Ticket, peer: PeerShard, is_in_order: bool, now: Instant, actions: &mut Vec<LinkAction>) {
        let Some(route) = self.routes.get_mut(&peer).filter(|route| route.link == Some(link)) else { return };
        route.link = None;
        // Treat the close as an idle close if the link was unused for half the idle timeout. The full timeout would be
        // too strict, because the two sides start their idle timers at different moments.
        let is_farewell = route.is_idle_for(LINK_IDLE_AFTER / 2, now);
        // If this shard is itself connecting to the peer, the peer may have closed this link in favour of the new one.
        // So wait for that attempt to finish before marking the peer unreachable.
        if !(is_farewell || is_in_order && route.dialling.is_some()) {
            self.lose(peer, now, actions);
        }
    }

    /// Marks a shard as unreachable.
    pub(super) fn lose(&mut self, peer: PeerShard, now: Instant, actions: &mut Vec<LinkAction>) {
        let Some(route) = self.routes.get_mut(&peer) else { return };
        self.losses += u64::from(route.is_reachable());
        route.fail(now);
        self.dropped += route.notify(peer, None, actions);
    }

    pub(super) fn break_off_where(
        &mut self,
        is_meant: impl Fn(&Link) -> bool,
        now: Instant,
        actions: &mut Vec<LinkAction>,
    ) {
        let meant: Vec<Ticket> =
            self.open.iter_mut().filter(|(_, link)| is_meant(link)).map(|(link, _)| link).collect();
        meant.into_iter().for_each(|link| self.break_off(link, now, actions));
    }

    pub(super) fn break_off(&mut self, link: Ticket, now: Instant, actions: &mut Vec<LinkAction>) {
        actions.push(LinkAction::Break { link });
        self.closed(link, now, actions);
    }
}

/// Starts the graceful close of a link: queued messages are sent first.
pub(super) fn drain(open: &mut Slab<Link>, link: Ticket, actions: &mut Vec<LinkAction>) {
    if let Some(draining) = open.get_mut(link) {
        draining.is_draining = true;
        actions.push(LinkAction::Drain { link });
    }
}
