//! An in-memory object storage bucket for tests. It uses small upload parts and run files, and can inject write
//! failures.

use crate::backup::{Bucket, ListedFile, MultipartUpload};
use bytes::Bytes;
use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const PART_BYTES: usize = 20_000;

#[derive(Debug, Default)]
pub struct MemoryBucket(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    writes_left: Option<usize>,
    /// True if only the first write after those fails.
    fails_once: bool,
}

struct Upload {
    bucket: Arc<MemoryBucket>,
    name: String,
    parts: BTreeMap<usize, Bytes>,
}

impl MemoryBucket {
    /// Injects write failures: with `Some(n)`, the next `n` writes succeed and all later ones fail. `None` turns this
    /// off.
    pub fn fail_after_writes(&self, writes: Option<usize>) {
        self.state().writes_left = writes;
    }

    /// Lets the next `writes` writes succeed, and makes only the one after them fail.
    pub fn fail_one_write(&self, writes: usize) {
        let mut state = self.state();
        (state.writes_left, state.fails_once) = (Some(writes), true);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn count_write(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state();
        if state.writes_left == Some(0) {
            state.writes_left = (!core::mem::take(&mut state.fails_once)).then_some(0);
            return Err(io::Error::other("the bucket is unreachable"));
        }
        state.writes_left = state.writes_left.map(|left| left - 1);
        Ok(state)
    }
}

impl Bucket for MemoryBucket {
    fn url(&self) -> &str {
        "memory://"
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<ListedFile>> {
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        let entry = |(name, bytes): (&String, &Bytes)| {
            let name = name.strip_prefix(&prefix)?;
            Some(match name.split_once('/') {
                Some((directory, _)) => ListedFile { name: directory.to_owned(), bytes: None },
                None => ListedFile { name: name.to_owned(), bytes: Some(bytes.len() as u64) },
            })
        };
        Ok(self.state().objects.iter().filter_map(entry).collect::<BTreeSet<_>>().into_iter().collect())
    }

    fn read(&self, name: &str, range: Range<u64>) -> io::Result<(Bytes, u64)> {
        let object = self.state().objects.get(name).cloned().ok_or(io::ErrorKind::NotFound)?;
        Ok((object.slice(range.start as usize..object.len().min(range.end as usize)), object.len() as u64))
    }

    fn write(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.count_write()?.objects.insert(name.to_owned(), bytes);
        Ok(())
    }

    fn begin_upload(self: Arc<Self>, name: &str) -> io::Result<Box<dyn MultipartUpload>> {
        Ok(Box::new(Upload { bucket: self, name: name.to_owned(), parts: BTreeMap::new() }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.count_write()?.objects.remove(name);
        Ok(())
    }

    fn part_and_run_bytes(&self) -> (usize, u64) {
        (PART_BYTES, 45_000)
    }
}

impl MultipartUpload for Upload {
    fn write_part(&mut self, index: usize, bytes: Bytes) -> io::Result<()> {
        drop(self.bucket.count_write()?);
        self.parts.insert(index, bytes);
        Ok(())
    }

    fn complete(&mut self) -> io::Result<()> {
        assert!(self.parts.keys().copied().eq(0..self.parts.len()), "a part is missing");
        assert!(self.parts.values().rev().skip(1).all(|part| part.len() == PART_BYTES), "S3 refuses short parts");
        self.bucket.write(&self.name, self.parts.values().flatten().copied().collect())
    }
}
