//! A keeper's record of the reports of all members: how far the standby is, and which members work.
//!
//! A keeper also *grants* copies up to a time shortly ahead of its clock, until it learns of a promotion.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, fields, read_body};
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::planted::{Planted, is_planted};
use crate::ring::TokenRange;
use crate::standby::limits::{GRANT_AHEAD, SILENT_AFTER};
use crate::standby::{RingCoverage, StandbyCursor};
use crate::topology::site::{LinkStage, PrimaryLink, Promotion, SiteChange};
use crate::topology::{Member, Topology};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberReport {
    /// The link, and the member's epoch.
    pub(super) since: u64,
    pub(super) epoch: u64,
    pub(super) reaches_primary: bool,
    pub(super) pieces: Vec<(TokenRange, StandbyCursor)>,
    pub(super) problem: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeeperAnswer {
    pub(super) since: u64,
    /// The time up to which the member may copy objects. 0 unless both are in one epoch, in which the link copies.
    pub(super) grant: Hlc,
    /// Set once the keeper knows of a promotion: no time that it has granted is later. Otherwise 0.
    pub(super) granted_upto: Hlc,
    /// The members that report, and reach the primary.
    pub(super) alive: Vec<NodeId>,
    pub(super) progress: StandbyProgress,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StandbyProgress {
    /// See [`StandbyCursor::as_of`].
    pub as_of: Hlc,
    pub copied_permille: u16,
    /// Why the standby does not advance; empty if it does.
    pub problem: String,
}

fields!(MemberReport: since, epoch, reaches_primary, pieces, problem);
fields!(KeeperAnswer: since, grant, granted_upto, alive, progress);
fields!(StandbyProgress: as_of, copied_permille, problem);

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) coverage: RingCoverage,
    /// When each member has last reported that it reaches the primary.
    able: BTreeMap<NodeId, Instant>,
    problems: BTreeMap<NodeId, (Instant, String)>,
    begun: Instant,
    granted: Hlc,
}

impl Ledger {
    pub(super) fn new(link: &PrimaryLink, now: Instant) -> Ledger {
        Ledger {
            coverage: link.coverage.clone(),
            able: BTreeMap::new(),
            problems: BTreeMap::new(),
            begun: now,
            granted: Hlc(0),
        }
    }

    pub(super) fn add(&mut self, from: NodeId, report: &MemberReport, now: Instant) {
        let pieces = report.pieces.iter().filter(|(range, _)| range.first <= range.last);
        pieces.for_each(|(range, cursor)| self.coverage.improve(*range, cursor));
        self.able.extend(report.reaches_primary.then_some((from, now)));
        self.problems.insert(from, (now, report.problem.clone()));
        self.problems.retain(|_, (at, problem)| now - *at < SILENT_AFTER && !problem.is_empty());
    }

    /// The members that copy. Right after its start, a keeper assumes that all do.
    pub(super) fn alive(&self, own: &Topology, now: Instant) -> Vec<NodeId> {
        let is_alive = |node: &NodeId| now - self.able.get(node).copied().unwrap_or(self.begun) < SILENT_AFTER;
        own.present().map(Member::id).filter(is_alive).collect()
    }

    /// The answer to a member in the epoch `epoch`.
    pub(super) fn answer(&mut self, own: &Topology, epoch: u64, now: Now) -> KeeperAnswer {
        let (since, is_halted) =
            own.site.link().map_or((0, true), |link| (link.since, link.stage == LinkStage::Halted));
        // A keeper that has restarted knows its earlier grants only by its clock.
        let ahead = now.wall.plus(GRANT_AHEAD);
        self.granted = self.granted.max(ahead);
        let alive = self.alive(own, now.instant);
        // The slice of a member that does not reach the primary is copied by others.
        let counts = |node: &NodeId| alive.is_empty() || alive.contains(node);
        let problem = self.problems.iter().find(|(node, _)| counts(node)).map(|(_, (_, problem))| problem.clone());
        KeeperAnswer {
            since,
            grant: if is_halted || epoch != own.epoch { Hlc(0) } else { ahead },
            granted_upto: if is_halted { self.granted } else { Hlc(0) },
            alive,
            progress: StandbyProgress {
                as_of: self.coverage.as_of(),
                copied_permille: self.coverage.copied_permille(),
                problem: problem.unwrap_or_default(),
            },
        }
    }
}

/// The change that ends the promotion of the halted standby `own`, given the [`own_answer`] of some members. Returns
/// `None` until most keepers have answered that they grant nothing more.
///
/// [`own_answer`]: super::StandbyFollower::own_answer
pub fn promotion(own: &Topology, answers: &[(NodeId, KeeperAnswer)]) -> Option<SiteChange> {
    let (link, keepers) = (own.site.link()?, own.keepers());
    let answer_of = |keeper: &NodeId| {
        let is_halted = |answer: &KeeperAnswer| answer.since == link.since && answer.granted_upto != Hlc(0);
        answers.iter().find(|(node, answer)| node == keeper && is_halted(answer)).map(|(_, answer)| answer)
    };
    let halted: Vec<&KeeperAnswer> = keepers.iter().filter_map(answer_of).collect();
    let granted = halted.iter().map(|answer| answer.granted_upto).max().filter(|_| keepers.len() / 2 < halted.len())?;
    let as_of = link.as_of(halted.iter().map(|answer| answer.progress.as_of));
    let writes_from = if is_planted(Planted::TakeoverLacksMargin) { Hlc(0) } else { granted };
    let promotion = Some(Promotion { former: link.cluster_id, as_of });
    Some(SiteChange::TakeOver { since: link.since, writes_from, former: None, promotion })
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
