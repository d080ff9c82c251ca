//! Cached keys on their way to the store thread and back, so that the cache is compared with the runs.

use rondo_protocol::ring::Token;
use std::sync::Arc;

/// The token and the routed key of a cache entry.
pub type CachedKey = (Token, Arc<[u8]>);

/// What the runs have of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoredDigest {
    /// XXH3-64 of the object.
    Object(u64),
    Absent,
    /// The runs cannot be read there, which other checks report.
    Unknown,
}

#[derive(Debug)]
pub struct CacheProbe {
    /// In ascending order.
    pub(crate) keys: Vec<CachedKey>,
    /// Receives the tokens whose cache entries were wrong.
    pub(crate) reply: Option<flume::Sender<Vec<Token>>>,
}

impl CacheProbe {
    /// A probe of the ascending `keys`, and the channel for the tokens whose cache entries are wrong. The channel closes
    /// if the shard stops first.
    pub fn new(keys: Vec<CachedKey>) -> (CacheProbe, flume::Receiver<Vec<Token>>) {
        let (reply, wrong) = flume::bounded(1);
        (CacheProbe { keys, reply: Some(reply) }, wrong)
    }
}
