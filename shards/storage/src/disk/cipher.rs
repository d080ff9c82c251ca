//! AES-256-XTS encryption of file pages, and the file header (*head*) that stores the file's keys.
//!
//! ```text
//! 0     "RONDOENC" | u16 version 1 | [2] zero | u32 CRC of the 72 bytes behind it | 72 bytes: the two AES keys, wrapped (RFC 3394)
//! 4096  the same again, so that the loss of one page loses no file
//! ```
//! Each file has its own random keys. They are wrapped under a key derived from the cluster key, so rotating the
//! cluster key rewrites only the head.

use crate::bytes_at::{u16_at, u32_at};
use crate::cluster_keys::ClusterKey;
use crate::limits::PAGE_BYTES;
use aes::cipher::{Array, BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aes::{Aes256, Block};
use aes_kw::KwAes256;
use core::fmt;
use core::ops::Range;
use std::io;

const MAGIC: [u8; 8] = *b"RONDOENC";
const VERSION: u16 = 1;
const PURPOSE: &str = "rondo disk";
const BLOCK_BYTES: usize = 16;
const BLOCKS_A_PAGE: usize = PAGE_BYTES / BLOCK_BYTES;
/// The combined size of a file's two AES-XTS keys, in bytes: the data key and the tweak key.
const FILE_KEY_BYTES: usize = 64;
const WRAPPED_AT: usize = 16;
/// The size of one copy of the encryption header (head), in bytes.
const COPY_BYTES: usize = WRAPPED_AT + FILE_KEY_BYTES + aes_kw::IV_LEN;
/// The size of the encryption header (head): two copies, one page each.
pub(super) const HEAD_BYTES: usize = 2 * PAGE_BYTES;
/// The magic numbers with which unencrypted files begin. A file that begins with one of them is always treated as
/// unencrypted, even if a client's value stored in it looks like an encryption header.
const PLAIN: [&[u8]; 2] = [b"RONDO ", b"RONDORUN"];

/// The result of parsing the encryption header of a file.
pub(super) enum Head {
    /// The file is not encrypted.
    Plain,
    /// The file is encrypted, but under none of the known cluster keys.
    Foreign,
    Encrypted {
        cipher: Box<PageCipher>,
        /// True if the encryption header should be rewritten. Either one of its two copies is damaged, or the file's
        /// keys are wrapped under a cluster key other than the current (first) one.
        is_outdated: bool,
    },
}

/// Encrypts and decrypts the pages of one file.
pub(crate) struct PageCipher {
    /// The file's raw AES keys, kept so that they can be rewrapped under another cluster key.
    keys: [u8; FILE_KEY_BYTES],
    data: Aes256,
    tweak: Aes256,
}

impl fmt::Debug for PageCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PageCipher(…)")
    }
}

impl PageCipher {
    /// A cipher with new random keys.
    pub(super) fn random() -> io::Result<PageCipher> {
        let mut keys = [0; FILE_KEY_BYTES];
        getrandom::fill(&mut keys)?;
        Ok(PageCipher::new(keys))
    }

    pub(crate) fn new(keys: [u8; FILE_KEY_BYTES]) -> PageCipher {
        let (data, tweak) = keys.split_at(FILE_KEY_BYTES / 2);
        let cipher = |key| Aes256::new_from_slice(key).expect("half of the keys are 32 bytes");
        PageCipher { keys, data: cipher(data), tweak: cipher(tweak) }
    }

    /// Encrypts `bytes` in place. They must be a whole number of AES blocks, and start at the beginning of the file's
    /// page number `page`.
    pub(crate) fn encrypt(&self, page: u64, bytes: &mut [u8]) {
        for (page, bytes) in (page..).zip(bytes.chunks_mut(PAGE_BYTES)) {
            let tweaks = self.tweaks(page);
            let (blocks, _) = Array::slice_as_chunks_mut(bytes);
            xor(blocks, &tweaks);
            self.data.encrypt_blocks(blocks);
            xor(blocks, &tweaks);
        }
    }

    /// The inverse of [`PageCipher::encrypt`]. All-zero blocks stay zero, because they were never written.
    pub(crate) fn decrypt(&self, page: u64, bytes: &mut [u8]) {
        for (page, bytes) in (page..).zip(bytes.chunks_mut(PAGE_BYTES)) {
            let (blocks, _) = Array::slice_as_chunks_mut(bytes);
            let mut is_unwritten = [false; BLOCKS_A_PAGE];
            let mut unwritten = 0;
            for (block, is_unwritten) in blocks.iter().zip(&mut is_unwritten) {
                *is_unwritten = number(block) == 0;
                unwritten += usize::from(*is_unwritten);
            }
            if unwritten == blocks.len() {
                continue;
            }
            let tweaks = self.tweaks(page);
            xor(blocks, &tweaks);
            self.data.decrypt_blocks(blocks);
            xor(blocks, &tweaks);
            if 0 < unwritten {
                let unwritten = blocks.iter_mut().zip(is_unwritten).filter(|(_, is_unwritten)| *is_unwritten);
                unwritten.for_each(|(block, _)| block.fill(0));
            }
        }
    }

    /// Computes the XTS tweak for each block of a page. Each tweak is the previous one multiplied by x in GF(2^128).
    fn tweaks(&self, page: u64) -> [u128; BLOCKS_A_PAGE] {
        let mut first = Block::from(u128::from(page).to_le_bytes());
        self.tweak.encrypt_block(&mut first);
        let mut next = number(&first);
        core::array::from_fn(|_| {
            let tweak = next;
            next = tweak << 1 ^ if tweak >> 127 == 1 { 0x87 } else { 0 };
            tweak
        })
    }

    /// Encodes one copy of the file's encryption header, which holds the file's own AES keys, encrypted with the
    /// cluster key `key`.
    pub(super) fn head(&self, key: &ClusterKey) -> [u8; COPY_BYTES] {
        let mut head = [0; COPY_BYTES];
        let wrapped = wrapper(key).wrap_key(&self.keys, &mut head[WRAPPED_AT..]);
        wrapped.expect("the head has room for them");
        head[..8].copy_from_slice(&MAGIC);
        head[8..10].copy_from_slice(&VERSION.to_le_bytes());
        let crc = rondo_checksum::crc32c(&head[WRAPPED_AT..]);
        head[12..WRAPPED_AT].copy_from_slice(&crc.to_le_bytes());
        head
    }

    /// The byte ranges of the two copies of the encryption header in a file.
    pub(super) const fn copies() -> [Range<usize>; 2] {
        [0..COPY_BYTES, PAGE_BYTES..PAGE_BYTES + COPY_BYTES]
    }
}

impl Head {
    /// Parses the encryption header from the first [`HEAD_BYTES`] of a file. One intact copy is enough. If both copies
    /// are damaged, the file is treated as unencrypted, so its content fails all checks like that of any damaged file.
    ///
    /// # Errors
    /// `Unsupported` if the file was written in another format version.
    pub(super) fn read(head: &[u8], keys: &[ClusterKey]) -> io::Result<Head> {
        if PLAIN.iter().any(|start| head.starts_with(start)) {
            return Ok(Head::Plain);
        }
        let (mut found, mut is_foreign, mut is_outdated, mut version) = (None, false, false, VERSION);
        for copy in PageCipher::copies() {
            let Some(copy) = head.get(copy).filter(|copy| is_intact(copy)) else {
                is_outdated = true;
                continue;
            };
            if u16_at(copy, 8) != VERSION {
                version = u16_at(copy, 8);
                continue;
            }
            let mut unwrapped = [0; FILE_KEY_BYTES];
            let opens = |key| wrapper(key).unwrap_key(&copy[WRAPPED_AT..], &mut unwrapped).is_ok();
            match keys.iter().position(opens) {
                Some(place) => {
                    is_outdated |= place != 0;
                    found.get_or_insert(unwrapped);
                }
                None => is_foreign = true,
            }
        }
        if found.is_none() && version != VERSION {
            let what = format!("it is encrypted in format version {version}, this program supports {VERSION}");
            return Err(io::Error::new(io::ErrorKind::Unsupported, what));
        }
        Ok(match found {
            Some(keys) => {
                Head::Encrypted { cipher: Box::new(PageCipher::new(keys)), is_outdated: is_outdated || is_foreign }
            }
            None if is_foreign => Head::Foreign,
            None => Head::Plain,
        })
    }
}

/// True if a copy of the encryption header has the right magic number and checksum.
fn is_intact(copy: &[u8]) -> bool {
    copy[..8] == MAGIC && u32_at(copy, 12) == rondo_checksum::crc32c(&copy[WRAPPED_AT..])
}

fn wrapper(key: &ClusterKey) -> KwAes256 {
    KwAes256::new(&key.derive(PURPOSE).into())
}

fn number(block: &Block) -> u128 {
    u128::from_le_bytes(block.0)
}

fn xor(blocks: &mut [Block], tweaks: &[u128; BLOCKS_A_PAGE]) {
    for (block, tweak) in blocks.iter_mut().zip(tweaks) {
        block.0 = (number(block) ^ tweak).to_le_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::slice;

    fn bytes_of(digits: &str) -> Vec<u8> {
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal digits");
        (0..digits.len()).step_by(2).map(byte).collect()
    }

    fn counted<const N: usize>() -> [u8; N] {
        core::array::from_fn(|at| at as u8)
    }

    fn keys(from: u8) -> [ClusterKey; 2] {
        [from, from + 1].map(ClusterKey::of_test)
    }

    /// Vector 10 of IEEE 1619-2007, annex B.
    #[test]
    fn pages_are_encrypted_as_ieee_1619_says() {
        let keys = "27182818284590452353602874713526624977572470936999595749669676273141592653589793238462643383279502884197169399375105820974944592";
        let expected = "1c3b3a102f770386e4836c99e370cf9bea00803f5e482357a4ae12d414a3e63b5d31e276f8fe4a8d66b317f9ac683f44680a86ac35adfc3345befecb4bb188fd5776926c49a3095eb108fd1098baec70aaa66999a72a82f27d848b21d4a741b0c5cd4d5fff9dac89aeba122961d03a757123e9870f8acf1000020887891429ca2a3e7a7d7df7b10355165c8b9a6d0a7de8b062c4500dc4cd120c0f7418dae3d0b5781c34803fa75421c790dfe1de1834f280d7667b327f6c8cd7557e12ac3a0f93ec05c52e0493ef31a12d3d9260f79a289d6a379bc70c50841473d1a8cc81ec583e9645e07b8d9670655ba5bbcfecc6dc3966380ad8fecb17b6ba02469a020a84e18e8f84252070c13e9f1f289be54fbc481457778f616015e1327a02b140f1505eb309326d68378f8374595c849d84f4c333ec4423885143cb47bd71c5edae9be69a2ffeceb1bec9de244fbe15992b11b77c040f12bd8f6a975a44a0f90c29a9abc3d4d893927284c58754cce294529f8614dcd2aba991925fedc4ae74ffac6e333b93eb4aff0479da9a410e4450e0dd7ae4c6e2910900575da401fc07059f645e8b7e9bfdef33943054ff84011493c27b3429eaedb4ed5376441a77ed43851ad77f16f541dfd269d50d6a5f14fb0aab1cbb4c1550be97f7ab4066193c4caa773dad38014bd2092fa755c824bb5e54c4f36ffda9fcea70b9c6e693e148c151";
        let cipher = PageCipher::new(bytes_of(keys).try_into().expect("64 bytes"));
        let mut bytes = counted::<512>();
        cipher.encrypt(0xFF, &mut bytes);
        assert_eq!(bytes[..], bytes_of(expected));
        cipher.decrypt(0xFF, &mut bytes);
        assert_eq!(bytes, counted::<512>());
    }

    /// Computed with OpenSSL.
    #[test]
    fn the_last_block_of_the_second_page_is_right_too() {
        let (cipher, mut pages) = (PageCipher::new(counted()), vec![0; 2 * PAGE_BYTES]);
        pages[PAGE_BYTES..PAGE_BYTES + 5].copy_from_slice(b"rondo");
        cipher.encrypt(0, &mut pages);
        assert_eq!(pages[2 * PAGE_BYTES - BLOCK_BYTES..], bytes_of("b4bae9dfbd722685aeffb5aa54767040"));
    }

    #[test]
    fn blocks_that_were_never_written_read_as_zeros() {
        let (cipher, mut page) = (PageCipher::new(counted()), vec![7; PAGE_BYTES]);
        cipher.encrypt(3, &mut page);
        page[BLOCK_BYTES..2 * BLOCK_BYTES].fill(0);
        cipher.decrypt(3, &mut page);
        let zeros = page.iter().enumerate().filter(|(_, byte)| **byte == 0).map(|(at, _)| at);
        assert!(zeros.eq(BLOCK_BYTES..2 * BLOCK_BYTES), "{page:?}");
        let mut hole = vec![0; 3 * PAGE_BYTES];
        cipher.decrypt(0, &mut hole);
        assert!(hole.iter().all(|byte| *byte == 0));
    }

    /// The wrapped keys were computed with Python's `cryptography`.
    #[test]
    fn a_head_has_the_documented_format() {
        let head = PageCipher::new(counted()).head(&ClusterKey::of_test(0));
        assert_eq!(head[..12], *b"RONDOENC\x01\0\0\0");
        assert_eq!(head[12..16], rondo_checksum::crc32c(&head[16..]).to_le_bytes());
        assert_eq!(
            head[16..],
            bytes_of(
                "a834965ba4495abb841a68b222b079d59653729da62df737bae5f3be6d6422d4c8f3630625d0f5c6e2ca6a69a112da3ae64f91c4f455cf51c15500f599dda265d460e713551c5151"
            )
        );
    }

    #[test]
    fn a_head_opens_with_any_key_of_the_file_and_says_when_to_wrap_it_again() {
        let ([one, other], cipher) = (keys(0), PageCipher::new(counted()));
        let head_of = |keys: [&ClusterKey; 2]| {
            let mut head = vec![0; HEAD_BYTES];
            let copies = PageCipher::copies().into_iter().zip(keys);
            copies.for_each(|(place, key)| head[place].copy_from_slice(&cipher.head(key)));
            head
        };
        let read = |head: &[u8], keys: &[ClusterKey]| match Head::read(head, keys).expect("a known version") {
            Head::Plain => "plain",
            Head::Foreign => "foreign",
            Head::Encrypted { cipher: found, is_outdated } => {
                assert_eq!(found.keys, cipher.keys);
                if is_outdated { "outdated" } else { "good" }
            }
        };
        let head = head_of([&one, &one]);
        assert_eq!(read(&head, slice::from_ref(&one)), "good");
        assert_eq!(read(&head, &[other.clone(), one.clone()]), "outdated");
        assert_eq!(read(&head, slice::from_ref(&other)), "foreign");
        assert_eq!(read(&head, &[]), "foreign");
        // A power cut between the writes of the two copies.
        assert_eq!(read(&head_of([&other, &one]), &[other.clone(), one.clone()]), "outdated");
        assert_eq!(read(&head_of([&other, &one]), slice::from_ref(&one)), "outdated");
        let mut torn = head.clone();
        torn[..512].fill(0xAA);
        assert_eq!(read(&torn, slice::from_ref(&one)), "outdated");
        torn[PAGE_BYTES + 20] ^= 1;
        assert_eq!(read(&torn, slice::from_ref(&one)), "plain");
        assert_eq!(read(&[], slice::from_ref(&one)), "plain");
        let mut later = head;
        PageCipher::copies().into_iter().for_each(|copy| later[copy.start + 8] = 2);
        let refused = Head::read(&later, &[one]).err().expect("it is of another version");
        assert!(refused.to_string().contains("version 2, this program supports 1"), "{refused}");
    }
}
