//! The features of a cluster that older versions of rondo cannot read in its topology.
//!
//! No member is older than the features in use. Three rules keep this true, also if a node joins while a feature is
//! turned on:
//!
//! 1. A member refuses a join request, and a link, if the other node is too old for the latest topology.
//! 2. A pending join is dropped when a topology with newer features is decided. The node asks again, and rule 1 applies.
//! 3. A change that turns a feature on names the members whose versions were checked
//!    ([`TopologyChange::Checked`](super::TopologyChange::Checked)). It fails if another one has joined since.
//!
//! The topology does not record the members' versions, because released versions could not read that either. TLS keys
//! and users need no rule here: a node without a key is refused as soon as the members have keys.

use super::{BackupSchedule, CompressedKeyspace, Member, Topology};
use crate::access::Access;
use crate::planted::{Planted, is_planted};
use crate::ring::VNodeBits;
use crate::view::ClusterView;
use crate::wire::{PeerReject, PeerVersion, RejectReason};

/// The features in use that not all released versions know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UsedFeatures {
    has_backups: bool,
    has_compression: bool,
    has_quotas: bool,
    is_split: bool,
    has_site: bool,
}

impl UsedFeatures {
    /// The features that a view shows, which excludes the backup schedule.
    pub fn of_view(view: &ClusterView) -> UsedFeatures {
        let (has_compression, has_quotas) = (!view.compressed.is_empty(), !view.quotas.is_empty());
        let (is_split, has_site) = (0 < view.ring.bits().split(), view.site.is_used());
        UsedFeatures { has_backups: false, has_compression, has_quotas, is_split, has_site }
    }

    /// The peer version of the oldest release that knows all these features.
    pub fn version_needed(self) -> PeerVersion {
        self.used().map(|(version, ..)| version).max().unwrap_or(PeerVersion::LOWEST)
    }

    /// Checks that the node `name`, whose highest peer version is `version`, knows all these features.
    ///
    /// # Errors
    /// The refusal names the features that the node lacks, and the release that has them.
    pub fn check(self, name: &str, version: PeerVersion) -> Result<(), PeerReject> {
        let lacking: Vec<_> = self.used().filter(|(needed, ..)| version < *needed).collect();
        let Some((_, release, _)) = lacking.last().filter(|_| !is_planted(Planted::OldVersionAdmitted)) else {
            return Ok(());
        };
        let features = lacking.iter().map(|(.., feature)| *feature).collect::<Vec<_>>().join(" and ");
        let message = format!(
            "this cluster uses {features}, which the version of {name} does not support: upgrade that node to rondo \
             {release} or later"
        );
        Err(PeerReject { reason: RejectReason::Version, message })
    }

    /// The peer version, first release and name of each feature in use, oldest first.
    fn used(self) -> impl Iterator<Item = (PeerVersion, &'static str, &'static str)> {
        let features = [
            self.has_backups.then_some((PeerVersion::Four, "0.2.0", "a backup schedule")),
            self.has_compression.then_some((PeerVersion::Five, "0.3.0", "compression")),
            self.has_quotas.then_some((PeerVersion::Five, "0.3.0", "quotas or suspensions")),
            self.is_split.then_some((PeerVersion::Six, "0.4.0", "split virtual nodes")),
            self.has_site.then_some((PeerVersion::Six, "0.4.0", "a standby")),
        ];
        features.into_iter().flatten()
    }
}

impl Topology {
    pub fn features(&self) -> UsedFeatures {
        let (has_compression, has_quotas) = (!self.compressed.is_empty(), !self.quotas.is_empty());
        UsedFeatures {
            has_backups: self.backups.is_some(),
            has_compression,
            has_quotas,
            is_split: 0 < self.vnode_bits.split(),
            has_site: self.site.is_used(),
        }
    }

    /// True if some version of rondo can read `earlier`, but not this topology.
    pub fn needs_newer_version_than(&self, earlier: &Topology) -> bool {
        earlier.features().version_needed() < self.features().version_needed()
    }

    /// A topology without secrets for each value of [`UsedFeatures::version_needed`] up to 5, highest first. Releases up to 0.3.0
    /// do not state their version when they ask to join, so a member finds out which of these they can read.
    pub fn version_samples() -> [Topology; 3] {
        let name = || "sample".to_owned();
        let member = Member { name: name(), disk: 1, rack: name(), peer_addr: name(), weight: 1, since: 0, key: None };
        let plain = Topology::found((1, "sample"), VNodeBits::DEFAULT, vec![member], Vec::new(), Access::default())
            .expect("one member forms a ring");
        let schedule = BackupSchedule {
            to: name(),
            every_seconds: 1,
            offset_seconds: 0,
            full_every_seconds: 1,
            keep_seconds: 1,
            since_millis: 0,
        };
        let compressed = vec![CompressedKeyspace { name: name(), since: 1 }];
        [Topology { compressed, ..plain.clone() }, Topology { backups: Some(schedule), ..plain.clone() }, plain]
    }
}
