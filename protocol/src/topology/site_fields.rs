//! The role of a cluster, as clients of several sites need it.

use rondo_wire::limits::RELATED_CLUSTERS_MAX;

use super::history::SiteHistory;
use super::site::{Site, SiteRole};
use crate::planted::{Planted, is_planted};
use crate::standby::watch::SiteVerdict;
use crate::wire::site_fields::{HelloRole, SINCE_OF_ALL_SITES, SiteFields, TermFacts};

impl Site {
    /// The site fields of a `HELLO_REPLY` of the cluster `cluster_id`.
    ///
    /// A separate copy without a standby appears as fenced in the first term, so that clients leave it.
    pub fn fields(&self, (cluster_id, history): (u64, &SiteHistory), verdict: &SiteVerdict) -> SiteFields {
        let (is_lone_copy, is_twin) = (history.is_lone_copy(self), matches!(verdict, SiteVerdict::Twin(_)));
        let role = match &self.role {
            _ if is_lone_copy || is_twin => HelloRole::Fenced,
            SiteRole::Primary => HelloRole::Primary,
            SiteRole::Paused(_) => HelloRole::Paused,
            SiteRole::Fenced => HelloRole::Fenced,
            SiteRole::Standby(_) if self.is_copying() => HelloRole::Copying,
            SiteRole::Standby(_) => HelloRole::Standby,
        };
        // A standby names its primary, and a new one may still be another cluster's. So a primary names its standbys only
        // if it lacks the history that says which of them it has replaced.
        let lacks_former = 0 < self.term && history.terms.len() < 2;
        let mut standbys = Vec::new();
        if lacks_former {
            standbys.extend(self.listed().map(|standby| standby.cluster_id));
        }
        let primaries = history.terms.iter().rev().map(|term| term.primary);
        let mut related = Vec::new();
        for other in self.link().map(|link| link.cluster_id).into_iter().chain(primaries).chain(standbys) {
            if other != cluster_id && !related.contains(&other) && related.len() < RELATED_CLUSTERS_MAX {
                related.push(other);
            }
        }
        // A cluster that is fenced for its first link has none of the data yet.
        let has_had_link = self.is_used() && (self.is_primary() || !self.standbys.is_empty());
        related.extend((related.is_empty() && has_had_link).then_some(cluster_id));
        let feeds = if self.is_primary() { history.feeds } else { None };
        let mut began = history.term_of(self, cluster_id).began;
        let mut term = if is_lone_copy || is_twin { 0 } else { self.term };
        if is_planted(Planted::TermUnreported) {
            began = Default::default();
            term = 0;
        }
        SiteFields {
            role,
            term,
            since_offset: SINCE_OF_ALL_SITES | self.ballot_base,
            related,
            term_facts: TermFacts { began, is_separate: history.is_separate() || is_twin, feeds },
        }
    }

    /// The epoch of a ballot below which no attempt of a change with this `since` has taken effect.
    ///
    /// An epoch of the topology says nothing at another site, whose base is above all ballots that it has copied. A
    /// change that the former primary has applied would look new there, once the register has forgotten its client.
    #[inline]
    pub fn ballot_epoch_since(&self, since: u64) -> u64 {
        if since < SINCE_OF_ALL_SITES { self.ballot_epoch(since) } else { since - SINCE_OF_ALL_SITES }
    }
}
