//! Chooses the site that a client uses, as a state machine without I/O or clock.
//!
//! ```text
//!                    ╭── a related primary of a later term ──╮
//!                    ▼                                       │
//! reports ──start──► current site ───────────────────────────╯
//! ```
//! Invariants:
//!
//! 1. The current cluster is in the *family*: the first cluster, and those that reports relate to it.
//! 2. A report never moves the client to a lower term than the current site's own. A former primary that returns is a
//!    primary too, and only its term shows that it was replaced.
//! 3. Both hold from the time at which the current cluster is *established*: it has had a link, and is no separate copy.
//!    Until then the client gives way to any established primary, because its site may have been built anew.

use std::collections::BTreeSet;

use rondo_wire::message::site_fields::{FeedHandover, SiteFields};

use crate::limits::SITE_FAMILY_MAX;
use crate::routing::Routing;

/// The answer of a site to a probe: the facts of one `HELLO_REPLY`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteReport {
    /// The cluster that has answered.
    pub cluster_id: u64,
    /// The epoch of its topology.
    pub epoch: u64,
    /// Its role, its term and its related clusters.
    pub fields: SiteFields,
}

/// The site that a client uses, and what it knows about the others. Sites are indices into the program's list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteChoice {
    reports: Vec<Option<SiteReport>>,
    current: usize,
    /// The report of the current cluster with the latest epoch.
    accepted: SiteReport,
    family: BTreeSet<u64>,
}

impl SiteReport {
    /// Makes the report from the topology of a handshake. Returns `None` for any other topology.
    pub(crate) fn of(welcome: &Routing) -> Option<SiteReport> {
        let fields = welcome.extras()?.site_fields.clone();
        Some(SiteReport { cluster_id: welcome.cluster_id(), epoch: welcome.epoch(), fields })
    }

    fn clusters(&self) -> impl Iterator<Item = u64> {
        self.fields.related.iter().copied().chain([self.cluster_id])
    }

    /// True for a cluster that may be empty, and is only about to become a standby.
    fn was_never_linked(&self) -> bool {
        self.fields.term == 0 && self.fields.related.is_empty()
    }

    fn is_separate(&self) -> bool {
        self.fields.term_facts.is_separate
    }

    fn is_provisional(&self) -> bool {
        self.was_never_linked() || self.is_separate()
    }

    fn is_established(&self) -> bool {
        !self.fields.related.is_empty() && !self.is_separate()
    }

    /// Orders the primaries of a family. `None` for any other site.
    fn rank(&self) -> Option<(u16, u64)> {
        self.fields.is_primary().then_some((self.fields.term, self.fields.term_facts.began.0))
    }
}

impl SiteChoice {
    /// Chooses the first site from one report for each site, or `None` where a probe has failed. Returns `None` if no
    /// site can be used.
    pub fn start(reports: Vec<Option<SiteReport>>) -> Option<SiteChoice> {
        let eligible = || listed(&reports).filter(|(site, report)| *site == 0 || !report.was_never_linked());
        let first = eligible().min_by_key(|(_, report)| report.is_separate())?;
        let established = eligible().find(|(_, report)| report.is_established()).filter(|_| first.1.is_provisional());
        let (current, accepted) = established.unwrap_or(first);
        let (family, accepted) = (BTreeSet::from([accepted.cluster_id]), accepted.clone());
        let mut choice = SiteChoice { reports, current, accepted, family };
        choice.decide();
        Some(choice)
    }

    /// Like [`SiteChoice::start`], for a client that replaces the one which has made this choice.
    pub fn resume(mut self, reports: Vec<Option<SiteReport>>) -> Option<SiteChoice> {
        self.reports = reports;
        self.decide();
        let report = self.reports.get(self.current)?.as_ref()?;
        (report.cluster_id == self.accepted.cluster_id).then_some(self)
    }

    /// Takes the outcome of a probe of `site`. Returns true if the client must move to [`SiteChoice::current`].
    ///
    /// # Panics
    /// `site` is not in the list.
    pub fn on_probe(&mut self, site: usize, report: Option<SiteReport>) -> bool {
        self.reports[site] = report;
        self.decide()
    }

    /// The site to which all requests go.
    pub fn current(&self) -> usize {
        self.current
    }

    /// The cluster of the current site.
    pub fn cluster_id(&self) -> u64 {
        self.accepted.cluster_id
    }

    /// The number to add to an epoch of the current site, to get the `since` of a change.
    pub fn since_offset(&self) -> u64 {
        self.accepted.fields.since_offset
    }

    /// True if the cluster holds, or has held, the same data as the current one.
    pub fn is_related(&self, cluster_id: u64) -> bool {
        self.family.contains(&cluster_id)
    }

    /// The feed cursors of another site that continue at the current one.
    pub fn feed_handover(&self) -> Option<FeedHandover> {
        self.accepted.fields.term_facts.feeds
    }

    /// Why the client would not move to `site`, although it answers.
    pub fn objection(&self, site: usize) -> Option<&'static str> {
        let report = self.reports.get(site)?.as_ref()?;
        if !self.counts(report) {
            Some("it is a separate copy of the data")
        } else if !self.is_related(report.cluster_id) {
            Some("its cluster is not linked with the one in use")
        } else {
            None
        }
    }

    /// A separate copy still has the ID under which it was a site of the family.
    fn counts(&self, report: &SiteReport) -> bool {
        !report.is_separate() || self.accepted.is_separate()
    }

    /// Returns true if the current site has changed.
    fn decide(&mut self) -> bool {
        for (_, report) in listed(&self.reports) {
            // A node that is cut off from its peers reports an earlier role.
            let is_later = report.cluster_id == self.accepted.cluster_id && self.accepted.epoch <= report.epoch;
            if is_later && self.counts(report) && !self.is_at_twin_of(report) {
                self.accepted.clone_from(report);
            }
        }
        let before = self.current;
        let established = listed(&self.reports).find(|(_, report)| report.is_established() && report.rank().is_some());
        if let Some((site, report)) = established.filter(|_| self.accepted.is_provisional()) {
            (self.current, self.accepted, self.family) = (site, report.clone(), BTreeSet::from([report.cluster_id]));
        }
        self.extend_family();
        if let Some((site, report)) = self.candidate() {
            debug_assert!(self.is_related(report.cluster_id), "invariant 1: a move to an unrelated cluster");
            (self.current, self.accepted) = (site, report.clone());
            return true;
        }
        self.current != before
    }

    /// True if the current site runs on copies of the disks of the cluster that has sent `report`.
    fn is_at_twin_of(&self, report: &SiteReport) -> bool {
        let current = self.reports[self.current].as_ref();
        current.is_some_and(|current| current.is_separate()) && !report.is_separate()
    }

    /// The related primary of the highest rank, if it has replaced the current site.
    fn candidate(&self) -> Option<(usize, &SiteReport)> {
        let own_term = self.accepted.fields.term;
        let is_candidate = |(_, report): &(usize, &SiteReport)| {
            let is_other = report.cluster_id != self.accepted.cluster_id && self.is_related(report.cluster_id);
            let is_later =
                report.rank().is_some_and(|(term, _)| own_term <= term) && self.accepted.rank() < report.rank();
            // A cluster that has only enrolled may be empty.
            let is_linked = !report.was_never_linked() || self.accepted.clusters().any(|id| id == report.cluster_id);
            is_other && is_later && is_linked && self.counts(report)
        };
        listed(&self.reports).filter(is_candidate).min_by_key(|(_, report)| core::cmp::Reverse(report.rank()))
    }

    fn extend_family(&mut self) {
        // A report may be related only through a later one of the list.
        for _ in 0..self.reports.len() {
            for (_, report) in listed(&self.reports) {
                if self.counts(report) && report.clusters().any(|cluster| self.family.contains(&cluster)) {
                    let space = SITE_FAMILY_MAX.saturating_sub(self.family.len());
                    self.family.extend(report.clusters().take(space));
                }
            }
        }
    }
}

/// The reports that there are, with their sites.
fn listed(reports: &[Option<SiteReport>]) -> impl Iterator<Item = (usize, &SiteReport)> {
    reports.iter().enumerate().filter_map(|(site, report)| Some((site, report.as_ref()?)))
}
