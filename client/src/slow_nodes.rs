//! Finds the nodes that answer, but much more slowly than the others or with refusals as busy.
//!
//! ```text
//! used ──a slow window──► avoided ──the time ends──► used
//!                            ╰──the others have become as slow──► used, and not avoided before that time
//! ```
//!
//! Two coordinators compete for a register, so its requests must not change their node often:
//!
//! 1. A node is avoided for at least a second, and twice as long each time that it is still slow.
//! 2. The slow requests must be for many keys. A contended register would be slow at the next node too.
//! 3. The comparison is with the median of the other nodes. So nothing moves when most nodes are slow.

use core::time::Duration;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ahash::AHashMap;
use rondo_wire::ring::Token;
use tokio::time::Instant;

use crate::limits::{
    SLOW_AVOIDED_FIRST, SLOW_AVOIDED_MAX, SLOW_FACTOR, SLOW_KEYS_MIN, SLOW_LATENCY_MIN, SLOW_MEMORY, SLOW_WINDOW,
    SLOW_WINDOW_REQUESTS,
};
use crate::mutex::lock;
use crate::routing::Target;

/// Its flags spare a client without slow requests the lock. They change only while `state` is locked.
#[derive(Debug, Default)]
pub(crate) struct SlowNodes {
    is_recording: AtomicBool,
    may_avoid: AtomicBool,
    state: Mutex<Speeds>,
}

#[derive(Debug, Default)]
struct Speeds {
    nodes: AHashMap<Arc<str>, NodeSpeed>,
    /// When a request was last slow.
    slow_at: Option<Instant>,
}

#[derive(Debug)]
struct NodeSpeed {
    window: LatencyWindow,
    /// The average of the last complete window.
    latency: Option<Duration>,
    is_avoided: bool,
    avoided_for: Duration,
    avoided_until: Instant,
    /// The node is avoided until then, whatever its latency.
    spared_until: Instant,
}

#[derive(Debug)]
struct LatencyWindow {
    began_at: Instant,
    requests: u32,
    total: Duration,
    /// One bit for each of 64 classes of keys.
    slow_keys: u64,
}

impl SlowNodes {
    /// Records how long an attempt for one key has taken that began at the node at `address`.
    pub(crate) fn record(&self, address: &Arc<str>, token: Token, latency: Duration, now: Instant) {
        let is_slow = SLOW_LATENCY_MIN <= latency;
        if !is_slow && !self.is_recording.load(Ordering::Relaxed) {
            return;
        }
        let mut state = lock(&self.state);
        if is_slow {
            state.slow_at = Some(now);
        }
        let is_recording = state.slow_at.is_some_and(|at| now < at + SLOW_MEMORY);
        self.is_recording.store(is_recording, Ordering::Relaxed);
        if !is_recording {
            state.nodes.clear();
            self.may_avoid.store(false, Ordering::Relaxed);
        } else if state.record(address, u64::from(is_slow) << (token.0 % 64), latency, now) {
            self.may_avoid.store(state.nodes.values().any(|node| node.avoids(now)), Ordering::Relaxed);
        }
    }

    /// Avoids a node until `until`, whatever its latency. Returns true if an earlier call still applies.
    pub(crate) fn avoid_until(&self, address: &Arc<str>, until: Instant, now: Instant) -> bool {
        let mut state = lock(&self.state);
        state.slow_at = Some(now);
        self.is_recording.store(true, Ordering::Relaxed);
        self.may_avoid.store(true, Ordering::Relaxed);
        let node = state.nodes.entry(Arc::clone(address)).or_insert_with(|| NodeSpeed::new(now));
        node.window = LatencyWindow::new(until);
        now < core::mem::replace(&mut node.spared_until, until)
    }

    /// Moves the avoided nodes to the end of `targets`. Returns how many of the first `equals` are not among them.
    pub(crate) fn put_last(&self, targets: &mut [Target], equals: usize, now: Instant) -> usize {
        if !self.may_avoid.load(Ordering::Relaxed) {
            return equals;
        }
        let state = lock(&self.state);
        let is_avoided = |target: &Target| state.nodes.get(&target.address).is_some_and(|node| node.avoids(now));
        let equals = targets.iter().take(equals).filter(|target| !is_avoided(target)).count();
        targets.sort_by_key(is_avoided);
        equals
    }
}

impl Speeds {
    /// Returns true if a window has ended.
    fn record(&mut self, address: &Arc<str>, slow_key: u64, latency: Duration, now: Instant) -> bool {
        let node = self.nodes.entry(Arc::clone(address)).or_insert_with(|| NodeSpeed::new(now));
        if node.avoids(now) {
            return false;
        }
        node.window.requests += 1;
        node.window.total += latency;
        node.window.slow_keys |= slow_key;
        if node.window.requests < SLOW_WINDOW_REQUESTS || now < node.window.began_at + SLOW_WINDOW {
            return false;
        }
        let window = core::mem::replace(&mut node.window, LatencyWindow::new(now));
        let average = window.total / window.requests;
        node.latency = Some(average);
        self.nodes.retain(|_, node| now < node.window.began_at + SLOW_MEMORY);
        let is_slow = SLOW_LATENCY_MIN <= average && SLOW_KEYS_MIN <= window.slow_keys.count_ones();
        self.compare(is_slow.then_some(address), now);
        true
    }

    /// Begins to avoid `suspect` if it is much slower than the others, and ends that for nodes that are not.
    fn compare(&mut self, suspect: Option<&Arc<str>>, now: Instant) {
        let mut latencies: Vec<Duration> = self.nodes.values().filter_map(|node| node.latency).collect();
        latencies.sort_unstable();
        // For a node above it, this is the median of the others, or the higher of two.
        let median = latencies[(latencies.len() - 1) / 2];
        for (address, node) in &mut self.nodes {
            let latency = node.latency.unwrap_or_default();
            if latency < median * SLOW_FACTOR / 2 {
                node.is_avoided = false;
            } else if suspect == Some(address) && median * SLOW_FACTOR <= latency && node.avoided_until <= now {
                node.avoid(now);
            }
        }
    }
}

impl NodeSpeed {
    fn new(now: Instant) -> NodeSpeed {
        let window = LatencyWindow::new(now);
        NodeSpeed {
            window,
            latency: None,
            is_avoided: false,
            avoided_for: Duration::ZERO,
            avoided_until: now,
            spared_until: now,
        }
    }

    fn avoid(&mut self, now: Instant) {
        let is_still_slow = now < self.avoided_until + self.avoided_for;
        self.avoided_for = if is_still_slow { SLOW_AVOIDED_MAX.min(2 * self.avoided_for) } else { SLOW_AVOIDED_FIRST };
        self.avoided_until = now + self.avoided_for;
        self.is_avoided = true;
        self.window = LatencyWindow::new(self.avoided_until);
    }

    fn avoids(&self, now: Instant) -> bool {
        self.is_avoided && now < self.avoided_until || now < self.spared_until
    }
}

impl LatencyWindow {
    fn new(began_at: Instant) -> LatencyWindow {
        LatencyWindow { began_at, requests: 0, total: Duration::ZERO, slow_keys: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a minute with one request a millisecond, for `keys` keys in turn, at the nodes a, b and c. `latency` gets
    /// the millisecond, the node, and whether a is avoided. Returns the times for which a was avoided, in seconds.
    fn avoidances(keys: u64, latency: impl Fn(u64, &str, bool) -> u64) -> Vec<u64> {
        let (slow, start) = (SlowNodes::default(), Instant::now());
        let nodes = ["a", "b", "c"].map(|name| Target { address: name.into(), shard: None });
        let (mut times, mut since) = (Vec::new(), None);
        for millis in 0..60_000 {
            let (now, key, mut targets) = (start + Duration::from_millis(millis), millis % keys, nodes.clone());
            let is_avoided = slow.put_last(&mut targets, 1, now) == 0;
            if is_avoided {
                since.get_or_insert(millis - 1);
            } else {
                times.extend(since.take().map(|since| (millis - since) / 1000));
            }
            let first = &targets[key as usize % if is_avoided { 2 } else { 3 }].address;
            slow.record(first, Token(key.into()), Duration::from_millis(latency(millis, first, is_avoided)), now);
        }
        times
    }

    #[test]
    fn a_slow_node_is_avoided_for_growing_times_until_it_has_recovered() {
        let latency = |millis, node: &str, _| if node == "a" && millis < 40_000 { 100 } else { 2 };
        assert_eq!(avoidances(999, latency), [1, 2, 4, 8, 16, 16]);
    }

    #[test]
    fn a_contended_key_stays_with_its_node() {
        assert_eq!(avoidances(9, |_, node, _| if node == "a" { 100 } else { 2 }), []);
    }

    #[test]
    fn no_node_is_avoided_while_most_are_slow() {
        assert_eq!(avoidances(999, |_, node, _| if node == "c" { 2 } else { 100 }), []);
    }

    #[test]
    fn a_node_is_used_again_if_the_others_cannot_take_its_load() {
        let times = avoidances(999, |_, node, is_avoided| if node == "a" || is_avoided { 100 } else { 2 });
        assert!(times.len() < 10 && times.iter().all(|seconds| *seconds == 0), "{times:?}");
    }
}
