//! Checks that all members have the features that a change needs (`features.rs`).

use super::site::SiteChange;
use super::{ChangeError, Topology, TopologyChange};
use crate::node::NodeId;
use crate::wire::PeerAbilities;

impl Topology {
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
