//! The features of a cluster that not all versions of rondo have, and what each needs of a member: the table
//! `FEATURES`.
//!
//! A node states its [`PeerAbilities`] in each handshake: its peer version, and the features that it names. A named
//! feature needs no new peer version.
//!
//! No member lacks a feature that is in use. Three rules keep this true, also if a node joins while a feature is
//! turned on:
//!
//! 1. A member refuses a join request, and a link, if the other node lacks a feature of the latest topology.
//! 2. A pending join is dropped when a topology with newer features is decided. The node asks again, and rule 1 applies.
//! 3. A change that turns a feature on names the members whose versions were checked
//!    ([`TopologyChange::Checked`](super::TopologyChange::Checked)). It fails if another one has joined since.
//!
//! The topology does not record the members' versions, because released versions could not read that either. TLS keys
//! and users need no rule here: a node without a key is refused as soon as the members have keys.

use super::Topology;
use crate::planted::{Planted, is_planted};
use crate::wire::{NamedFeatures, PeerAbilities, PeerReject, PeerVersion, RejectReason};

/// A part of the topology that all members must understand before it is used.
struct Feature {
    /// Completes "this cluster uses …".
    name: &'static str,
    /// The first release that has the feature.
    release: &'static str,
    /// The lowest peer version of a node that has the feature.
    version: PeerVersion,
    /// The bit that a node must also name, if the version does not imply the feature.
    named: NamedFeatures,
    is_used: fn(&Topology) -> bool,
}

/// All features, oldest first. docs/spec/wire.md, "Features", lists the same.
const FEATURES: &[Feature] = &[
    Feature {
        name: "a backup schedule",
        release: "0.2.0",
        version: PeerVersion::Four,
        named: NamedFeatures::NONE,
        is_used: |topology| topology.backups.is_some(),
    },
    Feature {
        name: "compression",
        release: "0.3.0",
        version: PeerVersion::Five,
        named: NamedFeatures::NONE,
        is_used: |topology| !topology.compressed.is_empty(),
    },
    Feature {
        name: "quotas or suspensions",
        release: "0.3.0",
        version: PeerVersion::Five,
        named: NamedFeatures::NONE,
        is_used: |topology| !topology.quotas.is_empty(),
    },
    Feature {
        name: "split virtual nodes",
        release: "0.4.0",
        version: PeerVersion::Six,
        named: NamedFeatures::NONE,
        is_used: |topology| 0 < topology.vnode_bits.split(),
    },
    Feature {
        name: "a standby",
        release: "0.4.0",
        version: PeerVersion::Six,
        named: NamedFeatures::NONE,
        is_used: |topology| topology.site.is_used(),
    },
    Feature {
        name: "options",
        release: "0.5.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::NONE,
        is_used: Topology::has_options,
    },
    Feature {
        name: "a limit on the hold of standbys",
        release: "0.5.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::bit(0),
        is_used: |topology| topology.options.hold_max_seconds.is_some(),
    },
    Feature {
        name: "a standby's own N and compression",
        release: "0.5.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::bit(1),
        is_used: |topology| topology.options.own_keyspaces.is_some(),
    },
    Feature {
        name: "the right --copy between sites",
        release: "0.5.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::bit(2),
        is_used: |topology| topology.access.has_foreign_authority(),
    },
    Feature {
        name: "suspensions at a standby",
        release: "0.5.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::bit(3),
        is_used: |topology| topology.options.suspended_users.is_some(),
    },
    Feature {
        name: "sweeps during a paused move",
        release: "0.6.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::bit(4),
        is_used: |topology| topology.options.move_suspended_in.is_some(),
    },
    Feature {
        name: "a correction of the time",
        release: "0.6.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::bit(5),
        is_used: |topology| topology.options.time_corrections.is_some(),
    },
    Feature {
        name: "a limit on the rate of a standby",
        release: "0.6.0",
        version: PeerVersion::Seven,
        named: NamedFeatures::bit(6),
        is_used: |topology| topology.options.copy_bytes_a_second.is_some(),
    },
];

const _: () = assert!(FEATURES.len() <= u64::BITS as usize);

/// The features that a topology uses: a bit for each row of the table. It is never encoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UsedFeatures(u64);

impl UsedFeatures {
    /// The features that this build names in its handshakes.
    pub fn offered() -> NamedFeatures {
        UsedFeatures(u64::MAX).named()
    }

    /// The peer version of the oldest release that knows all these features.
    pub fn version_needed(self) -> PeerVersion {
        self.rows().map(|feature| feature.version).max().unwrap_or(PeerVersion::LOWEST)
    }

    /// Those of the features that a node must name.
    pub fn named(self) -> NamedFeatures {
        self.rows().fold(NamedFeatures::NONE, |all, feature| all.and(feature.named))
    }

    /// Checks that the node `name` has all these features.
    ///
    /// # Errors
    /// The refusal names the features that the node lacks, and the release that has them.
    pub fn check(self, name: &str, abilities: PeerAbilities) -> Result<(), PeerReject> {
        let lacking = self.lacking(abilities).filter(|_| !is_planted(Planted::OldVersionAdmitted));
        let Some((features, release)) = lacking else { return Ok(()) };
        let message = format!(
            "this cluster uses {features}, which the version of {name} does not support: upgrade that node to rondo \
             {release} or later"
        );
        Err(PeerReject { reason: RejectReason::Version, message })
    }

    /// The names of the features that a node lacks, and the first release that has them all. `None` if it lacks none.
    pub(super) fn lacking(self, abilities: PeerAbilities) -> Option<(String, &'static str)> {
        let is_lacking =
            |feature: &&Feature| abilities.version < feature.version || !abilities.features.has_all(feature.named);
        let lacking: Vec<&Feature> = self.rows().filter(is_lacking).collect();
        let names: Vec<&str> = lacking.iter().map(|feature| feature.name).collect();
        Some((names.join(" and "), lacking.last()?.release))
    }

    fn rows(self) -> impl Iterator<Item = &'static Feature> {
        FEATURES.iter().enumerate().filter(move |(row, _)| self.0 & (1 << row) != 0).map(|(_, feature)| feature)
    }
}

impl Topology {
    pub fn features(&self) -> UsedFeatures {
        let used = FEATURES.iter().enumerate().filter(|(_, feature)| (feature.is_used)(self));
        UsedFeatures(used.fold(0, |rows, (row, _)| rows | (1 << row)))
    }

    /// True if some version of rondo has the features of `earlier`, but not those of this topology.
    pub fn needs_newer_version_than(&self, earlier: &Topology) -> bool {
        let before = earlier.features();
        let after = self.features();
        before.version_needed() < after.version_needed() || !before.named().has_all(after.named())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_features_have_the_same_bit_and_the_oldest_is_first() {
        let mut taken = NamedFeatures::NONE;
        for feature in FEATURES.iter().filter(|feature| feature.named != NamedFeatures::NONE) {
            assert!(!taken.has_all(feature.named) && PeerVersion::Seven <= feature.version, "{}", feature.name);
            taken = taken.and(feature.named);
        }
        assert!(FEATURES.is_sorted_by_key(|feature| feature.version));
    }
}
