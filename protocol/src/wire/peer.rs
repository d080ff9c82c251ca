//! The messages between shards of different nodes.

use bytes::Bytes;

use crate::causality::{Ballot, Hlc};
use crate::encoding::{fields, kinds};
use crate::key_list::replica::{KeyAnswer, KeyAsk};
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::object::{EncodedObject, KeyedObject};
use crate::register::vote::Vote;
use crate::repair::messages::{ChangeAnswer, ChangeAsk, HintMark, RecordPage, SourceState, Wanted};
use crate::repair::{NodeDigest, TreeNode};
use crate::ring::{ObjectKey, ReplicaGroup, Ring, TokenRange, VNode};
use crate::ticket::{Lsn, Ticket};
use crate::topology::AgreementMessage;
use crate::wire::PeerVersion;
use crate::wire::gossip::GossipMessage;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;

/// The header of each message: the sender's epoch and clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stamp {
    /// The topology in which the message was planned.
    pub epoch: u64,
    pub wall: Hlc,
    /// The sender's monotonic clock, which starts anew with each process.
    pub clock: Instant,
}

fields!(Stamp: epoch, wall, clock);

/// One message on a peer link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMessage {
    /// Merge this object, and answer when the result is durable.
    Replicate {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        key: ObjectKey,
        object: EncodedObject,
    },
    /// The answer to `Replicate`. After a refusal nothing has changed.
    Replicated {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        outcome: Result<(), Refusal>,
    },
    /// Return the object of this key, or only its digest.
    Fetch {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        key: ObjectKey,
        digest_only: bool,
    },
    /// The answer to `Fetch`. The object is durable.
    Fetched {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        answer: FetchAnswer,
    },
    /// Coordinate this write, because the sender has no usable copy of the key. The deadline in the request's options
    /// is in the clock of the shard that has the message, and on the wire in the receiver's.
    Forward {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        request: Box<DataRequest>,
    },
    Forwarded {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        reply: DataReply,
    },
    /// A read has found the receiver's copy stale. It should fetch the key from `holder`.
    Stale { key: ObjectKey, holder: NodeId },
    /// Return the record of a register.
    RegRead {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        key: ObjectKey,
        /// Return the whole record, not only its ballot.
        is_whole: bool,
    },
    /// Promise to accept no lower ballot, and return the record of the register.
    RegPrepare {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        key: ObjectKey,
        ballot: Ballot,
    },
    /// Accept this record under its ballot.
    RegAccept {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        key: ObjectKey,
        /// A [`crate::register::RegisterRecord`].
        record: EncodedObject,
    },
    /// The answer to `RegRead`, `RegPrepare` and `RegAccept`. Promises and accepted records are durable.
    RegVote {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        vote: Vote,
    },
    /// Return the digests of these parts.
    Compare {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        group: ReplicaGroup,
        /// At most [`crate::limits::COMPARE_PARTS_MAX`].
        parts: Vec<TreeNode>,
    },
    Compared {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        /// The state of the source when its scan began.
        source_state: SourceState,
        /// One for each requested part, ascending.
        summaries: Vec<NodeDigest>,
    },
    /// Return the objects in these parts that the sender lacks.
    Want {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        group: ReplicaGroup,
        /// The parts, each with hashes of the objects that the sender has.
        wanted: Vec<Wanted>,
        /// Maximum number of objects in the answer, up to [`crate::limits::OBJECTS_ANSWER_MAX`].
        objects_max: u16,
    },
    Objects {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        /// The state of the source when its scan began.
        source_state: Box<SourceState>,
        /// The last `left` of the requested parts may have more objects.
        left: u16,
        objects: Vec<KeyedObject>,
        /// Hashes that the requester has sent and the source does not know, from the parts that are complete.
        unknown: Vec<u64>,
        /// The record of each object at the source. Empty on links before version 4.
        lsns: Vec<Lsn>,
    },
    /// Return the objects whose records follow a cursor, except those that the sender has.
    WantChanges {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        group: ReplicaGroup,
        ask: Box<ChangeAsk>,
    },
    Changes {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        /// The state of the source when its scan began.
        source_state: SourceState,
        /// `None`: the cursor is void.
        answer: Box<Option<ChangeAnswer>>,
    },
    /// Return stored records from the beginning of a range, for a bulk fill.
    WantRecords {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        group: ReplicaGroup,
        /// Within the virtual node.
        tokens: TokenRange,
    },
    Records {
        /// The pull of the sender (in an answer: of the receiver).
        ticket: Ticket,
        /// The state of the source when it began to read, without a cursor.
        source_state: SourceState,
        page: Box<RecordPage>,
    },
    /// The source refuses a request of a pull.
    PullRefused {
        /// The pull of the receiver.
        ticket: Ticket,
        refusal: Refusal,
    },
    /// The sender keeps hints of this group. The receiver is a replica of it, and should pull them.
    HintsHeld { group: ReplicaGroup, bytes: u64 },
    /// All hints that the sender has pulled are durable there.
    HintsTaken {
        group: ReplicaGroup,
        /// The mark in the first answer of the pull.
        mark: HintMark,
    },
    /// The receiver was unreachable, and may have missed writes. It should compare its data with the sender.
    Missed,
    /// A heartbeat. Each side of a link sends one twice a second.
    Alive,
    /// The state of the members, between the first shards of two nodes.
    Gossip { gossip: GossipMessage },
    /// A step in the decision of the next epoch, between the first shards of two nodes.
    Agree { word: Box<AgreementMessage> },
    /// Return the keys that the receiver holds in some virtual nodes.
    ListKeys {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        ask: Box<KeyAsk>,
    },
    KeysListed {
        /// The ticket of the sender (in an answer: of the receiver).
        ticket: Ticket,
        answer: KeyAnswer,
    },
    /// A request to the admin side of a node, between the first shards of two nodes.
    Call {
        /// The call of the sender (in an answer: of the receiver).
        ticket: Ticket,
        /// The kind of request, as defined by the admin side.
        kind: u16,
        /// JSON, at most [`crate::limits::CALL_BODY_BYTES_MAX`].
        body: Bytes,
    },
    Called {
        /// The call of the sender (in an answer: of the receiver).
        ticket: Ticket,
        status: u16,
        /// JSON, at most [`crate::limits::CALL_BODY_BYTES_MAX`].
        body: Bytes,
    },
}

impl PeerMessage {
    /// The first protocol version that has this message.
    pub fn since(&self) -> PeerVersion {
        match self {
            PeerMessage::Call { .. }
            | PeerMessage::Called { .. }
            | PeerMessage::ListKeys { .. }
            | PeerMessage::KeysListed { .. } => PeerVersion::Two,
            PeerMessage::WantChanges { .. }
            | PeerMessage::Changes { .. }
            | PeerMessage::WantRecords { .. }
            | PeerMessage::Records { .. } => PeerVersion::Four,
            _ => PeerVersion::One,
        }
    }

    /// The virtual node of a request; `None` for answers.
    pub fn vnode(&self, ring: &Ring) -> Option<VNode> {
        match self {
            PeerMessage::Replicate { key, .. }
            | PeerMessage::Fetch { key, .. }
            | PeerMessage::Stale { key, .. }
            | PeerMessage::RegRead { key, .. }
            | PeerMessage::RegPrepare { key, .. }
            | PeerMessage::RegAccept { key, .. } => Some(ring.vnode(key.token())),
            PeerMessage::Forward { request, .. } => Some(ring.vnode(request.key().token())),
            PeerMessage::Compare { group, .. }
            | PeerMessage::Want { group, .. }
            | PeerMessage::WantChanges { group, .. }
            | PeerMessage::WantRecords { group, .. }
            | PeerMessage::HintsHeld { group, .. }
            | PeerMessage::HintsTaken { group, .. } => Some(group.vnode),
            PeerMessage::ListKeys { ask, .. } => ask.vnodes.first().copied(),
            PeerMessage::Replicated { .. }
            | PeerMessage::Fetched { .. }
            | PeerMessage::Forwarded { .. }
            | PeerMessage::RegVote { .. }
            | PeerMessage::KeysListed { .. }
            | PeerMessage::Compared { .. }
            | PeerMessage::Objects { .. }
            | PeerMessage::Changes { .. }
            | PeerMessage::Records { .. }
            | PeerMessage::PullRefused { .. }
            | PeerMessage::Missed
            | PeerMessage::Alive
            | PeerMessage::Gossip { .. }
            | PeerMessage::Agree { .. }
            | PeerMessage::Call { .. }
            | PeerMessage::Called { .. } => None,
        }
    }
}

/// The answer of a replica to a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchAnswer {
    Nothing,
    /// See [`EncodedObject::digest`].
    Digest(u64),
    Object(EncodedObject),
    Refused(Refusal),
}

kinds!(FetchAnswer: Nothing = 1, Digest(digest) = 2, Object(object) = 3, Refused(refusal) = 4);

impl Stamp {
    /// The stamp of a message that was planned in `epoch` and is sent `now`.
    pub fn new(epoch: u64, now: Now) -> Stamp {
        Stamp { epoch, wall: now.wall, clock: now.instant }
    }
}
