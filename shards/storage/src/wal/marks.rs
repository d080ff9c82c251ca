//! Marks: empty files in the shard's directory that name the log segments with acknowledged records.
//!
//! The manifest knows the end of the log only as of the last checkpoint or clean stop. Without marks, a later segment
//! could vanish, or be replaced by a segment of another log, without a trace.
//!
//! A mark is created after the first batch of its segment is durable, so it stays true for ever: the log reaches at
//! least the segment's first record. Its name is all of its content, and it is not synced. It therefore adds no wait
//! for the disk to a write, and a power cut can lose the newest mark.

use super::{SegmentId, WAL_DIR};
use crate::disk::{Disk, DiskFile};
use std::io;

const PREFIX: &str = "has-";

/// The identity of a segment that holds acknowledged records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentMark {
    pub(crate) id: SegmentId,
    /// The salt in the segment's header.
    pub(crate) salt: u64,
}

impl SegmentMark {
    /// Lists the marks in the shard's directory.
    pub(crate) async fn all<D: Disk>(disk: &D) -> io::Result<Vec<SegmentMark>> {
        let mut marks: Vec<_> = disk.list("").await?.iter().filter_map(|name| SegmentMark::parse(name)).collect();
        marks.sort_unstable_by_key(|mark| (mark.id, mark.salt));
        Ok(marks)
    }

    /// Creates the mark, and removes the marks of segments that are not among `segments`. A failure only leaves the
    /// segment unmarked.
    pub(super) async fn set<D: Disk>(self, disk: &D, segments: &[SegmentId]) {
        let set = async {
            let mut obsolete = SegmentMark::all(disk).await?;
            obsolete.retain(|mark| mark.id == self.id || !segments.contains(&mark.id));
            // Prefer a rename, which needs no free inode.
            match obsolete.pop() {
                Some(mark) => disk.rename(&mark.name(), &self.name()).await?,
                None => disk.create(&self.name()).await?.close().await?,
            }
            for mark in obsolete {
                disk.remove(&mark.name()).await?;
            }
            io::Result::Ok(())
        };
        if let Err(error) = set.await {
            tracing::debug!(segment = self.id.path(), %error, "cannot record that a log segment is in use");
        }
    }

    fn name(self) -> String {
        format!("{PREFIX}{:016x}-{}", self.salt, &self.id.path()[WAL_DIR.len() + 1..]).replace(".log", "")
    }

    fn parse(name: &str) -> Option<SegmentMark> {
        let (salt, segment) = name.strip_prefix(PREFIX)?.split_once('-')?;
        let (id, salt) = (SegmentId::parse(&format!("{segment}.log"))?, u64::from_str_radix(salt, 16).ok()?);
        Some(SegmentMark { id, salt }).filter(|mark| mark.name() == name)
    }
}
