//! A storage file that is transparently encrypted if its [`Keyring`] has keys.
//!
//! ```text
//! page 0, 1  the head: the file's keys, wrapped, twice
//! page n+2   page n of the content, encrypted
//! ```
//! The length of an encrypted file is a whole number of pages. A file without the encryption header (head) is
//! unencrypted and stays that way: only new files are encrypted.

use super::cipher::{HEAD_BYTES, Head, PageCipher};
use super::raw_file::RawFile;
use crate::cluster_keys::{ClusterKey, ClusterKeys, Keyring};
use crate::error::is_unreadable;
use crate::limits::PAGE_BYTES;
use std::fs::File;
use std::io;
use std::path::Path;

const PAGE: u64 = PAGE_BYTES as u64;

/// The error for an encrypted file that none of the cluster keys can decrypt.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MissingKey {
    #[error("the file is encrypted, and no cluster key was given")]
    NoKeys,
    #[error("the file is encrypted with a key that is not in {0}")]
    OtherKey(String),
}

impl MissingKey {
    pub(crate) fn of(keyring: &Keyring) -> MissingKey {
        let other = |keys: &ClusterKeys| MissingKey::OtherKey(keys.path().display().to_string());
        keyring.keys().map_or(MissingKey::NoKeys, other)
    }

    /// Returns the `MissingKey` inside `error`, if a missing cluster key is what caused the error.
    pub(crate) fn cause_of(error: &io::Error) -> Option<&MissingKey> {
        error.get_ref()?.downcast_ref()
    }
}

/// An open file that is transparently encrypted, or plain. Offsets and lengths exclude the encryption header.
#[derive(Debug)]
pub struct DataFile<F = File> {
    file: F,
    cipher: Option<Box<PageCipher>>,
    awaits_encryption: bool,
}

/// A buffer for the encryption header, aligned for direct I/O.
#[repr(align(4096))]
struct AlignedHead([u8; HEAD_BYTES]);

impl AlignedHead {
    fn zeros() -> Box<AlignedHead> {
        Box::new(AlignedHead([0; HEAD_BYTES]))
    }
}

impl<F: RawFile> DataFile<F> {
    /// Wraps a newly created file, and encrypts it if `keyring` has keys.
    pub fn begin(file: F, keyring: &Keyring) -> io::Result<DataFile<F>> {
        let Some(key) = keyring.first() else { return Ok(DataFile::plain(file)) };
        let (cipher, mut head) = (Box::new(PageCipher::random()?), AlignedHead::zeros());
        let wrapped = cipher.head(key);
        PageCipher::copies().into_iter().for_each(|copy| head.0[copy].copy_from_slice(&wrapped));
        file.write_all_at(&head.0, 0)?;
        Ok(DataFile::encrypted(file, cipher))
    }

    /// Wraps an existing file, which can be encrypted or not.
    ///
    /// # Errors
    /// `PermissionDenied`, containing [`MissingKey`], if the file is encrypted under a key that `keyring` lacks.
    /// `Unsupported` if it was encrypted in another format version.
    pub fn resume(file: F, keyring: &Keyring) -> io::Result<DataFile<F>> {
        match read_head(&file, keyring.all())? {
            Head::Plain => Ok(DataFile { awaits_encryption: keyring.encrypts(), ..DataFile::plain(file) }),
            Head::Foreign => Err(io::Error::new(io::ErrorKind::PermissionDenied, MissingKey::of(keyring))),
            Head::Encrypted { cipher, .. } => Ok(DataFile::encrypted(file, cipher)),
        }
    }

    /// Wraps a file as unencrypted, regardless of any keys.
    pub(super) fn plain(file: F) -> DataFile<F> {
        DataFile { file, cipher: None, awaits_encryption: false }
    }

    fn encrypted(file: F, cipher: Box<PageCipher>) -> DataFile<F> {
        DataFile { file, cipher: Some(cipher), awaits_encryption: false }
    }

    /// The underlying file, for locks, syncs and metadata.
    pub fn file(&self) -> &F {
        &self.file
    }

    pub(crate) fn into_file(self) -> F {
        self.file
    }

    pub fn is_encrypted(&self) -> bool {
        self.cipher.is_some()
    }

    /// True if the file is unencrypted although its keyring encrypts new files.
    pub fn awaits_encryption(&self) -> bool {
        self.awaits_encryption
    }

    /// Length of the content in bytes.
    pub fn content_bytes(&self) -> io::Result<u64> {
        Ok(self.file.length()?.saturating_sub(self.head_bytes()))
    }

    /// The size of the encryption header before the content; 0 for a plain file.
    pub fn head_bytes(&self) -> u64 {
        if self.is_encrypted() { HEAD_BYTES as u64 } else { 0 }
    }

    /// Writes all of `bytes` at `offset`. Whole pages are encrypted in place, so `bytes` is undefined afterwards.
    pub fn write(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let Some(cipher) = &self.cipher else { return self.file.write_all_at(bytes, offset) };
        if offset.is_multiple_of(PAGE) && bytes.len().is_multiple_of(PAGE_BYTES) {
            cipher.encrypt(offset / PAGE, bytes);
            return self.file.write_all_at(bytes, HEAD_BYTES as u64 + offset);
        }
        // Unaligned write: read, modify and write the surrounding pages.
        let from = offset - offset % PAGE;
        let skipped = (offset - from) as usize;
        let mut pages = vec![0; (skipped + bytes.len()).next_multiple_of(PAGE_BYTES)];
        self.read_pages(&mut pages, from, skipped + bytes.len())?;
        pages[skipped..skipped + bytes.len()].copy_from_slice(bytes);
        self.write(&mut pages, from)
    }

    /// Reads from `offset` until `buffer` holds at least `needed` bytes or the file ends, and returns the number of
    /// bytes read. For an encrypted file, the offset and the buffer must be page-aligned.
    ///
    /// It does not insist on filling the buffer, because that could take another read at the end of the file, which
    /// direct I/O can refuse. No such read happens as long as the file has `needed` bytes.
    pub fn read_pages(&self, buffer: &mut [u8], offset: u64, needed: usize) -> io::Result<usize> {
        let mut read = 0;
        while read < needed {
            match self.file.read_at(&mut buffer[read..], self.head_bytes() + offset + read as u64) {
                Ok(0) => break,
                Ok(more) => read += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if let Some(cipher) = &self.cipher {
            assert!(offset.is_multiple_of(PAGE), "an encrypted file is read page by page");
            cipher.decrypt(offset / PAGE, &mut buffer[..read]);
        }
        Ok(read)
    }

    /// Decrypts whole pages in place. `offset` is their offset in the content.
    pub fn decrypt(&self, offset: u64, pages: &mut [u8]) {
        self.cipher.iter().for_each(|cipher| cipher.decrypt(offset / PAGE, pages));
    }

    /// Reads up to `bytes` bytes from any offset; fewer only at the end of the file.
    pub fn read(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let skipped = if self.is_encrypted() { (offset % PAGE) as usize } else { 0 };
        let length = if self.is_encrypted() { (skipped + bytes).next_multiple_of(PAGE_BYTES) } else { bytes };
        let mut buffer = vec![0; length];
        let read = self.read_pages(&mut buffer, offset - skipped as u64, skipped + bytes)?;
        buffer.truncate(read.min(skipped + bytes));
        buffer.drain(..skipped.min(buffer.len()));
        Ok(buffer)
    }

    /// Preallocates space so that the content is at least `bytes` long. Unwritten parts read as zeros.
    pub fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.file.preallocate(self.head_bytes() + bytes)
    }

    /// Punches a hole of whole pages, which then read as zeros.
    pub fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.file.punch(self.head_bytes() + offset, bytes)
    }

    /// Re-encrypts the file's own keys under another cluster key. The first copy of the encryption header is synced
    /// before the second is changed, so a power cut always leaves an intact copy.
    pub fn wrap_again(&self, key: &ClusterKey) -> io::Result<()> {
        let Some(cipher) = &self.cipher else { return Ok(()) };
        let head = cipher.head(key);
        for copy in PageCipher::copies() {
            self.file.write_all_at(&head, copy.start as u64)?;
            self.file.sync_data()?;
        }
        Ok(())
    }
}

/// Reads a whole file, or its first `bytes_max` bytes.
pub(crate) fn read_file(path: &Path, keyring: &Keyring, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = DataFile::resume(File::open(path)?, keyring)?;
    let bytes = file.content_bytes()?.min(bytes_max);
    file.read(0, usize::try_from(bytes).map_err(io::Error::other)?)
}

/// Reads and parses the encryption header of a file. A page that is unreadable twice counts as damaged.
fn read_head(file: &impl RawFile, keys: &[ClusterKey]) -> io::Result<Head> {
    let mut head = AlignedHead::zeros();
    for (page, offset) in head.0.chunks_exact_mut(PAGE_BYTES).zip((0..).step_by(PAGE_BYTES)) {
        let mut has_failed = false;
        // A short read needs no retry, because on a regular file it means the end of the file.
        loop {
            match file.read_at(page, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if !is_unreadable(&error) => return Err(error),
                Err(_) if !has_failed => has_failed = true,
                Ok(_) | Err(_) => break,
            }
        }
    }
    Head::read(&head.0, keys)
}

/// Whether a file is encrypted, and under which cluster key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wrapped {
    Plain,
    /// The file is encrypted under the first (current) cluster key.
    Current,
    /// The file is encrypted under an older cluster key, or one copy of its header is damaged.
    Outdated,
    /// The file is encrypted under a key that the keyring does not have.
    Foreign,
}

/// Reports whether the file at `path` is encrypted, and under which cluster key.
pub(crate) fn wrapped(path: &Path, keyring: &Keyring) -> io::Result<Wrapped> {
    wrapped_file(&File::open(path)?, keyring)
}

/// Reports which cluster key an open file is encrypted under.
pub(crate) fn wrapped_file(file: &impl RawFile, keyring: &Keyring) -> io::Result<Wrapped> {
    Ok(match read_head(file, keyring.all())? {
        Head::Plain => Wrapped::Plain,
        Head::Foreign => Wrapped::Foreign,
        Head::Encrypted { is_outdated: false, .. } => Wrapped::Current,
        Head::Encrypted { is_outdated: true, .. } => Wrapped::Outdated,
    })
}

/// Re-encrypts the keys of the file at `path` under another cluster key, without rewriting its content.
pub(crate) fn wrap_again(path: &Path, keyring: &Keyring, key: &ClusterKey) -> io::Result<()> {
    DataFile::resume(File::options().read(true).write(true).open(path)?, keyring)?.wrap_again(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_in(dir: &tempfile::TempDir) -> File {
        File::options().read(true).write(true).create(true).truncate(false).open(dir.path().join("file")).expect("open")
    }

    fn keyring_of(key: u8) -> Keyring {
        Keyring::of_test_keys(&[key])
    }

    struct Dice(u64);

    impl Dice {
        fn roll(&mut self, sides: usize) -> usize {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) as usize % sides
        }

        /// A random offset, often at or next to a page boundary.
        fn place(&mut self, pages: usize) -> usize {
            let page = self.roll(pages) * PAGE_BYTES;
            match self.roll(3) {
                0 => page,
                1 => (page + self.roll(40)).saturating_sub(20),
                _ => page + self.roll(PAGE_BYTES),
            }
        }
    }

    /// Applies the same operations to an encrypted file and to an in-memory model. The file may differ only by zero
    /// padding up to the end of a page.
    #[test]
    fn an_encrypted_file_reads_like_a_plain_one() {
        const PAGES: usize = 12;
        let key = keyring_of(1);
        for seed in 0..40 {
            let (dir, mut dice, mut model) = (tempfile::tempdir().expect("a directory"), Dice(seed), Vec::new());
            let mut file = DataFile::begin(file_in(&dir), &key).expect("begun");
            let reach = |model: &mut Vec<u8>, end: usize| {
                let length = model.len().max(end.next_multiple_of(PAGE_BYTES));
                model.resize(length, 0);
            };
            for step in 0..60 {
                let (at, length) = (dice.place(PAGES), dice.place(3));
                match dice.roll(8) {
                    0..=2 if 0 < length => {
                        let bytes: Vec<u8> = (0..length).map(|byte| (byte + step) as u8).collect();
                        reach(&mut model, at + length);
                        model[at..at + length].copy_from_slice(&bytes);
                        file.write(&mut bytes.clone(), at as u64).expect("written");
                    }
                    3 => {
                        reach(&mut model, at);
                        file.preallocate(at.next_multiple_of(PAGE_BYTES).max(PAGE_BYTES) as u64).expect("room");
                        reach(&mut model, 1);
                    }
                    4 => {
                        let pages = at / PAGE_BYTES * PAGE_BYTES..(at / PAGE_BYTES + 2) * PAGE_BYTES;
                        if file.punch(pages.start as u64, pages.len() as u64).is_ok() {
                            let end = pages.end.min(model.len());
                            model[pages.start.min(end)..end].fill(0);
                        }
                    }
                    5 => {
                        let pages = dice.roll(PAGES) * PAGE_BYTES;
                        if pages < model.len() {
                            model.truncate(pages);
                            file.file().set_len((HEAD_BYTES + pages) as u64).expect("cut");
                        }
                    }
                    6 => file = DataFile::resume(file_in(&dir), &key).expect("opened again"),
                    _ => {}
                }
                let expected = &model[at.min(model.len())..(at + length).min(model.len())];
                assert_eq!(file.read(at as u64, length).expect("read"), expected, "seed {seed}, step {step}");
                assert_eq!(file.content_bytes().expect("measured"), model.len() as u64, "seed {seed}, step {step}");
            }
        }
    }

    #[test]
    fn the_disk_has_no_byte_of_the_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = DataFile::begin(file_in(&dir), &keyring_of(1)).expect("begun");
        file.write(&mut b"a marker, long enough not to be there by chance".repeat(200), 5).expect("written");
        let bytes = std::fs::read(dir.path().join("file")).expect("read");
        assert!(!bytes.windows(8).any(|window| window == b"a marker"));
        assert!(bytes.starts_with(b"RONDOENC"));
    }

    #[test]
    fn a_file_opens_with_its_key_alone_and_a_plain_one_with_any() {
        let dir = tempfile::tempdir().expect("a directory");
        let (key, other) = (keyring_of(1), keyring_of(2));
        drop(DataFile::begin(file_in(&dir), &key).expect("begun"));
        assert!(DataFile::resume(file_in(&dir), &key).expect("opened").is_encrypted());
        for keys in [&other, &Keyring::PLAIN] {
            let refused = DataFile::resume(file_in(&dir), keys).expect_err("another key");
            assert!(MissingKey::cause_of(&refused).is_some() && !crate::may_pass(&refused), "{refused}");
        }
        // Values of a plain run may hold anything, and some begin where an encrypted file has its second head.
        let mut run = b"RONDORUN".to_vec();
        run.resize(PageCipher::copies()[1].start, 7);
        run.extend_from_slice(&PageCipher::random().expect("random").head(&other.all()[0]));
        std::fs::write(dir.path().join("file"), run).expect("written");
        assert!(!DataFile::resume(file_in(&dir), &key).expect("opened").is_encrypted());
        std::fs::write(dir.path().join("file"), "plain").expect("written");
        let plain = DataFile::resume(file_in(&dir), &key).expect("opened");
        assert_eq!(plain.read(1, 100).expect("read"), b"lain");
        assert!(!plain.is_encrypted() && plain.awaits_encryption());
    }
}
