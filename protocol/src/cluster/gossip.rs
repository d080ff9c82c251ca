//! Gossip: each member learns the state of all others, without a central node.
//!
//! ```text
//! each round:  versions ──► a random member ──► newer states, and requests for others ──► requested states
//! urgent:      states ──► five random members, which do the same if the states were new to them
//! ```
//! In each round, a member sends the version numbers of the reports that it knows to a random member, and the two
//! exchange the reports that either lacks. Urgent reports are pushed to five random members without waiting for a
//! round.
//!
//! Each member reports only its own state, and numbers its reports. Others pass on the latest one. Gossip decides
//! nothing: suspected nodes are only asked later than others, and no quorum depends on it.
//!
//! This module is pure: time, a random seed and the state of this node are arguments, and the caller sends the
//! messages.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::limits::{
    GOSSIP_NEWS_MAX, GOSSIP_ROUND_MIN, GOSSIP_ROUND_PER_NODE, GOSSIP_SAY_AGAIN_PER_NODE, GOSSIP_SILENT_MAX,
    GOSSIP_URGENT_INTERVAL, GOSSIP_URGENT_NEWS_MAX, GOSSIP_URGENT_TARGETS,
};
use crate::node::NodeId;
use crate::now::Instant;
use crate::view::ClusterView;
use crate::wire::gossip::{GossipMessage, GossipVersion, MemberIndex, News, NodeState};

mod suspects;
#[cfg(test)]
mod tests;

pub use suspects::{MemberView, Standing};

/// Gossip messages to send, each with the node that is to receive it.
pub type Letters = Vec<(NodeId, GossipMessage)>;

/// The gossip state of this node: the latest known status report of every member, including its own.
#[derive(Debug)]
pub struct Gossip {
    epoch: u64,
    /// All members, in the order of the ring's node list.
    members: Vec<Member>,
    places: BTreeMap<NodeId, usize>,
    me: usize,
    /// The indices of all other members. The list is reshuffled whenever gossip targets are picked at random.
    others: Vec<usize>,
    random: u64,
    next_round: Instant,
    /// Indices of the members whose reports are urgent. These reports are sent once `next_urgent` is reached, without
    /// waiting for the next gossip round.
    urgent: BTreeSet<usize>,
    next_urgent: Instant,
}

#[derive(Clone, Debug)]
struct Member {
    node: NodeId,
    version: GossipVersion,
    heard: Option<Heard>,
}

/// The latest status report that gossip has delivered for a member.
#[derive(Clone, Debug)]
struct Heard {
    /// When the member created this status report, by this node's clock.
    said: Instant,
    state: NodeState,
}

impl Gossip {
    /// Creates a gossip state without any status reports. `seed` seeds the random choice of peers, and should differ
    /// from node to node. `first` is the version number of this node's first report. It should exceed all versions used
    /// before a restart, so that peers accept the report as new.
    pub fn new(view: &ClusterView, seed: u64, first: GossipVersion, now: Instant) -> Gossip {
        let mut gossip = Gossip {
            epoch: 0,
            members: Vec::new(),
            places: BTreeMap::new(),
            me: 0,
            others: Vec::new(),
            random: seed,
            next_round: now,
            urgent: BTreeSet::new(),
            next_urgent: now,
        };
        gossip.adopt(view);
        gossip.members[gossip.me].version = first;
        let pause = gossip.round().as_nanos() as u64;
        gossip.next_round = now + Duration::from_nanos(gossip.draw() % pause);
        gossip
    }

    pub fn adopt(&mut self, view: &ClusterView) {
        let mut known: BTreeMap<_, _> = self.members.drain(..).map(|member| (member.node, member)).collect();
        let stranger = |node| Member { node, version: GossipVersion::NONE, heard: None };
        let ids = view.ring.nodes().iter().map(|node| node.id);
        self.members = ids.map(|node| known.remove(&node).unwrap_or_else(|| stranger(node))).collect();
        self.places = self.members.iter().enumerate().map(|(place, member)| (member.node, place)).collect();
        self.me = self.places[&view.me];
        self.others = (0..self.members.len()).filter(|place| *place != self.me).collect();
        self.urgent.clear();
        self.epoch = view.epoch;
    }

    /// Updates this node's own status report to `state`, and appends the gossip messages that are due to `letters`.
    /// Call it a few times a second.
    pub fn look(&mut self, state: NodeState, now: Instant, letters: &mut Letters) {
        self.say(state, now);
        if self.next_urgent <= now && !self.urgent.is_empty() {
            self.next_urgent = now + GOSSIP_URGENT_INTERVAL;
            self.spread_urgent(now, letters);
        }
        if self.next_round <= now {
            self.next_round = now + self.round();
            let versions: Vec<_> = self.members.iter().map(|member| member.version).collect();
            let to = self.draw_others(1).first().copied();
            letters.extend(to.map(|to| (to, GossipMessage { versions, ..GossipMessage::default() })));
        }
    }

    /// Handles a gossip message that the member `from` has sent in `epoch`.
    pub fn on_message(
        &mut self,
        from: NodeId,
        epoch: u64,
        message: GossipMessage,
        now: Instant,
        letters: &mut Letters,
    ) {
        let GossipMessage { versions, news, wanted } = message;
        news.into_iter().take(GOSSIP_NEWS_MAX).for_each(|news| self.learn(news, now));
        let answer = if epoch == self.epoch {
            self.answer(&versions, &wanted, now)
        } else {
            // The sender has a different topology epoch, so its indices refer to a different member list. Reply with
            // only this node's own status report, which shows the sender that the epochs differ.
            let own = (!versions.is_empty()).then(|| self.news_of(self.me, now)).flatten();
            GossipMessage { news: own.into_iter().collect(), ..GossipMessage::default() }
        };
        if !answer.is_empty() {
            letters.push((from, answer));
        }
    }

    /// The latest state that this node has received for a member.
    pub fn said_by(&self, node: NodeId) -> Option<&NodeState> {
        let heard = self.members[*self.places.get(&node)?].heard.as_ref()?;
        Some(&heard.state)
    }

    /// The interval between two gossip rounds. It grows with the number of members, because the message size does too.
    pub fn round(&self) -> Duration {
        (GOSSIP_ROUND_PER_NODE * self.members.len() as u32).max(GOSSIP_ROUND_MIN)
    }

    /// The interval at which a member gossips its status again even though nothing urgent has changed.
    fn say_again_after(&self) -> Duration {
        (GOSSIP_SAY_AGAIN_PER_NODE * self.members.len() as u32).max(GOSSIP_ROUND_MIN)
    }

    fn say(&mut self, state: NodeState, now: Instant) {
        let is_urgent = self.is_urgent(self.me, &state, now);
        let is_old = |heard: &Heard| self.say_again_after() <= now - heard.said;
        if is_urgent || self.members[self.me].heard.as_ref().is_none_or(is_old) {
            let version = self.members[self.me].version.next();
            self.note(self.me, version, Heard { said: now, state }, is_urgent);
        }
    }

    /// Processes a member's status report, received directly or relayed by another member.
    fn learn(&mut self, news: News, now: Instant) {
        let News { node, version, age, mut state } = news;
        state.silent.truncate(GOSSIP_SILENT_MAX);
        let Some(&place) = self.places.get(&node) else { return }; // The node belongs to another epoch.
        let member = &mut self.members[place];
        if let Some(Heard { state: known, .. }) = &mut member.heard
            && known.life == state.life
        {
            // Members on an older protocol version strip unknown fields from the status reports that they relay. So
            // keep the fields that this node already has, and fill in missing ones if a complete copy arrives later.
            let known_addr = known.details.as_ref().and_then(|details| details.redis_addr.clone());
            match &mut state.details {
                Some(details) => {
                    // If the status report lacks the Redis address, keep the known one. It cannot change while the
                    // member's process runs.
                    details.redis_addr = details.redis_addr.take().or(known_addr);
                    if version == member.version {
                        known.details = Some(details.clone());
                    }
                }
                None => state.details.clone_from(&known.details),
            }
        }
        if !version.is_after(member.version) {
            return;
        }
        if place == self.me {
            // A status report about this node is newer than its own, so it predates a restart or is bogus. Raise this
            // node's version above it, so that the current state wins.
            self.members[place].version = version.next();
            self.urgent.insert(place);
            return;
        }
        let said = Instant(now.0.saturating_sub(age.as_nanos() as u64));
        let is_urgent = self.is_urgent(place, &state, now);
        self.note(place, version, Heard { said, state }, is_urgent);
    }

    fn note(&mut self, place: usize, version: GossipVersion, heard: Heard, is_urgent: bool) {
        let member = &mut self.members[place];
        (member.version, member.heard) = (version, Some(heard));
        if is_urgent {
            self.urgent.insert(place);
        }
    }

    /// True if the new `state` of the member at index `place` must be gossiped at once, instead of in the next regular
    /// round. A member's first status report is never urgent.
    fn is_urgent(&self, place: usize, state: &NodeState, now: Instant) -> bool {
        let Some(Heard { state: before, .. }) = &self.members[place].heard else { return false };
        // A new topology epoch is gossiped urgently only if no known status report mentions it yet.
        let mut heard = self.members.iter().filter_map(|member| member.heard.as_ref());
        let is_new_epoch = before.epoch < state.epoch && heard.all(|heard| heard.state.epoch < state.epoch);
        let is_news = (before.complete, before.settled) < (state.complete, state.settled);
        before.is_whole() != state.is_whole()
            || before.troubles() != state.troubles()
            || is_new_epoch
            || is_news
            || self.changes_suspicion(place, before, state, now)
    }

    fn spread_urgent(&mut self, now: Instant, letters: &mut Letters) {
        let mut places = Vec::new();
        while places.len() < GOSSIP_URGENT_NEWS_MAX
            && let Some(place) = self.urgent.pop_first()
        {
            places.push(place);
        }
        let news: Vec<_> = places.into_iter().filter_map(|place| self.news_of(place, now)).collect();
        for to in self.draw_others(GOSSIP_URGENT_TARGETS) {
            letters.push((to, GossipMessage { news: news.clone(), ..GossipMessage::default() }));
        }
    }

    /// Builds the reply to a gossip message: the reports that the sender lacks or wants, and requests for the reports
    /// that this node lacks.
    fn answer(&mut self, versions: &[GossipVersion], wanted: &[MemberIndex], now: Instant) -> GossipMessage {
        let mut answer = GossipMessage::default();
        let asked_for = wanted.iter().filter_map(|place| self.news_of(place.0.into(), now));
        answer.news.extend(asked_for.take(GOSSIP_NEWS_MAX));
        // Start at a random member, so that a reply that reaches its size limit does not always omit the same members.
        let begin = self.draw() as usize % self.members.len();
        for place in (begin..self.members.len()).chain(0..begin) {
            let (Some(theirs), ours) = (versions.get(place), self.members[place].version) else { continue };
            if theirs.is_after(ours) && answer.wanted.len() < GOSSIP_NEWS_MAX {
                answer.wanted.push(MemberIndex(place as u16));
            } else if ours.is_after(*theirs) && answer.news.len() < GOSSIP_NEWS_MAX {
                answer.news.extend(self.news_of(place, now));
            }
        }
        answer
    }

    fn news_of(&self, place: usize, now: Instant) -> Option<News> {
        let Member { node, version, heard } = self.members.get(place)?;
        let Heard { said, state } = heard.as_ref()?;
        Some(News { node: *node, version: *version, age: now - *said, state: state.clone() })
    }

    /// Up to `count` random other members.
    fn draw_others(&mut self, count: usize) -> Vec<NodeId> {
        let count = count.min(self.others.len());
        for drawn in 0..count {
            let place = drawn + self.draw() as usize % (self.others.len() - drawn);
            self.others.swap(drawn, place);
        }
        self.others[..count].iter().map(|place| self.members[*place].node).collect()
    }

    /// Returns the next pseudo-random number, by SplitMix64 (Steele, Lea and Flood 2014), which is good enough to
    /// choose members.
    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
