//! Selects the log segments to replay, by their headers rather than their names.

use super::directory::{Directory, segment_ids};
use super::{RecoverOptions, RecoveryReport};
use crate::checked_json::Fault as HeaderFault;
use crate::disk::{Disk, DiskFile};
use crate::error::{StorageError, is_unreadable};
use crate::limits::{PAGE_BYTES, READ_ERRORS_MAX};
use crate::manifest::Manifest;
use crate::record::Lsn;
use crate::wal::{
    DATA_AT, NEW_PATH, SPARE_PATH, SegmentEnd, SegmentHeader, SegmentId, SegmentMark, SegmentReader, WAL_DIR,
};
use std::io;

/// The byte that fills in for log pages that the disk cannot read. It cannot be mistaken for the start of a header or a
/// batch, or for unwritten space.
const HOLE: u8 = 0xFF;

/// Why a segment file is set aside: a short reason that becomes part of its new name, and a description for the
/// recovery report.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) reason: &'static str,
    pub(super) what: String,
}

/// A log segment whose records might be needed for the replay.
#[derive(Debug)]
pub(super) struct Live {
    pub(super) id: SegmentId,
    pub(super) path: String,
    pub(super) header: SegmentHeader,
    pub(super) fault: Option<Fault>,
    /// True if the segment is unencrypted although new files are encrypted.
    pub(super) awaits_encryption: bool,
    /// True if the disk could not read some pages of the segment. An invalid batch then counts as damage, not as a torn
    /// write.
    pub(super) has_holes: bool,
}

/// The segments found in the log's directory.
#[derive(Debug, Default)]
pub(super) struct FoundSegments {
    /// The log segments to replay, sorted by first LSN. Segments with the same first LSN are in the order in which they
    /// were started.
    pub(super) live: Vec<Live>,
    /// Files that have the name of a segment but no usable header.
    pub(super) unusable: Vec<(SegmentId, Fault)>,
    /// The newest segment that is known to have held acknowledged records, whether or not it still exists. `None` if a
    /// checkpoint has released it.
    pub(super) newest_marked: Option<SegmentId>,
}

/// Reads every segment's header. Removes segments that a finished checkpoint has made unnecessary.
pub(super) async fn find<D: Disk>(
    disk: &D,
    directory: &Directory,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> Result<FoundSegments, StorageError> {
    let manifest = &directory.manifest;
    let first_live = if directory.is_rebuilt { Lsn(0) } else { manifest.first_needed() };
    // Remove the temporary and spare segment files left by an interrupted startup or a previous process.
    for path in [NEW_PATH, SPARE_PATH] {
        match disk.remove(path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.map_err(StorageError::io("remove", path))?,
        }
    }
    let marks = SegmentMark::all(disk).await.map_err(StorageError::io("list", "the shard's directory"))?;
    let is_marked = |id| marks.iter().any(|mark| mark.id == id);
    let is_own =
        |header: &SegmentHeader| marks.iter().any(|mark| (mark.id.first, mark.salt) == (header.first_lsn, header.salt));
    let newest_marked = marks.last().map(|mark| mark.id).filter(|id| first_live <= id.first);
    let mut on_disk = FoundSegments { newest_marked, ..FoundSegments::default() };
    for id in segment_ids(disk).await? {
        let path = id.path();
        let fault = |reason: &'static str, what: String| Fault { reason, what: format!("{path}: {what}") };
        let Head { pages: head, hole, awaits_encryption } = read_head(disk, &path).await?;
        match SegmentHeader::decode(&head) {
            Err(version @ HeaderFault::Version { .. }) => {
                return Err(StorageError::Foreign { path, what: version.to_string() });
            }
            Ok((header, _)) if first_live <= id.first && is_marked(id) && !is_own(&header) => {
                on_disk.unusable.push((id, fault("foreign", "it is a segment of another log".to_owned())));
            }
            Ok((header, _)) if header.shard == options.shard && header.first_lsn != id.first => {
                let what = format!("the file name does not match its header, which starts at {}", header.first_lsn);
                let fault = Some(fault("misnamed", what));
                on_disk.live.push(Live { id, path, header, fault, awaits_encryption, has_holes: hole.is_some() });
            }
            _ if id.first < first_live => remove(disk, &path, report).await?,
            Ok((header, _)) if header.shard != options.shard => {
                let what = format!("belongs to shard {}, not to shard {}", header.shard, options.shard);
                on_disk.unusable.push((id, fault("foreign", what)));
            }
            Ok((header, bad_copy)) => {
                let has_holes = hole.is_some();
                let fault = hole.or(bad_copy).map(|what| fault("header", what));
                on_disk.live.push(Live { id, path, header, fault, awaits_encryption, has_holes });
            }
            // A bad header is damage and not a torn write, because a segment file gets its final name only after its
            // header is durable.
            Err(HeaderFault::Bad(what)) => on_disk.unusable.push((id, fault("header", hole.unwrap_or(what)))),
        }
    }
    on_disk.live.sort_by_key(|live| (live.header.first_lsn, live.id));
    Ok(on_disk)
}

/// Removes trailing log segments that contain no complete batch. Returns the content of the last remaining segment, if
/// it had to be read.
///
/// A segment invalidates all records of earlier segments from its own first LSN on. Removing an empty segment makes
/// those records valid again.
pub(super) async fn drop_empty_end<D: Disk>(
    disk: &D,
    on_disk: &mut FoundSegments,
    manifest: &Manifest,
    report: &mut RecoveryReport,
) -> Result<Option<Vec<u8>>, StorageError> {
    while let Some(last) =
        on_disk.live.last_mut().filter(|last| last.fault.is_none() && manifest.end < last.header.first_lsn)
    {
        let bytes = read(disk, last).await?;
        let mut reader = SegmentReader::new(&bytes, &last.header);
        if last.has_holes || (bytes.len() as u64) < last.header.bytes || reader.next_batch().is_some() {
            return Ok(Some(bytes));
        }
        match reader.end() {
            SegmentEnd::Damaged { .. } => return Ok(Some(bytes)),
            SegmentEnd::Torn { offset, what } => {
                report.torn_tail.get_or_insert_with(|| (last.path.clone(), offset, what));
            }
            SegmentEnd::Clean => {}
        }
        remove(disk, &last.path, report).await?;
        on_disk.live.pop();
    }
    Ok(None)
}

async fn remove<D: Disk>(disk: &D, path: &str, report: &mut RecoveryReport) -> Result<(), StorageError> {
    disk.remove(path).await.map_err(StorageError::io("remove", path))?;
    report.segments_removed += 1;
    disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync", WAL_DIR))
}

/// Reads all readable parts of a log segment. Syncs the file first: after a process crash, the page cache can hold data
/// that is not on disk yet, and recovery is about to rely on that data.
pub(super) async fn read<D: Disk>(disk: &D, live: &mut Live) -> Result<Vec<u8>, StorageError> {
    let path = &live.path;
    let file = disk.open(path).await.map_err(StorageError::io("open", path))?;
    file.sync_data().await.map_err(StorageError::io("sync", path))?;
    let bytes = file.len().await.map_err(StorageError::io("measure", path))?;
    let bytes = usize::try_from(bytes).expect("a segment fits into memory");
    let (segment, hole) = read_around(&file, bytes).await.map_err(StorageError::io("read", path))?;
    file.close().await.map_err(StorageError::io("close", path))?;
    // An encrypted file whose keys cannot be read opens as a plain one, whose content would count as a torn write.
    if hole.is_none() && SegmentHeader::decode(&segment).is_err() {
        let error = io::Error::other("its header was intact a moment ago; the disk may be failing");
        return Err(StorageError::io("read", path)(error));
    }
    if let Some(what) = hole {
        live.has_holes = true;
        live.fault.get_or_insert(Fault { reason: "unreadable", what: format!("{path}: {what}") });
    }
    Ok(segment)
}

/// The header pages of a segment.
#[derive(Default)]
struct Head {
    pages: Vec<u8>,
    /// The read error, if the disk cannot return the header pages.
    hole: Option<String>,
    awaits_encryption: bool,
}

async fn read_head<D: Disk>(disk: &D, path: &str) -> Result<Head, StorageError> {
    let file = match disk.open(path).await {
        Err(error) if is_unreadable(&error) => return Ok(Head { hole: Some(error.to_string()), ..Head::default() }),
        opened => opened.map_err(StorageError::io("open", path))?,
    };
    let (pages, hole) = read_around(&file, DATA_AT).await.map_err(StorageError::io("read", path))?;
    let awaits_encryption = file.awaits_encryption();
    file.close().await.map_err(StorageError::io("close", path))?;
    Ok(Head { pages, hole, awaits_encryption })
}

/// Reads the first `bytes` bytes of a file, working around unreadable pages. After an error it reads page by page, and
/// fills each unreadable page with [`HOLE`]. The returned string describes the first unreadable page, if any.
async fn read_around<F: DiskFile>(file: &F, bytes: usize) -> io::Result<(Vec<u8>, Option<String>)> {
    match file.read_at(0, bytes).await {
        Err(error) if is_unreadable(&error) => {}
        read => return read.map(|read| (read, None)),
    }
    let (mut read, mut holes, mut first) = (Vec::with_capacity(bytes), 0, None);
    while read.len() < bytes && holes < READ_ERRORS_MAX {
        let wanted = PAGE_BYTES.min(bytes - read.len());
        match file.read_at(read.len() as u64, wanted).await {
            Err(error) if is_unreadable(&error) => {
                first.get_or_insert_with(|| format!("it cannot be read at byte {}: {error}", read.len()));
                read.resize(read.len() + wanted, HOLE);
                holes += 1;
            }
            Ok(page) if page.is_empty() => return Ok((read, first)),
            page => read.extend(page?),
        }
    }
    read.resize(bytes, HOLE);
    Ok((read, first))
}
