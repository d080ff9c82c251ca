//! Detects that this node's wall clock is wrong, by comparing it with the clocks in its peers' messages.
//!
//! Network delay makes a peer's clock always appear slightly behind, so the least delayed message of a short window
//! gives the best estimate. If most peers differ from this node by too much, this node's clock is the wrong one. The
//! node then creates no versions, because their wrong timestamps would decide conflicts incorrectly.

use crate::causality::Hlc;
use crate::limits::{CLOCK_HEARD_WITHIN, CLOCK_PEERS_MAX, CLOCK_SKEW_MAX, CLOCK_WINDOW};
use crate::node::NodeId;
use crate::now::{Instant, Now};

/// The offset of one peer's clock.
#[derive(Debug)]
struct PeerClock {
    node: NodeId,
    /// The largest offset of the peer's clock measured in the current time window, in milliseconds. It is positive if
    /// the peer is ahead of this node. `offset_millis_before` is the same for the previous window.
    offset_millis: i64,
    offset_millis_before: i64,
    window_start: Instant,
    heard: Instant,
    /// The peer's wall time in the message that arrived at `heard`.
    wall: Hlc,
}

/// The offsets of all peers' clocks.
#[derive(Debug, Default)]
pub(crate) struct ClockSkew {
    peers: Vec<PeerClock>,
}

impl PeerClock {
    fn new(node: NodeId, wall: Hlc, offset_millis: i64, now: Instant) -> PeerClock {
        PeerClock { node, offset_millis, offset_millis_before: offset_millis, window_start: now, heard: now, wall }
    }

    fn on_clock(&mut self, wall: Hlc, offset_millis: i64, now: Instant) {
        if self.window_start + CLOCK_WINDOW * 2 < now {
            *self = PeerClock::new(self.node, wall, offset_millis, now);
        } else if self.window_start + CLOCK_WINDOW < now {
            self.offset_millis_before = self.offset_millis;
            self.offset_millis = offset_millis;
            self.window_start = now;
        } else {
            self.offset_millis = self.offset_millis.max(offset_millis);
        }
        self.heard = now;
        self.wall = wall;
    }

    fn is_far(&self) -> bool {
        let offset_millis = self.offset_millis.max(self.offset_millis_before);
        u128::from(offset_millis.unsigned_abs()) > CLOCK_SKEW_MAX.as_millis()
    }
}

impl ClockSkew {
    /// Records the offset of `node`'s clock from the `wall` time in one of its messages.
    pub(crate) fn on_clock(&mut self, node: NodeId, wall: Hlc, now: Now) {
        let offset_millis = wall.millis().wrapping_sub(now.wall.millis()).cast_signed();
        match self.peers.binary_search_by_key(&node, |peer| peer.node) {
            Ok(place) => self.peers[place].on_clock(wall, offset_millis, now.instant),
            Err(place) if self.peers.len() < CLOCK_PEERS_MAX => {
                self.peers.insert(place, PeerClock::new(node, wall, offset_millis, now.instant));
            }
            Err(_) => {} // The clocks of the other peers are enough.
        }
    }

    /// Forgets the clock offsets of nodes that are not members, so that there is at most one entry per member.
    pub(crate) fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.peers.retain(|peer| is_member(peer.node));
    }

    /// Returns how far this node's clock is ahead of its peers' clocks, in milliseconds. The result is the median over
    /// the peers that have recently sent a message. With an even number of peers, the middle value closer to zero is
    /// used. That way, one wrong clock among two peers has no effect.
    pub(crate) fn ahead_millis(&self, now: Now) -> i64 {
        let heard = self.peers.iter().filter(|peer| now.instant <= peer.heard + CLOCK_HEARD_WITHIN);
        let mut offsets: Vec<i64> = heard.map(|peer| peer.offset_millis.max(peer.offset_millis_before)).collect();
        offsets.sort_unstable();
        let upper = offsets.len() / 2;
        let lower = upper.saturating_sub(usize::from(offsets.len().is_multiple_of(2)));
        let middle = [lower, upper].into_iter().filter_map(|place| offsets.get(place));
        middle.min_by_key(|offset| offset.unsigned_abs()).map_or(0, |offset| -offset)
    }

    /// Returns the latest time that most clocks have reached, of this node and its recently heard peers. Returns `None`
    /// if no peer was heard.
    ///
    /// The time of a peer is the one in its last message, plus the monotonic time since. The offsets cannot serve here:
    /// they are relative to this node's wall clock, so a step of that clock moves them all until new messages arrive.
    pub(crate) fn majority_time(&self, now: Now) -> Option<Hlc> {
        let heard = self.peers.iter().filter(|peer| now.instant <= peer.heard + CLOCK_HEARD_WITHIN);
        let mut times: Vec<Hlc> = heard.map(|peer| peer.wall.plus(now.instant - peer.heard)).collect();
        if times.is_empty() {
            return None;
        }
        times.push(now.wall);
        times.sort_unstable();
        Some(times[(times.len() - 1) / 2])
    }

    /// Returns the peers whose clocks differ so much from this node's that either side may refuse the other's writes.
    /// Only peers that have recently sent a message are considered.
    pub(crate) fn far_peers(&self, now: Now) -> Vec<NodeId> {
        let heard = self.peers.iter().filter(|peer| now.instant <= peer.heard + CLOCK_HEARD_WITHIN);
        heard.filter(|peer| peer.is_far()).map(|peer| peer.node).collect()
    }

    /// True if this node's clock is probably wrong: it differs too much from the clocks of a majority of the recently
    /// heard peers.
    pub(crate) fn is_ours_off(&self, now: Now) -> bool {
        let mut heard = 0;
        let mut far = 0;
        for peer in self.peers.iter().filter(|peer| now.instant <= peer.heard + CLOCK_HEARD_WITHIN) {
            heard += 1;
            far += usize::from(peer.is_far());
        }
        far * 2 > heard
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    fn at(millis: u64) -> Now {
        Now { instant: Instant(0) + Duration::from_millis(millis), wall: Hlc::from_millis(1_000_000 + millis) }
    }

    fn heard(skew: &mut ClockSkew, node: u32, now: Now, offset_millis: i64) {
        skew.on_clock(NodeId(node), Hlc::from_millis(now.wall.millis().wrapping_add_signed(offset_millis)), now);
    }

    #[test]
    fn one_wrong_peer_of_two_does_not_make_us_wrong() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 900);
        assert_eq!(skew.ahead_millis(at(0)), -900);
        heard(&mut skew, 2, at(0), 10);
        assert_eq!((skew.is_ours_off(at(0)), skew.ahead_millis(at(0))), (false, -10));
        heard(&mut skew, 2, at(2000), 800);
        assert_eq!((skew.is_ours_off(at(2000)), skew.ahead_millis(at(2000))), (true, -800));
    }

    #[test]
    fn a_step_of_one_clock_does_not_advance_the_time_of_the_majority() {
        const STEP_MILLIS: u32 = 7_200_000;
        let stepped = |now: Now| Now { wall: now.wall.plus(Duration::from_millis(STEP_MILLIS.into())), ..now };
        let mut skew = ClockSkew::default();
        assert_eq!(skew.majority_time(at(0)), None);
        for peer in 1..=4 {
            heard(&mut skew, peer, at(0), 0);
            assert_eq!(skew.majority_time(stepped(at(100))), Some(at(100).wall), "the own clock, {peer} peers");
            heard(&mut skew, peer, at(0), STEP_MILLIS.into());
            assert_eq!(skew.majority_time(at(100)), Some(at(100).wall), "one of {peer} peers");
            heard(&mut skew, peer, at(0), 0);
        }
        heard(&mut skew, 1, at(0), -i64::from(900_000));
        assert_eq!(skew.majority_time(at(100)), Some(at(100).wall), "a clock that is behind");
        assert_eq!(skew.majority_time(at(11_000)), None);
    }

    #[test]
    fn a_message_that_waited_in_a_queue_does_not_look_like_a_slow_clock() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), -1);
        heard(&mut skew, 1, at(400), -700);
        assert!(!skew.is_ours_off(at(400)));
    }

    #[test]
    fn a_peer_not_heard_from_for_long_is_not_asked() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 900);
        assert!(skew.is_ours_off(at(9_000)));
        assert!(!skew.is_ours_off(at(11_000)));
    }
}
