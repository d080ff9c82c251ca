//! An ext4 file system in memory. It has direct I/O and a journal like a disk, and costs the host of a virtual machine
//! no CPU.

use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate};
use tempfile::NamedTempFile;

use crate::proc::output;

/// The memory that is left to the servers and the load generator, in bytes.
const SPARED_BYTES: u64 = 4 << 30;

/// The mount point. Unmounting frees the memory.
pub struct MemoryDisk(PathBuf);

impl MemoryDisk {
    pub fn mount(directory: &Path, bytes: u64) -> Result<MemoryDisk, String> {
        let available = available_bytes().ok_or("cannot read /proc/meminfo")?;
        if available < bytes + SPARED_BYTES {
            let [available, needed] = [available, bytes + SPARED_BYTES].map(|bytes| bytes as f64 / 1e9);
            return Err(format!(
                "{available:.1} GB of memory are available and {needed:.1} are needed; take fewer keys"
            ));
        }
        // The loop device keeps the file open after it is deleted.
        let image = NamedTempFile::new_in("/dev/shm").map_err(|error| format!("/dev/shm: {error}"))?;
        // Pages that a server touched first would count against its memory limit.
        fallocate(image.as_file(), FallocateFlags::empty(), 0, bytes).map_err(|error| format!("/dev/shm: {error}"))?;
        let options = ["-q", "-m0", "-Tlargefile", "-Enodiscard,lazy_itable_init=0,lazy_journal_init=0"];
        output(Command::new("mkfs.ext4").args(options).arg(image.path()))?;
        output(Command::new("mount").arg("-oloop").args([image.path(), directory]))?;
        Ok(MemoryDisk(directory.to_owned()))
    }
}

impl Drop for MemoryDisk {
    fn drop(&mut self) {
        if let Err(error) = output(Command::new("umount").arg("--lazy").arg(&self.0)) {
            eprintln!("{error}");
        }
    }
}

fn available_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?.split_whitespace().next()?;
    Some(kib.parse::<u64>().ok()? << 10)
}
