//! Real file systems that can be filled, starved, frozen and throttled: ext4 or XFS on a sparse image behind a loop device.
//!
//! Each volume has its own directory. It is thawed, unmounted and removed on drop, also during a panic.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::support::Mount;

/// Attempts to unmount: a process that has just ended may still hold the mount for a moment.
const UNMOUNT_TRIES: u32 = 100;

/// A mounted file system.
pub struct Volume {
    mount: PathBuf,
    device: String,
    is_mounted: bool,
    image: PathBuf,
    /// The tmpfs that holds the image, if the device is to run out of space below the file system.
    below: Option<Mount>,
    thaw: Option<Child>,
    _directory: TempDir,
}

/// The directory for images: in memory if possible.
fn parent() -> PathBuf {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() }
}

/// Tries to create a file system. Returns the reason if that is impossible on this machine.
pub fn why_not() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("not root".to_owned());
    }
    Volume::create(32, &[]).err()
}

impl Volume {
    /// A file system of `mib` MiB, made with these further options of mkfs.ext4.
    pub fn create(mib: u64, options: &[&str]) -> Result<Volume, String> {
        Volume::create_on(mib, &[&["mkfs.ext4", "-q", "-F"], options].concat(), None)
    }

    pub fn create_xfs(mib: u64) -> Result<Volume, String> {
        Volume::create_on(mib, &["mkfs.xfs", "-q"], None)
    }

    /// Like `create`, on an image backed by only `below_mib` MiB of memory. Writes beyond that fail as on a broken
    /// disk.
    pub fn create_starved(mib: u64, below_mib: u64, options: &[&str]) -> Result<Volume, String> {
        Volume::create_on(mib, &[&["mkfs.ext4", "-q", "-F"], options].concat(), Some(below_mib))
    }

    fn create_on(mib: u64, mkfs: &[&str], below_mib: Option<u64>) -> Result<Volume, String> {
        let directory = tempfile::Builder::new().prefix("rondo-disk-").tempdir_in(parent()).map_err(text)?;
        let mount = directory.path().join("mnt");
        std::fs::create_dir(&mount).map_err(text)?;
        let mut volume = Volume {
            mount,
            device: String::new(),
            is_mounted: false,
            image: directory.path().join("image"),
            below: None,
            thaw: None,
            _directory: directory,
        };
        if let Some(below_mib) = below_mib {
            let below = volume._directory.path().join("below");
            volume.image = below.join("image");
            volume.below = Some(Mount::tmpfs(&below, &format!("size={below_mib}m")).ok_or("no file system in memory")?);
        }
        let file = std::fs::File::create(&volume.image).map_err(text)?;
        file.set_len(mib << 20).map_err(text)?;
        run(mkfs[0], &[&mkfs[1..], &[path(&volume.image)]].concat())?;
        volume.device = run("losetup", &["-f", "--show", path(&volume.image)])?.trim().to_owned();
        volume.mount_at(&volume.mount.clone())?;
        Ok(volume)
    }

    /// Moves the mount to the existing directory `place`.
    pub fn move_to(&mut self, place: &Path) -> Result<(), String> {
        self.unmount()?;
        self.mount_at(place)
    }

    fn mount_at(&mut self, place: &Path) -> Result<(), String> {
        run("mount", &[&self.device, path(place)])?;
        self.mount = place.to_owned();
        self.is_mounted = true;
        Ok(())
    }

    /// Unmounts and mounts the volume, which drops its page cache as a reboot does.
    pub fn remount(&mut self) -> Result<(), String> {
        self.move_to(&self.mount.clone())
    }

    fn unmount(&mut self) -> Result<(), String> {
        let mut outcome = Ok(String::new());
        for _ in 0..UNMOUNT_TRIES {
            outcome = run("umount", &[path(&self.mount)]);
            if outcome.is_ok() {
                self.is_mounted = false;
                return Ok(());
            }
            std::thread::park_timeout(Duration::from_millis(50));
        }
        outcome.map(drop)
    }

    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// The loop device's name below `/dev`.
    pub fn device(&self) -> &str {
        self.device.trim_start_matches("/dev/")
    }

    /// Fills all but about `left_mib` MiB with a file, and returns its path.
    pub fn fill(&self, left_mib: u64) -> PathBuf {
        fill(&self.mount, left_mib)
    }

    /// Fills all but about `left_mib` MiB of the memory that backs the image, so that writes fail as on a broken disk.
    pub fn starve(&self, left_mib: u64) -> PathBuf {
        fill(self.image.parent().expect("it lies in a directory"), left_mib)
    }

    /// Makes the file system fail every call until it is mounted again, as after an error of its journal.
    pub fn shut_down(&self) {
        run("xfs_io", &["-x", "-c", "shutdown", path(&self.mount)]).expect("it shuts down");
    }

    /// Freezes the volume until [`Volume::thaw`]. A separate process thaws it when its input closes, even if the test
    /// dies.
    pub fn freeze(&mut self) {
        let script = "read -r _; fsfreeze -u \"$1\"";
        let thaw = Command::new("sh").args(["-c", script, "thaw", path(&self.mount)]).stdin(Stdio::piped()).spawn();
        self.thaw = Some(thaw.expect("sh starts"));
        run("fsfreeze", &["-f", path(&self.mount)]).expect("it freezes");
    }

    /// Thaws the volume, so that blocked I/O continues.
    pub fn thaw(&mut self) {
        if let Some(mut thaw) = self.thaw.take() {
            // This closes its input first.
            thaw.wait().expect("our own child can be waited for");
        }
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        self.thaw();
        if self.is_mounted && self.unmount().is_err() {
            // Unmount lazily, so that the mount disappears with its last user.
            let _ = run("umount", &["-l", path(&self.mount)]);
        }
        if !self.device.is_empty() {
            let _ = run("losetup", &["-d", &self.device]);
        }
    }
}

fn free_bytes(place: &Path) -> u64 {
    let said = rustix::fs::statvfs(place).expect("a mounted file system");
    said.f_bavail * said.f_frsize
}

fn fill(place: &Path, left_mib: u64) -> PathBuf {
    let filler = place.join("filler");
    let file = std::fs::File::create(&filler).expect("there is room for a name");
    let fill_now = || {
        let bytes = free_bytes(place).saturating_sub(left_mib << 20);
        rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes)
    };
    // A node that writes meanwhile may have taken some of what was free.
    let filled = (0..100).map(|_| fill_now()).find(Result::is_ok);
    filled.expect("the room is there").expect("it was found to be done");
    filler
}

/// Runs a program to completion, and returns its output.
pub fn run<S: AsRef<OsStr>>(program: &str, arguments: &[S]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

fn path(path: &Path) -> &str {
    path.to_str().expect("temporary directories have plain names")
}

fn text(error: std::io::Error) -> String {
    error.to_string()
}
