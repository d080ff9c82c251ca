//! Protects the entries of the catalogue with a checksum, or with authenticated encryption if there is a cluster key.
//!
//! The embedded databases that hold the catalogue do not encrypt their files. The database keys therefore contain
//! hashes of the names instead of the names. If there is a cluster key, the hash function is keyed, so an attacker
//! without the cluster key cannot confirm a guessed name.

use super::engine::damaged;
use crate::cluster_keys::ClusterKey;
use aes_kw::{IV_LEN, KeyInit, KwpAes256};
use rondo_checksum::crc32c;
use siphasher::sip128::SipHasher24;
use std::io;
use std::sync::Arc;

const CRC_BYTES: usize = 4;

#[derive(Clone)]
pub(super) struct Codec {
    hasher: SipHasher24,
    cipher: Option<Arc<KwpAes256>>,
}

impl Codec {
    pub(super) fn new(key: Option<&ClusterKey>) -> Codec {
        let secret = key.map(|key| key.derive("rondo catalogue hashes")).unwrap_or_default();
        let hasher = SipHasher24::new_with_key(secret.first_chunk().expect("a key has 32 bytes"));
        Codec { hasher, cipher: key.map(|key| Arc::new(KwpAes256::new(&key.derive("rondo catalogue").into()))) }
    }

    pub(super) fn hash(&self, name: &[u8]) -> [u8; 16] {
        self.hasher.hash(name).as_bytes()
    }

    /// Returns `plain` with a checksum appended, or encrypted if there is a cluster key. With a cluster key, `plain`
    /// must not be empty.
    pub(super) fn protect(&self, plain: &[u8]) -> Vec<u8> {
        let Some(cipher) = &self.cipher else { return [plain, &crc32c(plain).to_le_bytes()].concat() };
        let mut stored = vec![0; plain.len().next_multiple_of(IV_LEN) + IV_LEN];
        cipher.wrap_key(plain, &mut stored).expect("the length is that of the result");
        stored
    }

    /// Checks or decrypts a stored entry and returns its plain content; the inverse of [`Codec::protect`].
    pub(super) fn verify(&self, stored: &[u8]) -> io::Result<Vec<u8>> {
        let plain = match &self.cipher {
            Some(_) if stored.len() < 2 * IV_LEN => None,
            Some(cipher) => cipher.unwrap_key(stored, &mut vec![0; stored.len()]).ok().map(<[u8]>::to_vec),
            None => stored
                .split_last_chunk::<CRC_BYTES>()
                .filter(|(plain, crc)| crc32c(plain).to_le_bytes() == **crc)
                .map(|(plain, _)| plain.to_vec()),
        };
        plain.ok_or_else(|| {
            damaged("an entry of the key catalogue is damaged, or was written under another cluster key")
        })
    }
}
