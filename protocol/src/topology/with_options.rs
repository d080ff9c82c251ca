//! Changes and encodes the options of a topology (`options.rs`), and checks that the members support them.

use super::options::{TopologyOptions, keyspace_options, read_keyspace_options};
use super::site::Enrolment;
use super::site::SiteChange;
use super::{ChangeError, Release, Topology, TopologyChange, UsedFeatures};
use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, Reader};
use crate::node::NodeId;
use crate::view::KeyspaceOptions;
use crate::wire::{NamedFeatures, PeerAbilities};

impl Topology {
    /// A standby that has delayed the next sweep for longer than its hold, at `time`.
    pub fn overdue_standby(&self, time: Hlc) -> Option<&Enrolment> {
        let latest = self.sweeps.latest;
        self.site.unconfirmed(latest.epoch).find(|standby| latest.time.plus(self.options.hold_of(standby)) < time)
    }

    /// True if an option of the cluster or of a keyspace is set.
    pub fn has_options(&self) -> bool {
        !self.options.is_empty() || self.keyspaces.iter().any(|keyspace| !keyspace.options.is_empty())
    }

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

    /// Checks that all members have the features that the options in `change` need, and restricts the change to these
    /// members. Returns a change without options as it is. `abilities_of` tells what a member other than `me` has
    /// stated.
    ///
    /// # Errors
    /// The change is not possible, or a member lacks a feature or has stated nothing.
    pub fn with_members_checked(
        &self,
        change: TopologyChange,
        me: NodeId,
        abilities_of: impl Fn(NodeId) -> Option<PeerAbilities>,
    ) -> Result<TopologyChange, ChangeError> {
        if !change.has_options() {
            return Ok(change);
        }
        let amended = self.amended(&change)?;
        if amended.needs_newer_version_than(self) {
            for member in self.present().filter(|member| member.id() != me) {
                let name = member.name.clone();
                let Some(abilities) = abilities_of(member.id()) else {
                    // The keys cannot wait for a member that is down. If it is too old, its links are refused.
                    if matches!(change, TopologyChange::CorrectTime { .. }) {
                        continue;
                    }
                    return Err(ChangeError::UnknownVersion { name });
                };
                if let Some((features, release)) = amended.features().lacking(abilities) {
                    return Err(ChangeError::OldMember { name, features, release });
                }
            }
        }
        // Features that are in use are restricted too: they may be turned off, and an old node may join, before this
        // change.
        let disks = self.members.iter().map(|member| member.disk).collect();
        Ok(TopologyChange::Checked { disks, change: Box::new(change) })
    }

    pub(super) fn set_options(&mut self, known: &TopologyOptions, wanted: &TopologyOptions) -> Result<(), ChangeError> {
        // The history changes by itself, and no operator sets it.
        let with_history =
            |options: &TopologyOptions| TopologyOptions { history: self.options.history.clone(), ..options.clone() };
        if self.options != with_history(known) {
            return Err(ChangeError::OptionsChangedBefore);
        }
        self.options = with_history(wanted);
        Ok(())
    }

    /// Appends the named features in use, the options of the cluster, and those of the keyspaces.
    pub(super) fn append_options(&self, out: &mut Vec<u8>) {
        self.features().named().append(out);
        self.options.append(out);
        keyspace_options(&self.keyspaces).append(out);
    }

    /// Reads what [`Topology::append_options`] has appended. Refuses a named feature that this build lacks, so that a
    /// downgraded node does not run without an option that it would have to apply.
    pub(super) fn read_options(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        let needed: NamedFeatures = reader.read("features")?;
        if !UsedFeatures::offered().has_all(needed) {
            return Err(DecodeError::BadValue {
                what: "features of a later version of rondo",
                found: needed.bits().into(),
            });
        }
        self.options = reader.read("options")?;
        read_keyspace_options(&mut self.keyspaces, reader)
    }
}

impl TopologyChange {
    fn has_options(&self) -> bool {
        match self {
            TopologyChange::SetOptions { wanted, .. } => !wanted.is_empty(),
            TopologyChange::Site(SiteChange::Remember { .. }) => true,
            TopologyChange::SuspendMove { .. } | TopologyChange::CorrectTime { .. } => true,
            TopologyChange::CreateKeyspace(wanted) | TopologyChange::AlterKeyspace { wanted, .. } => {
                !wanted.options.is_empty()
            }
            // The authority of another site is no option, but needs a named feature too.
            TopologyChange::SetAccess { wanted, .. } => wanted.has_foreign_authority(),
            TopologyChange::Follow { primary, .. } | TopologyChange::Mirror(primary) => {
                primary.access.has_foreign_authority()
            }
            TopologyChange::Checked { change, .. } => change.has_options(),
            _ => false,
        }
    }
}
