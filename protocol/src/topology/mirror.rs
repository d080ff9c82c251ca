//! Gives a standby the keyspaces, users and quotas of its primary.
//!
//! A new keyspace gets the primary's replication factor and compression. Both are the standby's own from then on.

use super::site::{LinkStage, PrimaryLink, Site, SiteError, SiteRole};
use super::{ChangeError, Sweeps, Topology};
use crate::causality::Hlc;
use crate::planted::{Planted, is_planted};
use crate::view::Keyspace;
use crate::wire::request::Level;

impl Topology {
    /// Checks that this cluster may become a standby of `primary`.
    ///
    /// # Errors
    /// The two would not form one primary with its standbys.
    pub fn check_follow(&self, primary: &Topology) -> Result<(), SiteError> {
        if primary.cluster_id == self.cluster_id {
            return Err(SiteError::Itself);
        }
        if primary.site.link().is_some_and(|link| link.cluster_id == self.cluster_id) {
            return Err(SiteError::Circle);
        }
        if !primary.site.is_primary() {
            return Err(SiteError::NoPrimary);
        }
        // A fenced cluster has lost its standbys anyway: it is a former primary, or has no data.
        let other = self.site.standbys.iter().find(|standby| standby.cluster_id != primary.cluster_id);
        let is_former = primary.site.promotion.is_some_and(|promotion| promotion.former == self.cluster_id);
        match other {
            Some(standby) if !is_former => Err(SiteError::HasStandbys { address: standby.address.clone() }),
            Some(_) | None => Ok(()),
        }
    }

    /// Drops all keyspaces of a cluster that takes no writes, and makes it a standby. `link.since` is the epoch in
    /// which that was decided.
    pub(super) fn follow(&mut self, link: &PrimaryLink, primary: &Topology) -> Result<(), ChangeError> {
        self.check_follow(primary)?;
        if self.site.is_primary() || self.site.link().is_some_and(|known| link.since < known.since) {
            return Err(SiteError::Obsolete.into());
        }
        while let Some(name) = self.keyspaces.last().map(|keyspace| keyspace.name.clone()) {
            self.drop_keyspace(&name)?;
        }
        // The sweeps were about the dropped keys. The primary's objects may be older than their times.
        let Sweeps { latest, swept, horizon } = &mut self.sweeps;
        [latest, swept, horizon].into_iter().for_each(|sweep| sweep.time = Hlc(0));
        let link = PrimaryLink { since: self.epoch, mirrored: primary.epoch, ..link.clone() };
        self.site = Site { term: primary.site.term, role: SiteRole::Standby(Box::new(link)), ..Site::default() };
        self.take_settings(primary)
    }

    /// Takes the settings of a later epoch of the primary. Fails if that changes nothing.
    pub(super) fn mirror(&mut self, primary: &Topology) -> Result<(), ChangeError> {
        let (before, is_same_term) = (self.clone(), primary.site.term == self.site.term);
        self.take_settings(primary)?;
        let has_changed = *self != before;
        let is_meant = |link: &PrimaryLink| {
            link.cluster_id == primary.cluster_id && link.mirrored <= primary.epoch && link.stage != LinkStage::Halted
        };
        self.site.link_where(|link| has_changed && is_same_term && is_meant(link))?.mirrored = primary.epoch;
        Ok(())
    }

    /// True if this standby has all the settings that it takes from `primary`.
    pub fn mirrors(&self, primary: &Topology) -> bool {
        let mut mirrored = self.clone();
        let exists = |keyspace: &Keyspace| self.keyspace(&keyspace.name).is_some();
        mirrored.take_settings(primary).is_ok() && mirrored == *self && self.followed(primary).iter().all(exists)
    }

    fn followed(&self, primary: &Topology) -> Vec<Keyspace> {
        let is_followed = |keyspace: &&Keyspace| self.site.link().is_some_and(|link| link.follows(&keyspace.name));
        primary.keyspaces.iter().filter(is_followed).cloned().collect()
    }

    fn take_settings(&mut self, primary: &Topology) -> Result<(), ChangeError> {
        let is_reborn = |(name, birth): &&(String, u64)| match primary.site.birth_of(name) {
            Some(born) => born != *birth && !is_planted(Planted::BirthsIgnored),
            None => true,
        };
        let gone: Vec<String> = self.site.births.iter().filter(is_reborn).map(|(name, _)| name.clone()).collect();
        gone.iter().try_for_each(|name| self.drop_keyspace(name))?;
        for wanted in self.followed(primary) {
            if let Some(index) = self.keyspaces.iter().position(|known| known.name == wanted.name) {
                let replicas = self.keyspaces[index].replicas;
                let fewest = self.next.as_ref().map_or(replicas, |goal| goal.replicas[index].min(replicas));
                let fit = |level| if let Level::Count(count) = level { Level::Count(count.min(fewest)) } else { level };
                let options = self.keyspaces[index].options.clone();
                self.keyspaces[index] =
                    Keyspace { replicas, read: fit(wanted.read), write: fit(wanted.write), options, ..wanted };
            } else if !self.dropped.contains(&wanted.name) {
                self.create(&wanted)?;
                if primary.compressed.iter().any(|known| known.name == wanted.name) {
                    self.set_compression(&wanted.name, true)?;
                }
            }
        }
        let births =
            primary.site.births.iter().filter(|(name, _)| self.keyspaces.iter().any(|known| known.name == *name));
        self.site.births = births.cloned().collect();
        if !is_planted(Planted::TakeoverKeepsBallots) {
            self.site.ballot_base = self.site.ballot_base.max(primary.site.next_ballot_base(primary.epoch));
        }
        if self.has_keys() && !(is_planted(Planted::StandbyKeepsUsers) && primary.access.users.is_empty()) {
            self.access.clone_from(&primary.access);
        } else if !primary.access.users.is_empty() {
            return Err(SiteError::NoKeys.into());
        }
        self.quotas.clone_from(&primary.quotas);
        self.remove_unowned_quotas();
        Ok(())
    }
}
