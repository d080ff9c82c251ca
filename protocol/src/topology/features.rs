//! The features of a cluster that not all versions of rondo have, and what each needs of a member: the table
//! `FEATURES`.
//!
//! A node names its features in each handshake, so a new feature needs no new peer version.
//!
//! No member lacks a feature that is in use. Three rules keep this true, also if a node joins while a feature is
//! turned on:
//!
//! 1. A member refuses a join request, and a link, if the other node lacks a feature of the latest topology.
//! 2. A pending join is dropped when a topology with newer features is decided. The node asks again, and rule 1 applies.
//! 3. A change that turns a feature on names the members whose versions were checked
//!    ([`TopologyChange::Checked`](super::TopologyChange::Checked)). It fails if another one has joined since.

use super::Topology;
use crate::wire::{NamedFeatures, PeerReject, RejectReason};

/// A part of the topology that all members must understand before it is used.
struct Feature {
    /// Completes "this cluster uses …".
    name: &'static str,
    /// The first release that has the feature.
    release: &'static str,
    bit: NamedFeatures,
    is_used: fn(&Topology) -> bool,
}

/// All features, oldest first. docs/spec/wire.md, "Features", lists the same.
const FEATURES: &[Feature] = &[
    Feature {
        name: "a limit on the hold of standbys",
        release: "0.5.0",
        bit: NamedFeatures::bit(0),
        is_used: |topology| topology.options.hold_max_seconds.is_some(),
    },
    Feature {
        name: "a standby's own N and compression",
        release: "0.5.0",
        bit: NamedFeatures::bit(1),
        is_used: |topology| topology.options.own_keyspaces.is_some(),
    },
    Feature {
        name: "the right --copy between sites",
        release: "0.5.0",
        bit: NamedFeatures::bit(2),
        is_used: |topology| topology.access.has_foreign_authority(),
    },
    Feature {
        name: "suspensions at a standby",
        release: "0.5.0",
        bit: NamedFeatures::bit(3),
        is_used: |topology| topology.options.suspended_users.is_some(),
    },
    Feature {
        name: "sweeps during a paused move",
        release: "0.6.0",
        bit: NamedFeatures::bit(4),
        is_used: |topology| topology.options.move_suspended_in.is_some(),
    },
    Feature {
        name: "a correction of the time",
        release: "0.6.0",
        bit: NamedFeatures::bit(5),
        is_used: |topology| topology.options.time_corrections.is_some(),
    },
    Feature {
        name: "a limit on the rate of a standby",
        release: "0.6.0",
        bit: NamedFeatures::bit(6),
        is_used: |topology| topology.options.copy_bytes_a_second.is_some(),
    },
];

/// The features that a topology uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UsedFeatures(NamedFeatures);

impl UsedFeatures {
    /// The features of 0.6.0, which every member has.
    pub const OF_ALL_MEMBERS: NamedFeatures = NamedFeatures::below(7);

    /// The features that this build names in its handshakes.
    pub fn offered() -> NamedFeatures {
        bits_of(FEATURES.iter())
    }

    pub fn named(self) -> NamedFeatures {
        self.0
    }

    /// Checks that the node `name`, which has `offered` its features, has all of these.
    ///
    /// # Errors
    /// The refusal names the features that the node lacks, and the release that has them.
    pub fn check(self, name: &str, offered: NamedFeatures) -> Result<(), PeerReject> {
        let Some((features, release)) = self.lacking(offered) else { return Ok(()) };
        let message = format!(
            "this cluster uses {features}, which the version of {name} does not support: upgrade that node to rondo \
             {release} or later"
        );
        Err(PeerReject { reason: RejectReason::Version, message })
    }

    /// The names of the features that a node lacks, and the first release that has them all. `None` if it lacks none.
    pub(super) fn lacking(self, offered: NamedFeatures) -> Option<(String, &'static str)> {
        let is_lacking = |feature: &&Feature| self.0.has_all(feature.bit) && !offered.has_all(feature.bit);
        let lacking: Vec<&Feature> = FEATURES.iter().filter(is_lacking).collect();
        let names: Vec<&str> = lacking.iter().map(|feature| feature.name).collect();
        Some((names.join(" and "), lacking.last()?.release))
    }
}

impl Topology {
    pub fn features(&self) -> UsedFeatures {
        UsedFeatures(bits_of(FEATURES.iter().filter(|feature| (feature.is_used)(self))))
    }

    /// True if this topology uses a feature that `earlier` does not.
    pub fn needs_newer_version_than(&self, earlier: &Topology) -> bool {
        !earlier.features().0.has_all(self.features().0)
    }
}

fn bits_of<'a>(features: impl Iterator<Item = &'a Feature>) -> NamedFeatures {
    features.fold(NamedFeatures::NONE, |all, feature| all.and(feature.bit))
}
