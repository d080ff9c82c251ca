//! Tracks the client frames that await a reply, and matches each answer to its frame. The state of one such frame is a
//! `Call`.

use rondo_protocol::ClientRequest;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::key_list::KeyPageBuilder;
use rondo_protocol::limits::{BATCH_ITEMS_MAX, FRAME_BODY_BYTES_MAX};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::{ObjectKey, Token};
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::wire::BatchKind;
use rondo_protocol::wire::quota::QuotaRefusal;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::DataRequest;

use super::stats::answers::KeyspacePlace;
use crate::admission::limits::COST_BYTES;

const _: () = assert!(BATCH_ITEMS_MAX <= u16::MAX as usize + 1);

/// The category under which a request is counted in request counters and latency metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestKind {
    Get,
    /// A put of one key, or an update of a register.
    Put,
    Delete,
    /// Several keys, answered in one frame.
    Batch,
}

impl RequestKind {
    /// All request kinds, in the order of their discriminants.
    pub const ALL: [RequestKind; 4] = [RequestKind::Get, RequestKind::Put, RequestKind::Delete, RequestKind::Batch];

    /// Returns the name of this request kind in logs and metrics.
    pub fn word(self) -> &'static str {
        match self {
            RequestKind::Get => "get",
            RequestKind::Put => "put",
            RequestKind::Delete => "delete",
            RequestKind::Batch => "batch",
        }
    }

    pub(super) fn of(request: &DataRequest) -> RequestKind {
        match request {
            DataRequest::Get { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. } => RequestKind::Get,
            DataRequest::Put { .. } | DataRequest::Change { .. } | DataRequest::Edit { .. } => RequestKind::Put,
            DataRequest::Delete { .. } => RequestKind::Delete,
        }
    }
}

impl From<BatchKind> for RequestKind {
    fn from(kind: BatchKind) -> RequestKind {
        match kind {
            BatchKind::Get => RequestKind::Get,
            BatchKind::Put | BatchKind::Change => RequestKind::Put,
            BatchKind::Delete => RequestKind::Delete,
        }
    }
}

/// The state of one client frame that awaits its reply. The frame holds a single request or a batch.
#[derive(Debug)]
pub(super) struct Call {
    /// The connection on which the frame arrived.
    pub(super) client: Ticket,
    pub(super) request_id: u32,
    pub(super) arrived: Instant,
    pub(super) kind: RequestKind,
    /// The kind of the individual requests in this client frame. For a batch, this is the kind of its items, such as
    /// `Get`.
    pub(super) asked: RequestKind,
    pub(super) keyspace: KeyspacePlace,
    /// The token of the first key in this client frame.
    pub(super) token: Token,
    /// The first key of the frame that was admitted. `None` if a quota has refused all.
    pub(super) key: Option<ObjectKey>,
    /// Bytes of the keys and values in the frame and in its answers.
    pub(super) moved_bytes: usize,
    /// The bytes of the Redis commands behind this request, if these were charged already.
    pub(super) prepaid: Option<u32>,
    /// The timestamps of the processing stages of this frame's most recently answered request.
    pub(super) timings: RequestTimings,
    /// The number of bytes that this client frame keeps in memory until it is answered.
    pub(super) bytes: usize,
    pub(super) batch: Option<Box<Batch>>,
    /// If this batch is a round of a key listing, the page so far.
    pub(super) page: Option<Box<KeyPageBuilder>>,
    /// Copies of this frame's requests, by their index in the batch. This shard uses a copy to [retry](super::retry)
    /// the request if the shard that owns the key is busy. Requests that it would not retry are not copied.
    pub(super) retry_copies: Vec<ClientRequest>,
}

/// All answers to one request or batch of a Redis client, from which the Redis front end builds its replies.
#[derive(Debug)]
pub(super) struct Finished {
    pub(super) client: Ticket,
    pub(super) request_id: u32,
    pub(super) keyspace: KeyspacePlace,
    pub(super) token: Token,
    /// `None` if a quota has refused the request.
    pub(super) key: Option<ObjectKey>,
    pub(super) arrived: Instant,
    pub(super) answers: CallAnswers,
}

#[derive(Debug)]
pub(super) enum CallAnswers {
    One(DataReply),
    Batch(Batch),
}

impl Call {
    /// Creates the state of an unanswered client frame that holds a single request.
    #[inline]
    pub(super) fn new(
        (client, request_id): (Ticket, u32),
        asked: RequestKind,
        (keyspace, token): (KeyspacePlace, Token),
        bytes: usize,
        arrived: Instant,
    ) -> Call {
        let (timings, retry_copies) = (RequestTimings::at_once(arrived), Vec::new());
        let (kind, batch, page, key, moved_bytes) = (asked, None, None, None, 0);
        Call {
            client,
            request_id,
            arrived,
            kind,
            asked,
            keyspace,
            token,
            key,
            moved_bytes,
            prepaid: None,
            timings,
            bytes,
            batch,
            page,
            retry_copies,
        }
    }

    /// Records that request number `item` of the frame was admitted.
    #[inline]
    pub(super) fn note_request(&mut self, item: u16, key: &ObjectKey, bytes: usize) {
        self.moved_bytes += bytes;
        self.key.get_or_insert_with(|| key.clone());
        if let (Some(batch), RequestKind::Get) = (&mut self.batch, self.asked) {
            batch.keys.resize(item.into(), None);
            batch.keys.push(Some(key.clone()));
        }
    }

    /// The key of request number `item`, if it is a single request or a get.
    #[inline]
    pub(super) fn key_of(&self, item: u16) -> Option<&ObjectKey> {
        match &self.batch {
            Some(batch) => batch.keys.get(usize::from(item))?.as_ref(),
            None => self.key.as_ref(),
        }
    }
}

/// The answers of a batch in the order of its items; some may be missing.
#[derive(Debug, Default)]
pub(super) struct Batch {
    replies: Vec<Option<DataReply>>,
    /// The keys of the gets that have started.
    keys: Vec<Option<ObjectKey>>,
    /// The decision of the user's rate limit, which holds for all items.
    pub(super) admission: Option<Result<(), QuotaRefusal>>,
    /// True for a later round of a key listing. It is charged, but the rate limit has admitted the page as a whole.
    pub(super) is_continued: bool,
    missing: usize,
    found_bytes: usize,
}

impl Batch {
    pub(super) fn new(items: usize) -> Batch {
        Batch { replies: (0..items).map(|_| None).collect(), missing: items, ..Batch::default() }
    }

    /// Stores the answer to one batch item, and returns how many bytes of memory the answer takes. An answer that would
    /// overflow the reply frame is replaced by a refusal right away. Otherwise one batch could hold a thousand
    /// maximum-size objects in memory.
    pub(super) fn record(&mut self, item: u16, reply: DataReply) -> usize {
        let bytes = found_bytes(&reply);
        let fits = self.found_bytes + bytes <= FRAME_BODY_BYTES_MAX;
        let (reply, bytes) = if fits { (reply, bytes) } else { (refused(Refusal::ReplyFull), 0) };
        let place = &mut self.replies[usize::from(item)];
        assert!(place.is_none(), "item {item} was answered twice");
        *place = Some(reply);
        self.missing -= 1;
        self.found_bytes += bytes;
        bytes
    }

    pub(super) fn len(&self) -> usize {
        self.replies.len()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// All answers in order. The batch must be complete.
    pub(super) fn replies(&self) -> impl ExactSizeIterator<Item = &DataReply> {
        self.replies.iter().map(|reply| reply.as_ref().expect("the batch is complete"))
    }
}

/// Returns the payload size of a reply in bytes: that of the object, edit result or keys in it. Replies without a
/// payload are always small and count as 0.
pub(super) fn found_bytes(reply: &DataReply) -> usize {
    match reply {
        DataReply::Found { object, .. } | DataReply::Conflict { object, .. } => object.bytes().len(),
        DataReply::Edited { answer, .. } => answer.len(),
        DataReply::Watched { reply, .. } => found_bytes(reply),
        DataReply::Keys { keys, .. } => keys.iter().map(|key| key.key().len() + 4).sum(),
        DataReply::NotFound { .. }
        | DataReply::Stored { .. }
        | DataReply::Changed { .. }
        | DataReply::Refused { .. }
        | DataReply::Unknown { .. } => 0,
    }
}

/// The bytes that `reply` adds to the `moved` ones of its request: its payload, and the rest of a value that the request
/// has written again.
#[inline]
pub(super) fn added_bytes(reply: &DataReply, moved: usize) -> usize {
    let written = if let DataReply::Edited { written_bytes, .. } = reply { *written_bytes as usize } else { 0 };
    found_bytes(reply) + written.saturating_sub(moved)
}

/// The bytes that a write to a key with siblings has logged and sent again, however small its own value was.
#[inline]
pub(super) fn sibling_bytes(reply: &DataReply) -> usize {
    match reply {
        DataReply::Stored { object, .. } if COST_BYTES <= object.bytes().len() && 1 < object.sibling_count() => {
            object.bytes().len()
        }
        _ => 0,
    }
}

pub(super) fn refused(refusal: Refusal) -> DataReply {
    DataReply::Refused { refusal, retry_after: None }
}

/// The return address of a request: the shard, client frame and batch item that its answer belongs to. It travels with
/// the request, encoded as an [`Origin`], and comes back with the answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Destination {
    /// The shard that owns the client's connection.
    pub home: ShardIndex,
    pub(super) call: Ticket,
    /// The request's index in its batch; 0 for a single request.
    pub(super) item: u16,
}

impl Destination {
    pub(super) fn to_origin(self) -> Origin {
        Origin(self.call.to_u64(), (u64::from(self.item) << 16) | u64::from(self.home.0))
    }

    pub fn from_origin(origin: Origin) -> Destination {
        Destination {
            home: ShardIndex(origin.1 as u16),
            call: Ticket::from_u64(origin.0),
            item: (origin.1 >> 16) as u16,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_answered_in_the_order_of_its_items_whatever_the_order_of_the_answers() {
        let mut batch = Batch::new(3);
        let refusals = [Refusal::BadKey, Refusal::BadQuorum, Refusal::Busy];
        for item in [2, 0, 1] {
            assert!(!batch.is_complete());
            batch.record(item, refused(refusals[usize::from(item)]));
        }
        assert!(batch.is_complete());
        assert!(batch.replies().eq(refusals.map(refused).iter()));
    }

    #[test]
    fn a_destination_survives_its_way_through_the_core() {
        let call = Ticket { index: 7, generation: u32::MAX - 1 };
        let there = Destination { home: ShardIndex(513), call, item: 1023 };
        assert_eq!(Destination::from_origin(there.to_origin()), there);
    }
}
