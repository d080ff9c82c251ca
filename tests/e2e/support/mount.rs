//! Mounts file systems for a test.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted file system that is unmounted on drop.
pub struct Mount(PathBuf);

impl Mount {
    /// Mounts a tmpfs at `place`. Returns `None` if this user is not permitted to mount.
    pub fn tmpfs(place: &Path, options: &str) -> Option<Mount> {
        Mount::new(place, &["-t", "tmpfs", "-o", options, "rondo-test"])
    }

    /// Mounts a ramfs, which reports no sizes. Returns `None` if this user is not permitted to mount.
    pub fn ramfs(place: &Path) -> Option<Mount> {
        Mount::new(place, &["-t", "ramfs", "rondo-test"])
    }

    /// Mounts the file system on `device`. Returns `None` if that is not permitted or not supported.
    pub fn device(device: &str, place: &Path) -> Option<Mount> {
        Mount::new(place, &[device])
    }

    /// Bind-mounts `directory` at `place`. Returns `None` if this user is not permitted to mount.
    pub fn bind(directory: &Path, place: &Path) -> Option<Mount> {
        Mount::new(place, &["--bind", directory.to_str().expect("the path is text")])
    }

    fn new(place: &Path, what: &[&str]) -> Option<Mount> {
        std::fs::create_dir_all(place).expect("made");
        let mounted = Command::new("mount").args(what).arg(place).output();
        mounted.is_ok_and(|output| output.status.success()).then(|| Mount(place.to_owned()))
    }

    pub fn remount(&self, options: &str) {
        let status = Command::new("mount").args(["-o", &format!("remount,{options}")]).arg(&self.0).status();
        assert!(status.expect("mount starts").success());
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
