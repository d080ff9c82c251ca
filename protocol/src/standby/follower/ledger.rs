//! A keeper's record of the reports of all members: how far the standby is, and which members work.
//!
//! Each answer of a keeper also has a *lease*: the member may copy objects up to that time, which is shortly ahead of
//! the keeper's clock. A member needs this from most keepers, and a promotion needs most keepers to have stopped it.
//! One keeper is in both majorities, so the new primary knows a time that no copied object exceeds (invariant 8).
//!
//! For example, member M is cut off from its cluster at 10.0 s, and still reaches the primary:
//!
//! | Time | Event |
//! |---|---|
//! | 10.0 s | M has its last answers. They allow objects up to 11.5 s. |
//! | 10.4 s | An operator promotes the standby. The keepers halt, and state that they have allowed at most 11.9 s. |
//! | 11.9 s | The new primary begins to write. |
//! | 12.0 s | The former primary stores a write. M receives it, and does not copy it. |
//!
//! Without that limit M could store the write of 12.0 s, which would replace one that the new primary made at 11.9 s.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::forecast::{CatchUp, CopyBound, Forecast};
use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, Reader, fields, read_body};
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::ring::TokenRange;
use crate::standby::limits::{CLOCK_WAIT_MAX, LEASE_AHEAD, REPORT_INTERVAL, SILENT_AFTER};
use crate::standby::{RingCoverage, StandbyCursor};
use crate::topology::site::{LinkStage, PrimaryLink, SiteChange};
use crate::topology::site_commands::TakeOverPlan;
use crate::topology::{Member, Topology};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberReport {
    /// The link, and the member's epoch.
    pub(super) since: u64,
    pub(super) epoch: u64,
    pub(super) reaches_primary: bool,
    pub(super) pieces: Vec<(TokenRange, StandbyCursor)>,
    pub(super) problem: String,
    pub(super) bound: CopyBound,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeeperAnswer {
    pub(super) since: u64,
    /// The time up to which the member may copy objects. 0 unless both are in one epoch, in which the link copies.
    pub(super) lease: Hlc,
    /// Set once the keeper knows of a promotion: none of its leases ends later. Otherwise 0.
    pub(super) leased_upto: Hlc,
    /// The members that report, and reach the primary.
    pub(super) alive: Vec<NodeId>,
    pub(super) progress: StandbyProgress,
    pub(super) catch_up: Trailing<CatchUp>,
}

/// An optional last field. It takes no bytes if it is `None`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Trailing<T>(pub(super) Option<T>);

impl<T: Field> Field for Trailing<T> {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|field| field.append(out));
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<Trailing<T>, DecodeError> {
        (reader.remaining() != 0).then(|| reader.read(what)).transpose().map(Trailing)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StandbyProgress {
    /// See [`StandbyCursor::as_of`].
    pub as_of: Hlc,
    pub copied_permille: u16,
    /// Why the standby does not advance; empty if it does.
    pub problem: String,
}

fields!(MemberReport: since, epoch, reaches_primary, pieces, problem, bound);
fields!(KeeperAnswer: since, lease, leased_upto, alive, progress, catch_up);
fields!(StandbyProgress: as_of, copied_permille, problem);

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) coverage: RingCoverage,
    /// When each member has last reported that it reaches the primary.
    able: BTreeMap<NodeId, Instant>,
    problems: BTreeMap<NodeId, (Instant, String)>,
    /// The least cursor of each member's last report, and what bounds its copy.
    bounds: BTreeMap<NodeId, (Hlc, CopyBound)>,
    forecast: Forecast,
    begun: Instant,
    /// No answer has allowed copies beyond this time, even if the clock was set back since.
    leased: Hlc,
}

impl Ledger {
    pub(super) fn new(link: &PrimaryLink, now: Instant) -> Ledger {
        Ledger {
            coverage: link.coverage.clone(),
            able: BTreeMap::new(),
            problems: BTreeMap::new(),
            bounds: BTreeMap::new(),
            forecast: Forecast::default(),
            begun: now,
            leased: Hlc(0),
        }
    }

    pub(super) fn add(&mut self, from: NodeId, report: &MemberReport, now: Instant) {
        // The ranges come from another node, and `improve` needs them to ascend.
        for (range, cursor) in report.pieces.iter().filter(|(range, _)| range.first <= range.last) {
            self.coverage.improve(*range, cursor);
        }
        let as_of = report.pieces.iter().map(|(_, cursor)| cursor.as_of).min();
        self.bounds.extend(as_of.map(|as_of| (from, (as_of, report.bound))));
        if report.reaches_primary {
            self.able.insert(from, now);
        }
        self.problems.insert(from, (now, report.problem.clone()));
        self.problems.retain(|_, (at, problem)| now - *at < SILENT_AFTER && !problem.is_empty());
    }

    /// The members that copy. Right after its start, a keeper assumes that all do.
    pub(super) fn alive(&self, own: &Topology, now: Instant) -> Vec<NodeId> {
        let is_alive = |node: &NodeId| now - self.able.get(node).copied().unwrap_or(self.begun) < SILENT_AFTER;
        own.present().map(Member::id).filter(is_alive).collect()
    }

    /// The answer to a member in the epoch `epoch`. `primary_time` is that of the primary's clocks, if it is known.
    pub(super) fn answer(&mut self, own: &Topology, epoch: u64, primary_time: Option<Hlc>, now: Now) -> KeeperAnswer {
        let link = own.site.link();
        let is_halted = link.is_none_or(|link| link.stage == LinkStage::Halted);
        // A keeper that has restarted knows its earlier leases only by its clock.
        let ahead = now.wall.plus(LEASE_AHEAD);
        self.leased = self.leased.max(ahead);
        // Fencing numbers follow the clock, so the new primary also waits for the time of the former one.
        let primary_time = primary_time.filter(|time| *time <= now.wall.plus(CLOCK_WAIT_MAX));
        let leased_upto = self.leased.max(primary_time.map_or(Hlc(0), |time| time.plus(LEASE_AHEAD)));
        let alive = self.alive(own, now.instant);
        // The slice of a member that does not reach the primary is copied by others.
        let counts = |node: &NodeId| alive.is_empty() || alive.contains(node);
        let problem = self.problems.iter().find(|(node, _)| counts(node)).map(|(_, (_, problem))| problem.clone());
        let answer = KeeperAnswer {
            since: link.map_or(0, |link| link.since),
            lease: if is_halted || epoch != own.epoch { Hlc(0) } else { ahead },
            leased_upto: if is_halted { leased_upto } else { Hlc(0) },
            alive,
            progress: StandbyProgress {
                as_of: self.coverage.as_of(),
                copied_permille: self.coverage.copied_permille(),
                problem: problem.unwrap_or_default(),
            },
            catch_up: Trailing(None),
        };
        debug_assert!(
            answer.lease <= self.leased && (answer.lease == Hlc(0) || answer.leased_upto == Hlc(0)),
            "invariant 8: a keeper allows copies beyond the time that it states for a promotion"
        );
        answer
    }

    /// The outlook to add to `answer`. Its bound is that of the member that is furthest behind.
    pub(super) fn catch_up(&mut self, answer: &KeeperAnswer, now: Now) -> Option<CatchUp> {
        // The first reports after a start replace the cursors of the checkpoint at once.
        let is_copying = answer.progress.problem.is_empty() && self.begun + REPORT_INTERVAL * 4 <= now.instant;
        self.forecast.observe(is_copying.then_some(&self.coverage), now);
        self.bounds.retain(|node, _| answer.alive.contains(node));
        self.forecast.catch_up(self.bounds.values().min_by_key(|(as_of, _)| *as_of)?.1)
    }
}

/// The change that ends the promotion of the halted standby `own`, given the [`own_answer`] of some members. Returns
/// `None` until most keepers have answered that they give no more leases.
///
/// [`own_answer`]: super::StandbyFollower::own_answer
pub fn promotion(own: &Topology, plan: TakeOverPlan, answers: &[(NodeId, KeeperAnswer)]) -> Option<SiteChange> {
    let link = own.site.link()?;
    let keepers = own.keepers();
    let answer_of = |keeper: &NodeId| {
        let is_halted = |answer: &KeeperAnswer| answer.since == link.since && answer.leased_upto != Hlc(0);
        answers.iter().find(|(node, answer)| node == keeper && is_halted(answer)).map(|(_, answer)| answer)
    };
    let halted: Vec<&KeeperAnswer> = keepers.iter().filter_map(answer_of).collect();
    if halted.len() <= keepers.len() / 2 {
        return None;
    }
    let leased = halted.iter().map(|answer| answer.leased_upto).max()?;
    let as_of = link.as_of(halted.iter().map(|answer| answer.progress.as_of));
    Some(SiteChange::TakeOver {
        since: link.since,
        writes_from: leased,
        succession: plan.succession(link.cluster_id, as_of),
    })
}

macro_rules! call_bodies {
    ($($name:ident),*) => {$(
        impl $name {
            /// Encodes the message as the body of a call between nodes.
            pub fn to_bytes(&self) -> Vec<u8> {
                let mut bytes = Vec::new();
                self.append(&mut bytes);
                bytes
            }

            /// # Errors
            /// `bytes` are not such a body.
            pub fn decode(bytes: Bytes) -> Result<$name, DecodeError> {
                read_body(bytes, stringify!($name))
            }
        }
    )*};
}

call_bodies!(MemberReport, KeeperAnswer);
