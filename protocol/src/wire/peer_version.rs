//! The versions of the protocol between nodes, and the features that a node names beside its version.

use crate::encoding::{newtypes, numbered};

numbered! {
    /// The versions of the peer protocol. A link uses the highest one that both sides support.
    #[derive(PartialOrd, Ord)]
    PeerVersion: u8 {
        /// The version of release 0.6.0.
        Eight = 8,
        /// Adds the bounds that reveal a rollback, the leases on presence, the conflicts of writes, and the seals of
        /// expired registers.
        Nine = 9,
    }
}

/// The features that a node names in its handshakes, a bit for each. `topology/features.rs` assigns the bits.
/// They are sent in the upper 24 bits of the frame's request ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NamedFeatures(u32);

newtypes!(NamedFeatures);

impl PeerVersion {
    /// The lowest version that this code supports.
    pub const LOWEST: PeerVersion = PeerVersion::Eight;
    pub const HIGHEST: PeerVersion = PeerVersion::Nine;

    /// The highest supported version between `lowest` and `highest`, if there is one.
    pub fn common(lowest: u8, highest: u8) -> Option<PeerVersion> {
        let version = PeerVersion::from_number(highest.min(PeerVersion::HIGHEST as u8))?;
        (lowest <= version as u8).then_some(version)
    }
}

impl NamedFeatures {
    pub const NONE: NamedFeatures = NamedFeatures(0);
    /// The low bits of a request ID, in which a join request states its version.
    const VERSION_BITS: u32 = u8::BITS;

    /// The feature with this bit, from 0 to 23.
    pub const fn bit(bit: u32) -> NamedFeatures {
        assert!(bit < u32::BITS - NamedFeatures::VERSION_BITS);
        NamedFeatures(1 << bit)
    }

    /// All features whose bit is lower than `bit`.
    pub const fn below(bit: u32) -> NamedFeatures {
        NamedFeatures(NamedFeatures::bit(bit).0 - 1)
    }

    pub fn bits(self) -> u32 {
        self.0
    }

    /// The union of the two sets.
    #[must_use]
    pub fn and(self, other: NamedFeatures) -> NamedFeatures {
        NamedFeatures(self.0 | other.0)
    }

    pub fn has_all(self, other: NamedFeatures) -> bool {
        self.and(other) == self
    }

    pub(super) fn to_request_id(self) -> u32 {
        self.0 << NamedFeatures::VERSION_BITS
    }

    pub(super) fn of_request_id(request_id: u32) -> NamedFeatures {
        NamedFeatures(request_id >> NamedFeatures::VERSION_BITS)
    }
}
