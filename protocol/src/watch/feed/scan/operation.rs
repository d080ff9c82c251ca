//! The state of a feed's request while the store reads one page for it.

use crate::causality::Hlc;
use crate::encoding::fields;
use crate::ring::Token;
use crate::ticket::Lsn;
use crate::watch::feed::feeds::FeedRequest;
use crate::watch::tail::TailPosition;

/// The progress of a feed's scan of the store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanPosition {
    /// The first token that is still to be read.
    pub(super) next: Token,
    /// The position at which the feed continues after the scan, so that it misses no concurrent write. It was the end
    /// of the shard's buffer of recent writes just before the scan began. The field `watermark` holds that time.
    pub(super) tail: TailPosition,
    pub(super) watermark: Hlc,
}

fields!(ScanPosition: next, tail, watermark);

/// A feed request that is waiting for the store to read one page.
#[derive(Debug)]
pub(crate) struct FeedScan {
    pub(super) request: FeedRequest,
    pub(super) position: ScanPosition,
    pub(super) method: Method,
    /// The last token of the requested ranges.
    pub(super) last: Token,
    /// The generation of the shard's buffer of recent writes when the page read began. A new generation means that
    /// objects may have changed without a recorded write, so the page may be incomplete.
    pub(super) generation: u64,
}

/// How a feed's scan reads a virtual node from the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Method {
    /// Lists the names of the keyspace's keys.
    Names,
    /// Reads the digests of the objects whose log sequence number is greater than this one.
    After(Lsn),
    /// Reads all objects of the virtual node, but reports only those newer than the tombstone purge horizon. The feed
    /// has already seen all older writes.
    Recent,
}
