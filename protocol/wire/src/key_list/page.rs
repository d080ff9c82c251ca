//! The request for one page of a key listing, and that page.

use bytes::Bytes;

use super::KeyCursor;
use crate::limits::{KEY_BYTES_MAX, KEY_PAGE_KEYS_MAX, KEYSPACE_NAME_BYTES_MAX};
use crate::message::reply::Receipt;
use crate::message::request::RequestOptions;
use crate::ring::ObjectKey;

/// A request for one page of a keyspace's keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyQuery {
    pub keyspace: Bytes,
    pub options: RequestOptions,
    pub cursor: KeyCursor,
    /// Only keys with this prefix are listed. The prefix does not shorten the scan: the replicas read the other keys
    /// too, and filter them out.
    pub prefix: Bytes,
    /// The maximum number of keys in the page, from 1 to [`KEY_PAGE_KEYS_MAX`]. A page may be shorter, or even empty,
    /// although more keys follow.
    pub keys_max: u16,
}

/// One page of a key listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyPage {
    pub receipt: Receipt,
    /// The cursor of the next page. On the last page, [`KeyCursor::is_end`] is true for it.
    pub next: KeyCursor,
    /// The keys of the page, sorted by token.
    pub keys: Vec<ObjectKey>,
}

impl KeyQuery {
    /// True if the keyspace name, page size and prefix are within their limits.
    pub fn is_valid(&self) -> bool {
        (1..=KEYSPACE_NAME_BYTES_MAX).contains(&self.keyspace.len())
            && (1..=KEY_PAGE_KEYS_MAX).contains(&usize::from(self.keys_max))
            && self.prefix.len() <= KEY_BYTES_MAX
    }
}
