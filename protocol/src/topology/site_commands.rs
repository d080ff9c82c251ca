//! Decides the operator's commands that make a site writable, and checks `rejoin`.
//!
//! The caller first asks the other sites. A site that is silent may still take writes, which only the operator can know.

use super::Topology;
use super::history::{SiteHistory, Term, TermCause};
use super::site::{LinkStage, Promotion, SiteChange, SiteError, SiteRole, Succession};
use crate::causality::Hlc;
use crate::standby::standing::SiteStanding;

/// `rondo standby promote` or `rondo standby detach`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct WriteCommand {
    /// True if the cluster is to become a separate copy.
    pub detaches: bool,
    pub even_if_alive: bool,
    pub even_if_incomplete: bool,
}

/// A site's latest findings about the other sites.
#[derive(Debug, Default)]
pub struct SiteSurvey {
    pub standings: Vec<SiteStanding>,
    /// An address at which the primary of this standby answers as a primary or refuses the link, with the reason.
    pub primary_answer: Option<String>,
    /// True if this cluster is in dispute with another one that takes writes.
    pub has_rival: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WritePlan {
    Change(SiteChange),
    /// The standby must halt its link, and then take over.
    TakeOver(TakeOverPlan),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TakeOverPlan {
    /// True if the cluster replaces no primary.
    pub is_separate: bool,
    /// See [`SiteHistory::is_detached`].
    pub is_detached: bool,
    /// The lowest number of the new term.
    pub term: u16,
}

impl TakeOverPlan {
    /// The succession to the cluster `former`, whose writes from `as_of` on may be missing.
    pub fn succession(self, former: u64, as_of: Hlc) -> Succession {
        let promotion = Promotion { former: if self.is_separate { 0 } else { former }, as_of };
        Succession::Promotion { promotion, term: self.term, is_detached: self.is_detached }
    }
}

impl Topology {
    /// Plans `command` at the time `now`.
    ///
    /// # Errors
    /// The role does not allow it, or it needs a flag.
    pub fn plan_writes(&self, command: WriteCommand, survey: &SiteSurvey, now: Hlc) -> Result<WritePlan, SiteError> {
        let (history, own) = (self.history(), self.term());
        let related = || survey.standings.iter().filter(|standing| standing.history.is_related(&history));
        let known = related().map(|standing| standing.history.latest().number).chain([history.latest().number]);
        let term = known.max().unwrap_or(0).saturating_add(1);
        let successor = related().find(|standing| standing.is_primary && standing.term.replaces(&own));
        let address_of = |standing: &SiteStanding| {
            history.site(standing.cluster_id).and_then(|site| site.addresses.first().cloned()).unwrap_or_default()
        };
        let begin = |number, cause| {
            let term = Term { number, began: now, primary: self.cluster_id, cause };
            Ok(WritePlan::Change(SiteChange::BeginTerm { after: own.number, term }))
        };
        let Some(link) = self.site.link() else {
            let is_fenced = self.site.role == SiteRole::Fenced;
            let is_replaced = self.is_replaced() || own.number.saturating_add(1) < term || successor.is_some();
            return match (command.detaches, is_fenced) {
                (true, false) if !survey.has_rival => Err(SiteError::OnlyPrimary),
                (true, _) => begin(term, TermCause::Separation),
                (false, false) => Err(SiteError::NoStandby),
                (false, true) if !is_replaced => Ok(WritePlan::Change(SiteChange::Unfence)),
                (false, true) if !command.even_if_alive => {
                    Err(SiteError::Replaced { address: successor.map_or_else(|| self.successor_address(), address_of) })
                }
                // The successor has at least the next term, even if the history could not be stored.
                (false, true) => begin(
                    term.max(own.number.saturating_add(2)),
                    if successor.is_some() { TermCause::Split } else { TermCause::Resumption },
                ),
            };
        };
        if link.stage != LinkStage::Halted && !command.even_if_incomplete {
            if self.site.is_copying() {
                return Err(SiteError::Incomplete);
            }
            if link.has_lost_copies {
                return Err(SiteError::IncompleteByLoss);
            }
        }
        if !command.detaches && !command.even_if_alive {
            if let Some(answer) = survey.primary_answer.clone() {
                return Err(SiteError::PrimaryAnswers { answer });
            }
            if let Some(primary) = related().find(|standing| standing.is_primary) {
                return Err(SiteError::SuccessorAnswers { address: address_of(primary) });
            }
        }
        let is_partial = !link.keyspaces.is_empty();
        let is_forgotten = related().any(|it| it.is_primary && it.forgotten.contains(&self.cluster_id));
        let is_separate = command.detaches || is_partial || is_forgotten;
        Ok(WritePlan::TakeOver(TakeOverPlan { is_separate, is_detached: command.detaches || is_partial, term }))
    }

    /// Checks that this cluster, with the history `own`, may save its writes and follow `primary`, which has `theirs`.
    ///
    /// # Errors
    /// The other cluster is not the primary that has replaced this one, or the one from which it was detached.
    pub fn check_rejoin(&self, own: &SiteHistory, primary: &Topology, theirs: &SiteHistory) -> Result<(), SiteError> {
        let (own_term, their_term) = (own.term_of(&self.site, self.cluster_id), primary.site.term);
        let is_related = own.is_related(theirs);
        // This comes first, because a former primary that has stopped by itself is no primary either.
        if is_related && self.site.link().is_none() && their_term < own_term.number && own_term == own.latest() {
            return Err(SiteError::HasReplaced);
        }
        self.check_follow(primary)?;
        let has_separated = |from: &SiteHistory, history: &SiteHistory| {
            let separation = history.terms.iter().rfind(|term| term.cause == TermCause::Separation);
            separation.is_some_and(|separation| !from.terms.contains(separation))
        };
        match self.site.link() {
            _ if own.lineage != theirs.lineage && has_separated(theirs, own) => Ok(()),
            // Up to 0.5.0, an operator could forget a standby, promote it and follow it.
            None if !theirs.is_detached && theirs.has_had_primary(self.cluster_id) && own_term.number < their_term => {
                Ok(())
            }
            _ if own.lineage != theirs.lineage => Err(SiteError::SeparateCopy),
            Some(link) if link.cluster_id == primary.cluster_id && own_term.number == their_term => {
                Err(SiteError::Follows)
            }
            // A site of 0.5.0 knows only its own term and the one before it.
            _ if own_term.number < their_term || is_related => Ok(()),
            Some(_) | None => Err(SiteError::NoSuccessor),
        }
    }
}
