//! The standbys of a primary: how one is enrolled, and how it is *released*, so that sweeps do not wait for it.
//!
//! ```text
//!            ╭───────────it has copied the latest sweep──────────╮
//!            ▼                                                   │
//! Enrol ──► enrolled ──its hold is over, or a disk runs low──► Lost
//!            ▲  │                                                │
//!            │  ╰────────────it was promoted──► TookOver ◄───────╯
//!            │
//!            ╰──it follows anew── Forgotten ◄──an operator, in any state
//! ```
//! A released standby keeps its entry, so that the primary can report it and recognise its requests. The release is
//! stored in the top bits of [`Enrolment::confirmed`]. A member of 0.4.0 reads that as an epoch far ahead, so it does
//! not wait for the standby either, and a release needs no newer version.

use super::Topology;
use super::site::{Enrolment, Release, Site, SiteError, SiteRole};
use crate::causality::Hlc;
use crate::standby::limits::STANDBYS_MAX;

/// The bits of [`Enrolment::confirmed`] below those of the release. An epoch needs them all only after 16,384
/// recoveries.
const EPOCH_BITS: u32 = 62;

impl Enrolment {
    pub fn release(&self) -> Option<Release> {
        let all = [Release::Lost, Release::TookOver, Release::Forgotten];
        all.into_iter().find(|release| self.confirmed >> EPOCH_BITS == *release as u64)
    }

    /// The epoch of the release, or the confirmed one.
    fn epoch(&self) -> u64 {
        self.confirmed & ((1 << EPOCH_BITS) - 1)
    }
}

impl Site {
    /// The entry of a standby for which sweeps wait.
    pub fn standby(&self, cluster_id: u64) -> Option<&Enrolment> {
        self.enrolled().find(|standby| standby.cluster_id == cluster_id)
    }

    /// The standbys for which sweeps wait.
    pub fn enrolled(&self) -> impl Iterator<Item = &Enrolment> {
        self.standbys.iter().filter(|standby| standby.release().is_none())
    }

    /// The standbys that operators see: all but the forgotten ones.
    pub fn listed(&self) -> impl Iterator<Item = &Enrolment> {
        self.standbys.iter().filter(|standby| standby.release() != Some(Release::Forgotten))
    }

    pub fn released(&self, release: Release) -> impl Iterator<Item = &Enrolment> {
        self.standbys.iter().filter(move |standby| standby.release() == Some(release))
    }

    /// The standby that has taken over from this cluster.
    pub fn successor(&self) -> Option<&Enrolment> {
        self.released(Release::TookOver).next()
    }
}

impl Topology {
    /// A standby that has delayed the next sweep for longer than its hold, at `time`.
    pub fn overdue_standby(&self, time: Hlc) -> Option<&Enrolment> {
        let latest = self.sweeps.latest;
        self.site.unconfirmed(latest.epoch).find(|standby| latest.time.plus(self.options.hold_of(standby)) < time)
    }

    /// Adds a standby, or records that it has copied a later epoch.
    pub(super) fn enrol(&mut self, enrolment: &Enrolment) -> Result<(), SiteError> {
        if enrolment.cluster_id == self.cluster_id {
            return Err(SiteError::Itself);
        }
        if !self.site.is_primary() {
            return Err(SiteError::NoPrimary);
        }
        // The standby has missed two sweeps, so tombstones that it lacks may be purged.
        if enrolment.confirmed < self.sweeps.swept.epoch {
            return Err(SiteError::Expired);
        }
        // The standby cannot have copied an epoch that this cluster has not decided.
        if self.epoch <= enrolment.confirmed {
            return Err(SiteError::Obsolete);
        }
        let is_full =
            STANDBYS_MAX <= self.site.listed().filter(|known| known.cluster_id != enrolment.cluster_id).count();
        let standbys = &mut self.site.standbys;
        let known = standbys.iter_mut().find(|known| known.cluster_id == enrolment.cluster_id);
        let known = match known {
            _ if is_full => return Err(SiteError::TooManyStandbys),
            Some(known) => known,
            None => {
                standbys.push(enrolment.clone());
                return Ok(());
            }
        };
        let (confirmed, address) = match known.release() {
            None => (known.confirmed.max(enrolment.confirmed), &enrolment.address),
            // A standby that enrols by itself does not know the address at which clients reach it.
            Some(Release::Lost) if known.epoch().min(self.sweeps.latest.epoch) <= enrolment.confirmed => {
                (enrolment.confirmed, &known.address)
            }
            // It would delay the same sweep again.
            Some(Release::Lost) => return Err(SiteError::Obsolete),
            // An operator's `follow` names the current epoch. A standby by itself names its saved cursors, which have
            // stopped before the release.
            Some(Release::Forgotten | Release::TookOver) if known.epoch() <= enrolment.confirmed => {
                (enrolment.confirmed, &enrolment.address)
            }
            Some(Release::Forgotten | Release::TookOver) => return Err(SiteError::Forgotten),
        };
        *known = Enrolment { confirmed, address: address.clone(), last_switch: known.last_switch, ..*enrolment };
        Ok(())
    }

    pub(super) fn release(&mut self, cluster_id: u64, release: Release) -> Result<(), SiteError> {
        let before = self.site.listed().find(|known| known.cluster_id == cluster_id);
        match (before.ok_or(SiteError::UnknownStandby)?.release(), release) {
            (None, Release::Lost) | (None | Some(Release::Lost), Release::TookOver) | (_, Release::Forgotten) => {}
            (Some(_), Release::Lost | Release::TookOver) => return Err(SiteError::Obsolete),
        }
        let site = &mut self.site;
        if release == Release::Forgotten && STANDBYS_MAX <= site.released(release).count() {
            let oldest = site.released(release).min_by_key(|known| known.epoch()).map(|known| known.cluster_id);
            site.standbys.retain(|known| Some(known.cluster_id) != oldest);
        }
        for known in site.standbys.iter_mut().filter(|known| known.cluster_id == cluster_id) {
            known.confirmed = (release as u64) << EPOCH_BITS | self.epoch;
        }
        if release == Release::TookOver {
            site.role = SiteRole::Fenced;
        }
        Ok(())
    }
}
