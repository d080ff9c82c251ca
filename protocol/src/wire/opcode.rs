//! The kind of a message: one byte of the header.
//!
//! Requests of clients are below 0x40. Bit 6 marks replies to clients, and bit 7 marks messages between nodes.

use crate::encoding::numbered;

numbered! {
    Opcode: u8 {
        /// Client: the first frame of a connection.
        Hello = 0x01,
        Ping = 0x02,
        /// Client: asks for the topology.
        Topology = 0x03,
        Get = 0x10,
        Put = 0x11,
        Delete = 0x12,
        /// Client: changes a register.
        Change = 0x13,
        /// Client, version 2: lists keys.
        Keys = 0x14,
        /// Client, version 3: `CHANGES`, which waits for notifications about keys.
        KeyChanges = 0x15,
        /// Client, version 3: reads a key for a watch.
        WatchGet = 0x16,
        BatchGet = 0x18,
        BatchPut = 0x19,
        BatchDelete = 0x1a,
        /// Client: a batch of register changes.
        BatchChange = 0x1b,
        /// Node: answers `Hello`.
        HelloReply = 0x41,
        /// Node: answers `Ping`.
        Pong = 0x42,
        /// Node: answers `Topology`.
        TopologyReply = 0x43,
        /// Node: answers `Get`, `Put`, `Delete`, `Change`, and a batch that is refused as a whole.
        DataReply = 0x50,
        /// Node, version 2: answers `Keys`.
        KeysReply = 0x51,
        /// Node, version 3: answers `KeyChanges`.
        KeyChangesReply = 0x52,
        /// Node, version 3: answers `WatchGet`.
        WatchGetReply = 0x53,
        BatchReply = 0x58,
        /// Node: an invalid message was received.
        Error = 0x7f,
        /// Peer: the first frame of a link.
        PeerHello = 0x80,
        /// Peer: the link is accepted.
        PeerWelcome = 0x81,
        /// Peer: the link is refused, with the reason.
        PeerReject = 0x82,
        /// Peer: the first frame of a node that wants to become a member.
        PeerJoin = 0x87,
        PeerAdmitted = 0x88,
        /// Peer: proves knowledge of the cluster key. It is the first frame on a TLS connection if the node has such a
        /// key.
        PeerProof = 0x8b,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Alive`].
        Alive = 0x83,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Gossip`].
        Gossip = 0x84,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Missed`].
        Missed = 0x85,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Agree`].
        Agree = 0x86,
        /// Since peer version 2: the opcode of [`crate::wire::peer::PeerMessage::Call`].
        Call = 0x89,
        /// Peer, version 2: the answer to `Call`.
        Called = 0x8a,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Replicate`].
        Replicate = 0x90,
        Replicated = 0x91,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Fetch`].
        Fetch = 0x92,
        Fetched = 0x93,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Forward`].
        Forward = 0x94,
        Forwarded = 0x95,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Stale`].
        Stale = 0x98,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::RegRead`].
        RegRead = 0x99,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::RegPrepare`].
        RegPrepare = 0x9a,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::RegAccept`].
        RegAccept = 0x9b,
        /// Peer: the answer to `RegRead`, `RegPrepare` and `RegAccept`.
        RegVote = 0x9c,
        /// Since peer version 2: the opcode of [`crate::wire::peer::PeerMessage::ListKeys`].
        ListKeys = 0x9d,
        /// Peer, version 2: the answer to `ListKeys`.
        KeysListed = 0x9e,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Compare`].
        Compare = 0xa0,
        Compared = 0xa1,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::Want`].
        Want = 0xa2,
        Objects = 0xa3,
        /// Peer: refuses a request from a repair pull.
        PullRefused = 0xa4,
        /// Since peer version 4: the opcode of [`crate::wire::peer::PeerMessage::WantChanges`].
        WantChanges = 0xa5,
        Changes = 0xa6,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::HintsHeld`].
        HintsHeld = 0xa8,
        /// The opcode of the peer message [`crate::wire::peer::PeerMessage::HintsTaken`].
        HintsTaken = 0xa9,
        /// Since peer version 4: the opcode of [`crate::wire::peer::PeerMessage::WantRecords`].
        WantRecords = 0xaa,
        Records = 0xab,
    }
}
