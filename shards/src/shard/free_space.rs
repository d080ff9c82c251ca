//! Monitors the free space and responsiveness of a shard's file system, in a timer, which can afford to block.
//!
//! A shard starts to refuse puts before the disk is completely full. The log could fill the disk to the last block, but
//! a full disk leaves sorted stores damaged or impossible to open. The shard accepts puts again only when clearly more
//! space is free, so that its state does not flap.
//!
//! Each check also writes a page, which reveals a hung disk even if nothing else is being written. It also verifies
//! that the directory still exists, because open files remain writable after they are deleted.

use core::ops::ControlFlow;
use core::time::Duration;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use rondo_driver::DiskLook;
use rondo_protocol::topology::MemberSpace;
use rondo_storage::limits::{DISK_STALLED_AFTER, PAGE_BYTES};
use rondo_storage::{DiskSpace, Room, has_shut_down, use_direct_io};
use rustix::fs::{OFlags, fcntl_getfl};

use crate::interval_timer::IntervalTimer;
use crate::limits::{INODES_FREE_MIN, SPACE_LOOK_INTERVAL};

/// The file that the probe writes, in the shard's directory.
const PROBE_NAME: &str = "probe";

/// The result of `statvfs`.
#[derive(Clone, Copy, Debug)]
struct Reading {
    free_bytes: u64,
    total_bytes: u64,
    free_inodes: u64,
    /// The total number of inodes; 0 on file systems that allocate inodes dynamically.
    total_inodes: u64,
}

impl Reading {
    fn space(self) -> DiskSpace {
        DiskSpace { free_bytes: self.free_bytes, total_bytes: self.total_bytes }
    }

    /// Decides whether the file system has enough free bytes and inodes. `keep_free_bytes` is the required free space,
    /// capped at an eighth of the disk. To avoid flapping, the thresholds are higher if the previous result (`before`)
    /// was a shortage.
    fn judge(self, before: Room, keep_free_bytes: u64) -> Room {
        // A file system without sizes, such as ramfs, reports zeros.
        if self.total_bytes == 0 {
            return Room::Unknown;
        }
        let keep = self.space().puts_limit(keep_free_bytes);
        let (bytes_needed, inodes_needed) =
            if before.is_little() { (keep + keep / 4, 2 * INODES_FREE_MIN) } else { (keep, INODES_FREE_MIN) };
        let free_bytes = self.free_bytes;
        if self.total_inodes > 0 && self.free_inodes < inodes_needed {
            return Room::NoInodes { free_bytes, free_inodes: self.free_inodes };
        }
        if free_bytes < bytes_needed { Room::Little { free_bytes } } else { Room::Enough { free_bytes } }
    }
}

/// The last observed state of a shard's file system, shared between the timer and the shard.
#[derive(Debug, Default)]
pub(crate) struct FreeSpace {
    free_bytes: AtomicU64,
    free_inodes: AtomicU64,
    /// The bytes that work which grows the data must leave free.
    reserve_bytes: AtomicU64,
    /// The free-space state: a variant of [`Room`], encoded as a number. The timer writes this field last.
    /// A reader that sees a new value here therefore also sees the new values of the other fields.
    kind: AtomicU64,
    /// The start time of the file system check in progress, or 0 if there is none. It is stored as microseconds since
    /// `started`, plus one so that it is never 0.
    looking_since: AtomicU64,
    started: Started,
}

#[derive(Debug)]
struct Started(Instant);

impl Default for Started {
    fn default() -> Started {
        Started(Instant::now())
    }
}

impl FreeSpace {
    pub(crate) fn last_look(&self) -> DiskLook {
        DiskLook {
            room: self.room(),
            reserve_bytes: self.reserve_bytes.load(Ordering::Relaxed),
            looking_for: self.looking_for(),
        }
    }

    /// The free space as last observed.
    pub(crate) fn room(&self) -> Room {
        let kind = self.kind.load(Ordering::Acquire);
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        match kind {
            1 => Room::Enough { free_bytes },
            2 => Room::Little { free_bytes },
            3 => Room::NoInodes { free_bytes, free_inodes: self.free_inodes.load(Ordering::Relaxed) },
            4 => Room::Gone,
            5 => Room::ShutDown,
            _ => Room::Unknown,
        }
    }

    /// Returns how long the current file system check has been running, or `None` if no check is running.
    pub(crate) fn looking_for(&self) -> Option<Duration> {
        let since = Duration::from_micros(self.looking_since.load(Ordering::Acquire).checked_sub(1)?);
        Some(self.started.0.elapsed().saturating_sub(since))
    }

    fn begin_look(&self) {
        let now = u64::try_from(self.started.0.elapsed().as_micros()).unwrap_or(u64::MAX - 1);
        self.looking_since.store(now + 1, Ordering::Release);
    }

    fn end_look(&self) {
        self.looking_since.store(0, Ordering::Release);
    }

    fn set(&self, room: Room) {
        self.free_bytes.store(room.free_bytes(), Ordering::Relaxed);
        let kind = match room {
            Room::Unknown => 0,
            Room::Enough { .. } => 1,
            Room::Little { .. } => 2,
            Room::NoInodes { free_inodes, .. } => {
                self.free_inodes.store(free_inodes, Ordering::Relaxed);
                3
            }
            Room::Gone => 4,
            Room::ShutDown => 5,
        };
        self.kind.store(kind, Ordering::Release);
    }

    /// Checks the free space and that the directory still exists. `inode` is the directory's device and inode at
    /// startup.
    fn look(&self, directory: &Path, inode: Option<(u64, u64)>, keep_free_bytes: u64) {
        if has_shut_down(&directory.join(PROBE_NAME)) {
            return self.set(Room::ShutDown);
        }
        let is_there = match fs::metadata(directory) {
            Ok(found) => inode.is_none_or(|inode| inode == (found.dev(), found.ino())),
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        };
        if !is_there {
            return self.set(Room::Gone);
        }
        // If `statvfs` fails, keep the previous observation until the next check.
        if let Ok(said) = rustix::fs::statvfs(directory) {
            let reading = Reading {
                free_bytes: said.f_bavail.saturating_mul(said.f_frsize),
                total_bytes: said.f_blocks.saturating_mul(said.f_frsize),
                free_inodes: said.f_favail,
                total_inodes: said.f_files,
            };
            self.reserve_bytes.store(reading.space().growth_reserve(keep_free_bytes), Ordering::Relaxed);
            self.set(reading.judge(self.room(), keep_free_bytes));
        }
    }
}

/// Monitors a shard's file system until it is dropped. Dropping does not wait for a check in progress, which may hang.
#[derive(Debug)]
pub(crate) struct SpaceWatch {
    pub(crate) space: Arc<FreeSpace>,
    /// The device number of the file system.
    device: Option<u64>,
    _timer: IntervalTimer,
}

impl SpaceWatch {
    /// Checks the file system of `directory` immediately, and then periodically. Each shard has its own
    /// timer, so that one hung file system does not block the checks of other shards.
    pub(crate) fn start(shard: usize, directory: PathBuf, keep_free_bytes: u64) -> io::Result<SpaceWatch> {
        SpaceWatch::with_interval(shard, directory, keep_free_bytes, SPACE_LOOK_INTERVAL)
    }

    /// The space of a node whose shards have these watches; `None` if a file system does not report it. New keys spread
    /// evenly over the shards. So if these use several file systems, the one that fills first stands for all.
    pub(crate) fn of_node(watches: &[SpaceWatch]) -> Option<MemberSpace> {
        let scaled = |watch: &SpaceWatch| {
            let free_bytes = match watch.space.room() {
                Room::Unknown | Room::Gone | Room::ShutDown => return None,
                Room::Enough { free_bytes } | Room::Little { free_bytes } => free_bytes,
                Room::NoInodes { .. } => 0,
            };
            let sharing = watches.iter().filter(|other| other.device == watch.device).count() as u64;
            let scale = |bytes: u64| bytes.saturating_mul(watches.len() as u64) / sharing;
            let reserve_bytes = scale(watch.space.reserve_bytes.load(Ordering::Relaxed));
            Some(MemberSpace { free_bytes: scale(free_bytes), reserve_bytes })
        };
        let spaces: Vec<MemberSpace> = watches.iter().map(scaled).collect::<Option<_>>()?;
        spaces.into_iter().min_by_key(|space| space.free_bytes.saturating_sub(space.reserve_bytes))
    }

    /// Names the file systems of a node whose shards have these watches. A device number is unique within one running
    /// kernel, also across containers, and the boot ID names that kernel.
    pub(crate) fn file_system_of(watches: &[SpaceWatch]) -> Option<String> {
        let mut devices: Vec<String> =
            watches.iter().map(|watch| Some(watch.device?.to_string())).collect::<Option<_>>()?;
        devices.sort();
        devices.dedup();
        let kernel = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        Some(format!("{}:{}", kernel.trim(), devices.join(",")))
    }

    fn with_interval(
        shard: usize,
        directory: PathBuf,
        keep_free_bytes: u64,
        interval: Duration,
    ) -> io::Result<SpaceWatch> {
        let space = Arc::new(FreeSpace::default());
        let inode = fs::metadata(&directory).ok().map(|found| (found.dev(), found.ino()));
        space.look(&directory, inode, keep_free_bytes);
        let (seen, mut probe) = (Arc::clone(&space), Probe::new(&directory));
        let timer = IntervalTimer::start(&format!("space-{shard}"), interval, move || {
            seen.begin_look();
            seen.look(&directory, inode, keep_free_bytes);
            if !seen.room().is_unusable() {
                probe.write();
            }
            seen.end_look();
            ControlFlow::Continue(())
        })?;
        Ok(SpaceWatch { space, device: inode.map(|(device, _)| device), _timer: timer })
    }
}

/// A disk liveness probe that overwrites one page of its own file, bypassing the page cache. Only the duration matters,
/// not whether the page is durable.
struct Probe {
    path: PathBuf,
    file: Option<File>,
    /// The write buffer. It is two pages long, so that it always contains one page that is aligned for direct I/O.
    buffer: Vec<u8>,
}

impl Probe {
    fn new(directory: &Path) -> Probe {
        Probe { path: directory.join(PROBE_NAME), file: None, buffer: vec![0; 2 * PAGE_BYTES] }
    }

    /// Writes the probe page. Errors are ignored, because the disk has responded; writers of real data handle them.
    fn write(&mut self) {
        let at = self.buffer.as_ptr().align_offset(PAGE_BYTES);
        let page = &self.buffer[at..at + PAGE_BYTES];
        // Without direct I/O, only a sync reaches the disk.
        let is_direct = |file: &File| fcntl_getfl(file).is_ok_and(|flags| flags.contains(OFlags::DIRECT));
        let write = |file: &File| {
            file.write_all_at(page, 0).and_then(|()| if is_direct(file) { Ok(()) } else { file.sync_data() })
        };
        let written = match &self.file {
            Some(file) => write(file).map(|()| None),
            None => open(&self.path).and_then(|file| write(&file).map(|()| Some(file))),
        };
        match written {
            Ok(Some(opened)) => self.file = Some(opened),
            Ok(None) => {}
            Err(_) => self.file = None,
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
    use_direct_io(&file);
    Ok(file)
}

// A hung disk must be detected within two seconds. Detection takes at most the interval between two checks plus the
// timeout of one check.
const _: () = assert!(SPACE_LOOK_INTERVAL.as_millis() + DISK_STALLED_AFTER.as_millis() <= 1800);

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn of(free_mib: u64, total_mib: u64, free_inodes: u64) -> Reading {
        Reading { free_bytes: free_mib * MIB, total_bytes: total_mib * MIB, free_inodes, total_inodes: 10_000 }
    }

    #[test]
    fn a_file_system_without_sizes_is_not_full() {
        assert_eq!(of(0, 0, 0).judge(Room::Unknown, 256 * MIB), Room::Unknown);
    }

    #[test]
    fn room_is_little_below_the_mark_and_enough_again_only_well_above_it() {
        let judge = |free, before| of(free, 100_000, 5000).judge(before, 256 * MIB);
        let little = judge(255, Room::Unknown);
        assert!(!judge(256, Room::Unknown).is_little());
        assert!(little.is_little());
        assert!(judge(300, little).is_little());
        assert!(!judge(320, little).is_little());
    }

    #[test]
    fn a_small_disk_keeps_an_eighth() {
        assert!(!of(100, 400, 5000).judge(Room::Unknown, 256 * MIB).is_little());
        assert!(of(49, 400, 5000).judge(Room::Unknown, 256 * MIB).is_little());
    }

    #[test]
    fn a_disk_without_inodes_is_full_whatever_its_bytes_and_one_that_counts_none_is_not() {
        let room = of(5000, 10_000, 3).judge(Room::Unknown, 256 * MIB);
        assert_eq!(room, Room::NoInodes { free_bytes: 5000 * MIB, free_inodes: 3 });
        let uncounted = Reading { total_inodes: 0, ..of(5000, 10_000, 0) };
        assert!(!uncounted.judge(room, 256 * MIB).is_little());
    }

    #[test]
    fn a_look_is_timed_until_it_ends_and_the_probe_writes_one_page() {
        let space = FreeSpace::default();
        assert_eq!(space.looking_for(), None);
        space.begin_look();
        assert!(space.looking_for().is_some());
        space.end_look();
        assert_eq!(space.looking_for(), None);
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut probe = Probe::new(directory.path());
        probe.write();
        probe.write();
        // Not every file system supports direct writes. Where one does, the length of the file is unchanged.
        let length = std::fs::metadata(directory.path().join(PROBE_NAME)).map_or(0, |found| found.len());
        assert!(length == 0 || length == PAGE_BYTES as u64, "{length}");
        Probe::new(&directory.path().join("nowhere")).write();
    }

    #[test]
    fn a_directory_that_was_moved_or_replaced_is_gone_until_it_is_back() {
        let home = tempfile::tempdir().expect("a temporary directory");
        let (own, aside) = (home.path().join("own"), home.path().join("aside"));
        fs::create_dir(&own).expect("made");
        let space = FreeSpace::default();
        let inode = fs::metadata(&own).ok().map(|found| (found.dev(), found.ino()));
        let look = || {
            space.look(&own, inode, 0);
            space.room() == Room::Gone
        };
        assert!(!look());
        fs::rename(&own, &aside).expect("moved");
        assert!(look(), "moved");
        fs::create_dir(&own).expect("made");
        assert!(look(), "replaced");
        fs::remove_dir(&own).expect("removed");
        fs::rename(&aside, &own).expect("back");
        assert!(!look());
    }

    #[test]
    fn what_the_timer_saw_is_what_the_shard_reads() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let (own, aside) = (home.path().join("own"), home.path().join("aside"));
        fs::create_dir(&own)?;
        let watch = SpaceWatch::with_interval(0, own.clone(), 0, Duration::from_millis(1))?;
        let await_gone = |is_gone: bool| {
            let until = Instant::now() + Duration::from_secs(10);
            while (watch.space.room() == Room::Gone) != is_gone {
                assert!(Instant::now() < until, "the shard still reads {:?}", watch.space.room());
                std::thread::yield_now();
            }
        };
        assert_ne!(watch.space.room(), Room::Gone);
        // From here on, only the timer checks the directory.
        fs::rename(&own, &aside)?;
        await_gone(true);
        fs::rename(&aside, &own)?;
        await_gone(false);
        Ok(())
    }

    #[test]
    fn each_state_is_read_as_it_was_stored() {
        let space = FreeSpace::default();
        assert_eq!(space.room(), Room::Unknown);
        let (enough, little) = (Room::Enough { free_bytes: 9 }, Room::Little { free_bytes: 8 });
        for room in [
            enough,
            little,
            Room::NoInodes { free_bytes: 7, free_inodes: 3 },
            Room::Gone,
            Room::ShutDown,
            Room::Unknown,
        ] {
            space.set(room);
            assert_eq!(space.room(), room);
        }
    }
}
