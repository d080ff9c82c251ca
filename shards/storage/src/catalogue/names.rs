//! Stores key names in the catalogue's engine, ordered by keyspace and then by the first 16 bits of their tokens.
//! docs/spec/disk.md specifies the byte layout.

use super::codec::Codec;
use super::engine::{CatalogueEngine, damaged};
use crate::keys::keyspace_of;
use crate::record::Lsn;
use crate::sorted_store::{PageLimits, ScanEntry};
use bytes::Bytes;
use rondo_protocol::ring::Token;
use std::io;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The first byte of each database key under which the catalogue stores the name of a user's key.
const NAME: u8 = 2;
/// The size, in bytes, of the database key under which the catalogue stores a key name. It is the largest size that
/// sled stores inline, without an allocation.
const KEY_BYTES: usize = 22;
/// The length, in bytes, of the prefix by which the embedded database orders key names. The prefix consists of the tag
/// byte [`NAME`], a hash of the keyspace, and the first 16 bits of the token.
const BUCKET_BYTES: usize = 7;

/// One entry of the catalogue: a key, plus the object metadata needed to list and count keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct KeyName {
    pub(super) token: Token,
    pub(super) routed: Arc<[u8]>,
    /// The time at which the key's object can be purged; 0 means never. See [`ScanEntry::purge_at`].
    pub(super) purge_at: u64,
    pub(super) object_bytes: u32,
}

impl KeyName {
    pub(super) fn keyspace(&self) -> &[u8] {
        keyspace_of(&self.routed).unwrap_or_default()
    }

    /// The size of the key and its object, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.routed.len() as u64 + u64::from(self.object_bytes)
    }

    pub(super) fn may_be_purged(&self, horizon: u64) -> bool {
        (1..=horizon).contains(&self.purge_at)
    }

    /// Returns the hash of this entry. The checksum of the whole catalogue is the sum of these hashes.
    pub(super) fn checksum(&self) -> u64 {
        xxh3_64(&self.encode())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        [&self.token.0.to_be_bytes()[..], &self.purge_at.to_le_bytes(), &self.object_bytes.to_le_bytes(), &self.routed]
            .concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<KeyName> {
        let (token, bytes) = bytes.split_first_chunk()?;
        let (purge_at, bytes) = bytes.split_first_chunk()?;
        let (object_bytes, routed) = bytes.split_first_chunk()?;
        keyspace_of(routed)?;
        let (purge_at, object_bytes) = (u64::from_le_bytes(*purge_at), u32::from_le_bytes(*object_bytes));
        Some(KeyName { token: Token(u128::from_be_bytes(*token)), routed: routed.into(), purge_at, object_bytes })
    }
}

impl From<KeyName> for ScanEntry {
    fn from(KeyName { token, routed, purge_at, object_bytes }: KeyName) -> ScanEntry {
        let routed = Bytes::copy_from_slice(&routed);
        ScanEntry { token, routed, digest: Some(0), object: None, object_bytes, lsn: Lsn(0), purge_at }
    }
}

/// One page of key names read from the catalogue, in storage order. It contains every requested name up to the token
/// `last`.
pub(super) struct NamePage {
    pub(super) names: Vec<KeyName>,
    pub(super) last: Token,
}

impl NamePage {
    /// Sorts the page's key names, and truncates the page to about the given `limits`. It never cuts between names with
    /// the same token. Returns the total size of the remaining names, in bytes.
    fn cut(&mut self, limits: PageLimits) -> usize {
        self.names.sort_unstable();
        let (mut count, mut bytes) = (0, 0);
        for same in self.names.chunk_by(|one, next| one.token == next.token) {
            if 0 < count && (limits.entries_max <= count || limits.bytes_max <= bytes) {
                self.last = Token(same[0].token.0 - 1);
                break;
            }
            count += same.len();
            bytes += same.iter().map(|name| name.routed.len()).sum::<usize>();
        }
        self.names.truncate(count);
        bytes
    }
}

#[derive(Clone)]
pub(super) struct NameTable {
    pub(super) engine: Arc<dyn CatalogueEngine>,
    pub(super) codec: Codec,
}

impl NameTable {
    pub(super) fn get(&self, token: Token, routed: &[u8]) -> io::Result<Option<KeyName>> {
        self.engine.get(&self.key(token, routed))?.map(|stored| self.decode(&stored)).transpose()
    }

    pub(super) fn put(&self, name: &KeyName) -> io::Result<()> {
        self.engine.put(&self.key(name.token, &name.routed), &self.codec.protect(&name.encode()))
    }

    pub(super) fn remove(&self, name: &KeyName) -> io::Result<()> {
        self.engine.remove(&self.key(name.token, &name.routed))
    }

    /// Iterates over all key names, in no particular order. Yields an error for a name that is stored under the wrong
    /// database key.
    pub(super) fn all(&self) -> impl Iterator<Item = io::Result<KeyName>> {
        self.engine.range(&[NAME], &[NAME + 1]).map(|pair| {
            let (key, stored) = pair?;
            let name = self.decode(&stored)?;
            let is_in_place = key == self.key(name.token, &name.routed);
            if is_in_place {
                Ok(name)
            } else {
                Err(damaged("the key catalogue is corrupt: a key name is stored under the wrong index entry"))
            }
        })
    }

    /// Reads one page of the key names in `keyspaces`, starting at the token `first` and going at most to the token
    /// `last`.
    pub(super) fn read<'a>(
        &self,
        keyspaces: impl IntoIterator<Item = &'a [u8]>,
        first: Token,
        last: Token,
        limits: PageLimits,
    ) -> io::Result<NamePage> {
        let (mut page, mut bytes) = (NamePage { names: Vec::new(), last }, 0);
        for keyspace in keyspaces {
            let (from, to) = (self.in_bucket(keyspace, first, 0), self.in_bucket(keyspace, page.last, u8::MAX));
            let mut end = to;
            for pair in self.engine.range(&from, &to) {
                let (key, stored) = pair?;
                if end[..] < key[..] {
                    break;
                }
                // The range read can return unwanted names, so check each one. The database orders names only by the
                // first 16 bits of the token, and keyspace hashes can collide.
                let name = self.decode(&stored)?;
                if !(first..=page.last).contains(&name.token) || name.keyspace() != keyspace {
                    continue;
                }
                bytes += name.routed.len();
                page.names.push(name);
                if limits.entries_max < page.names.len() * 4 / 5 || limits.bytes_max < bytes * 4 / 5 {
                    bytes = page.cut(limits);
                    end = self.in_bucket(keyspace, page.last, u8::MAX);
                }
            }
        }
        page.cut(limits);
        Ok(page)
    }

    fn decode(&self, stored: &[u8]) -> io::Result<KeyName> {
        KeyName::decode(&self.codec.verify(stored)?)
            .ok_or_else(|| damaged("a key name in the key catalogue is truncated"))
    }

    fn key(&self, token: Token, routed: &[u8]) -> [u8; KEY_BYTES] {
        let mut key = self.in_bucket(keyspace_of(routed).unwrap_or_default(), token, 0);
        key[BUCKET_BYTES..].copy_from_slice(&self.codec.hash(routed)[..KEY_BYTES - BUCKET_BYTES]);
        key
    }

    /// Builds a bound for a range read of key names. The bound encodes `keyspace` and the first 16 bits of `token`, and
    /// is padded with `fill`: 0 for a lower bound, 255 for an upper one.
    fn in_bucket(&self, keyspace: &[u8], token: Token, fill: u8) -> [u8; KEY_BYTES] {
        let mut key = [fill; KEY_BYTES];
        key[0] = NAME;
        key[1..5].copy_from_slice(&self.codec.hash(keyspace)[..4]);
        key[5..BUCKET_BYTES].copy_from_slice(&token.0.to_be_bytes()[..2]);
        key
    }
}
