//! The view of a run's file that a get on the shard's own thread needs.

use crate::runs::DictionaryTable;
use rondo_protocol::ring::Token;
use std::io;
use std::os::fd::BorrowedFd;

/// A type-erased handle on a run file, for any kind of disk. Its methods mirror those of [`crate::DiskFile`].
pub(crate) trait RunHandle: Send + Sync {
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;
    fn head_bytes(&self) -> u64;
    fn read_stored(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>>;
    fn decrypt(&self, offset: u64, pages: &mut [u8]);
    /// True if the record of this stored key counts as a removal, because its keyspace was dropped.
    fn hides(&self, key: &[u8]) -> bool;
    /// True if the block of this token is marked as unreadable.
    fn is_unreadable_at(&self, token: Token) -> bool;
    fn dictionaries(&self) -> &DictionaryTable;
}
