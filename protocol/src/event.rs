//! The events that a core handles.

use crate::access::Principal;
use crate::causality::Hlc;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::object::EncodedObject;
use crate::repair::RepairCommand;
use crate::ring::{ObjectKey, Token, TokenRange};
use crate::ticket::{Lsn, Origin, Ticket};
use crate::view::ClusterView;
use crate::wire::peer::{PeerMessage, Stamp};
use crate::wire::request::DataRequest;
use core::num::NonZeroU16;
use std::sync::Arc;

/// One event. The enum is deliberately exhaustive: each place that matches it must consider a new kind.
#[derive(Clone, Debug)]
pub enum Event {
    /// A client's request for a key whose virtual node this shard owns.
    Request(Box<ClientRequest>),
    /// An operator's request to show what each replica holds of a key whose virtual node this shard owns.
    KeyInspection {
        /// Returned with [`crate::Effect::KeyInspected`].
        origin: Origin,
        key: ObjectKey,
    },
    Message {
        from: PeerShard,
        stamp: Stamp,
        message: PeerMessage,
    },
    /// A request of this shard was not sent, because the peer's version does not support it.
    PeerTooOld {
        ticket: Ticket,
        peer: PeerShard,
    },
    /// The answer to an [`crate::Effect::Load`]. Each load gets one, even if the disk fails.
    Loaded {
        ticket: Ticket,
        found: LoadResult,
    },
    /// The answer to an [`crate::Effect::Scan`].
    Scanned {
        ticket: Ticket,
        /// The objects found.
        page: ScannedPage,
    },
    /// The answer to an [`crate::Effect::Export`].
    Exported {
        ticket: Ticket,
        records: bytes::Bytes,
        /// The first token that they do not cover; `None` at the end of the range.
        next: Option<Token>,
    },
    /// The answer to an [`crate::Effect::Ingest`], [`crate::Effect::Import`] or [`crate::Effect::DropRanges`].
    Ingested {
        /// All objects are durable in the sorted store. If false, some of them may be.
        is_whole: bool,
        /// The number of imported records, and the latest time in them.
        imported: (u64, Hlc),
    },
    /// Stored data in these ranges are lost.
    Wounded {
        ranges: Vec<TokenRange>,
    },
    /// Stored data are corrupt. Each later read finds them again until they are overwritten.
    Damaged {
        ranges: Vec<TokenRange>,
        /// The keys of the corrupt objects, as far as known.
        keys: Vec<ObjectKey>,
    },
    /// An operator's command for repair.
    Ordered {
        order: RepairCommand,
    },
    /// All records up to and including `upto` would survive a power cut.
    Durable {
        /// At most the last appended record.
        upto: Lsn,
    },
    /// The kinds of writes that the disk accepts have changed. Records that are already appended stay uncertain until
    /// `Durable` covers them, which may take long.
    DiskChanged {
        state: DiskState,
    },
    /// The store cannot keep up with its writes, or can again. Reads and the writes in progress go on.
    OverloadChanged {
        /// True while new writes are to be refused.
        is_overloaded: bool,
    },
    /// A shard of a peer became reachable or unreachable. Shards are unreachable until the first such event.
    LinkChanged {
        peer: PeerShard,
        /// The number of shards of its node.
        shards: NonZeroU16,
        is_up: bool,
    },
    /// The cluster has a new view.
    ViewChanged {
        view: Arc<ClusterView>,
    },
}

/// A client's request, on its way from the connection to the core that owns the key.
#[derive(Clone, Debug)]
pub struct ClientRequest {
    /// Returned with the reply.
    pub origin: Origin,
    pub principal: Principal,
    /// When the request's frame was read. The default timeout starts there.
    pub arrived: Instant,
    pub request: DataRequest,
}

/// The writes that the disk accepts. Reads go on in every state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DiskState {
    #[default]
    Writable,
    /// Only deletes, which free space. A reserve is kept for them.
    Full,
    /// None: the disk fails, does not answer, or has used up the reserve.
    Failing,
}

/// One page of a scan.
#[derive(Clone, Debug, Default)]
pub struct ScannedPage {
    /// In the order of their tokens.
    pub objects: Vec<ScannedObject>,
    /// All keys up to this token were scanned; `None`: the whole range.
    pub upto: Option<Token>,
    /// Bytes read for this page.
    pub bytes: u64,
    /// Keys of other keyspaces than the wanted one that were read for it.
    pub skipped: usize,
}

#[derive(Clone, Debug)]
pub struct ScannedObject {
    pub key: ObjectKey,
    /// See [`EncodedObject::digest`].
    pub digest: u64,
    /// See [`EncodedObject::gone`]; 0 for `None`.
    pub gone: Hlc,
    /// The record that wrote it; 0 if a bulk fill brought it.
    pub lsn: Lsn,
    /// The full object, if requested.
    pub object: Option<EncodedObject>,
}

#[derive(Clone, Debug)]
pub enum LoadResult {
    /// The key is not stored.
    Nothing,
    Object {
        /// In canonical encoding.
        object: EncodedObject,
        /// The log record of the object; `Lsn(0)` if it is in the sorted store and thus durable.
        lsn: Lsn,
    },
    /// An object was stored, but its bytes are lost for good.
    Lost,
    /// The store cannot read the key at present.
    Unreadable,
}
