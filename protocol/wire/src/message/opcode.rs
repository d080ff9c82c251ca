//! The kind of a message: one byte of the header.
//!
//! Requests of clients are below 0x40. Bit 6 marks replies to clients, and bit 7 marks messages between nodes.

use crate::encoding::numbered;

numbered! {
    Opcode: u8 {
        /// Sent by a client as the first frame of a connection.
        Hello = 0x01,
        Ping = 0x02,
        /// A client's request for the cluster topology.
        Topology = 0x03,
        Get = 0x10,
        Put = 0x11,
        Delete = 0x12,
        /// A client's request to change a register.
        Change = 0x13,
        /// A client's request to list keys. Available since client protocol version 2.
        Keys = 0x14,
        /// A client's `CHANGES` request, which waits for notifications about changed keys. Available since client
        /// protocol version 3.
        KeyChanges = 0x15,
        /// A client's request to read a key that it watches. Available since client protocol version 3.
        WatchGet = 0x16,
        /// A request of another cluster, which follows this one. Available since client protocol version 5.
        Standby = 0x17,
        BatchGet = 0x18,
        BatchPut = 0x19,
        BatchDelete = 0x1a,
        /// A client's request with a batch of changes to registers (linearizable keys).
        BatchChange = 0x1b,
        /// A node's reply to a client's `Hello`.
        HelloReply = 0x41,
        /// A node's reply to a client's `Ping`.
        Pong = 0x42,
        /// A node's reply to a client's `Topology` request.
        TopologyReply = 0x43,
        /// A node's reply to `Get`, `Put`, `Delete` or `Change`. It also answers a batch request that is refused as a
        /// whole.
        DataReply = 0x50,
        /// A node's reply to a client's `Keys` request. Available since client protocol version 2.
        KeysReply = 0x51,
        /// A node's reply to a client's `KeyChanges` request. Available since client protocol version 3.
        KeyChangesReply = 0x52,
        /// A node's reply to a client's `WatchGet` request. Available since client protocol version 3.
        WatchGetReply = 0x53,
        StandbyReply = 0x54,
        BatchReply = 0x58,
        /// A node's reply to an invalid message from a client.
        Error = 0x7f,
        /// The first frame on a link between two nodes.
        PeerHello = 0x80,
        /// A node's handshake reply that accepts a link from another node.
        PeerWelcome = 0x81,
        /// A node's handshake reply that refuses a link from another node, and gives the reason.
        PeerReject = 0x82,
        /// The first frame that a node sends to another when it wants to become a cluster member.
        PeerJoin = 0x87,
        PeerAdmitted = 0x88,
        /// A frame by which a node proves to a peer that it knows the cluster key. A node that has such a key sends
        /// this frame first on a TLS connection.
        PeerProof = 0x8b,
        /// The opcode of the peer message `PeerMessage::Alive`.
        Alive = 0x83,
        /// The opcode of the peer message `PeerMessage::Gossip`.
        Gossip = 0x84,
        /// The opcode of the peer message `PeerMessage::Missed`.
        Missed = 0x85,
        /// The opcode of the peer message `PeerMessage::Agree`.
        Agree = 0x86,
        /// The opcode of `PeerMessage::Call`.
        Call = 0x89,
        /// A node's answer to the peer message `Call`.
        Called = 0x8a,
        Quotas = 0x8c,
        /// The opcode of `PeerMessage::Stopping`.
        Stopping = 0x8d,
        StoppingNoted = 0x8e,
        /// The opcode of the peer message `PeerMessage::Replicate`.
        Replicate = 0x90,
        Replicated = 0x91,
        /// The opcode of the peer message `PeerMessage::Fetch`.
        Fetch = 0x92,
        Fetched = 0x93,
        /// The opcode of the peer message `PeerMessage::Forward`.
        Forward = 0x94,
        Forwarded = 0x95,
        /// The opcode of the peer message `PeerMessage::Stale`.
        Stale = 0x98,
        /// The opcode of the peer message `PeerMessage::RegRead`.
        RegRead = 0x99,
        /// The opcode of the peer message `PeerMessage::RegPrepare`.
        RegPrepare = 0x9a,
        /// The opcode of the peer message `PeerMessage::RegAccept`.
        RegAccept = 0x9b,
        /// A replica's answer to the peer messages `RegRead`, `RegPrepare` and `RegAccept`.
        RegVote = 0x9c,
        /// The opcode of `PeerMessage::ListKeys`.
        ListKeys = 0x9d,
        /// A replica's answer to the peer message `ListKeys`.
        KeysListed = 0x9e,
        /// The opcode of the peer message `PeerMessage::Compare`.
        Compare = 0xa0,
        Compared = 0xa1,
        /// The opcode of the peer message `PeerMessage::Want`.
        Want = 0xa2,
        Objects = 0xa3,
        /// A replica's refusal of a repair request from another replica.
        PullRefused = 0xa4,
        /// The opcode of `PeerMessage::WantChanges`.
        WantChanges = 0xa5,
        Changes = 0xa6,
        /// The opcode of the peer message `PeerMessage::HintsHeld`.
        HintsHeld = 0xa8,
        /// The opcode of the peer message `PeerMessage::HintsTaken`.
        HintsTaken = 0xa9,
        /// The opcode of `PeerMessage::WantStart`.
        WantStart = 0xac,
        Start = 0xad,
        WantPage = 0xae,
        Page = 0xaf,
        /// The opcode of `PeerMessage::WantScanStatus`.
        WantScanStatus = 0xb0,
        ScanStatus = 0xb1,
        /// The opcode of `PeerMessage::CopyBatch`.
        CopyBatch = 0xb2,
        /// Since peer version 9: the opcode of `PeerMessage::KnownBounds`.
        KnownBounds = 0xb3,
        Bound = 0xb4,
        WriteConflict = 0xb5,
        WantLease = 0xb6,
        Lease = 0xb7,
    }
}
