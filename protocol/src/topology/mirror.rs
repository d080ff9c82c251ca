//! Makes a cluster a standby, and gives it the keyspaces, users and quotas of its primary.
//!
//! The standby does not replay the primary's changes. It compares its topology with the primary's latest one, so it may
//! skip any number of epochs. A name alone does not identify a keyspace then:
//!
//! | The primary | Its entry in [`Site::keyspace_ids`] | The standby |
//! |---|---|---|
//! | creates `carts` in epoch 7 | 7 | creates it, with the entry 7 |
//! | drops it in epoch 20, and creates it again in epoch 25 | 25 | sees only epoch 25, and drops its own `carts` |
//! | | | creates it again once its members have removed the old keys |
//!
//! A new keyspace gets the primary's replication factor and compression. Both are the standby's own from then on
//! (`own_settings.rs`). A standby that admits no clients without a login stays closed.

use super::site::{LinkStage, PrimaryLink, Release, Site, SiteError, SiteRole};
use super::{ChangeError, Sweeps, Topology, TopologyOptions};
use crate::causality::Hlc;
use crate::ring::TokenRange;
use crate::view::{Keyspace, KeyspaceOptions};
use crate::wire::request::Level;

impl Topology {
    /// The topology as another site receives it: without the login of a link, and without options. The other site may
    /// run version 0.4.0. A lost standby does not find its entry, so it enrols again.
    #[must_use]
    pub fn for_other_site(&self) -> Topology {
        let mut topology =
            Topology { site: self.site.without_login(), options: TopologyOptions::default(), ..self.clone() };
        topology.site.standbys.retain(|standby| standby.release() != Some(Release::Lost));
        topology.keyspaces.iter_mut().for_each(|keyspace| keyspace.options = KeyspaceOptions::default());
        topology
    }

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
        // A former primary has lost its standbys anyway.
        let other = self.site.enrolled().find(|standby| standby.cluster_id != primary.cluster_id);
        let is_former =
            self.is_replaced() || primary.site.promotion.is_some_and(|promotion| promotion.former == self.cluster_id);
        match other {
            Some(standby) if !is_former => Err(SiteError::HasStandbys { address: standby.address.clone() }),
            Some(_) | None => Ok(()),
        }
    }

    /// True if this cluster must follow `primary` before it enrols there. A primary acts on the term of an enrolled
    /// standby, and this cluster has a term of its own until it follows.
    pub fn enrols_last(&self, primary: &Topology) -> bool {
        self.site.promotion.is_some() || primary.site.term < self.site.term
    }

    /// True if this cluster was promoted, and `other` has not taken over from it since. It may then be the only one
    /// with the writes after its promotion.
    pub fn is_promoted_beside(&self, other: &Topology) -> bool {
        self.site.promotion.is_some_and(|promotion| promotion.is_separation() || other.site.term <= self.site.term)
    }

    /// Drops all keyspaces of a cluster that takes no writes, and makes it a standby. `link.since` is the epoch in
    /// which that was decided.
    pub(super) fn follow(&mut self, link: &PrimaryLink, primary: &Topology) -> Result<(), ChangeError> {
        self.check_follow(primary)?;
        // A primary must be fenced first. A late proposal must not discard the copy of a newer link.
        if self.site.is_primary() || self.site.link().is_some_and(|known| link.since < known.since) {
            return Err(SiteError::Obsolete.into());
        }
        while let Some(name) = self.keyspaces.last().map(|keyspace| keyspace.name.clone()) {
            self.drop_keyspace(&name)?;
        }
        // The sweeps were about the dropped keys. The primary's objects may be older than their times.
        let Sweeps { latest, swept, horizon } = &mut self.sweeps;
        for sweep in [latest, swept, horizon] {
            sweep.time = Hlc(0);
        }
        let link = PrimaryLink { since: self.epoch, mirrored: primary.epoch, ..link.clone() };
        self.site = Site { term: primary.site.term, role: SiteRole::Standby(Box::new(link)), ..Site::default() };
        self.options.history = None;
        self.options.freed_names = None;
        self.take_settings(primary)
    }

    /// Takes the settings of a later epoch of the primary. Fails if that changes nothing.
    pub(super) fn mirror(&mut self, primary: &Topology) -> Result<(), ChangeError> {
        let before = self.clone();
        self.take_settings(primary)?;
        if self.is_kept_by_resumed(primary) {
            self.site.term = primary.site.term;
        }
        let has_changed = *self != before;
        let is_same_term = primary.site.term == self.site.term;
        // A late proposal must not bring back the settings of an earlier epoch, or alter a cluster that is promoted.
        let is_meant = |link: &PrimaryLink| {
            link.cluster_id == primary.cluster_id && link.mirrored <= primary.epoch && link.stage != LinkStage::Halted
        };
        let link = self.site.link_where(|link| has_changed && is_same_term && is_meant(link))?;
        link.mirrored = primary.epoch;
        Ok(())
    }

    /// True if `primary` has begun a later term with the data that this standby follows. It would have dropped the
    /// enrolment if it had been a standby in between, and a new `follow` confirms a later epoch than the saved one.
    pub fn is_kept_by_resumed(&self, primary: &Topology) -> bool {
        let saved = self.site.link().map(|link| link.coverage.least(TokenRange::ALL).epoch);
        let is_kept = primary.site.standby(self.cluster_id).is_some_and(|known| Some(known.confirmed) <= saved);
        is_kept && primary.site.is_primary() && self.site.term < primary.site.term
    }

    /// True if this standby has all the settings that it takes from `primary`.
    pub fn mirrors(&self, primary: &Topology) -> bool {
        let mut mirrored = self.clone();
        if mirrored.take_settings(primary).is_err() || mirrored != *self {
            return false;
        }
        // `take_settings` leaves out a keyspace whose name is not free yet.
        self.followed(primary).iter().all(|keyspace| self.keyspace(&keyspace.name).is_some())
    }

    fn followed(&self, primary: &Topology) -> Vec<Keyspace> {
        let is_followed = |keyspace: &&Keyspace| self.site.link().is_some_and(|link| link.follows(&keyspace.name));
        primary.keyspaces.iter().filter(is_followed).cloned().collect()
    }

    fn take_settings(&mut self, primary: &Topology) -> Result<(), ChangeError> {
        self.drop_replaced_keyspaces(primary)?;
        self.take_keyspaces(primary)?;
        // Invariants 6 and 8 of `crate::standby`: after a takeover, a ballot must win against each copied one.
        self.site.ballot_base = self.site.ballot_base.max(primary.site.next_ballot_base(primary.epoch));
        if self.has_keys() {
            let was_open = self.access.allows_anonymous;
            self.access = self.access.following(&primary.access).ok_or(SiteError::NoKeys)?;
            self.access.allows_anonymous &= was_open;
        } else if !primary.access.users.is_empty() {
            return Err(SiteError::NoKeys.into());
        }
        self.quotas.clone_from(&primary.quotas);
        self.remove_unowned_quotas();
        Ok(())
    }

    /// Drops the keyspaces that the primary has dropped, also if it has another one of the same name.
    fn drop_replaced_keyspaces(&mut self, primary: &Topology) -> Result<(), ChangeError> {
        let is_replaced = |(name, own): &&(String, u64)| match primary.site.keyspace_id_of(name) {
            Some(current) => current != *own,
            None => true,
        };
        let names: Vec<String> =
            self.site.keyspace_ids.iter().filter(is_replaced).map(|(name, _)| name.clone()).collect();
        names.iter().try_for_each(|name| self.drop_keyspace(name))
    }

    /// Creates or alters the followed keyspaces.
    fn take_keyspaces(&mut self, primary: &Topology) -> Result<(), ChangeError> {
        for wanted in self.followed(primary) {
            if let Some(index) = self.keyspaces.iter().position(|known| known.name == wanted.name) {
                self.alter_to(index, wanted);
            } else if !self.dropped.contains(&wanted.name) {
                let kept = self.kept_keyspace(&wanted.name);
                let replicas = kept.map_or(wanted.replicas, |kept| kept.replicas);
                let is_compressed = kept.map_or(primary.is_compressed(&wanted.name), |kept| kept.is_compressed);
                let name = wanted.name.clone();
                self.create(&Keyspace { replicas, ..with_levels_up_to(replicas, wanted) })?;
                self.set_compression(&name, is_compressed)?;
            }
        }
        self.remove_used_settings();
        let exists = |(name, _): &&(String, u64)| self.keyspaces.iter().any(|known| known.name == *name);
        self.site.keyspace_ids = primary.site.keyspace_ids.iter().filter(exists).cloned().collect();
        Ok(())
    }

    /// Gives the keyspace at `index` the settings of `wanted`, but keeps its replication factor and options.
    fn alter_to(&mut self, index: usize, wanted: Keyspace) {
        let replicas = self.keyspaces[index].replicas;
        // The standby may have fewer replicas than a level of the primary counts, now or at the end of a move.
        let fewest = self.next.as_ref().map_or(replicas, |goal| goal.replicas[index].min(replicas));
        let options = self.keyspaces[index].options.clone();
        self.keyspaces[index] = Keyspace { replicas, options, ..with_levels_up_to(fewest, wanted) };
    }
}

fn with_levels_up_to(replicas: u8, keyspace: Keyspace) -> Keyspace {
    let fit = |level| if let Level::Count(count) = level { Level::Count(count.min(replicas)) } else { level };
    Keyspace { read: fit(keyspace.read), write: fit(keyspace.write), ..keyspace }
}
