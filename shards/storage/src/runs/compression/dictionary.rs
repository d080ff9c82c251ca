//! A zstd dictionary: its training, and the decompression of objects.

use crate::limits::{COMPRESSION_LEVEL, OBJECT_BYTES_MAX};
use crate::panics::lock;
use crate::runs::file::record::damaged;
use core::cell::RefCell;
use core::fmt;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};
use zstd_safe::{CDict, DCtx, DDict};

/// The dictionaries in memory, by the hash of their bytes. Hundreds of runs have the same one, and share it.
static LOADED: Mutex<BTreeMap<u128, Weak<Dictionary>>> = Mutex::new(BTreeMap::new());
/// Held during a training, which takes about 10 MB.
static TRAINING: Mutex<()> = Mutex::new(());

std::thread_local!(static CONTEXT: RefCell<DCtx<'static>> = RefCell::default());

pub(super) struct Dictionary {
    bytes: Box<[u8]>,
    decoder: DDict<'static>,
}

impl Dictionary {
    /// Returns the dictionary with these bytes, or `None` if zstd refuses them.
    pub(super) fn load(bytes: &[u8]) -> Option<Arc<Dictionary>> {
        let (hash, mut loaded) = (xxhash_rust::xxh3::xxh3_128(bytes), lock(&LOADED));
        if let Some(known) = loaded.get(&hash).and_then(Weak::upgrade).filter(|known| *known.bytes == *bytes) {
            return Some(known);
        }
        let dictionary = Arc::new(Dictionary { bytes: bytes.into(), decoder: DDict::try_create(bytes)? });
        loaded.retain(|_, known| 0 < known.strong_count());
        loaded.insert(hash, Arc::downgrade(&dictionary));
        Some(dictionary)
    }

    /// Trains a dictionary of at most `bytes_max` bytes on the concatenated `samples`, which have these `lengths`.
    /// If zstd needs more samples or a larger dictionary, the first samples themselves become the dictionary.
    pub(super) fn train(samples: &[u8], lengths: &[usize], bytes_max: usize) -> Option<Arc<Dictionary>> {
        let (_alone, mut trained) = (lock(&TRAINING), vec![0; bytes_max]);
        match zstd_safe::train_from_buffer(&mut trained[..], samples, lengths) {
            Ok(length) => Dictionary::load(&trained[..length]),
            Err(_) => Dictionary::load(&samples[..samples.len().min(bytes_max)]),
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len() + self.decoder.sizeof()
    }

    /// Builds the tables for compression, which take about 200 KB.
    pub(super) fn encoder(&self) -> Option<CDict<'static>> {
        CDict::try_create(&self.bytes, COMPRESSION_LEVEL)
    }
}

impl fmt::Debug for Dictionary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The bytes are users' data.
        write!(f, "Dictionary({} bytes)", self.bytes.len())
    }
}

/// The length of the object in `frame`, according to the frame's header.
pub(super) fn plain_length(frame: &[u8]) -> io::Result<usize> {
    let length = zstd_safe::get_frame_content_size(frame).ok().flatten();
    let length = length.and_then(|length| usize::try_from(length).ok()).filter(|length| *length <= OBJECT_BYTES_MAX);
    length.ok_or_else(|| damaged("a compressed object has no valid length".to_owned()))
}

/// Decompresses one object.
///
/// # Errors
/// `InvalidData` if `frame` is not a zstd frame that was made with `dictionary`.
pub(super) fn decompress(frame: &[u8], dictionary: Option<&Dictionary>) -> io::Result<Vec<u8>> {
    let length = plain_length(frame)?;
    let mut object = Vec::with_capacity(length);
    let written = CONTEXT.with_borrow_mut(|context| match dictionary {
        Some(dictionary) => context.decompress_using_ddict(&mut object, frame, &dictionary.decoder),
        None => context.decompress(&mut object, frame),
    });
    match written {
        Ok(written) if written == length => Ok(object),
        Ok(written) => Err(damaged(format!("a compressed object has {written} bytes, expected {length}"))),
        Err(code) => Err(damaged(format!("cannot decompress an object: {}", zstd_safe::get_error_name(code)))),
    }
}
