//! Derives a site's history of terms from its role and from the stored option.
//!
//! A member of 0.4.0 cannot store options, and one of 0.5.0 changes the role without updating them. So [`Site::history`]
//! completes the stored history from the role, and nothing else reads the option.

use super::history::{SiteHistory, Term, TermCause};
use super::site::{Enrolment, Release, Site, SiteRole};
use super::{Topology, TopologyOptions};
use crate::causality::Hlc;
use crate::view::ClusterView;

impl Site {
    /// The history of the cluster `cluster_id`, which has this role and these `options`.
    pub fn history(&self, cluster_id: u64, options: &TopologyOptions) -> SiteHistory {
        let mut history = options.history.as_deref().cloned().unwrap_or_default();
        let own = self.derived_term(cluster_id);
        if !history.terms.iter().any(|term| term.is(&own)) {
            if self.link().is_some() && !history.names(own.primary) {
                history = SiteHistory::default();
            }
            self.add_own_term(own, &mut history);
        }
        if let Some(link) = self.link() {
            history.add_site(link.cluster_id, link.addresses.iter().chain(&link.learnt));
            history.followed.clone_from(&link.keyspaces);
        }
        for Enrolment { cluster_id, address, .. } in self.listed() {
            history.add_site(*cluster_id, [address]);
        }
        let is_forgotten = |id| self.released(Release::Forgotten).any(|standby| standby.cluster_id == id);
        history.sites.retain(|site| site.cluster_id != cluster_id && !is_forgotten(site.cluster_id));
        history
    }

    /// The term that this site has, as far as its role tells.
    pub(super) fn derived_term(&self, cluster_id: u64) -> Term {
        let cause = match self.promotion {
            _ if self.link().is_some() && self.writes_from == Hlc(0) => TermCause::Unknown,
            Some(promotion) if promotion.is_separation() => TermCause::Separation,
            Some(_) => TermCause::Promotion,
            None if self.term == 0 => TermCause::Unknown,
            None => TermCause::Switch,
        };
        let primary = self.link().map_or(cluster_id, |link| link.cluster_id);
        Term { number: self.term, began: self.writes_from, primary, cause }
    }

    fn add_own_term(&self, own: Term, history: &mut SiteHistory) {
        let former = self.promotion.filter(|promotion| !promotion.is_separation()).map(|promotion| promotion.former);
        if let Some(primary) = former.filter(|former| history.terms.iter().all(|term| term.primary != *former)) {
            let number = own.number.saturating_sub(1);
            history.add_term(Term { number, began: Hlc(0), primary, cause: TermCause::Unknown });
        }
        history.begin(own);
    }
}

impl Topology {
    pub fn history(&self) -> SiteHistory {
        self.site.history(self.cluster_id, &self.options)
    }

    /// The term of this primary, or that of the primary which this standby follows.
    pub fn term(&self) -> Term {
        self.history().term_of(&self.site, self.cluster_id)
    }

    /// True if a later term has replaced that of this cluster, as far as it knows.
    pub fn is_replaced(&self) -> bool {
        self.site.successor().is_some() || self.history().latest().replaces(&self.term())
    }
}

impl ClusterView {
    pub fn history(&self) -> SiteHistory {
        self.site.history(self.cluster_id, &self.options)
    }
}

impl SiteHistory {
    pub fn term_of(&self, site: &Site, cluster_id: u64) -> Term {
        let derived = site.derived_term(cluster_id);
        self.terms.iter().copied().find(|term| term.is(&derived)).unwrap_or(derived)
    }

    /// True for a separate copy that has had no standby. No program can mean it by a list of several sites.
    pub fn is_lone_copy(&self, site: &Site) -> bool {
        self.latest().cause == TermCause::Separation && site.role == SiteRole::Primary && site.standbys.is_empty()
    }

    /// See [`Topology::successor_address`].
    pub fn successor_address(&self, site: &Site, cluster_id: u64) -> String {
        let latest = Some(self.latest()).filter(|latest| latest.replaces(&self.term_of(site, cluster_id)));
        let known = latest.and_then(|latest| self.site(latest.primary)?.addresses.first());
        known.or(site.successor().map(|successor| &successor.address)).cloned().unwrap_or_default()
    }
}
