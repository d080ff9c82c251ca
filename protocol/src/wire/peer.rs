//! The messages between shards of different nodes.

use bytes::Bytes;

use crate::causality::{ActorId, Ballot, Hlc};
use crate::deadline::Deadline;
use crate::encoding::{DecodeError, Field, Reader, fields, kinds, optional};
use crate::key_list::messages::{KeyAnswer, KeyAsk};
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::object::{EncodedObject, KeyedObject};
use crate::register::vote::Vote;
use crate::repair::messages::{
    ChangeAnswer, ChangeAsk, FillPage, HintMark, PageAsk, RepairCursor, SourceState, StartOffer, Wanted,
};
use crate::repair::{NodeDigest, TreeNode};
use crate::ring::replica_set::ReplicaSet;
use crate::ring::{ObjectKey, ReplicaGroup, Ring, VNode};
pub use crate::rollback::announced::AnnouncedBounds;
use crate::ticket::{Lsn, Ticket};
use crate::topology::AgreementMessage;
use crate::wire::PeerVersion;
use crate::wire::gossip::GossipMessage;
use crate::wire::quota::QuotaReport;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;

/// The header of each peer message: the sender's epoch and clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stamp {
    /// The sender's topology epoch at the time when it decided to send the message.
    pub epoch: u64,
    pub wall: Hlc,
    /// The sender's monotonic clock, which is reset when its process restarts.
    pub clock: Instant,
}

fields!(Stamp: epoch, wall, clock);

/// One message on a peer link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMessage {
    /// Asks a replica to merge this object, and to answer when the result is durable.
    Replicate {
        /// Identifies the request at the sender; the answer repeats it.
        ticket: Ticket,
        key: ObjectKey,
        object: EncodedObject,
        /// Links before version 9 omit them.
        terms: WriteTerms,
    },
    /// The answer to a `Replicate` that asks for conflicts, if the replica has a version that the object does not replace.
    /// The replica has merged the object, but the result need not be durable.
    WriteConflict {
        ticket: Ticket,
        /// The version vector of the merged object.
        seen: Vec<(ActorId, Hlc)>,
    },
    /// The answer to `Replicate`. After a refusal nothing has changed.
    Replicated {
        /// The request ID, copied from the request that this message answers.
        ticket: Ticket,
        outcome: Result<(), Refusal>,
    },
    /// Asks a replica for the object of this key, or only for its digest.
    Fetch {
        /// Identifies the request at the sender; the answer repeats it.
        ticket: Ticket,
        key: ObjectKey,
        digest_only: bool,
        /// Lets the replica answer without a device read.
        cover: Option<CoverAsk>,
        /// When the sender stops waiting, in the local clock. Encoding converts it to the receiver's.
        deadline: Deadline,
    },
    /// A replica's answer to `Fetch`. The object that it reports is durable on that replica.
    Fetched {
        /// The request ID, copied from the request that this message answers.
        ticket: Ticket,
        answer: FetchAnswer,
        /// Set if the replica may lack a write that stand-ins have taken. Links before version 9 omit it.
        doubt: Option<Doubt>,
    },
    /// Asks the receiver to coordinate this write, because the sender has no usable copy of the key. The request's
    /// deadline uses the local shard's clock, and is converted to the receiver's clock when the message is encoded.
    Forward {
        /// Identifies the request at the sender; the answer repeats it.
        ticket: Ticket,
        request: Box<DataRequest>,
    },
    Forwarded {
        /// The request ID, copied from the request that this message answers.
        ticket: Ticket,
        reply: DataReply,
    },
    /// Tells the receiver that a read has found the receiver's copy of `key` to be stale. The receiver should fetch the
    /// key from the node `holder`.
    Stale {
        key: ObjectKey,
        holder: NodeId,
    },
    /// Asks a replica for its stored Paxos record of a register.
    RegRead {
        /// Identifies the request at the sender; the answer repeats it.
        ticket: Ticket,
        key: ObjectKey,
        /// True if the whole record is wanted, false if only its ballot.
        is_whole: bool,
        /// When the sender stops waiting, in the local clock. Encoding converts it to the receiver's.
        deadline: Deadline,
    },
    /// Paxos prepare: asks a replica to promise to accept no lower ballot, and to return the register's record.
    RegPrepare {
        /// Identifies the request at the sender; the answer repeats it.
        ticket: Ticket,
        key: ObjectKey,
        ballot: Ballot,
        /// The change cannot make the value larger, so a replica with a full disk takes part.
        adds_nothing: bool,
    },
    /// Paxos accept: asks a replica to accept this register record under its ballot.
    RegAccept {
        /// Identifies the request at the sender; the answer repeats it.
        ticket: Ticket,
        key: ObjectKey,
        /// The encoded [`crate::register::RegisterRecord`] to accept.
        record: EncodedObject,
    },
    /// The answer to `RegRead`, `RegPrepare` and `RegAccept`. Promises and accepted records are durable.
    RegVote {
        /// The request ID, copied from the request that this message answers.
        ticket: Ticket,
        vote: Vote,
    },
    /// Asks a replica for the digests of the given Merkle tree nodes, so that repair can find where two replicas
    /// differ.
    Compare {
        /// The ID of the sender's repair session. The answer repeats it.
        ticket: Ticket,
        group: ReplicaGroup,
        /// The hash tree nodes to compare, at most [`crate::limits::COMPARE_PARTS_MAX`].
        parts: Vec<TreeNode>,
        /// True if the replica must use no cached digest.
        reads_store: bool,
    },
    Compared {
        /// The ID from the repair request that this message answers.
        ticket: Ticket,
        /// The state of the answering replica when it began to scan its store. The requester uses it, for example, to
        /// detect that the replica has lost data during the repair.
        source_state: SourceState,
        /// The digest of each requested hash tree node, in ascending order.
        summaries: Vec<NodeDigest>,
    },
    /// Asks a replica for the objects that the sender is missing. The request covers the token ranges of the given
    /// Merkle tree nodes.
    Want {
        /// The ID of the sender's repair session. The answer repeats it.
        ticket: Ticket,
        group: ReplicaGroup,
        /// The requested Merkle tree nodes, each with the hashes of the objects that the sender already has.
        wanted: Vec<Wanted>,
        /// Maximum number of objects in the answer, up to [`crate::limits::OBJECTS_ANSWER_MAX`].
        objects_max: u16,
    },
    Objects {
        /// The ID from the repair request that this message answers.
        ticket: Ticket,
        /// The state of the answering replica when it began to scan its store. The requester uses it, for example, to
        /// detect that the replica has lost data during the repair.
        source_state: Box<SourceState>,
        /// The number of Merkle tree nodes, at the end of the request's list, that are not fully answered. Their token
        /// ranges may hold further objects.
        left: u16,
        objects: Vec<KeyedObject>,
        /// The hashes of the objects that only the requester has, out of those that it listed. They are reported only
        /// for Merkle tree nodes that are fully answered.
        unknown: Vec<u64>,
        /// The log sequence number of each object at the source replica.
        lsns: Vec<Lsn>,
    },
    /// Incremental repair: asks a replica for the objects written after a given position in its log. Objects that the
    /// sender already has are left out.
    WantChanges {
        /// The ID of the sender's repair session. The answer repeats it.
        ticket: Ticket,
        group: ReplicaGroup,
        ask: Box<ChangeAsk>,
    },
    Changes {
        /// The ID from the repair request that this message answers.
        ticket: Ticket,
        /// The state of the answering replica when it began to scan its store. The requester uses it, for example, to
        /// detect that the replica has lost data during the repair.
        source_state: SourceState,
        /// The writes after the log position that the requester gave. `None` if the answering replica cannot continue
        /// from that position.
        answer: Box<Option<ChangeAnswer>>,
    },
    /// Asks a replica where a pull without a cursor can start.
    WantStart {
        ticket: Ticket,
        group: ReplicaGroup,
    },
    Start {
        ticket: Ticket,
        source_state: SourceState,
        offer: Box<StartOffer>,
    },
    /// Asks a replica for the first page of its records in a token range, as they are stored.
    WantPage {
        ticket: Ticket,
        group: ReplicaGroup,
        ask: Box<PageAsk>,
    },
    Page {
        ticket: Ticket,
        source_state: SourceState,
        page: Box<FillPage>,
    },
    /// Asks whether the receiver still works on the repair request `ticket`, whose answer is late.
    WantScanStatus {
        ticket: Ticket,
        group: ReplicaGroup,
    },
    /// The answer to `WantScanStatus`. It does not pass the answer to the request itself.
    ScanStatus {
        ticket: Ticket,
        /// `None` if the request has not arrived, or was answered. Otherwise the estimated number of keys in the virtual
        /// node, or 0 without an estimate.
        working: Option<u64>,
    },
    /// The answer of a replica that refuses another replica's repair request.
    PullRefused {
        /// The ID from the repair request that is refused.
        ticket: Ticket,
        refusal: Refusal,
    },
    /// Tells the receiver that the sender holds hints (writes kept for an unreachable replica) for the keys in `group`.
    /// The receiver is a replica of these keys, and should fetch the hints.
    HintsHeld {
        group: ReplicaGroup,
        bytes: u64,
    },
    /// Confirms that the sender has fetched the hints that the receiver held for it, and has stored them durably.
    HintsTaken {
        group: ReplicaGroup,
        /// The sequence number of the last hint that the sender confirms. The node that holds the hints supplied this
        /// number in its first answer to the fetch.
        mark: HintMark,
    },
    /// Tells the receiver that the sender could not reach it for a while. The receiver may have missed writes, so it
    /// should repair its data from the other replicas.
    Missed,
    /// Tells the receiver that the sender is about to stop, so that it forwards its writes elsewhere.
    Stopping,
    /// The answer to `Stopping`.
    StoppingNoted,
    /// A heartbeat. Each side of a link sends one twice a second.
    Alive {
        /// A time that the receiver's monotonic clock had reached when this message was sent. With the stamp it is a
        /// round trip, which bounds the sender's clock.
        echo: Option<Instant>,
    },
    /// Gossip about the members' states, exchanged between the first shards of two nodes.
    Gossip {
        gossip: GossipMessage,
    },
    /// A Paxos message for deciding the next topology, exchanged between the first shards of two nodes.
    Agree {
        word: Box<AgreementMessage>,
    },
    /// Asks a replica for the keys that it holds in some virtual nodes.
    ListKeys {
        /// Identifies the request at the sender; the answer repeats it.
        ticket: Ticket,
        ask: Box<KeyAsk>,
    },
    KeysListed {
        /// The request ID, copied from the request that this message answers.
        ticket: Ticket,
        answer: KeyAnswer,
    },
    /// An admin request to another node, sent between the first shards of the two nodes.
    Call {
        /// Identifies the call at the sender; the answer repeats it.
        ticket: Ticket,
        /// The kind of admin request. The admin code defines the numbers.
        kind: u16,
        /// The request body: JSON of at most [`crate::limits::CALL_BODY_BYTES_MAX`] bytes.
        body: Bytes,
    },
    Called {
        /// The call ID, copied from the admin call that this message answers.
        ticket: Ticket,
        status: u16,
        /// The response body: JSON of at most [`crate::limits::CALL_BODY_BYTES_MAX`] bytes.
        body: Bytes,
    },
    /// The sender's measurements for quotas, exchanged between the first shards of two nodes.
    Quotas {
        report: Box<QuotaReport>,
    },
    /// Objects of the primary for a replica of its standby. The answer is `Replicated`, once all are durable.
    CopyBatch {
        ticket: Ticket,
        group: ReplicaGroup,
        /// True if the standby has not copied these tokens yet, so that the objects may bypass the log.
        is_first: bool,
        objects: Vec<KeyedObject>,
    },
    /// The first message on each link. It shows to both sides whether one of them has been rolled back.
    KnownBounds {
        /// The clock bounds that the sender remembers announcing to the receiver.
        announced: AnnouncedBounds,
        /// The last one that the receiver has announced to the sender, or 0.
        received: Hlc,
    },
    /// Announces the latest clock bound that is durable in the sender's log.
    Bound {
        bound: Hlc,
    },
    /// Asks the receiver to take no write without the sender, for [`crate::limits::LEASE_TIME`].
    WantLease {
        /// The sender's clock; the answer repeats it.
        asked_at: Instant,
    },
    Lease {
        asked_at: Instant,
        /// 0 if the sender has taken no write without the receiver since its start. Each such write changes it.
        absences: u64,
        /// The groups in which the sender has hints that the receiver has not fetched.
        hinted: Vec<ReplicaGroup>,
        /// False if any group may have such hints, because they are too many to list or not counted yet.
        is_complete: bool,
    },
}

impl PeerMessage {
    /// The first protocol version that has this message.
    pub fn since(&self) -> PeerVersion {
        match self {
            PeerMessage::KnownBounds { .. }
            | PeerMessage::Bound { .. }
            | PeerMessage::WriteConflict { .. }
            | PeerMessage::WantLease { .. }
            | PeerMessage::Lease { .. } => PeerVersion::Nine,
            _ => PeerVersion::Eight,
        }
    }

    /// True for the answers that carry the objects of repair in bulk.
    #[inline]
    pub fn is_page(&self) -> bool {
        matches!(self, PeerMessage::Objects { .. } | PeerMessage::Changes { .. } | PeerMessage::Page { .. })
    }

    /// True if this message must not pass the pages that wait on its link. All others may.
    #[inline]
    pub fn stays_behind_pages(&self) -> bool {
        self.is_page() || matches!(self, PeerMessage::ScanStatus { .. } | PeerMessage::CopyBatch { .. })
    }

    /// Returns the virtual node that this request concerns. Returns `None` for answers and for messages that concern no
    /// virtual node, such as gossip.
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
            | PeerMessage::WantStart { group, .. }
            | PeerMessage::WantPage { group, .. }
            | PeerMessage::WantScanStatus { group, .. }
            | PeerMessage::CopyBatch { group, .. }
            | PeerMessage::HintsHeld { group, .. }
            | PeerMessage::HintsTaken { group, .. } => Some(group.vnode),
            PeerMessage::ListKeys { ask, .. } => ask.vnodes.first().copied(),
            PeerMessage::Replicated { .. }
            | PeerMessage::WriteConflict { .. }
            | PeerMessage::Fetched { .. }
            | PeerMessage::Forwarded { .. }
            | PeerMessage::RegVote { .. }
            | PeerMessage::KeysListed { .. }
            | PeerMessage::Compared { .. }
            | PeerMessage::Objects { .. }
            | PeerMessage::Changes { .. }
            | PeerMessage::Start { .. }
            | PeerMessage::Page { .. }
            | PeerMessage::ScanStatus { .. }
            | PeerMessage::PullRefused { .. }
            | PeerMessage::Missed
            | PeerMessage::Stopping
            | PeerMessage::StoppingNoted
            | PeerMessage::KnownBounds { .. }
            | PeerMessage::Bound { .. }
            | PeerMessage::WantLease { .. }
            | PeerMessage::Lease { .. }
            | PeerMessage::Alive { .. }
            | PeerMessage::Gossip { .. }
            | PeerMessage::Agree { .. }
            | PeerMessage::Call { .. }
            | PeerMessage::Called { .. }
            | PeerMessage::Quotas { .. } => None,
        }
    }
}

/// The checks that the coordinator of a write asks of a node that receives its copy. They are packed, so that they fit
/// next to the tag of [`PeerMessage`].
#[repr(C, packed)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WriteTerms {
    /// True if the write must replace all versions that the node has. It otherwise answers `WriteConflict`.
    pub reports_conflict: bool,
    /// The replicas for which stand-ins count. The node refuses the copy while it has a lease out to one of them.
    pub absent: ReplicaSet,
}

impl Field for WriteTerms {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        (self.reports_conflict, self.absent).append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<WriteTerms, DecodeError> {
        reader.read(what).map(|(reports_conflict, absent)| WriteTerms { reports_conflict, absent })
    }
}

/// The nodes that may have acknowledged a write which a replica lacks, as indexes into the preference list.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Doubt {
    pub nodes: ReplicaSet,
    /// Those of `nodes` with which the replica has not caught up since it was away. It has merely lost contact with the
    /// others.
    pub owing: ReplicaSet,
}

fields!(Doubt: nodes, owing);
optional!(Doubt);

/// The answer of a replica to a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchAnswer {
    Nothing,
    /// The digest of the stored object, instead of the object itself. See [`EncodedObject::digest`].
    Digest(u64),
    Object(EncodedObject),
    Refused(Refusal),
    /// The replica has no record of the key after the cursor of the fetch, so it has nothing that the sender lacks.
    Covered,
    /// The replica would have answered `Covered`, and was asked to send its object instead.
    Checked(EncodedObject),
}

kinds!(FetchAnswer: Nothing = 1, Digest(digest) = 2, Object(object) = 3, Refused(refusal) = 4, Covered = 5, Checked(object) = 6);

/// The coordinator's position in the log of the replica that it asks: see `docs/adr/0052`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoverAsk {
    pub cursor: RepairCursor,
    /// True if the replica must answer [`FetchAnswer::Checked`] instead of [`FetchAnswer::Covered`].
    pub is_checked: bool,
}

fields!(CoverAsk: cursor, is_checked);
optional!(CoverAsk);

impl Stamp {
    /// Creates the stamp (epoch and clock readings) for a message that was prepared in `epoch` and is sent `now`.
    pub fn new(epoch: u64, now: Now) -> Stamp {
        Stamp { epoch, wall: now.wall, clock: now.instant }
    }
}
