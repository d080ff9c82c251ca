//! The versions of the protocol between nodes.

use crate::encoding::numbered;

numbered! {
    /// The versions of the peer protocol. A link uses the highest one that both sides support.
    #[derive(PartialOrd, Ord)]
    PeerVersion: u8 {
        /// The base version: data, gossip and topology messages.
        One = 1,
        /// Adds key listings, admin calls between nodes, and more fields in gossip.
        Two = 2,
        /// Adds the address for Redis clients to gossip.
        Three = 3,
        /// Adds incremental repair from a log position, and bulk loading of empty token ranges with objects in their
        /// on-disk format.
        Four = 4,
        /// Adds the coordinator's repair cursor to a fetch, the answers to it, and the reports for quotas.
        Five = 5,
        /// Adds the notice of a stop, fills that end with cursors, and topologies with split virtual nodes.
        Six = 6,
        /// Adds the status of a scan for repair, a requested size and a preview for its answers, and the echo in heartbeats.
        Seven = 7,
    }
}

impl PeerVersion {
    /// The lowest version that this code supports.
    pub const LOWEST: PeerVersion = PeerVersion::One;
    pub const HIGHEST: PeerVersion = PeerVersion::Seven;

    /// The highest supported version between `lowest` and `highest`, if there is one.
    pub fn common(lowest: u8, highest: u8) -> Option<PeerVersion> {
        let version = PeerVersion::from_number(highest.min(PeerVersion::HIGHEST as u8))?;
        (lowest <= version as u8).then_some(version)
    }
}
