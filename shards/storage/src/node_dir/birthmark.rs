//! Distinguishes a file from a copy of it.
//!
//! | kept by | inode | time of birth | device | name of the disk |
//! |---|---|---|---|---|
//! | renaming | yes | yes | yes | yes |
//! | `cp`, `rsync`, `tar`, a restored backup | no | no | | |
//! | a reboot, or mounting again (btrfs, LVM, dm-crypt, loop devices) | yes | yes | no | yes |
//! | a snapshot of btrfs, ZFS, LVM or a cloud's disk, used in place of the original or beside it | yes | yes | no | no |
//!
//! The table shows which attributes each operation preserves. A file is thus the original if its inode and time of
//! birth (creation time) match, and so does either the device or the name of its disk.

use core::fmt::Write;
use core::num::NonZeroU64;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// The sysfs directory that lists block devices by number.
const BLOCK_DEVICES: &str = "/sys/dev/block";
/// The sysfs attributes that identify a block device permanently, the most precise first. They name a device-mapper
/// volume, the file behind a loop device, a RAID array, or the ID that the disk's maker or a cloud provider assigned.
const NAMES: [&str; 7] = ["dm/uuid", "loop/backing_file", "md/uuid", "wwid", "device/wwid", "serial", "device/serial"];

/// The file metadata that distinguishes a file from a copy of it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Birthmark {
    device: u64,
    inode: u64,
    /// Creation time in nanoseconds since 1970, truncated to 64 bits; 0 if the file system does not report it.
    born: u64,
    /// A hash of the disk's persistent name. `None` if the disk has no such name, or if the value was written by
    /// version 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    disk: Option<NonZeroU64>,
}

impl Birthmark {
    pub(super) fn of(file: &File) -> io::Result<Birthmark> {
        let metadata = file.metadata()?;
        let born = metadata.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
        let born = born.map_or(0, |since| since.as_nanos() as u64);
        let device = metadata.dev();
        let file_system = rustix::fs::fstatvfs(file).map_or(0, |said| said.f_fsid);
        let disk = disk_name(Path::new(BLOCK_DEVICES), device, file_system);
        let disk = disk.and_then(|name| NonZeroU64::new(xxhash_rust::xxh3::xxh3_64(name.as_bytes())));
        Ok(Birthmark { device, inode: metadata.ino(), born, disk })
    }

    /// True if `self` and the saved metadata `written` identify the same file, rather than a file and its copy.
    /// Compares the inode, the creation time and the disk.
    pub(super) fn is_of(&self, written: &Birthmark) -> bool {
        let is_on_its_disk = self.device == written.device || (self.disk.is_some() && self.disk == written.disk);
        (self.inode, self.born) == (written.inode, written.born) && is_on_its_disk
    }
}

/// Returns a persistent name for the disk that holds a file system, or `None` if there is none. The name stays the same
/// when the disk's device number changes.
fn disk_name(devices: &Path, device: u64, file_system: u64) -> Option<String> {
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let read =
        |path: &Path| fs::read_to_string(path).ok().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
    let mut name = String::new();
    if let Ok(place) = fs::canonicalize(devices.join(format!("{major}:{minor}"))) {
        let partition = read(&place.join("partition"));
        let disk = if partition.is_some() { place.parent()? } else { &place };
        name = NAMES.iter().find_map(|name| read(&disk.join(name))).unwrap_or_default();
        if !name.is_empty()
            && let Some(partition) = partition
        {
            name += &format!(", partition {partition}");
        }
    }
    // Ignore a file system ID that is merely derived from the device number, as on XFS, because that number can change.
    let of_device = u64::from((minor & 0xff) | (major << 8) | ((minor & !0xff) << 12));
    if file_system != 0 && file_system != of_device {
        write!(name, " {file_system:016x}").ok()?;
    }
    (!name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    const WRITTEN: Birthmark = Birthmark { device: 1, inode: 2, born: 3, disk: NonZeroU64::new(4) };

    #[test]
    fn a_file_keeps_its_mark_when_its_device_gets_another_number_and_no_copy_has_it() {
        let same = [WRITTEN, Birthmark { device: 9, ..WRITTEN }, Birthmark { disk: None, ..WRITTEN }];
        assert!(same.iter().all(|found| found.is_of(&WRITTEN)));
        let copies = [
            Birthmark { inode: 9, ..WRITTEN },
            Birthmark { born: 9, ..WRITTEN },
            Birthmark { device: 9, disk: NonZeroU64::new(9), ..WRITTEN },
            Birthmark { device: 9, disk: None, ..WRITTEN },
        ];
        assert!(copies.iter().all(|found| !found.is_of(&WRITTEN)));
        // Version 0.1.0 identifies the disk only by its device number.
        let old: Birthmark = serde_json::from_str(r#"{"device": 1, "inode": 2, "born": 3}"#).expect("readable");
        assert!(WRITTEN.is_of(&old) && !Birthmark { device: 9, ..WRITTEN }.is_of(&old));
    }

    #[test]
    fn a_disk_is_named_by_what_its_number_does_not_change() {
        let devices = tempfile::tempdir().expect("a directory");
        let write = |path: &str, text: &str| {
            let path = devices.path().join(path);
            fs::create_dir_all(path.parent().expect("a directory")).expect("made");
            fs::write(path, text).expect("written");
        };
        let link = |number: &str, place: &str| symlink(devices.path().join(place), devices.path().join(number));
        write("nvme0n1/wwid", "nvme.vol-1\n");
        write("nvme0n1/nvme0n1p2/partition", "2\n");
        write("loop3/loop/backing_file", "/disk\n");
        write("loop4/loop/backing_file", "/disk\n");
        write("vda/size", "7\n");
        for (number, place) in [("259:2", "nvme0n1/nvme0n1p2"), ("7:3", "loop3"), ("7:4", "loop4"), ("253:0", "vda")] {
            link(number, place).expect("linked");
        }
        let name =
            |major, minor, file_system| disk_name(devices.path(), rustix::fs::makedev(major, minor), file_system);
        assert_eq!(name(259, 2, 0).as_deref(), Some("nvme.vol-1, partition 2"));
        assert_eq!(name(7, 3, 5), name(7, 4, 5));
        assert_ne!(name(7, 3, 5), name(7, 4, 6), "another file system in the same file");
        assert_eq!(name(7, 3, 0x703).as_deref(), Some("/disk"), "its number is that of the device");
        assert_eq!((name(253, 0, 0), name(0, 44, 0)), (None, None));
        assert_eq!(name(0, 44, 5), name(0, 45, 5), "btrfs has a number for each subvolume");
    }
}
