//! A disk whose power can be cut: ext4 on a sparse file, mounted through a loop device.
//!
//! ```text
//! create ──► mounted ──cut──► dead: all calls fail, image unchanged ──restore──► mounted again, journal replayed
//! ```
//! The cut is ext4's shutdown ioctl with the flag "no log flush". As in a real power failure, dirty pages and
//! uncommitted journal entries are lost. The image has its own directory; both are deleted on drop.

use crate::Lab;
use crate::process::{patiently, run};
use std::ffi::OsStr;
use std::io::Read;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// Size of a disk, in bytes.
const DISK_BYTES: u64 = 1 << 30;
/// Python script that opens each directory, prints a line when ready, and shuts down all their file systems within the
/// same millisecond when its stdin closes.
const CUT: &str = "import fcntl,os,struct,sys
fds=[os.open(path,os.O_RDONLY) for path in sys.argv[1:]]
print(flush=True)
sys.stdin.read()
for fd in fds: fcntl.ioctl(fd,0x8004587d,struct.pack('I',2))";

pub struct Disk(TempDir);

/// Tries a power cut. Returns the reason why it fails on this machine, or `None` if it works.
pub fn why_not(lab: &Lab) -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("not root".to_owned());
    }
    let tried = Disk::create(lab).map(|disk| [disk]);
    tried.and_then(|disk| Plug::grasp(&disk).and_then(Plug::pull).and_then(|()| disk[0].restore())).err()
}

/// A child process that is ready to cut the power of some disks, so that its start-up does not delay the cut.
pub struct Plug(Child);

impl Plug {
    pub fn grasp(disks: &[Disk]) -> Result<Plug, String> {
        let mut python = Command::new("python3");
        python.args(["-ISc", CUT]).args(disks.iter().map(Disk::path)).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut hand = python.spawn().map_err(|error| format!("cannot run python3: {error}"))?;
        let ready = hand.stdout.as_mut().map(|output| output.read_exact(&mut [0]));
        ready.and_then(Result::ok).map(|()| Plug(hand)).ok_or_else(|| "python3 cannot open the disks".to_owned())
    }

    /// Cuts the power of all the disks.
    pub fn pull(mut self) -> Result<(), String> {
        // `wait` closes the child's stdin, which triggers the cut.
        match self.0.wait() {
            Ok(status) if status.success() => Ok(()),
            other => Err(format!("the file system cannot be shut down: {other:?}")),
        }
    }
}

impl Disk {
    /// Creates a file system and mounts it.
    pub fn create(lab: &Lab) -> Result<Disk, String> {
        let failed = |error: std::io::Error| format!("no disk: {error}");
        let disk = Disk(lab.new_directory()?);
        std::fs::File::create(disk.beside("disk.img")).and_then(|image| image.set_len(DISK_BYTES)).map_err(failed)?;
        std::fs::create_dir(disk.path()).map_err(failed)?;
        run("mkfs.ext4", [OsStr::new("-qF"), disk.beside("disk.img").as_os_str()])?;
        disk.mount().map(|()| disk)
    }

    /// The path of a file outside the mounted disk, unaffected by cuts.
    pub fn beside(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn path(&self) -> PathBuf {
        self.beside("mnt")
    }

    fn mount(&self) -> Result<(), String> {
        run("mount", [OsStr::new("-oloop"), self.beside("disk.img").as_os_str(), self.path().as_os_str()])
    }

    /// Remounts the disk after a cut. Retries the unmount, because a killed process may hold the disk for a moment.
    pub fn restore(&self) -> Result<(), String> {
        patiently(|| run("umount", [self.path()]))?;
        self.mount()
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Lazy unmount: the loop device is released when its last user exits.
        let _ = run("umount", [OsStr::new("-l"), self.path().as_os_str()]);
    }
}
