//! The speed of the links from which this shard pulls, as their answers show it.
//!
//! The size of the requested answers follows the link, as the window of TCP does, so that they do not delay the requests of
//! clients. A single object may still be large. While it arrives, the link is up but brings no heartbeat, and that is no
//! silence. A source that has needed long for an answer is allowed a longer silence.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::limits::{
    ANSWER_BYTES_MIN, ANSWER_TIME_WANTED, LINK_ALIVE_INTERVAL, LINK_LOOK_INTERVAL_MAX, OBJECTS_ANSWER_BYTES,
    PULL_ANSWER_MIN, SLOW_LINK_REMEMBERED_FOR, SLOW_LINK_SILENCE_MAX,
};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::ticket::Ticket;

const ANSWER_BYTES_MAX: u32 = OBJECTS_ANSWER_BYTES as u32;

#[derive(Debug, Default)]
pub(super) struct Sources {
    slow: BTreeMap<PeerShard, SlowSource>,
    /// When the last heartbeat of each peer has arrived.
    heartbeats: BTreeMap<PeerShard, Instant>,
}

#[derive(Debug)]
struct SlowSource {
    answer_bytes: u32,
    /// The allowed silence, and the time until which it holds.
    silence: (Duration, Instant),
    /// The last request that a pull has given up, and since when its source had been silent.
    given_up: Option<(Ticket, Instant)>,
}

impl Sources {
    /// The size to request for the next answer of `source`.
    pub(super) fn answer_bytes(&self, source: PeerShard) -> u32 {
        self.slow.get(&source).map_or(ANSWER_BYTES_MAX, |slow| slow.answer_bytes)
    }

    /// The silence that the late answers of `source` justify.
    pub(super) fn silence_allowed(&self, source: PeerShard, now: Instant) -> Duration {
        self.slow.get(&source).map(|slow| slow.silence).filter(|(_, until)| now < *until).unwrap_or_default().0
    }

    pub(super) fn on_heartbeat(&mut self, source: PeerShard, now: Instant) {
        self.heartbeats.insert(source, now);
    }

    /// True if the heartbeats of `source` are late. On a link that is up, a large message is then holding them up.
    pub(super) fn is_link_busy(&self, source: PeerShard, now: Instant) -> bool {
        self.heartbeats.get(&source).is_some_and(|last| *last + LINK_ALIVE_INTERVAL + LINK_LOOK_INTERVAL_MAX < now)
    }

    /// Records an answer with `bytes` bytes that has arrived the time `took` after its request, and has ended a `silence`.
    pub(super) fn on_answer(&mut self, source: PeerShard, bytes: usize, took: Duration, silence: Duration) {
        let requested = self.answer_bytes(source);
        // A slow store ends its answers early, but reports on them meanwhile. If not even that has arrived, the link is slow.
        let has_blocked_link = PULL_ANSWER_MIN < silence && (ANSWER_BYTES_MIN as usize) < bytes;
        let is_large = requested as usize / 2 <= bytes || has_blocked_link;
        if !is_large || requested == ANSWER_BYTES_MAX && took <= ANSWER_TIME_WANTED {
            return;
        }
        let fitting = bytes as u128 * ANSWER_TIME_WANTED.as_micros() / took.as_micros().max(1);
        let most = ANSWER_BYTES_MAX.min(2 * requested);
        self.of(source).answer_bytes = u32::try_from(fitting).unwrap_or(most).clamp(ANSWER_BYTES_MIN, most);
    }

    /// Records that an answer has ended a silence of `source`.
    pub(super) fn on_silence_ended(&mut self, source: PeerShard, silence: Duration, now: Instant) {
        let allowed = (2 * silence).min(SLOW_LINK_SILENCE_MAX);
        if PULL_ANSWER_MIN.max(self.silence_allowed(source, now)) < allowed {
            self.of(source).silence = (allowed, now + SLOW_LINK_REMEMBERED_FOR);
        }
    }

    pub(super) fn on_given_up(&mut self, source: PeerShard, request: Ticket, silent_since: Instant) {
        // The first of several that are given up together is the one whose answer is sure to come.
        let given_up = &mut self.of(source).given_up;
        if given_up.is_none_or(|(_, since)| since + PULL_ANSWER_MIN <= silent_since) {
            *given_up = Some((request, silent_since));
        }
    }

    /// Records an answer that no pull waits for.
    pub(super) fn on_unawaited(&mut self, source: PeerShard, request: Ticket, now: Instant) {
        let given_up =
            self.slow.get_mut(&source).and_then(|slow| slow.given_up.take_if(|(known, _)| *known == request));
        if let Some((_, silent_since)) = given_up {
            self.on_silence_ended(source, now - silent_since, now);
        }
    }

    pub(super) fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.slow.retain(|source, _| is_member(source.node));
        self.heartbeats.retain(|source, _| is_member(source.node));
    }

    fn of(&mut self, source: PeerShard) -> &mut SlowSource {
        let new = SlowSource { answer_bytes: ANSWER_BYTES_MAX, silence: Default::default(), given_up: None };
        self.slow.entry(source).or_insert(new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::ShardIndex;

    #[test]
    fn a_late_partial_answer_shrinks_the_next_only_if_the_link_was_silent() {
        let (source, took) = (PeerShard { node: NodeId(1), shard: ShardIndex(0) }, Duration::from_secs(4));
        let next_after = |bytes, silence| {
            let mut sources = Sources::default();
            sources.on_answer(source, bytes, took, silence);
            sources.answer_bytes(source)
        };
        assert_eq!(next_after(64_000, took), ANSWER_BYTES_MIN);
        assert_eq!(next_after(64_000, Duration::from_millis(400)), ANSWER_BYTES_MAX);
        assert_eq!(next_after(100, took), ANSWER_BYTES_MAX);
    }
}
