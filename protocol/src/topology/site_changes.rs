//! Applies the changes of a cluster's role ([`super::site`]), and refuses the other changes that its role forbids.

use std::collections::BTreeSet;

use super::site::{
    Enrolment, HandOver, LinkStage, PrimaryLink, Site, SiteChange, SiteError, SitePause, SiteRole, StandbyWish,
    SwitchRequest,
};
use super::{ChangeError, Topology, TopologyChange};
use crate::node::NodeId;
use crate::planted::{Planted, is_planted};
use crate::ring::{TokenRange, VNode};
use crate::standby::limits::{LINK_ADDRESSES_MAX, STANDBYS_MAX};
use crate::view::Keyspace;

impl Topology {
    /// Checks that the role of the cluster allows `change`.
    pub(super) fn check_role(&self, change: &TopologyChange) -> Result<(), SiteError> {
        let is_mirrored = match change {
            TopologyChange::CreateKeyspace(_) | TopologyChange::DropKeyspace { .. } | TopologyChange::SetQuota(_) => {
                true
            }
            // The keys of the members are the standby's own.
            TopologyChange::SetAccess { known, wanted, .. } => known != wanted,
            TopologyChange::AlterKeyspace { known, wanted } => {
                *known != Keyspace { replicas: known.replicas, options: known.options.clone(), ..wanted.clone() }
            }
            TopologyChange::Sweep { time, .. } => {
                let is_copied = |link: &PrimaryLink| {
                    *time <= link.coverage.least(TokenRange::ALL).horizon && link.stage == LinkStage::Following
                };
                let may_sweep = self.site.unconfirmed(self.sweeps.latest.epoch).next().is_none()
                    && self.site.link().is_none_or(is_copied);
                return if may_sweep { Ok(()) } else { Err(SiteError::AwaitsStandby) };
            }
            _ => false,
        };
        if is_mirrored { self.site.check_primary() } else { Ok(()) }
    }

    /// Applies `change` to a topology that has its new epoch already.
    pub(super) fn change_site(&mut self, change: &SiteChange) -> Result<(), ChangeError> {
        let (before, site) = (self.site.clone(), &mut self.site);
        match change {
            SiteChange::Wish(wish) => self.grant(wish)?,
            SiteChange::Forget { cluster_id } => {
                site.standby(*cluster_id).ok_or(SiteError::UnknownStandby)?;
                site.standbys.retain(|standby| standby.cluster_id != *cluster_id);
            }
            SiteChange::Resume(pause) if site.role == SiteRole::Paused(*pause) => site.role = SiteRole::Primary,
            SiteChange::Unfence if site.role == SiteRole::Fenced => site.role = SiteRole::Primary,
            SiteChange::Resume(_) | SiteChange::Unfence => {}
            SiteChange::Fence if site.role == SiteRole::Fenced => {}
            SiteChange::Fence => site.check_primary().map(|()| site.role = SiteRole::Fenced)?,
            SiteChange::Readdress { cluster_id, addresses, login } => {
                let link = site.link_where(|link| link.cluster_id == *cluster_id)?;
                (link.addresses, link.login) = (addresses.clone(), login.clone());
            }
            SiteChange::Checkpoint { since, coverage, learnt } => {
                let link = site.link_where(|link| link.since == *since)?;
                link.coverage.improve_all(coverage);
                (link.coverage, link.learnt) = (link.coverage.clone().compacted(), learnt.clone());
            }
            SiteChange::AskSwitch { until, addresses } => {
                let is_copying = site.is_copying();
                let link = site.link_where(|_| true)?;
                match link.stage {
                    _ if !link.keyspaces.is_empty() => return Err(SiteError::Partial.into()),
                    _ if link.has_lost_copies => return Err(SiteError::LostCopies.into()),
                    _ if is_copying => return Err(SiteError::Copying.into()),
                    LinkStage::Switching(_) | LinkStage::Halted => return Err(SiteError::InProgress.into()),
                    LinkStage::Following => {}
                }
                link.stage =
                    LinkStage::Switching(SwitchRequest { id: self.epoch, until: *until, addresses: addresses.clone() });
            }
            SiteChange::EndSwitch { id } => {
                let is_it =
                    |link: &PrimaryLink| matches!(&link.stage, LinkStage::Switching(request) if request.id == *id);
                site.link_where(is_it)?.stage = LinkStage::Following;
            }
            SiteChange::Halt { since, has_lost_copies } => {
                let link = site.link_where(|_| true)?;
                if link.since != *since || link.has_lost_copies != *has_lost_copies {
                    return Err(SiteError::CopyChanged.into());
                }
                link.stage = LinkStage::Halted;
            }
            SiteChange::TakeOver { since, writes_from, former, promotion } => {
                site.link_where(|link| link.since == *since && (former.is_some() || link.stage == LinkStage::Halted))?;
                site.term = site.term.saturating_add(1);
                (site.role, site.standbys) = (SiteRole::Primary, former.iter().cloned().collect());
                (site.writes_from, site.promotion) = (*writes_from, *promotion);
            }
        }
        if self.site == before { Err(SiteError::Obsolete.into()) } else { Ok(()) }
    }

    fn grant(&mut self, wish: &StandbyWish) -> Result<(), SiteError> {
        let site = &mut self.site;
        match wish {
            StandbyWish::Enrol(enrolment) => return self.enrol(enrolment),
            StandbyWish::Pause((standby, switch)) | StandbyWish::Cancel((standby, switch)) => {
                site.check_primary()?;
                let known = site.standbys.iter_mut().find(|known| known.cluster_id == *standby);
                let known = known.ok_or(SiteError::UnknownStandby)?;
                if known.last_switch < *switch && matches!(wish, StandbyWish::Pause(_)) {
                    site.role = SiteRole::Paused(SitePause { standby: *standby, since: self.epoch });
                }
                known.last_switch = known.last_switch.max(*switch);
            }
            StandbyWish::HandOver(handover) => {
                let HandOver { pause, writes_from, link } = &**handover;
                let is_sound = link.cluster_id == pause.standby && link.addresses.len() <= LINK_ADDRESSES_MAX;
                if site.role != SiteRole::Paused(*pause) || !is_sound {
                    return Err(SiteError::Obsolete);
                }
                site.term = site.term.saturating_add(1);
                site.role = SiteRole::Standby(Box::new(PrimaryLink { since: self.epoch, ..link.clone() }));
                site.writes_from = self.sweeps.latest.time.max(*writes_from);
                (site.standbys, site.promotion) = (Vec::new(), None);
            }
        }
        Ok(())
    }

    fn enrol(&mut self, enrolment: &Enrolment) -> Result<(), SiteError> {
        let (site, confirmed) = (&mut self.site, enrolment.confirmed);
        if enrolment.cluster_id == self.cluster_id {
            return Err(SiteError::Itself);
        }
        if !site.is_primary() {
            return Err(SiteError::NoPrimary);
        }
        if confirmed < self.sweeps.swept.epoch {
            return Err(SiteError::Expired);
        }
        if self.epoch <= confirmed {
            return Err(SiteError::Obsolete);
        }
        match site.standbys.iter().position(|known| known.cluster_id == enrolment.cluster_id) {
            Some(index) => {
                let Enrolment { confirmed: known, last_switch, .. } = site.standbys[index];
                site.standbys[index] = Enrolment { confirmed: confirmed.max(known), last_switch, ..enrolment.clone() };
            }
            None if STANDBYS_MAX <= site.standbys.len() => return Err(SiteError::TooManyStandbys),
            None => site.standbys.push(enrolment.clone()),
        }
        Ok(())
    }

    /// Stops a standby if its lost members were a majority of the replicas of any key.
    pub(super) fn note_lost_copies(&mut self) -> Result<(), ChangeError> {
        let view = self.view(self.members[0].id())?;
        let is_lost = |node: &&NodeId| self.member(**node).is_some_and(|member| self.lost(member).is_some());
        let factors: BTreeSet<usize> = self.keyspaces.iter().map(|keyspace| view.copies_of(keyspace).into()).collect();
        let has_lost_most = (0..view.ring.bits().count()).any(|vnode| {
            let nodes = view.ring.preference_list(VNode(vnode as u16));
            factors.iter().any(|copies| copies / 2 < nodes.iter().take(*copies).filter(is_lost).count())
        });
        if let SiteRole::Standby(link) = &mut self.site.role {
            link.has_lost_copies |= has_lost_most && !is_planted(Planted::RecoveredStandbyFollows);
        }
        Ok(())
    }

    /// Gives each new keyspace its birth, if the cluster has ever had a link.
    pub(super) fn note_births(&mut self) {
        let site = &self.site;
        if site.births.is_empty() && site.standbys.is_empty() && site.term == 0 {
            return;
        }
        let birth_of = |name: &String| site.birth_of(name).unwrap_or(site.ballot_epoch(self.epoch));
        self.site.births =
            self.keyspaces.iter().map(|keyspace| (keyspace.name.clone(), birth_of(&keyspace.name))).collect();
    }
}

impl Site {
    pub fn birth_of(&self, keyspace: &str) -> Option<u64> {
        Some(self.births[self.births.binary_search_by(|(name, _)| name.as_str().cmp(keyspace)).ok()?].1)
    }

    fn check_primary(&self) -> Result<(), SiteError> {
        match &self.role {
            SiteRole::Primary => Ok(()),
            SiteRole::Paused(_) | SiteRole::Fenced => Err(SiteError::NotWritable),
            SiteRole::Standby(link) => Err(SiteError::IsStandby { primary: link.name() }),
        }
    }

    /// The link of a standby, if it is the one for which a change was made.
    pub(super) fn link_where(
        &mut self,
        is_meant: impl Fn(&PrimaryLink) -> bool,
    ) -> Result<&mut PrimaryLink, SiteError> {
        let SiteRole::Standby(link) = &mut self.role else { return Err(SiteError::NoStandby) };
        if is_meant(link) { Ok(link) } else { Err(SiteError::Obsolete) }
    }
}
