//! The highest LSN in each stretch of a merged run, and its file format. With it an incremental backup skips the
//! stretches that have only old records.
//!
//! ```text
//! 0  "RONDOLSN" | u16 version | u16 zero | u32 stretches | u64 identity of the run | u64 for each stretch | u32 CRC of all before
//! ```
//! The file is optional and is not rebuilt. Without it, the backup reads the run's whole key index.

use super::index_files::lsns_file;
use crate::bytes_at::{u32_at, u64_at};
use crate::record::Lsn;
use crate::runs::RunDisk;
use crate::runs::file::run::Run;
use crate::runs::side_file::{read_side_file, write_side_file};

const MAGIC: [u8; 8] = *b"RONDOLSN";
const VERSION: u32 = 1;

#[derive(Clone, Debug, Default)]
pub(crate) struct StretchLsns(pub(in crate::runs) Vec<Lsn>);

impl StretchLsns {
    pub(in crate::runs) fn write<D: RunDisk>(&self, disk: &D, run: &Run<D>) {
        let mut bytes = head_of(run);
        bytes.extend(self.0.iter().flat_map(|lsn| lsn.0.to_le_bytes()));
        bytes.extend(rondo_checksum::crc32c(&bytes).to_le_bytes());
        if let Err(error) = write_side_file(disk, &lsns_file(&run.name), &bytes) {
            tracing::debug!(run = %run.name, %error, "cannot write an index file for incremental backups");
        }
    }

    /// Returns `None` if the file is missing or unreadable, or belongs to another run.
    pub(in crate::runs) fn read<D: RunDisk>(disk: &D, run: &Run<D>) -> Option<StretchLsns> {
        let (bytes, head) = (read_side_file(disk, &lsns_file(&run.name)).ok()??, head_of(run));
        let (content, rest) = bytes.split_at_checked(head.len() + run.stretches().len() * size_of::<u64>())?;
        let is_intact = u32_at(rest.get(..4)?, 0) == rondo_checksum::crc32c(content);
        if !is_intact {
            return None;
        }
        let lsns = content.strip_prefix(&head[..])?;
        Some(StretchLsns(lsns.chunks_exact(size_of::<u64>()).map(|lsn| Lsn(u64_at(lsn, 0))).collect()))
    }

    /// The indexes of the stretches with a record above `lsn`.
    pub(in crate::runs) fn after(&self, lsn: Lsn) -> impl Iterator<Item = usize> {
        (0..self.0.len()).filter(move |stretch| lsn < self.0[*stretch])
    }
}

fn head_of<D: RunDisk>(run: &Run<D>) -> Vec<u8> {
    [&MAGIC[..], &VERSION.to_le_bytes(), &run.footer().stretches.to_le_bytes(), &run.identity.to_le_bytes()].concat()
}
