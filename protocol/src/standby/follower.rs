//! The part that one member of a standby plays, as a state machine without I/O or clock.
//!
//! ```text
//! primary ──descriptions──► contacts ──its topology──► judge ──may copy──► passes ──objects──► own shards
//!    ▲                         ▲                                            │  ▲
//!    ╰─enrol, pause, hand over─┤                                    cursors │  │ the time up to which they may copy
//!                              │                                            ▼  │
//! own topology ◄──changes── leader ◄───────cursors of all members─────── ledger of each keeper
//! ```
//! The member learns the primary's topology (`contacts`), copies its slices of the ring (`copier`, `pass`), and reports
//! its cursors to the keepers (`ledger`). The first keeper that reaches the primary makes the decisions of the link
//! (`leader`). The slice of a silent member goes to another one. Two members may copy the same slice without harm. All
//! passes of a member share one `window`.
//!
//! The caller performs the [`StandbyAction`]s of [`StandbyFollower::step`], and returns an outcome for each one that
//! has an ID. It calls `step` after each outcome, and every few tens of milliseconds.

mod actions;
mod clock;
mod contacts;
mod copier;
mod forecast;
mod leader;
mod ledger;
mod pass;
mod problem;
mod window;

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use super::limits::{
    COPIERS_PER_MEMBER_MAX, COPIERS_WANTED, HELD_PIECES_MAX, HURRIED_INTERVAL, REPORT_INTERVAL, SILENT_AFTER,
};
use super::{CopyOutcome, RingCoverage, StandbyReply};
use crate::causality::Hlc;
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::probe::{self, Probe};
use crate::ring::TokenRange;
use crate::topology::site::{LinkStage, PrimaryLink};
use crate::topology::{Member, Topology};
use crate::watch::feed::FeedSelection;
use actions::Actions;
pub use actions::StandbyAction;
pub use clock::ClockLead;
use clock::PrimaryClock;
use contacts::Contacts;
use copier::RangeCopier;
pub use forecast::{CatchUp, CopyBound};
use leader::{Leader, LeaderContext};
pub use ledger::{KeeperAnswer, MemberReport, StandbyProgress, promotion};
use ledger::{Ledger, Trailing};
use pass::PassContext;
use problem::LinkProblem;
pub use problem::link_problem;
use window::CopyWindow;

#[derive(Debug)]
pub struct StandbyFollower {
    me: NodeId,
    shards: NonZeroU16,
    own: Topology,
    link: PrimaryLink,
    contacts: Contacts,
    clock: PrimaryClock,
    /// Whether passes may run, and the epochs of both clusters for which that was decided.
    verdict: Option<((u64, u64), Result<(), LinkProblem>)>,
    coverage: RingCoverage,
    copiers: BTreeMap<TokenRange, RangeCopier>,
    window: CopyWindow,
    /// Used only while this member is a keeper.
    ledger: Ledger,
    leader: Leader,
    /// The latest answer of each keeper, and when it arrived.
    answers: BTreeMap<NodeId, (KeeperAnswer, Instant)>,
    reported_at: Option<Instant>,
    actions: Actions,
}

impl StandbyFollower {
    /// Makes `follower` that of the member `me` under its latest topology `own`, or `None` if that is not a standby's.
    /// `shards` is the member's number of shards.
    pub fn adopt(follower: &mut Option<StandbyFollower>, (me, shards): (NodeId, NonZeroU16), own: &Topology, now: Now) {
        let Some(link) = own.site.link() else { return *follower = None };
        match follower {
            Some(known) if own.epoch <= known.own.epoch => {}
            // The same link in a later epoch: the cursors stay, and those of a checkpoint may be better.
            Some(known) if known.link.since == link.since => {
                known.own = own.clone();
                known.link = link.clone();
                known.contacts.set_addresses(link);
                for coverage in [&mut known.coverage, &mut known.ledger.coverage] {
                    coverage.improve_all(&link.coverage);
                    coverage.join(TokenRange::ALL, HELD_PIECES_MAX);
                }
                known.answers.retain(|keeper, _| own.keepers().contains(keeper));
            }
            Some(_) | None => {
                *follower = Some(StandbyFollower {
                    me,
                    shards,
                    own: own.clone(),
                    link: link.clone(),
                    contacts: Contacts::new(link),
                    clock: PrimaryClock::default(),
                    verdict: None,
                    coverage: link.coverage.clone(),
                    copiers: BTreeMap::new(),
                    window: CopyWindow::new(now.instant),
                    ledger: Ledger::new(link, now.instant),
                    leader: Leader::new(now.instant),
                    answers: BTreeMap::new(),
                    reported_at: None,
                    // The outcomes of an earlier follower may still arrive.
                    actions: Actions::after(now.wall.0),
                });
            }
        }
    }

    /// Returns the actions that are due.
    pub fn step(&mut self, now: Now) -> Vec<StandbyAction> {
        let is_hurried = matches!(self.link.stage, LinkStage::Switching(_));
        let may_pass = self.judge().is_ok();
        self.lead(may_pass, now);
        if self.link.stage != LinkStage::Halted {
            self.contacts.step(is_hurried, &mut self.actions, now.instant);
        }
        let report_interval = if is_hurried { HURRIED_INTERVAL } else { REPORT_INTERVAL };
        if self.reported_at.is_none_or(|at| at + report_interval <= now.instant) {
            self.assign_copiers(now.instant);
            self.report(now);
        }
        let lease = self.lease();
        let as_of = self.progress(now.instant).as_of;
        let StandbyFollower { own, link, shards, contacts, clock, coverage, copiers, window, actions, .. } = self;
        let unstored = copiers.values().map(RangeCopier::unstored_bytes);
        window.step(unstored.fold((0, 0), |sum, more| (sum.0 + more.0, sum.1 + more.1)), now.instant);
        match contacts.primary_mut().filter(|_| may_pass) {
            Some(primary) => {
                let cx = &mut PassContext {
                    own,
                    link,
                    shards: *shards,
                    primary,
                    clock,
                    coverage,
                    actions,
                    window,
                    lease,
                    as_of,
                    now,
                };
                copiers.values_mut().for_each(|copier| copier.step(cx));
            }
            None => copiers.values_mut().for_each(|copier| copier.abort(now.instant)),
        }
        self.actions.take()
    }

    /// Handles the outcome of [`StandbyAction::Ask`]: a reply with its bytes on the link, or a text for operators.
    pub fn on_reply(&mut self, id: u64, outcome: Result<(StandbyReply, usize), String>, now: Now) {
        self.window.on_reply(id, outcome.as_ref().map_or(0, |(_, bytes)| *bytes), now.instant);
        let reply = outcome.map(|(reply, _)| reply);
        if let Some(copier) = self.copiers.values_mut().find(|copier| copier.has_request(id)) {
            return copier.on_reply(id, reply, now.instant);
        }
        self.contacts.on_reply(id, reply, now.instant);
    }

    /// Handles the outcome of [`StandbyAction::Copy`].
    pub fn on_copied(&mut self, id: u64, outcome: CopyOutcome, now: Now) {
        if let Some(copier) = self.copiers.values_mut().find(|copier| copier.has_request(id)) {
            copier.on_copied(id, outcome, now.instant);
        }
    }

    /// Handles the [`StandbyAction::Report`] of the member `from`. Returns `None` if it is about another link.
    pub fn on_report(&mut self, from: NodeId, report: &MemberReport, now: Now) -> Option<KeeperAnswer> {
        if report.since != self.link.since {
            return None;
        }
        self.ledger.add(from, report, now.instant);
        let answer = self.ledger.answer(&self.own, report.epoch, self.clock.earliest(now.instant), now);
        let catch_up = Trailing(self.ledger.catch_up(&answer, now));
        Some(KeeperAnswer { catch_up, ..answer })
    }

    /// Handles the answer of `keeper` to a report.
    pub fn on_answer(&mut self, keeper: NodeId, mut answer: KeeperAnswer, now: Now) {
        if answer.since == self.link.since && self.own.keepers().contains(&keeper) {
            // Answers may overtake each other, and a keeper cannot take back a time that it has allowed.
            answer.lease = answer.lease.max(self.answers.get(&keeper).map_or(Hlc(0), |(known, _)| known.lease));
            self.answers.insert(keeper, (answer, now.instant));
        }
    }

    /// This member's part of a [`promotion`].
    pub fn own_answer(&mut self, now: Now) -> KeeperAnswer {
        self.ledger.answer(&self.own, self.own.epoch, self.clock.earliest(now.instant), now)
    }

    /// How far the whole standby is, as far as this member knows.
    pub fn progress(&self, now: Instant) -> StandbyProgress {
        let saved = &self.link.coverage;
        let as_of = self.link.as_of(self.answers.values().map(|(answer, _)| answer.progress.as_of));
        match self.latest_answer(now) {
            Some(answer) => StandbyProgress { as_of, ..answer.progress.clone() },
            None => {
                let problem = LinkProblem::NoKeeper.to_string();
                StandbyProgress { as_of, copied_permille: saved.copied_permille(), problem }
            }
        }
    }

    /// When the standby will have caught up, if it has been behind for some seconds and still copies.
    pub fn catch_up(&self, now: Instant) -> Option<CatchUp> {
        self.latest_answer(now)?.catch_up.0
    }

    /// The site whose clock is ahead, if the clocks differ. It stays known after the primary is lost.
    pub fn clock_lead(&self, now: Now) -> Option<ClockLead> {
        self.clock.lead(now)
    }

    pub fn link(&self) -> &PrimaryLink {
        &self.link
    }

    /// Decides whether passes may run with the latest topology of the primary.
    fn judge(&mut self) -> Result<(), LinkProblem> {
        let Some(primary) = self.contacts.primary() else { return Err(LinkProblem::Unheard) };
        let epochs = (self.own.epoch, primary.topology.epoch);
        if self.verdict.as_ref().is_none_or(|(judged, _)| *judged != epochs) {
            self.verdict = Some((epochs, problem::judge(&self.own, &self.link, &primary.topology)));
        }
        self.verdict.as_ref().map_or(Ok(()), |(_, verdict)| verdict.clone())
    }

    /// Makes the decisions of the link, if this member is the first keeper that reaches the primary. Two members may
    /// both believe that for a while. That is safe, because a change that is repeated or late is refused as obsolete.
    fn lead(&mut self, may_pass: bool, now: Now) {
        let alive = self.ledger.alive(&self.own, now.instant);
        let is_leader = self.own.keepers().into_iter().find(|keeper| alive.contains(keeper)) == Some(self.me);
        let Some(primary) = self.contacts.primary().filter(|_| is_leader) else {
            return self.contacts.set_link_request(None);
        };
        let coverage = &self.ledger.coverage;
        let cx = LeaderContext { me: self.me, own: &self.own, link: &self.link, primary, coverage, may_pass, now };
        if let Some(change) = self.leader.next_change(&cx) {
            self.actions.push(StandbyAction::Propose(Box::new(change)));
        }
        let link_request = leader::next_link_request(&cx);
        self.contacts.set_link_request(link_request);
    }

    /// Gives this member the copiers of its own slice, and its share of those of silent members.
    ///
    /// For example, the members A, B and C divide the ring into 12 ranges: A has 0 to 3, B 4 to 7, and C 8 to 11. While
    /// B is silent, A also takes 4 and 6, and C takes 5 and 7. No other range changes its member.
    fn assign_copiers(&mut self, now: Instant) {
        let members: Vec<NodeId> = self.own.present().map(Member::id).collect();
        let alive = self.latest_answer(now).map(|answer| &answer.alive).filter(|alive| !alive.is_empty());
        let per_member = (COPIERS_WANTED / members.len().max(1)).clamp(1, COPIERS_PER_MEMBER_MAX);
        let count = members.len() * per_member;
        let follower_of = |index: usize| match (members[index / per_member], alive) {
            (owner, Some(alive)) if !alive.contains(&owner) => {
                probe::reach(Probe::CopierTakenOver);
                alive[index % alive.len()]
            }
            (owner, _) => owner,
        };
        let own = (0..count).filter(|index| follower_of(*index) == self.me);
        let ranges: Vec<TokenRange> =
            own.filter_map(|index| FeedSelection::slice(index as u16, count as u16)).collect();
        self.window.divide((ranges.len(), count), self.own.options.copy_bytes_a_second, now);
        // A range that stays keeps its pass in progress.
        let mut before = core::mem::take(&mut self.copiers);
        self.copiers = ranges
            .into_iter()
            .map(|range| (range, before.remove(&range).unwrap_or_else(|| RangeCopier::new(range))))
            .collect();
    }

    /// Sends the cursors of this member's ranges, and its most basic problem, to all keepers.
    fn report(&mut self, now: Now) {
        self.reported_at = Some(now.instant);
        let unreached = self.contacts.problem(now.instant);
        let reaches_primary = unreached.is_none();
        let of_copiers = self.copiers.values().find_map(|copier| copier.problem(now.instant));
        let problem = unreached.or(self.judge().err()).or(self.contacts.objection()).or(of_copiers);
        let pieces = self.copiers.keys().flat_map(|range| self.coverage.pieces(*range));
        let report = MemberReport {
            since: self.link.since,
            epoch: self.own.epoch,
            reaches_primary,
            pieces: pieces.map(|(range, cursor)| (range, cursor.clone())).collect(),
            problem: problem.map(|problem| problem.to_string()).unwrap_or_default(),
            bound: self.window.bound(),
        };
        for keeper in self.own.keepers() {
            if keeper != self.me {
                self.actions.push(StandbyAction::Report { to: keeper, report: report.clone() });
            } else if let Some(answer) = self.on_report(keeper, &report, now) {
                self.on_answer(keeper, answer, now);
            }
        }
    }

    /// The time up to which most keepers let this member copy (invariant 8). If three keepers allow 12 s, 11 s and 7 s,
    /// that is 11 s.
    fn lease(&self) -> Hlc {
        let mut leases: Vec<Hlc> = self.answers.values().map(|(answer, _)| answer.lease).collect();
        leases.sort_unstable_by(|one, other| other.cmp(one));
        leases.get(self.own.keepers().len() / 2).copied().unwrap_or_default()
    }

    /// The answer of the first keeper that has answered recently.
    fn latest_answer(&self, now: Instant) -> Option<&KeeperAnswer> {
        let mut answers = self.answers.values().filter(|(_, at)| now - *at < SILENT_AFTER);
        answers.next().map(|(answer, _)| answer)
    }
}
