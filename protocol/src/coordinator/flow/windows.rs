//! The windows of all peer shards, and the notices for peers that have missed copies.

use super::window::Window;
use crate::limits::{LINK_NOTICE_AFTER, LOST_COPIES_INTERVAL};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::register::vote::Vote;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

#[derive(Debug, Default)]
pub(crate) struct Windows {
    /// Sorted by peer. A peer has a window from its first request until its link is down.
    peers: Vec<(PeerShard, Window)>,
    /// When the owed notices are sent.
    notice_at: Option<Instant>,
    /// When to look for lost requests. `None` while no request is unanswered.
    lost_check_at: Option<Instant>,
    /// True if a silent peer has been heard or a link has changed, since [`Windows::take_news`].
    has_news: bool,
}

impl Windows {
    /// Records a message to a peer, if it is a copy of a write or a read.
    #[inline]
    pub(crate) fn on_sent(&mut self, to: PeerShard, message: &PeerMessage, now: Instant) {
        let copy = match message {
            PeerMessage::Replicate { ticket, object, .. } | PeerMessage::RegAccept { ticket, record: object, .. } => {
                Some((*ticket, object.bytes().len()))
            }
            // Most requests are gets, so they are the first to show that a peer is silent.
            PeerMessage::Fetch { .. } => None,
            _ => return,
        };
        self.lost_check_at.get_or_insert(now + LOST_COPIES_INTERVAL);
        let window = self.get_or_insert(to);
        window.on_request(now);
        if let Some((ticket, bytes)) = copy {
            window.on_copy(ticket, bytes, now);
        }
    }

    /// Records any message from a peer.
    #[inline]
    pub(crate) fn on_received(&mut self, from: PeerShard, message: &PeerMessage, now: Instant) {
        let Ok(index) = self.find(from) else { return };
        let window = &mut self.peers[index].1;
        self.has_news |= window.on_message(now);
        match message {
            PeerMessage::Replicated { ticket, outcome } => {
                window.on_answer(*ticket, *outcome == Err(Refusal::Busy), now);
            }
            PeerMessage::WriteConflict { ticket, .. } => window.on_answer(*ticket, false, now),
            PeerMessage::RegVote { ticket, vote: vote @ (Vote::Taken | Vote::Promised(_) | Vote::Refused(_)) } => {
                window.on_answer(*ticket, *vote == Vote::Refused(Refusal::Busy), now);
            }
            _ => {}
        }
    }

    /// Forgets the window of a peer whose link is down. The link itself notifies the peer when it is up again.
    pub(crate) fn on_link(&mut self, peer: PeerShard, is_up: bool) {
        self.has_news = true;
        if !is_up {
            self.peers.retain(|(known, _)| *known != peer);
        }
    }

    /// True if `peer` is left behind and its window is closed, so that it gets only the copies that a quorum needs.
    #[inline]
    pub(crate) fn withholds(&mut self, peer: PeerShard, now: Instant) -> bool {
        self.get_mut(peer).is_some_and(|window| window.withholds(now))
    }

    pub(crate) fn is_left_behind(&mut self, peer: PeerShard, now: Instant) -> bool {
        self.get_mut(peer).is_some_and(|window| window.is_left_behind(now))
    }

    /// Records that `peer` lacks a copy. It gets one notice for all copies of the next second.
    pub(crate) fn owe_notice(&mut self, peer: PeerShard, now: Instant) {
        self.get_or_insert(peer).is_notice_owed = true;
        self.notice_at.get_or_insert(now + LINK_NOTICE_AFTER);
    }

    /// When [`Windows::forget_lost`] or [`Windows::take_due_notices`] has work next.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.notice_at.into_iter().chain(self.lost_check_at).min()
    }

    /// Forgets the requests that a link has dropped, if a check is due.
    pub(super) fn forget_lost(&mut self, now: Instant) {
        if self.lost_check_at.take_if(|due| *due <= now).is_some() {
            let unanswered =
                self.peers.iter_mut().map(|(_, window)| usize::from(window.forget_lost(now))).sum::<usize>();
            self.lost_check_at = (0 < unanswered).then_some(now + LOST_COPIES_INTERVAL);
            self.has_news = true;
        }
    }

    /// Returns the peers that must now be notified that they have missed copies.
    pub(crate) fn take_due_notices(&mut self, now: Instant) -> Vec<PeerShard> {
        if self.notice_at.take_if(|due| *due <= now).is_none() {
            return Vec::new();
        }
        let owed =
            |(peer, window): &mut (PeerShard, Window)| core::mem::take(&mut window.is_notice_owed).then_some(*peer);
        self.peers.iter_mut().filter_map(owed).collect()
    }

    /// The number of copies that peers have not answered.
    pub(crate) fn copies(&self) -> usize {
        self.peers.iter().map(|(_, window)| window.copies()).sum()
    }

    #[inline]
    pub(super) fn take_news(&mut self) -> bool {
        core::mem::take(&mut self.has_news)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, peer: PeerShard) -> Option<&mut Window> {
        self.find(peer).ok().map(|index| &mut self.peers[index].1)
    }

    #[inline]
    fn get_or_insert(&mut self, peer: PeerShard) -> &mut Window {
        let index = self.find(peer).unwrap_or_else(|index| {
            self.peers.insert(index, (peer, Window::default()));
            index
        });
        &mut self.peers[index].1
    }

    #[inline]
    fn find(&self, peer: PeerShard) -> Result<usize, usize> {
        self.peers.binary_search_by_key(&peer, |(known, _)| *known)
    }
}
