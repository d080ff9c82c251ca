//! Leaderless agreement on the topology of the next epoch.
//!
//! The keepers (voting members) of an epoch vote on the topology of the next one. Each epoch is one instance of Paxos
//! (Lamport, "Paxos Made Simple", 2001). A node that wants a change proposes a whole topology. If another topology was
//! already accepted, the node completes that one first, and then proposes its change on top of it.
//!
//! ```text
//! change ──► preparing ──a majority of keepers has promised──► accepting ──a majority has accepted──► decided
//!              ▲  ╰──a later ballot exists──► pause ──╮                                                  │
//!              ╰──────────────────────────────────────┴────────── another topology was decided ──────────╯
//! ```
//! A node stores a decided topology durably before it acts on it, and a keeper stores its promise before it answers. A
//! keeper that has lost its disk does not vote until a topology records its new disk. Other members ask for the
//! topology when they see a later epoch than their own.
//!
//! `messages` defines the messages, and `recovery` defines how an epoch is decided when most keepers are permanently
//! lost. This module is pure: time and randomness are arguments, and the caller sends the messages, writes the state
//! and adopts the topologies.

mod messages;
mod recovery;

pub use messages::{AgreementMessage, DurableState, TopologyBallot, TopologyVote};

use recovery::BaseRank;

use super::change::is_decided_by_members;
use super::readmission::readmission_epoch;
use super::{ChangeError, Member, Topology, TopologyChange, Voters};
use crate::limits::{
    AGREE_AGAIN_AFTER, AGREE_ANSWERS_MAX, AGREE_PAUSE_MAX, AGREE_WITHIN, EPOCH_MAX, TOPOLOGY_ASK_AGAIN_AFTER,
    TOPOLOGY_TOLD_MAX,
};
use crate::node::NodeId;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

/// The `id` to use for a topology change when no caller waits for its outcome.
pub const NOBODY: u64 = 0;

/// An action that the topology agreement asks its caller to perform.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AgreementAction {
    Send(NodeId, AgreementMessage),
    /// Persist this state in place of the previous one, then call [`Agreement::kept`]. At most one such write is in
    /// progress at a time.
    Keep(Box<DurableState>),
    /// Use this topology from now on.
    Adopt(Topology),
    /// Report the outcome of the change with this `id`: the epoch in which it took effect, or why it failed or is
    /// undecided.
    Tell(u64, Result<u64, Undecided>),
}

/// Why a topology change failed, or why its outcome is unknown.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Undecided {
    /// The change cannot be applied to the current topology.
    #[error(transparent)]
    Invalid(#[from] ChangeError),
    /// Too few voters answered in time. The outcome is unknown: the change may still take effect.
    #[error(
        "too few of the voting nodes ({voters}) answered in time; the change may still be made: check `rondo cluster \
         status`"
    )]
    NoMajority { voters: String },
}

/// One node's Paxos state machine for agreeing on topology changes.
#[derive(Clone, Debug)]
pub struct Agreement {
    me: NodeId,
    life: u64,
    random: u64,
    durable_state: DurableState,
    /// The number of modifications made to `durable_state`, used as its version. `writing` is the version being written
    /// to disk, and `written` is the last durable version.
    changes: u64,
    writing: Option<u64>,
    written: u64,
    /// Actions that are deferred until the agreement state is on disk. Each is paired with a version of that state, and
    /// runs once the durable version (`written`) has reached it.
    waiting: VecDeque<(u64, AgreementAction)>,
    pending: VecDeque<PendingChange>,
    proposal: Option<Proposal>,
    /// The latest ballot that this node has seen.
    latest: TopologyBallot,
    /// The earliest time at which this node may again ask a peer for a later topology.
    asked_until: Instant,
    /// True if this node listens at the address that the topology records for it.
    is_in_place: bool,
    /// True if this node may have forgotten a vote, because its data directory was rolled back.
    is_rolled_back: bool,
}

/// A topology change that was requested at this node and is not decided yet.
#[derive(Clone, Debug)]
struct PendingChange {
    id: u64,
    change: TopologyChange,
    until: Instant,
}

/// This node's Paxos proposal for the topology of the next epoch.
#[derive(Clone, Debug)]
struct Proposal {
    ballot: TopologyBallot,
    by: Voters,
    /// The latest topology that is known to be decided. If all members vote on this proposal, this topology defines who
    /// they are. Nodes that join later cannot vote, because they may not know yet that they are members.
    known: Topology,
    /// The topology from which this proposal is derived, by applying the oldest pending change request.
    base: Topology,
    base_rank: BaseRank,
    /// The topology that results from applying the first pending change to `base`.
    wanted: Topology,
    /// The topology being proposed: `wanted`, or a topology that a voter has accepted in an earlier ballot.
    topology: Topology,
    /// The earlier Paxos ballot under which a voter accepted `topology`. The default ballot means that no voter did.
    taken: TopologyBallot,
    is_accepting: bool,
    heard: BTreeSet<NodeId>,
    /// The time at which the request to the voters is retried.
    again_at: Instant,
}

impl Agreement {
    /// Restores the agreement from `durable_state`. `life` must differ between starts of the process.
    pub fn new(me: NodeId, life: u64, durable_state: DurableState) -> Agreement {
        Agreement {
            me,
            life,
            random: life ^ u64::from(me.0),
            latest: durable_state.vote.promised,
            durable_state,
            changes: 0,
            writing: None,
            written: 0,
            waiting: VecDeque::new(),
            pending: VecDeque::new(),
            proposal: None,
            asked_until: Instant(0),
            is_in_place: true,
            is_rolled_back: false,
        }
    }

    pub fn set_in_place(&mut self, is_in_place: bool) {
        self.is_in_place = is_in_place;
    }

    pub fn set_rolled_back(&mut self, is_rolled_back: bool) {
        self.is_rolled_back = is_rolled_back;
    }

    /// The ID of this node's data directory.
    pub fn disk(&self) -> u64 {
        self.durable_state.disk
    }

    /// The latest topology that is known to be decided. The node may not have adopted it yet.
    pub fn topology(&self) -> &Topology {
        &self.durable_state.topology
    }

    /// True if this node's copy of the topology lacks the users and certificate authorities, because the node was
    /// removed from the cluster. The node must neither forward that topology nor propose changes to it. Otherwise the
    /// members would lose their users and authorities too.
    pub fn lacks_secrets(&self) -> bool {
        self.topology().has_keys() && self.topology().member(self.me).is_none()
    }

    /// Requests a change. Its outcome is reported under `id`.
    pub fn request(&mut self, id: u64, change: TopologyChange, now: Instant, actions: &mut Vec<AgreementAction>) {
        // Queue changes decided by all members ahead of those decided by the regular voters (keepers). The regular
        // voters may be lost, and would then block the queue.
        let waits_for_keepers = |pending: &PendingChange| pending.change.by() == Voters::Keepers;
        let place = match change.by() {
            Voters::Keepers => self.pending.len(),
            Voters::Members | Voters::WhoeverIsLeft => {
                self.pending.iter().position(waits_for_keepers).unwrap_or(self.pending.len())
            }
        };
        if place == 0 {
            self.proposal = None;
        }
        self.pending.insert(place, PendingChange { id, change, until: now + AGREE_WITHIN });
        if self.proposal.is_none() {
            self.propose(now, actions);
        }
    }

    /// True if a topology change that was requested at this node is still undecided.
    pub fn is_busy(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Handles the topology `epoch` seen in a message from the node `from`. When that epoch is later than this node's,
    /// requests the newer topology from the sender.
    pub fn notice(&mut self, from: NodeId, epoch: u64, now: Instant, actions: &mut Vec<AgreementAction>) {
        let known = self.durable_state.topology.epoch;
        if known < epoch && self.asked_until <= now {
            self.asked_until = now + TOPOLOGY_ASK_AGAIN_AFTER;
            actions.push(AgreementAction::Send(from, AgreementMessage::Wanted { epoch: known }));
        }
    }

    /// Handles timeouts and retries. Call it a few times a second.
    pub fn look(&mut self, now: Instant, actions: &mut Vec<AgreementAction>) {
        let is_first_over = self.pending.front().is_some_and(|pending| pending.until <= now);
        if self.pending.iter().any(|pending| pending.until <= now) {
            self.give_up_changes(|pending| pending.until <= now, actions);
        }
        if is_first_over {
            self.proposal = None;
        }
        if self.proposal.as_ref().is_none_or(|proposal| proposal.again_at <= now) {
            self.propose(now, actions);
        }
        self.keep(actions);
    }

    /// Handles the completion of an [`AgreementAction::Keep`] write.
    pub fn kept(&mut self, is_durable: bool, actions: &mut Vec<AgreementAction>) {
        let Some(written) = self.writing.take() else { return };
        if !is_durable {
            return; // `look` writes it again.
        }
        self.written = written;
        while self.waiting.front().is_some_and(|(needed, _)| *needed <= self.written)
            && let Some((_, action)) = self.waiting.pop_front()
        {
            actions.push(action);
        }
        self.keep(actions);
    }

    /// Handles an agreement message from a member, which may be this node itself.
    pub fn on_message(
        &mut self,
        from: NodeId,
        word: AgreementMessage,
        now: Instant,
        actions: &mut Vec<AgreementAction>,
    ) {
        let brought = match &word {
            AgreementMessage::Decided { topology } | AgreementMessage::Accept { topology, .. } => topology.epoch,
            AgreementMessage::Promise { accepted: Some((_, topology)), .. } => topology.epoch,
            _ => 0,
        };
        if EPOCH_MAX < brought {
            return;
        }
        let known = self.durable_state.topology.epoch;
        let is_proposed = |epoch| self.proposal.as_ref().is_some_and(|proposal| proposal.topology.epoch == epoch);
        match word {
            AgreementMessage::Wanted { epoch } if epoch < known => actions.extend(self.send_topology(from)),
            AgreementMessage::Wanted { .. } => {}
            AgreementMessage::Decided { topology } => self.learn(topology, now, actions),
            AgreementMessage::Prepare { epoch, ballot } => {
                if self.may_vote(from, epoch, ballot, now, actions) {
                    let mut accepted = self.durable_state.vote.accepted.clone();
                    if is_decided_by_members(epoch, known) {
                        self.durable_state.vote.recovery = epoch;
                        accepted =
                            accepted.or_else(|| Some((TopologyBallot::default(), self.durable_state.topology.clone())));
                    }
                    self.durable_state.vote.promised = ballot;
                    self.say_when_kept(
                        AgreementAction::Send(from, AgreementMessage::Promise { epoch, ballot, accepted }),
                        actions,
                    );
                }
            }
            AgreementMessage::Accept { ballot, topology } => {
                let epoch = topology.epoch;
                if self.may_vote(from, epoch, ballot, now, actions) {
                    probe::reach(Probe::TopologyAccepted);
                    let recovery = if is_decided_by_members(epoch, known) { epoch } else { 0 };
                    self.durable_state.vote =
                        TopologyVote { recovery, promised: ballot, accepted: Some((ballot, topology)) };
                    self.say_when_kept(
                        AgreementAction::Send(from, AgreementMessage::Accepted { epoch, ballot }),
                        actions,
                    );
                }
            }
            AgreementMessage::Promise { epoch, ballot, accepted } if is_proposed(epoch) => {
                self.promised(from, ballot, accepted, now, actions);
            }
            AgreementMessage::Accepted { epoch, ballot } if is_proposed(epoch) => {
                self.accepted(from, ballot, now, actions)
            }
            AgreementMessage::Refused { epoch, ballot, promised } if is_proposed(epoch) => {
                probe::reach(Probe::ProposalOverruled);
                self.latest = self.latest.max(promised);
                let pause = Duration::from_nanos(self.draw() % AGREE_PAUSE_MAX.as_nanos() as u64);
                if let Some(proposal) = self.proposal.as_mut().filter(|proposal| proposal.ballot == ballot) {
                    // Reset the ballot, so that the next attempt picks a higher one after the pause.
                    proposal.ballot = TopologyBallot::default();
                    proposal.again_at = now + pause;
                }
            }
            AgreementMessage::Promise { .. } | AgreementMessage::Accepted { .. } | AgreementMessage::Refused { .. } => {
            } // The epoch is decided.
        }
    }

    /// True if this node may vote on `ballot` for `epoch`. For some rejections, it also sends the reason to the
    /// proposer.
    fn may_vote(
        &mut self,
        from: NodeId,
        epoch: u64,
        ballot: TopologyBallot,
        now: Instant,
        actions: &mut Vec<AgreementAction>,
    ) -> bool {
        let known = self.durable_state.topology.epoch;
        let mut promised = self.durable_state.vote.promised;
        if is_planted(Planted::KeeperForgetsItsPromise) {
            promised = TopologyBallot::default();
        }
        self.latest = self.latest.max(ballot);
        if AGREE_ANSWERS_MAX <= self.waiting.len() {
            return false;
        }
        let (recovery, is_recovery) = (self.promised_recovery(), is_decided_by_members(epoch, known));
        if epoch <= known {
            actions.extend(self.send_topology(from));
        } else if known + 1 < epoch && !is_recovery {
            actions.push(AgreementAction::Send(from, AgreementMessage::Wanted { epoch: known }));
        } else if epoch < recovery {
            self.end_recovery(now, actions);
        } else if ballot < promised && (!is_recovery || epoch == recovery) {
            actions.push(AgreementAction::Send(from, AgreementMessage::Refused { epoch, ballot, promised }));
        } else {
            let Some(own) = self.durable_state.topology.member(self.me) else { return false };
            return match own.disk == self.durable_state.disk {
                true => is_recovery || self.keepers().contains(&self.me) && !self.is_rolled_back,
                false => epoch == readmission_epoch(known) && self.may_be_readmitted(own),
            };
        }
        false
    }

    /// Starts a Paxos proposal for the oldest pending topology change. If a proposal is already in progress, resends
    /// its request to the voters instead.
    fn propose(&mut self, now: Instant, actions: &mut Vec<AgreementAction>) {
        if self.lacks_secrets() {
            return self.give_up_changes(|_| true, actions);
        }
        let again_at = now + AGREE_AGAIN_AFTER;
        if let Some(proposal) = self.proposal.as_mut().filter(|proposal| proposal.ballot != TopologyBallot::default()) {
            proposal.again_at = again_at;
            return self.ask_keepers(actions);
        }
        let (wanted, by) = loop {
            let Some(pending) = self.pending.front() else { return };
            match self.durable_state.topology.amended(&pending.change) {
                Ok(wanted) => break (wanted, pending.change.by()),
                Err(senseless) => {
                    actions.push(AgreementAction::Tell(pending.id, Err(senseless.into())));
                    self.pending.pop_front();
                }
            }
        };
        let ballot = TopologyBallot { round: self.latest.round.saturating_add(1), node: self.me, life: self.life };
        self.latest = ballot;
        self.proposal = Some(Proposal {
            ballot,
            by,
            known: self.durable_state.topology.clone(),
            base: self.durable_state.topology.clone(),
            base_rank: BaseRank::of(&self.durable_state.topology, TopologyBallot::default()),
            topology: wanted.clone(),
            wanted,
            taken: TopologyBallot::default(),
            is_accepting: false,
            heard: BTreeSet::new(),
            again_at,
        });
        self.ask_keepers(actions);
    }

    fn ask_keepers(&mut self, actions: &mut Vec<AgreementAction>) {
        let Some(Proposal { ballot, topology, is_accepting, heard, .. }) = &self.proposal else { return };
        let word = match is_accepting {
            true => AgreementMessage::Accept { ballot: *ballot, topology: topology.clone() },
            false => AgreementMessage::Prepare { epoch: topology.epoch, ballot: *ballot },
        };
        let silent = self.voters().into_iter().filter(|voter| !heard.contains(voter));
        actions.extend(silent.map(|voter| AgreementAction::Send(voter, word.clone())));
    }

    fn promised(
        &mut self,
        from: NodeId,
        ballot: TopologyBallot,
        accepted: Option<(TopologyBallot, Topology)>,
        now: Instant,
        actions: &mut Vec<AgreementAction>,
    ) {
        let voters = self.voters();
        let Some(proposal) = &mut self.proposal else { return };
        if proposal.ballot != ballot || proposal.is_accepting || !voters.contains(&from) {
            return;
        }
        proposal.heard.insert(from);
        match accepted {
            // This happens in a recovery, when all members vote instead of the regular voters. A promise then carries
            // the latest topology that its sender knows or has accepted, which can be of another epoch.
            Some((taken, topology)) if topology.epoch != proposal.topology.epoch => {
                if taken == TopologyBallot::default() && proposal.known.epoch < topology.epoch {
                    proposal.known = topology.clone();
                }
                let rank = BaseRank::of(&topology, taken);
                if proposal.base_rank < rank {
                    proposal.base_rank = rank;
                    self.build_on(topology, actions);
                }
            }
            Some((taken, topology)) if proposal.taken < taken => {
                probe::reach(Probe::ProposalTakenOver);
                proposal.taken = taken;
                proposal.topology = topology;
            }
            Some(_) | None => {}
        }
        if self.is_enough()
            && let Some(proposal) = &mut self.proposal
        {
            proposal.is_accepting = true;
            proposal.again_at = now + AGREE_AGAIN_AFTER;
            proposal.heard.clear();
            self.ask_keepers(actions);
        }
    }

    fn accepted(&mut self, from: NodeId, ballot: TopologyBallot, now: Instant, actions: &mut Vec<AgreementAction>) {
        let voters = self.voters();
        let Some(proposal) = &mut self.proposal else { return };
        if proposal.ballot != ballot || !proposal.is_accepting || !voters.contains(&from) {
            return;
        }
        proposal.heard.insert(from);
        let topology = proposal.topology.clone();
        if self.is_enough() {
            // Announce the decision to the new topology's voters, to removed members and to some other members. The
            // rest see the new epoch in later messages, and then request the topology.
            let members = |topology: &Topology| topology.members.iter().map(Member::id).collect::<Vec<_>>();
            let mut gone = members(&self.durable_state.topology);
            gone.retain(|member| topology.member(*member).is_none());
            let mut told = [topology.keepers(), gone, members(&topology)].concat();
            told.retain(|member| *member != self.me);
            let mut seen = BTreeSet::new();
            told.retain(|member| seen.insert(*member));
            told.truncate(TOPOLOGY_TOLD_MAX);
            actions.extend(told.into_iter().map(|to| send_topology(to, &topology)));
            self.learn(topology, now, actions);
        }
    }

    fn learn(&mut self, topology: Topology, now: Instant, actions: &mut Vec<AgreementAction>) {
        if topology.epoch <= self.durable_state.topology.epoch {
            return;
        }
        if topology.epoch < self.promised_recovery() {
            return self.end_recovery(now, actions);
        }
        self.asked_until = Instant(0);
        // Drop a pending join request if that member has since left, perhaps in an epoch that this node skipped. A
        // stale request must not bring the member back. Drop it also if its node may be too old for the new topology.
        // A node that still wants to join asks again.
        let known = &self.durable_state.topology;
        let has_missed_some = known.epoch + 1 < topology.epoch;
        if has_missed_some {
            probe::reach(Probe::EpochSkipped);
        }
        let joining = self.pending.iter().filter_map(|pending| match &pending.change {
            TopologyChange::Join(member) => Some(&member.name),
            _ => None,
        });
        let may_be_too_old = topology.needs_newer_version_than(known);
        let is_stale = |name: &&String| {
            topology.named(name).is_none() && (has_missed_some || may_be_too_old || known.named(name).is_some())
        };
        let stale: Vec<String> = joining.filter(is_stale).cloned().collect();
        self.give_up_changes(
            |pending| matches!(&pending.change, TopologyChange::Join(member) if stale.contains(&member.name)),
            actions,
        );
        let (epoch, proposal) = (topology.epoch, self.proposal.take());
        let is_as_proposed = proposal.is_some_and(|proposal| proposal.wanted == topology);
        self.durable_state =
            DurableState { topology: topology.clone(), vote: TopologyVote::default(), ..self.durable_state };
        self.say_when_kept(AgreementAction::Adopt(topology), actions);
        if is_as_proposed && let Some(pending) = self.pending.pop_front() {
            self.waiting.push_back((self.changes, AgreementAction::Tell(pending.id, Ok(epoch))));
        }
        self.propose(now, actions);
    }

    /// Drops the pending topology changes for which `is_over` returns true, and reports their outcome as unknown.
    fn give_up_changes(&mut self, is_over: impl Fn(&PendingChange) -> bool, actions: &mut Vec<AgreementAction>) {
        let names = self.voters().into_iter().filter_map(|voter| self.durable_state.topology.member(voter));
        let voters = names.map(|member| member.name.clone()).collect::<Vec<_>>().join(", ");
        self.pending.retain(|pending| {
            let is_over = is_over(pending);
            if is_over {
                actions.push(AgreementAction::Tell(pending.id, Err(Undecided::NoMajority { voters: voters.clone() })));
            }
            !is_over
        });
    }

    fn send_topology(&self, to: NodeId) -> Option<AgreementAction> {
        (!self.lacks_secrets()).then(|| send_topology(to, &self.durable_state.topology))
    }

    /// Records a change of `durable_state`, and defers `action` until the change is durable.
    fn say_when_kept(&mut self, action: AgreementAction, actions: &mut Vec<AgreementAction>) {
        self.changes += 1;
        self.waiting.push_back((self.changes, action));
        self.keep(actions);
    }

    fn keep(&mut self, actions: &mut Vec<AgreementAction>) {
        if self.writing.is_none() && self.written < self.changes {
            self.writing = Some(self.changes);
            actions.push(AgreementAction::Keep(Box::new(self.durable_state.clone())));
        }
    }

    fn keepers(&self) -> Vec<NodeId> {
        self.durable_state.topology.keepers()
    }

    /// Returns the next pseudo-random number, by SplitMix64 (Steele, Lea and Flood 2014).
    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// Builds the action that sends `topology` to a node. A removed member learns of its removal, but receives no secrets.
fn send_topology(to: NodeId, topology: &Topology) -> AgreementAction {
    let topology = if topology.member(to).is_some() { topology.clone() } else { topology.without_secrets() };
    AgreementAction::Send(to, AgreementMessage::Decided { topology })
}
