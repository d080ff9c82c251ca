//! The file format of a run, apart from the records themselves: summary, directory and footer.
//!
//! ```text
//! footer │ records … │ summary: the entries, by stretch │ directory │ directory │ table │ table │ footer
//! ```
//! The *summary* is the run's key index, with one entry per record. It is divided into *stretches*: blocks of keys that
//! are neighbours on the ring. For each stretch, the *directory* holds the offsets of its records and of its summary
//! entries, and a checksum of the entries.
//!
//! Only version 2 has a *table*, with the dictionaries of its compressed records ([`crate::runs::compression`]). A run
//! that needs no table is written as version 1.
//!
//! The directory, the table and the footer are stored twice. Each part begins on a new page, so that the loss of one page never
//! affects both records and their entries, or both copies of a part.

use super::record::{Entry, damaged};
use crate::bytes_at::{u16_at, u32_at, u64_at, u128_at};
use crate::limits::{DICTIONARY_TABLE_BYTES_MAX, PAGE_BYTES};
use crate::purge::Purgeable;
use crate::record::Lsn;
use rondo_protocol::ring::Token;
use std::io;
use xxhash_rust::xxh3::Xxh3;

const MAGIC: [u8; 8] = *b"RONDORUN";
const VERSION_PLAIN: u16 = 1;
const VERSION_WITH_TABLE: u16 = 2;
pub(in crate::runs) const FOOTER_BYTES: usize = 80;
/// The encoded size, in bytes, of one row in the block directory of a run. Each row locates one block of keys.
const STRETCH_BYTES: usize = 40;

/// The footer of a run file, with the file's metadata and the offsets of its sections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Footer {
    /// The store's last LSN just before this run was added. `upto` is the store's last LSN just after the run was
    /// added.
    pub(crate) since: Lsn,
    pub(crate) upto: Lsn,
    /// The file offset of the key index of this run. `directory_at` is the offset of the directory that locates the
    /// blocks of that index.
    pub(in crate::runs) summary_at: u64,
    pub(in crate::runs) directory_at: u64,
    /// The number of key blocks in this run, each with one row in the block directory. `directory_crc` is the checksum
    /// of that directory.
    pub(in crate::runs) stretches: u32,
    pub(in crate::runs) directory_crc: u32,
    pub(crate) purgeable: Purgeable,
    /// The length of the dictionary table; 0 if the run has none.
    pub(in crate::runs) table_bytes: u32,
}

impl Footer {
    pub(in crate::runs) fn encode(&self) -> [u8; FOOTER_BYTES] {
        let mut bytes = [0; FOOTER_BYTES];
        bytes[0..8].copy_from_slice(&MAGIC);
        let version = if self.table_bytes == 0 { VERSION_PLAIN } else { VERSION_WITH_TABLE };
        bytes[8..10].copy_from_slice(&version.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.table_bytes.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.since.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.upto.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.summary_at.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.directory_at.to_le_bytes());
        bytes[48..52].copy_from_slice(&self.stretches.to_le_bytes());
        bytes[52..56].copy_from_slice(&self.directory_crc.to_le_bytes());
        bytes[56..60].copy_from_slice(&self.purgeable.count.to_le_bytes());
        bytes[60..68].copy_from_slice(&self.purgeable.bytes.to_le_bytes());
        bytes[68..76].copy_from_slice(&self.purgeable.latest.to_le_bytes());
        let crc = rondo_checksum::crc32c(&bytes[..FOOTER_BYTES - 4]);
        bytes[FOOTER_BYTES - 4..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the footer of a run file that is `file_bytes` bytes long.
    ///
    /// # Errors
    /// `InvalidData`, with a description, if the footer is damaged. `Unsupported` if the file has another format
    /// version.
    pub(in crate::runs) fn decode(bytes: &[u8], file_bytes: u64) -> io::Result<Footer> {
        if bytes.len() != FOOTER_BYTES || bytes[0..8] != MAGIC {
            return Err(damaged("bad magic number: expected RONDORUN".to_owned()));
        }
        let (found, expected) = (rondo_checksum::crc32c(&bytes[..FOOTER_BYTES - 4]), u32_at(bytes, FOOTER_BYTES - 4));
        if found != expected {
            return Err(damaged(format!("checksum mismatch: found {found:08x}, expected {expected:08x}")));
        }
        let table_bytes = match u16_at(bytes, 8) {
            VERSION_PLAIN => 0,
            VERSION_WITH_TABLE => u32_at(bytes, 12),
            version => {
                let what =
                    format!("unsupported format version {version}, expected {VERSION_PLAIN} or {VERSION_WITH_TABLE}");
                return Err(io::Error::new(io::ErrorKind::Unsupported, what));
            }
        };
        let footer = Footer {
            table_bytes,
            since: Lsn(u64_at(bytes, 16)),
            upto: Lsn(u64_at(bytes, 24)),
            summary_at: u64_at(bytes, 32),
            directory_at: u64_at(bytes, 40),
            stretches: u32_at(bytes, 48),
            directory_crc: u32_at(bytes, 52),
            purgeable: Purgeable { count: u32_at(bytes, 56), bytes: u64_at(bytes, 60), latest: u64_at(bytes, 68) },
        };
        let end = footer.directory_at.checked_add(footer.directory_bytes() as u64);
        let is_inside = footer.summary_at <= footer.directory_at && end.is_some_and(|end| end <= file_bytes);
        if is_inside && table_bytes as usize <= DICTIONARY_TABLE_BYTES_MAX {
            Ok(footer)
        } else {
            Err(damaged(format!("invalid offsets in {footer:?}: the file has {file_bytes} bytes")))
        }
    }

    pub(in crate::runs) fn directory_bytes(&self) -> usize {
        self.stretches as usize * STRETCH_BYTES
    }

    /// The file offsets of the two copies of the dictionary table.
    pub(in crate::runs) fn tables_at(&self) -> [u64; 2] {
        let pages = |bytes: usize| bytes.next_multiple_of(PAGE_BYTES) as u64;
        let first = self.directory_at + 2 * pages(self.directory_bytes());
        [first, first + pages(self.table_bytes as usize)]
    }
}

/// Locates one *stretch*, a block of consecutive keys in a run. It is stored as one row of the run's block directory.
/// Keys with the same token are never split across blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stretch {
    pub(crate) token: Token,
    /// The size in bytes of the key index entries for this block of keys. `summary_crc` is their checksum.
    pub(in crate::runs) summary_bytes: u32,
    pub(in crate::runs) summary_crc: u32,
    /// The file offset of the first record in this block of keys. `summary_at` is the offset of the block's key index
    /// entries.
    pub(in crate::runs) records_at: u64,
    pub(in crate::runs) summary_at: u64,
}

impl Stretch {
    fn encode(&self) -> [u8; STRETCH_BYTES] {
        let mut bytes = [0; STRETCH_BYTES];
        bytes[0..16].copy_from_slice(&self.token.0.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.summary_bytes.to_le_bytes());
        bytes[20..24].copy_from_slice(&self.summary_crc.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.records_at.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.summary_at.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Stretch {
        Stretch {
            token: Token(u128_at(bytes, 0)),
            summary_bytes: u32_at(bytes, 16),
            summary_crc: u32_at(bytes, 20),
            records_at: u64_at(bytes, 24),
            summary_at: u64_at(bytes, 32),
        }
    }
}

/// Computes a hash that identifies a run. It depends on all keys and objects, so it differs even from that of a later
/// run with the same name.
pub(in crate::runs) fn identity_of(footer: &Footer, directory: &[u8]) -> u64 {
    let mut identity = Xxh3::new();
    identity.update(&footer.encode());
    identity.update(directory);
    identity.digest()
}

pub(in crate::runs) fn encode_directory(stretches: &[Stretch]) -> Vec<u8> {
    stretches.iter().flat_map(Stretch::encode).collect()
}

/// Decodes the block directory of a run. Returns `None` if its length or checksum does not match `footer`.
pub(in crate::runs) fn decode_directory(footer: &Footer, bytes: &[u8]) -> Option<Vec<Stretch>> {
    let is_it = bytes.len() == footer.directory_bytes() && rondo_checksum::crc32c(bytes) == footer.directory_crc;
    is_it.then(|| bytes.chunks(STRETCH_BYTES).map(Stretch::decode).collect())
}

/// Encodes `key` and its index entry, and appends both to `summary`, the key index of a run.
pub(in crate::runs) fn write_entry(summary: &mut Vec<u8>, key: &[u8], entry: &Entry) {
    summary.extend_from_slice(&(key.len() as u16).to_le_bytes());
    summary.extend_from_slice(key);
    entry.append_to(summary);
}

/// Decodes the first entry in `summary`, an encoded key index. Returns the key, the entry and the offset of the next
/// entry. Returns `None` at the end of the index.
pub(in crate::runs) fn read_entry(summary: &[u8]) -> Option<(&[u8], Entry, usize)> {
    let key_end = 2 + usize::from(u16_at(summary.get(..2)?, 0));
    let (entry, bytes) = Entry::decode(summary.get(key_end..)?)?;
    Some((summary.get(2..key_end)?, entry, key_end + bytes))
}

pub(crate) fn entries(summary: &[u8]) -> impl Iterator<Item = (&[u8], Entry)> {
    let mut rest = summary;
    core::iter::from_fn(move || {
        let (key, entry, end) = read_entry(rest)?;
        rest = &rest[end..];
        Some((key, entry))
    })
}
