//! Chooses the site that a client uses, as a state machine without I/O or clock.
//!
//! ```text
//!                    ╭── a related primary of a later term, or the one that a refusal of 0.4.0 names ──╮
//!                    ▼                                                                                 │
//! reports ──start──► current site ─────────────────────────────────────────────────────────────────────╯
//! ```
//! Invariants:
//!
//! 1. The current cluster is in the *family*: the first cluster, and those that reports relate to it.
//! 2. A report never moves the client to a lower term than the current site's own. A former primary that returns is a
//!    primary too, and only its term shows that it was replaced.

use std::collections::BTreeSet;
use std::sync::Arc;

use rondo_wire::message::site_fields::SiteFields;

use crate::limits::SITE_FAMILY_MAX;
use crate::routing::Routing;

/// The words in the refusal of a standby that the addresses of its primary follow.
const NAMES_PRIMARY: &str = " primary at ";

/// The answer of a site to a probe: the facts of one `HELLO_REPLY`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteReport {
    /// The cluster that has answered.
    pub cluster_id: u64,
    /// The epoch of its topology.
    pub epoch: u64,
    /// `None` if the node runs version 0.4.0 or an earlier one.
    pub fields: Option<SiteFields>,
    /// The addresses that are listed for the site, and those in its topology.
    pub addresses: Vec<Arc<str>>,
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
    /// Makes the report from the topology of a handshake with a site whose `listed` addresses the program has given.
    pub fn new(welcome: &Routing, listed: &[Arc<str>]) -> SiteReport {
        SiteReport {
            cluster_id: welcome.cluster_id(),
            epoch: welcome.epoch(),
            fields: welcome.extras().and_then(|extras| extras.site_fields.clone()),
            addresses: listed.iter().chain(welcome.addresses()).cloned().collect(),
        }
    }

    fn clusters(&self) -> impl Iterator<Item = u64> {
        self.fields.iter().flat_map(|fields| &fields.related).copied().chain([self.cluster_id])
    }

    /// True for a cluster that may be empty, and is only about to become a standby.
    fn was_never_linked(&self) -> bool {
        self.fields.as_ref().is_some_and(|fields| fields.term == 0 && fields.related.is_empty())
    }
}

impl SiteChoice {
    /// Chooses the first site from one report for each site, or `None` where a probe has failed. Returns `None` if no
    /// site can be used.
    pub fn start(reports: Vec<Option<SiteReport>>) -> Option<SiteChoice> {
        let (current, accepted) = listed(&reports).find(|(site, report)| *site == 0 || !report.was_never_linked())?;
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

    /// Takes the `message` of a refusal by the current site, and returns true if the client must move. That happens
    /// only if either site runs version 0.4.0, whose reports show neither role nor relatives.
    pub fn on_refusal(&mut self, message: &str) -> bool {
        let Some((_, named)) = message.rsplit_once(NAMES_PRIMARY) else { return false };
        let is_named = |(site, report): &(usize, &SiteReport)| {
            let is_other = *site != self.current && report.cluster_id != self.accepted.cluster_id;
            let may_be_primary =
                report.fields.as_ref().is_none_or(|it| it.is_primary() && self.accepted.fields.is_none());
            let has = |address: &str| report.addresses.iter().any(|known| **known == *address);
            is_other && may_be_primary && named.split(',').any(has)
        };
        let Some((site, report)) = listed(&self.reports).find(is_named) else { return false };
        (self.current, self.accepted) = (site, report.clone());
        if self.family.len() < SITE_FAMILY_MAX {
            self.family.insert(self.accepted.cluster_id);
        }
        true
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
        self.accepted.fields.as_ref().map_or(0, |fields| fields.since_offset)
    }

    /// True if the cluster holds, or has held, the same data as the current one.
    pub fn is_related(&self, cluster_id: u64) -> bool {
        self.family.contains(&cluster_id)
    }

    /// Returns true if the current site has changed.
    fn decide(&mut self) -> bool {
        for (_, report) in listed(&self.reports) {
            // A node that is cut off from its peers reports an earlier role.
            if report.cluster_id == self.accepted.cluster_id && self.accepted.epoch <= report.epoch {
                self.accepted.clone_from(report);
            }
        }
        self.extend_family();
        let Some(own) = &self.accepted.fields else { return false };
        let (mut best, mut rank) = (None, (own.term, own.is_primary()));
        for (site, report) in listed(&self.reports) {
            let Some(fields) = report.fields.as_ref().filter(|fields| fields.is_primary()) else { continue };
            let is_other = report.cluster_id != self.accepted.cluster_id;
            if is_other && self.is_related(report.cluster_id) && rank < (fields.term, true) {
                (best, rank) = (Some((site, report)), (fields.term, true));
            }
        }
        let Some((site, report)) = best else { return false };
        debug_assert!(self.is_related(report.cluster_id), "invariant 1: a move to an unrelated cluster");
        debug_assert!(own.term <= rank.0, "invariant 2: a move to a lower term");
        (self.current, self.accepted) = (site, report.clone());
        true
    }

    fn extend_family(&mut self) {
        // A report may be related only through a later one of the list.
        for _ in 0..self.reports.len() {
            for (_, report) in listed(&self.reports) {
                if report.clusters().any(|cluster| self.family.contains(&cluster)) {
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
