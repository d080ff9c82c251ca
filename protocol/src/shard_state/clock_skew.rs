//! Detects that this node's wall clock is wrong, by comparing it with the clocks in its peers' messages.
//!
//! If most peers differ from this node by too much, this node's clock is the wrong one. The node then creates no
//! versions, because their wrong timestamps would decide conflicts incorrectly.
//!
//! Delay makes a peer's clock appear behind, and on a slow link every message may wait for seconds behind the pages of
//! repair. So a peer's clock is known as an interval, and its offset is the value in the interval that is closest to 0:
//!
//! - The *lower end* comes from the least delayed message of a short window.
//! - The *upper end* comes from a round trip: a heartbeat names a time that this node had reached before it was sent.
//! - Between round trips the upper end comes from the least delayed message since the peer's last step or restart.
//!   Each message has both clocks of its sender. A step changes their difference, and a queue does not. This end sinks
//!   at the rate at which two clocks may drift apart, so a queue that never empties is an offset after eight minutes.
//!
//! A peer's clock is recorded relative to this node's *monotonic* clock. A step of this node's wall clock is therefore
//! detected with its first reading, and so is its correction.
//!
//! A node with a wrong clock still stores copies for its peers, and logs clock bounds for them. A bound in the future
//! would outlast the step, so the core never uses a time far ahead of all peers (`ClockSkew::credible`).

use core::time::Duration;

use crate::causality::Hlc;
use crate::deadline::RATE_ERROR_PART;
use crate::limits::{
    CLOCK_HEARD_WITHIN, CLOCK_LEAD_MAX, CLOCK_PEERS_MAX, CLOCK_SKEW_MAX, CLOCK_STEP_MIN, CLOCK_WINDOW,
};
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::wire::peer::Stamp;

/// The estimate of one peer's clock.
#[derive(Debug)]
struct PeerClock {
    node: NodeId,
    /// The largest [`origin_micros`] of the peer's clock in the current time window. `origin_micros_before` is the same
    /// for the previous window.
    origin_micros: i64,
    origin_micros_before: i64,
    window_start: Instant,
    /// The upper end of the interval, as an [`origin_micros`].
    origin_micros_max: i64,
    /// The peer's wall time at the origin of its own monotonic clock.
    start_micros: i64,
    heard: Instant,
    /// The peer's wall time in the message that arrived at `heard`.
    wall: Hlc,
}

/// The estimates of all peers' clocks.
#[derive(Debug, Default)]
pub(crate) struct ClockSkew {
    peers: Vec<PeerClock>,
    /// The last received wall time plus [`CLOCK_LEAD_MAX`]. Earlier times are credible without a look at `peers`.
    credible_until: Hlc,
    /// The sender, the stamp and the arrival of the last message. All messages of one batch have the same.
    last: Option<(NodeId, Stamp, Instant)>,
}

/// The time that a wall clock showed at the origin of the monotonic clock, if it shows `wall` at `instant`.
fn origin_micros(wall: Hlc, instant: Instant) -> i64 {
    // The first shift keeps the product within 64 bits. Both together remove the 16 bits of the fraction.
    (((wall.0 >> 10) * 1000) >> 6).cast_signed() - (instant.0 / 1000).cast_signed()
}

impl PeerClock {
    fn new(node: NodeId, stamp: Stamp, now: Instant) -> PeerClock {
        let origin = origin_micros(stamp.wall, now);
        PeerClock {
            node,
            origin_micros: origin,
            origin_micros_before: origin,
            window_start: now,
            origin_micros_max: origin,
            start_micros: origin_micros(stamp.wall, stamp.clock),
            heard: now,
            wall: stamp.wall,
        }
    }

    fn on_clock(&mut self, stamp: Stamp, now: Instant) {
        let (origin, start) = (origin_micros(stamp.wall, now), origin_micros(stamp.wall, stamp.clock));
        if self.window_start + CLOCK_WINDOW < now {
            let is_adjacent = now <= self.window_start + CLOCK_WINDOW * 2;
            self.origin_micros_before = if is_adjacent { self.origin_micros } else { origin };
            self.origin_micros = origin;
            self.origin_micros_max -= ((now.0 - self.window_start.0) / 1000 / RATE_ERROR_PART).cast_signed();
            self.window_start = now;
        }
        if CLOCK_STEP_MIN.as_micros() < u128::from(start.abs_diff(self.start_micros)) {
            (self.start_micros, self.origin_micros_max) = (start, origin);
        }
        self.origin_micros = self.origin_micros.max(origin);
        self.origin_micros_max = self.origin_micros_max.max(origin);
        self.heard = now;
        self.wall = stamp.wall;
    }

    /// The part of the peer's offset that no delay explains. It is positive if the peer is ahead of this node.
    fn offset_micros(&self, now: Now) -> i64 {
        let own = origin_micros(now.wall, now.instant);
        let lower = self.origin_micros.max(self.origin_micros_before) - own;
        lower.max((self.origin_micros_max - own).min(0))
    }

    fn is_far(&self, now: Now) -> bool {
        u128::from(self.offset_micros(now).unsigned_abs()) > CLOCK_SKEW_MAX.as_micros()
    }
}

impl ClockSkew {
    /// Records the clocks in one of `node`'s messages.
    #[inline]
    pub(crate) fn on_clock(&mut self, node: NodeId, stamp: Stamp, now: Now) {
        if self.last != Some((node, stamp, now.instant)) {
            self.on_new_clock(node, stamp, now);
        }
    }

    fn on_new_clock(&mut self, node: NodeId, stamp: Stamp, now: Now) {
        self.last = Some((node, stamp, now.instant));
        self.credible_until = stamp.wall.plus(CLOCK_LEAD_MAX);
        match self.peers.binary_search_by_key(&node, |peer| peer.node) {
            Ok(place) => self.peers[place].on_clock(stamp, now.instant),
            Err(place) if self.peers.len() < CLOCK_PEERS_MAX => {
                self.peers.insert(place, PeerClock::new(node, stamp, now.instant));
            }
            Err(_) => {} // The clocks of the other peers are enough.
        }
    }

    /// Records that `node`'s clock showed `wall` no earlier than `sent`. Follows [`ClockSkew::on_clock`] for that message.
    pub(crate) fn on_round_trip(&mut self, node: NodeId, (sent, wall): (Instant, Hlc), now: Instant) {
        if let Ok(index) = self.peers.binary_search_by_key(&node, |peer| peer.node)
            && sent <= now
        {
            self.peers[index].origin_micros_max = origin_micros(wall, sent);
            self.last = None;
        }
    }

    /// Returns `now`, with its wall time limited to [`CLOCK_LEAD_MAX`] after the latest clock of the recently heard
    /// peers. A limited time is still far from all of them, so [`ClockSkew::is_ours_off`] holds for it.
    #[inline]
    pub(crate) fn credible(&self, now: Now) -> Now {
        if now.wall <= self.credible_until || self.peers.is_empty() {
            return now;
        }
        let heard = self.peers.iter().filter(|peer| now.instant <= peer.heard + CLOCK_HEARD_WITHIN);
        let lead_micros = heard.map(|peer| -peer.offset_micros(now)).min().unwrap_or(0);
        let lead = Duration::from_micros(u64::try_from(lead_micros).unwrap_or(0));
        Now { wall: now.wall.minus(lead.saturating_sub(CLOCK_LEAD_MAX)), ..now }
    }

    /// True if a peer's `time` is far ahead of this node's clock, and also of the time that most clocks have reached.
    pub(crate) fn is_in_future(&self, time: Hlc, now: Now) -> bool {
        let is_ahead_of = |reached: Hlc| reached.plus(CLOCK_LEAD_MAX) < time;
        is_ahead_of(now.wall) && self.majority_time(now).is_none_or(is_ahead_of)
    }

    /// Forgets the clock offsets of nodes that are not members, so that there is at most one entry per member.
    pub(crate) fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.peers.retain(|peer| is_member(peer.node));
        self.last = None;
    }

    /// Returns how far this node's clock is ahead of its peers' clocks, in milliseconds. The result is the median over
    /// the peers that have recently sent a message. With an even number of peers, the middle value closer to zero is
    /// used. That way, one wrong clock among two peers has no effect.
    pub(crate) fn ahead_millis(&self, now: Now) -> i64 {
        let heard = self.peers.iter().filter(|peer| now.instant <= peer.heard + CLOCK_HEARD_WITHIN);
        let mut offsets: Vec<i64> = heard.map(|peer| peer.offset_micros(now) / 1000).collect();
        offsets.sort_unstable();
        let upper = offsets.len() / 2;
        let lower = upper.saturating_sub(usize::from(offsets.len().is_multiple_of(2)));
        let middle = [lower, upper].into_iter().filter_map(|place| offsets.get(place));
        middle.min_by_key(|offset| offset.unsigned_abs()).map_or(0, |offset| -offset)
    }

    /// Returns the latest time that most clocks have reached, of this node and its recently heard peers. Returns `None`
    /// if no peer was heard.
    ///
    /// The time of a peer is the one in its last message, plus the monotonic time since.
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
        heard.filter(|peer| peer.is_far(now)).map(|peer| peer.node).collect()
    }

    /// True if this node's clock is probably wrong: it differs too much from the clocks of a majority of the recently
    /// heard peers.
    pub(crate) fn is_ours_off(&self, now: Now) -> bool {
        let mut heard = 0;
        let mut far = 0;
        for peer in self.peers.iter().filter(|peer| now.instant <= peer.heard + CLOCK_HEARD_WITHIN) {
            heard += 1;
            far += usize::from(peer.is_far(now));
        }
        far * 2 > heard
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Now {
        Now { instant: Instant(0) + Duration::from_millis(millis), wall: Hlc::from_millis(1_000_000 + millis) }
    }

    fn heard(skew: &mut ClockSkew, node: u32, now: Now, offset_millis: i64) {
        skew.on_clock(NodeId(node), stamp(now, offset_millis), now);
    }

    /// The stamp of a message that a peer with this offset sends at `sent`.
    fn stamp(sent: Now, offset_millis: i64) -> Stamp {
        Stamp::new(1, Now { wall: Hlc::from_millis(sent.wall.millis().wrapping_add_signed(offset_millis)), ..sent })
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
    fn a_step_of_the_own_clock_and_its_correction_are_detected_without_a_message() {
        let hour = Duration::from_secs(3600);
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 0);
        heard(&mut skew, 2, at(0), 0);
        for (wall, ahead_millis) in [(at(1).wall.plus(hour), 3_600_000), (Hlc::from_millis(1), -1_000_000)] {
            let stepped = Now { wall, ..at(1) };
            assert_eq!((skew.is_ours_off(stepped), skew.ahead_millis(stepped)), (true, ahead_millis));
            assert!(skew.is_ours_off(skew.credible(stepped)) && !skew.is_ours_off(at(2)));
        }
    }

    #[test]
    fn a_time_is_credible_unless_it_is_far_ahead_of_all_peers() {
        let stepped = |now: Now| Now { wall: now.wall.plus(Duration::from_secs(3600)), ..now };
        let mut skew = ClockSkew::default();
        assert_eq!(skew.credible(stepped(at(0))), stepped(at(0)), "no peer");
        heard(&mut skew, 1, at(0), 0);
        heard(&mut skew, 2, at(0), -900_000);
        assert_eq!(skew.credible(at(5000)), at(5000), "one peer is behind");
        assert_eq!(skew.credible(stepped(at(5000))).wall, at(5000).wall.plus(CLOCK_LEAD_MAX));
        heard(&mut skew, 1, at(5000), 3_600_000);
        assert_eq!(skew.credible(stepped(at(7000))), stepped(at(7000)), "a peer confirms the step");
    }

    #[test]
    fn a_time_is_in_the_future_only_if_most_clocks_say_so() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 60_000);
        heard(&mut skew, 2, at(0), 0);
        assert!(skew.is_in_future(at(60_000).wall, at(0)) && !skew.is_in_future(at(900).wall, at(0)));
        heard(&mut skew, 2, at(0), 60_000);
        assert!(!skew.is_in_future(at(60_000).wall, at(0)), "the own clock is behind");
    }

    #[test]
    fn a_message_that_waited_in_a_queue_does_not_look_like_a_slow_clock() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), -1);
        skew.on_clock(NodeId(1), stamp(at(100), -1), at(800));
        assert!(!skew.is_ours_off(at(800)));
    }

    #[test]
    fn a_queue_that_lasts_for_minutes_is_not_an_offset() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 0);
        for millis in (8000..400_000).step_by(2000) {
            let now = at(millis);
            skew.on_clock(NodeId(1), stamp(at(millis - 7000), 0), now);
            assert!(!skew.is_ours_off(now) && skew.far_peers(now).is_empty(), "after {millis} ms");
            assert_eq!(skew.credible(now), now);
        }
    }

    /// A heartbeat that was sent at `sent`, and arrives at `now`. The way to the peer takes `there_millis`.
    fn heartbeat(skew: &mut ClockSkew, stamp: Stamp, (sent, now): (u64, u64), there_millis: u64) {
        skew.on_clock(NodeId(1), stamp, at(now));
        skew.on_round_trip(NodeId(1), (at(sent - there_millis).instant, stamp.wall), at(now).instant);
    }

    #[test]
    fn an_offset_counts_as_far_as_its_round_trip_allows() {
        let cases = [(0, 0, 0), (0, 5000, 0), (-900, 0, 900), (-900, 600, 300), (9000, 5000, -2000)];
        for (offset_millis, there_millis, ahead_millis) in cases {
            let mut skew = ClockSkew::default();
            for sent in (10_000..3_600_000).step_by(2000) {
                heartbeat(&mut skew, stamp(at(sent), offset_millis), (sent, sent + 7000), there_millis);
                assert_eq!(skew.ahead_millis(at(sent + 7000)), ahead_millis, "{offset_millis} ms, at {sent} ms");
            }
        }
    }

    #[test]
    fn a_round_trip_tells_a_peer_whose_clocks_have_stood_still_from_a_queue() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 0);
        heartbeat(&mut skew, stamp(at(500), 0), (5500, 5500), 0);
        assert_eq!(skew.ahead_millis(at(5500)), 5000);
    }

    #[test]
    fn a_step_of_either_clock_is_detected_behind_a_queue() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 0);
        skew.on_clock(NodeId(1), stamp(at(1000), 0), at(4000));
        assert!(skew.is_ours_off(Now { wall: at(4600).wall, ..at(4000) }), "the own clock");
        skew.on_clock(NodeId(1), stamp(at(3000), -600), at(6000));
        assert_eq!(skew.far_peers(at(6000)), [NodeId(1)]);
    }

    #[test]
    fn a_peer_that_restarts_with_a_wrong_clock_has_no_excuse() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(60_000), 0);
        skew.on_clock(NodeId(1), Stamp { clock: Instant(0), ..stamp(at(65_000), -900) }, at(65_000));
        assert_eq!(skew.ahead_millis(at(65_000)), 900);
    }

    #[test]
    fn a_drift_of_both_clocks_of_a_peer_is_detected() {
        let mut skew = ClockSkew::default();
        for seconds in 0..=1200 {
            skew.on_clock(NodeId(1), stamp(at(seconds * 1000 - seconds / 2), 0), at(seconds * 1000));
        }
        assert_eq!(skew.far_peers(at(1_200_000)), [NodeId(1)]);
    }

    #[test]
    fn a_peer_not_heard_from_for_long_is_not_asked() {
        let mut skew = ClockSkew::default();
        heard(&mut skew, 1, at(0), 900);
        assert!(skew.is_ours_off(at(9_000)));
        assert!(!skew.is_ours_off(at(11_000)));
    }
}
