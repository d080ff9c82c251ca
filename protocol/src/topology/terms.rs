//! The changes that begin a term, and those by which a site takes note of another's (`history.rs`).
//!
//! A cluster that has been replaced takes writes again only in a new term. Programs and other sites follow the term of
//! the highest rank, so they would otherwise stay with its successor.

use super::history::{KnownSite, SiteHistory, Term, TermCause};
use super::site::{Enrolment, LinkStage, Promotion, Release, SiteError, SiteRole, Succession};
use super::{ChangeError, Topology};
use crate::causality::Hlc;
use crate::standby::limits::TERMS_MAX;
use crate::wire::site_fields::FeedHandover;

impl Topology {
    /// Changes the stored history, if the members can store one.
    fn amend_history(&mut self, amend: impl FnOnce(&mut SiteHistory)) {
        if let Some(history) = &mut self.options.history {
            amend(history);
        }
    }

    pub(super) fn complete_history(&mut self) {
        self.options.history = self.options.history.is_some().then(|| Box::new(self.history()));
    }

    pub(super) fn remember(&mut self, epoch: u64, history: &SiteHistory) -> Result<(), SiteError> {
        self.check_made_in(epoch)?;
        self.options.history = Some(Box::new(history.clone()));
        self.complete_history();
        Ok(())
    }

    pub(super) fn yield_to(&mut self, term: u16, successor: &KnownSite) -> Result<(), SiteError> {
        if self.site.term != term || self.site.link().is_some() || self.site.successor().is_some() {
            return Err(SiteError::Obsolete);
        }
        let KnownSite { cluster_id, addresses } = successor;
        if self.site.listed().all(|standby| standby.cluster_id != *cluster_id) {
            let address = addresses.first().cloned().unwrap_or_default();
            let entry = Enrolment { cluster_id: *cluster_id, address, hold_seconds: 0, confirmed: 0, last_switch: 0 };
            self.site.standbys.retain(|standby| standby.cluster_id != *cluster_id);
            self.site.standbys.push(entry);
        }
        self.release(*cluster_id, Release::TookOver)
    }

    pub(super) fn forget(&mut self, epoch: u64, cluster_id: u64) -> Result<(), SiteError> {
        self.check_made_in(epoch)?;
        self.amend_history(|history| history.sites.retain(|site| site.cluster_id != cluster_id));
        let is_listed = self.site.listed().any(|standby| standby.cluster_id == cluster_id);
        if is_listed { self.release(cluster_id, Release::Forgotten) } else { Ok(()) }
    }

    pub(super) fn unfence(&mut self) -> Result<(), SiteError> {
        if self.site.role == SiteRole::Fenced && self.is_replaced() {
            return Err(SiteError::Replaced { address: self.successor_address() });
        }
        self.site.return_to_primary(&SiteRole::Fenced);
        Ok(())
    }

    /// An address of the latest primary that has replaced this cluster, or else of the site that has reported it.
    pub fn successor_address(&self) -> String {
        self.history().successor_address(&self.site, self.cluster_id)
    }

    pub(super) fn begin_term(&mut self, after: u16, term: Term) -> Result<(), ChangeError> {
        if self.site.term != after || term.number <= after || self.site.link().is_some() {
            return Err(SiteError::Obsolete.into());
        }
        let site = &mut self.site;
        // Each primary in between has raised the base once.
        for _ in (after..term.number).take(TERMS_MAX) {
            site.ballot_base = site.next_ballot_base(self.epoch);
        }
        site.term = term.number;
        site.role = SiteRole::Primary;
        site.standbys.retain(|standby| standby.release() != Some(Release::TookOver));
        if term.cause == TermCause::Separation {
            site.standbys.clear();
            site.promotion = Some(Promotion { former: 0, as_of: term.began });
        }
        self.amend_history(|history| history.begin(term));
        Ok(())
    }

    pub(super) fn take_over(&mut self, since: u64, writes_from: Hlc, succession: &Succession) -> Result<(), SiteError> {
        // Without a handover the primary may still write, so the copying must have stopped first.
        let is_handed_over = matches!(succession, Succession::Switch { .. });
        self.site.link_where(|link| link.since == since && (is_handed_over || link.stage == LinkStage::Halted))?;
        let (history, site) = (self.history(), &mut self.site);
        let (former_began, next) = (history.term_of(site, self.cluster_id).began, site.term.saturating_add(1));
        (site.term, site.standbys, site.promotion) = match succession {
            Succession::Switch { former, .. } => (next, vec![former.clone()], None),
            Succession::Promotion { promotion, term, .. } => {
                (history.latest().number.saturating_add(1).max(*term), Vec::new(), Some(*promotion))
            }
        };
        site.role = SiteRole::Primary;
        site.writes_from = writes_from;
        self.options.own_keyspaces = None;
        self.complete_history();
        let is_detached = matches!(succession, Succession::Promotion { is_detached: true, .. });
        self.amend_history(|history| history.is_detached = is_detached);
        if let Succession::Switch { feeds, .. } = succession {
            // An earlier cursor may have passed changes that a disaster or a restore has undone since.
            let time_min = feeds.time_min.max(former_began).max(history.copied_from);
            let feeds = FeedHandover { time_min, epoch: self.epoch, ..*feeds };
            self.amend_history(|history| history.feeds = Some(feeds));
        }
        Ok(())
    }

    /// Checks that a change which was made in `epoch` is the next one. This topology has its new epoch already.
    fn check_made_in(&self, epoch: u64) -> Result<(), SiteError> {
        if epoch + 1 == self.epoch { Ok(()) } else { Err(SiteError::Obsolete) }
    }
}
