//! The events that a shard's protocol state machine handles.

use crate::access::Principal;
use crate::causality::Hlc;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::object::EncodedObject;
use crate::repair::messages::StoredRecords;
use crate::repair::{FailedCheck, RepairCommand};
use crate::ring::{ObjectKey, Token, TokenRange};
use crate::standby::StandbyTask;
use crate::ticket::{Lsn, Origin, Ticket};
use crate::view::ClusterView;
use crate::watch::ChangesRequest;
use crate::wire::peer::{PeerMessage, Stamp};
use crate::wire::request::DataRequest;
use core::num::NonZeroU16;
use std::sync::Arc;

/// An input to a shard's protocol state machine. The enum is deliberately exhaustive, so that adding a variant forces
/// every `match` on it to be reviewed.
#[derive(Clone, Debug)]
pub enum Event {
    /// A client's request for a key whose virtual node this shard owns.
    Request(Box<ClientRequest>),
    /// A client's long poll for changes to keys of this shard, made for a watch or a change feed.
    Changes(Box<ChangesRequest>),
    /// Work for a standby: for one that follows this cluster, or for this cluster as one.
    Standby {
        origin: Origin,
        task: Box<StandbyTask>,
    },
    /// An operator's request to show what each replica holds of a key whose virtual node this shard owns.
    KeyInspection {
        /// Identifies the requester; returned with [`crate::Effect::KeyInspected`].
        origin: Origin,
        key: ObjectKey,
    },
    Message {
        from: PeerShard,
        stamp: Stamp,
        message: PeerMessage,
    },
    /// The peer has lost its link to this shard, perhaps with messages, and has opened a new one.
    LinkReplaced {
        peer: PeerShard,
    },
    /// A write that this shard has forwarded was not sent, because no link to the peer could be opened.
    NotForwarded {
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
    /// A page of raw stored records, in answer to an [`crate::Effect::Export`].
    Exported {
        ticket: Ticket,
        page: Box<ExportedRecords>,
    },
    /// A bulk write or bulk delete has finished. Answers an [`crate::Effect::Import`] or
    /// [`crate::Effect::DropRanges`].
    Ingested {
        /// True if all objects of the bulk write are durable. False means that the write may be incomplete.
        is_whole: bool,
        imported: Box<Imported>,
    },
    /// The local store has lost its data in these token ranges.
    Wounded {
        ranges: Vec<TokenRange>,
    },
    /// The local store has found corrupt data in these token ranges. Reads keep reporting the corruption until the data
    /// are overwritten.
    Damaged {
        ranges: Vec<TokenRange>,
        /// The keys of the corrupt objects. The list may be incomplete.
        keys: Vec<ObjectKey>,
    },
    /// A self-check of the local store has failed. The store reports the wound separately.
    CheckFailed(FailedCheck),
    /// An operator has issued a repair command.
    Ordered {
        order: RepairCommand,
    },
    /// All records up to and including `upto` would survive a power cut.
    Durable {
        /// The last durable log record. Never later than the last appended record.
        upto: Lsn,
    },
    /// The disk's state has changed, and with it the kinds of writes that it accepts. Log records that are already
    /// appended still become durable only with a `Durable` event, which may take a long time.
    DiskChanged {
        state: DiskState,
    },
    /// The store has become overloaded with writes, or has recovered. Reads and the writes in progress continue.
    OverloadChanged {
        /// True while new writes are to be refused.
        is_overloaded: bool,
    },
    /// A shard of a peer became reachable or unreachable. Shards are unreachable until the first such event.
    LinkChanged {
        peer: PeerShard,
        /// The number of shards of the peer's node.
        shards: NonZeroU16,
        is_up: bool,
    },
    /// The cluster view (ring, keyspaces and epoch) has changed.
    ViewChanged {
        view: Arc<ClusterView>,
    },
}

/// A client's request, on its way from the connection to the shard that owns the key.
#[derive(Clone, Debug)]
pub struct ClientRequest {
    /// Identifies the requester; returned with the reply.
    pub origin: Origin,
    pub principal: Principal,
    /// When the request's frame was read from the connection. The default timeout counts from this time.
    pub arrived: Instant,
    pub request: DataRequest,
}

/// Which writes the disk accepts. Reads continue in every state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DiskState {
    #[default]
    Writable,
    /// The disk is full and accepts only deletes, because they free space. Some disk space is reserved for them.
    Full,
    /// The disk accepts no writes. It returns errors, hangs, or has used up even the space reserved for deletes.
    Failing,
}

/// A page of stored records for another replica.
#[derive(Clone, Debug, Default)]
pub struct ExportedRecords {
    pub records: StoredRecords,
    /// The token at which the next page begins; `None` at the end of the range.
    pub next: Option<Token>,
    /// True if a record is missing because of damage.
    pub has_omitted: bool,
    /// The bytes of the records that the store has read, including those that the page leaves out.
    pub read_bytes: usize,
    /// The latest log record that the page contains.
    pub lsn_max: Lsn,
    /// The last record that was not in the memtable when the page was requested.
    pub checkpoint: Lsn,
}

/// The outcome of one step of a fill.
#[derive(Clone, Debug, Default)]
pub struct Imported {
    /// The number of accepted records.
    pub records: u64,
    /// A time that is not before any of them.
    pub latest: Hlc,
    pub has_rejected: bool,
    /// True if the slot's piece should end soon.
    pub is_full: bool,
    /// The tokens of the placed piece whose imported records may be hidden by others in the runs or the memtable.
    pub hidden: Vec<Token>,
    /// True if `hidden` is incomplete.
    pub hides_more: bool,
}

/// One page of a scan.
#[derive(Clone, Debug, Default)]
pub struct ScannedPage {
    /// The scanned objects, sorted by token.
    pub objects: Vec<ScannedObject>,
    /// The token up to which all keys were scanned. `None` means that the whole range was scanned.
    pub upto: Option<Token>,
    /// Bytes read for this page.
    pub bytes: u64,
    /// Number of keys that were read for this page but skipped, because they belong to other keyspaces.
    pub skipped: usize,
    /// True if the page may lack keys, because the shard has lost data in its ranges. The loss may have been repaired
    /// for keyspaces with other replicas.
    pub has_loss: bool,
    /// True if the page lacks a damaged block or record. A later read may return those keys.
    pub has_gaps: bool,
    /// True if the store could not read the page at all, for another reason than damage.
    pub has_failed: bool,
}

#[derive(Clone, Debug)]
pub struct ScannedObject {
    pub key: ObjectKey,
    /// The hash of the encoded object; see [`EncodedObject::digest`].
    pub digest: u64,
    /// The earliest time at which the object may be purged as deleted or expired. It is 0 if the object has a value
    /// that never expires. See [`EncodedObject::purge_at`].
    pub purge_at: Hlc,
    /// The sequence number of the log record that wrote the object. It is 0 if repair copied the object in bulk,
    /// bypassing the log.
    pub lsn: Lsn,
    /// The length of the encoded object, also if it was not requested.
    pub object_bytes: u32,
    /// The full object, if requested.
    pub object: Option<EncodedObject>,
}

#[derive(Clone, Debug)]
pub enum LoadResult {
    /// The key is not stored.
    Nothing,
    Object {
        /// The stored object, in canonical encoding.
        object: EncodedObject,
        /// The sequence number of the log record that wrote the object. It is `Lsn(0)` if the object comes from the
        /// sorted store, and is therefore durable.
        lsn: Lsn,
    },
    /// An object was stored under the key, but its bytes are permanently lost.
    Lost,
    /// The store cannot read the key at present.
    Unreadable,
}

/// An object that the shard has in memory, and that no loss has put in doubt.
#[derive(Clone, Debug)]
pub struct OwnCopy {
    pub object: EncodedObject,
    /// The log record that wrote the object. It need not be durable.
    pub lsn: Lsn,
    /// The value of [`EncodedObject::digest`], which the shard caches.
    pub digest: u64,
}
