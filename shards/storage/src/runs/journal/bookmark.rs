//! Bookmarks, by which backups tell a store from which LSN on it should keep its journal.
//!
//! A bookmark is an empty file beside the runs. The backup and the store therefore need no lock and no message.

use crate::disk::{DiskFile, run_ready};
use crate::limits::BOOKMARKS_MAX;
use crate::record::Lsn;
use crate::runs::RunDisk;
use crate::runs::side_file::remove_file;
use core::fmt;
use std::io;

const PREFIX: &str = "bookmark-";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Bookmark {
    /// The backup holds all records up to this one.
    pub(crate) upto: Lsn,
    /// Identifies the series of backups, of which only the last needs a bookmark.
    pub(crate) series: u64,
}

impl Bookmark {
    /// The bookmarks of the store in `disk`, oldest first.
    pub(super) fn all<D: RunDisk>(disk: &D) -> io::Result<Vec<Bookmark>> {
        let mut all: Vec<Bookmark> =
            run_ready(disk.list(""))?.iter().filter_map(|name| Bookmark::parse(name)).collect();
        all.sort_unstable();
        Ok(all)
    }

    /// Sets the bookmark of a backup that is about to take its snapshot. The oldest bookmark of the series stays,
    /// because this backup may fail. The later ones are those of failed backups.
    pub(crate) fn set<D: RunDisk>(self, disk: &D) -> io::Result<()> {
        match run_ready(disk.create(&self.to_string())) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            file => run_ready(file?.close())?,
        }
        let mut others = Bookmark::all(disk)?;
        others.retain(|other| *other != self);
        let mut surplus: Vec<_> = others.iter().filter(|other| other.series == self.series).skip(1).copied().collect();
        others.retain(|other| !surplus.contains(other));
        surplus.extend(others.iter().rev().skip(BOOKMARKS_MAX - 1));
        surplus.into_iter().try_for_each(|bookmark| bookmark.remove(disk))
    }

    /// Removes the other bookmarks of the series, once this one's backup is complete.
    pub(crate) fn confirm<D: RunDisk>(self, disk: &D) -> io::Result<()> {
        let is_outdated = |other: &Bookmark| other.series == self.series && *other != self;
        Bookmark::all(disk)?.into_iter().filter(is_outdated).try_for_each(|bookmark| bookmark.remove(disk))
    }

    pub(super) fn remove<D: RunDisk>(self, disk: &D) -> io::Result<()> {
        remove_file(disk, &self.to_string())
    }

    fn parse(name: &str) -> Option<Bookmark> {
        let (series, upto) = name.strip_prefix(PREFIX)?.split_once('-')?;
        let [series, upto] = [series, upto].map(|digits| u64::from_str_radix(digits, 16).ok());
        Some(Bookmark { upto: Lsn(upto?), series: series? }).filter(|bookmark| bookmark.to_string() == name)
    }
}

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{:016x}-{:016x}", self.series, self.upto.0)
    }
}
