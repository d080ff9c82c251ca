//! Decides from gossip which shards are suspected to be down. A shard is suspected if two members report that it does
//! not answer them. If only one member is alive, its report is enough.
//!
//! One report is normally not enough, because a member that gets no answer may itself be the faulty one. Each member
//! counts the reports on its own.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::{Gossip, Heard, Member};
use crate::limits::GOSSIP_ACCUSERS_MIN;
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::Instant;
use crate::trouble::{Trouble, Troubles};
use crate::wire::gossip::NodeState;

/// The liveness of a member, according to gossip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// No status report from the member has arrived yet.
    Unheard,
    /// The member sends reports, and none of its shards is suspected.
    Alive,
    /// Some of the member's shards are suspected to be down.
    Partly,
    /// All shards of the member are suspected to be down, or the member has sent no status report for a long time.
    Suspected,
}

impl Standing {
    pub const ALL: [Standing; 4] = [Standing::Unheard, Standing::Alive, Standing::Partly, Standing::Suspected];

    /// The name of this state in human-readable and machine-readable output.
    pub fn name(self) -> &'static str {
        match self {
            Standing::Unheard => "unheard",
            Standing::Alive => "alive",
            Standing::Partly => "partly",
            Standing::Suspected => "suspected",
        }
    }
}

/// The gossip state of one member, as seen by this node.
#[derive(Clone, Debug)]
pub struct MemberView {
    pub node: NodeId,
    pub standing: Standing,
    /// The member's shards that are suspected to be down.
    pub suspected: Vec<ShardIndex>,
    /// The age and the content of the member's latest report.
    pub said: Option<(Duration, NodeState)>,
}

impl MemberView {
    /// The health problems that the member listed in its latest status report, plus [`Trouble::Behind`] if the member
    /// lacks data.
    pub fn troubles(&self) -> Troubles {
        let Some((_, state)) = &self.said else { return Troubles::default() };
        state.troubles().and((!state.is_whole()).then_some(Trouble::Behind).into_iter().collect())
    }
}

/// For each shard, the number of members that report it as unreachable.
type Accusers = BTreeMap<PeerShard, usize>;

impl Gossip {
    /// All members in the ring's order, this node included.
    pub fn members(&self, now: Instant) -> impl Iterator<Item = MemberView> {
        let suspects = self.suspects(now);
        self.members.iter().map(move |member| {
            let shards = PeerShard { node: member.node, shard: ShardIndex(0) }..;
            let suspected = suspects.range(shards).take_while(|suspect| suspect.node == member.node);
            let suspected: Vec<_> = suspected.map(|suspect| suspect.shard).collect();
            MemberView {
                node: member.node,
                standing: self.standing(member, suspected.len(), now),
                suspected,
                said: member.heard.as_ref().map(|heard| (now - heard.said, heard.state.clone())),
            }
        })
    }

    pub fn suspects(&self, now: Instant) -> BTreeSet<PeerShard> {
        let mut accusers = Accusers::new();
        let speaking = || self.members.iter().filter_map(|member| Some((member.node, self.speaking(member, now)?)));
        for shard in speaking().flat_map(|(_, state)| &state.silent) {
            *accusers.entry(*shard).or_default() += 1;
        }
        let is_named = |node, shard| accusers.contains_key(&PeerShard { node, shard: ShardIndex(shard) });
        let lives = |(node, state): &(NodeId, &NodeState)| !(0..state.shards.get()).all(|shard| is_named(*node, shard));
        let needed = speaking().filter(lives).count().min(GOSSIP_ACCUSERS_MIN);
        accusers.into_iter().filter(|(_, count)| needed <= *count).map(|(shard, _)| shard).collect()
    }

    /// True if a member's list of unreachable shards has changed in a way that must be gossiped immediately.
    ///
    /// Adding a shard is urgent if too few other members report it for it to be suspected. Removing a shard is always
    /// urgent, because the shard stays suspected until nearly all members have withdrawn their reports.
    pub(super) fn changes_suspicion(&self, place: usize, before: &NodeState, state: &NodeState, now: Instant) -> bool {
        let is_back = before.silent.iter().any(|shard| !state.silent.contains(shard));
        let mut added = state.silent.iter().filter(|shard| !before.silent.contains(shard));
        is_back || added.any(|shard| !self.is_named_by_others(shard, place, now))
    }

    fn is_named_by_others(&self, shard: &PeerShard, place: usize, now: Instant) -> bool {
        let others = self.members.iter().enumerate().filter(|(other, _)| *other != place);
        let names = |(_, member)| self.speaking(member, now).is_some_and(|state| state.silent.contains(shard));
        others.filter(|other| names(*other)).take(GOSSIP_ACCUSERS_MIN).count() == GOSSIP_ACCUSERS_MIN
    }

    fn standing(&self, member: &Member, suspected: usize, now: Instant) -> Standing {
        match (&member.heard, self.speaking(member, now)) {
            (None, _) => Standing::Unheard,
            (Some(_), None) => Standing::Suspected,
            (Some(_), Some(state)) if usize::from(state.shards.get()) <= suspected => Standing::Suspected,
            (Some(_), Some(_)) if 0 < suspected => Standing::Partly,
            (Some(_), Some(_)) => Standing::Alive,
        }
    }

    /// Returns the state that `member` last reported through gossip, or `None` if there is no report that is recent
    /// enough to rely on.
    fn speaking<'a>(&self, member: &'a Member, now: Instant) -> Option<&'a NodeState> {
        // A status report stays valid until the member is due to repeat it, plus twenty gossip rounds. That is enough
        // for nearly every repeat to arrive.
        let silence_max = self.say_again_after() + self.round() * 20;
        let Heard { said, state } = member.heard.as_ref()?;
        (now - *said <= silence_max).then_some(state)
    }
}
