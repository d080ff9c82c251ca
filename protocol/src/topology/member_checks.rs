//! Checks that all members have the features that a change needs (`features.rs`).

use super::{ChangeError, Topology, TopologyChange, UsedFeatures};
use crate::node::NodeId;
use crate::wire::NamedFeatures;

impl Topology {
    /// Checks that all members have the features that the options in `change` need, and restricts the change to these
    /// members. Returns a change without options as it is. `offered_by` tells what a member other than `me` has
    /// stated.
    ///
    /// # Errors
    /// The change is not possible, or a member lacks a feature. One that has stated nothing counts as the oldest.
    pub fn with_members_checked(
        &self,
        change: TopologyChange,
        me: NodeId,
        offered_by: impl Fn(NodeId) -> Option<NamedFeatures>,
    ) -> Result<TopologyChange, ChangeError> {
        if !change.has_options() {
            return Ok(change);
        }
        let amended = self.amended(&change)?;
        if amended.needs_newer_version_than(self) {
            for member in self.present().filter(|member| member.id() != me) {
                let offered = offered_by(member.id()).unwrap_or(UsedFeatures::OF_ALL_MEMBERS);
                if let Some((features, release)) = amended.features().lacking(offered) {
                    return Err(ChangeError::OldMember { name: member.name.clone(), features, release });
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
            TopologyChange::SuspendMove { .. } | TopologyChange::CorrectTime { .. } => true,
            TopologyChange::CreateKeyspace(wanted) | TopologyChange::AlterKeyspace { wanted, .. } => {
                !wanted.options.is_empty()
            }
            // The authority of another site is no option, but needs a named feature too.
            TopologyChange::SetAccess { wanted, .. } => wanted.has_foreign_authority(),
            TopologyChange::Follow { primary, .. } | TopologyChange::Mirror(primary) => {
                primary.access.has_foreign_authority()
            }
            _ => false,
        }
    }
}
