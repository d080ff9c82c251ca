//! Copies one record from the inputs of a merge to its output.

use crate::error::is_unreadable;
use crate::record::Lsn;
use crate::runs::RunDisk;
use crate::runs::file::record::{Codec, Kind, Record};
use crate::runs::file::writer::RunWriter;
use crate::runs::merged::{Merged, Newest};
use crate::sorted_store::is_damage;
use rondo_protocol::probe::{self, Probe};
use std::io;

/// A record that was read, in the form in which it is written.
pub(super) enum Copied {
    /// The payload stays as it is, and has this codec in the output.
    Unchanged(Record, Codec),
    Expanded(Record),
    /// The disk returns wrong bytes. A `Lost` marker takes their place, so that no older version of the key reappears.
    Lost,
}

pub(in crate::runs) fn copy_record<D: RunDisk>(
    merged: &mut Merged<D>,
    newest: &Newest,
    writer: &mut RunWriter<D>,
) -> io::Result<()> {
    read_to_copy(merged, newest, writer)?.write(newest, writer)
}

/// Reads the record of `newest`, and tries once more if the disk fails. Writes nothing.
#[inline]
pub(super) fn read_to_copy<D: RunDisk>(
    merged: &mut Merged<D>,
    newest: &Newest,
    writer: &mut RunWriter<D>,
) -> io::Result<Copied> {
    read(merged, newest, writer).or_else(|error| {
        if !is_damage(&error) && !is_unreadable(&error) {
            return Err(error);
        }
        merged.forget_read_ahead(newest);
        match read(merged, newest, writer) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(run = %merged.run_of(newest).name, %error, "a record in a data file is corrupt and cannot \
                    be read; it is marked as lost on this node");
                probe::reach(Probe::MergeMeetsDamage);
                Ok(Copied::Lost)
            }
            again => again,
        }
    })
}

#[inline]
fn read<D: RunDisk>(merged: &mut Merged<D>, newest: &Newest, writer: &mut RunWriter<D>) -> io::Result<Copied> {
    let record = merged.stored_record(newest)?;
    let table = merged.run_of(newest).table();
    Ok(match writer.keeps(&record, &newest.entry, table) {
        Some(codec) => Copied::Unchanged(record, codec),
        None => Copied::Expanded(record.expanded(table)?),
    })
}

impl Copied {
    #[inline]
    pub(super) fn write<D: RunDisk>(self, newest: &Newest, writer: &mut RunWriter<D>) -> io::Result<()> {
        match self {
            Copied::Unchanged(record, codec) => writer.copy(&record, &newest.entry, codec),
            Copied::Expanded(record) => writer.append(record.key(), record.lsn(), record.kind(), record.payload()),
            Copied::Lost => writer.append(&newest.key, newest.entry.lsn, Kind::Lost, &[]),
        }
    }

    /// Writes a record whose checkpoint is lost with LSN 0, as scans have reported it. With its own LSN it would become
    /// recent for cursors, while the filters of the merged runs still deny that.
    #[cold]
    pub(super) fn write_without_lsn<D: RunDisk>(
        self,
        merged: &mut Merged<D>,
        newest: &Newest,
        writer: &mut RunWriter<D>,
    ) -> io::Result<()> {
        merged.forget_lsn(newest);
        let record = match self {
            Copied::Unchanged(record, _) => record.expanded(merged.run_of(newest).table())?,
            Copied::Expanded(record) => record,
            Copied::Lost => return writer.append(&newest.key, Lsn(0), Kind::Lost, &[]),
        };
        writer.append(record.key(), Lsn(0), record.kind(), record.payload())
    }
}
