//! Validates the target directory of a backup. The directory must be outside the data directory, even after resolving
//! symlinks and mounts. It also must not be a private temporary directory, which disappears when the process exits.

use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Validates the backup destination `to`, and returns it with symlinks resolved. `data` is the node's data directory.
/// Creates no directories.
pub(super) fn resolve(to: &Path, data: &Path) -> Result<PathBuf, String> {
    let is_dot = |part: &[u8]| part == b"." || part == b"..";
    if !to.is_absolute() || to.as_os_str().as_bytes().split(|&byte| byte == b'/').any(is_dot) {
        return Err(format!("{} must be an absolute path without . or ..", to.display()));
    }
    let failed = |error: io::Error| format!("cannot access {}: {error}", to.display());
    // Resolve symlinks in the longest existing prefix of the path. The remaining components cannot be symlinks, because
    // the node creates them itself.
    let (existing, part) = to
        .ancestors()
        .find_map(|part| Some((part.canonicalize().ok()?, part)))
        .ok_or_else(|| format!("neither {} nor any of its parent directories exists", to.display()))?;
    // Compare device and inode numbers: a directory that is mounted twice has several paths.
    let number = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino()));
    let own = number(data).map_err(failed)?;
    for parent in existing.ancestors() {
        if number(parent).map_err(failed)? == own {
            return Err(
                "the backup directory is inside the data directory; choose one outside it, on another disk".to_owned()
            );
        }
    }
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    if is_private(&existing, &mounts, std::env::var_os("NOTIFY_SOCKET").is_some()) {
        let remedy = "choose another directory, and allow it with ReadWritePaths= in the systemd unit";
        return Err(format!(
            "{} is private to the service (PrivateTmp), and is deleted when the service stops; {remedy}",
            to.display()
        ));
    }
    Ok(existing.join(to.strip_prefix(part).unwrap_or(Path::new(""))))
}

/// True if `path` is on a temporary mount that systemd created for this service alone (`PrivateTmp`).
///
/// With `PrivateTmp=disconnected`, such a mount looks like any other tmpfs. So if the process runs as a service
/// (`is_service`), a tmpfs at `/tmp` or `/var/tmp` counts as private too.
fn is_private(path: &Path, mountinfo: &str, is_service: bool) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| {
        let (mount, source) = line.split_once(" - ")?;
        let mut fields = mount.split(' ').skip(3);
        Some((fields.next()?, fields.next()?, source.starts_with("tmpfs ")))
    });
    let mount = mounts.filter(|(_, point, _)| path.starts_with(point)).max_by_key(|(_, point, _)| point.len());
    mount.is_some_and(|(root, point, is_tmpfs)| {
        root.contains("systemd-private-") || is_service && is_tmpfs && ["/tmp", "/var/tmp"].contains(&point)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_private_directories_of_a_service_are_recognized() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
                      2 1 8:1 /var/tmp/systemd-private-0f-rondo.service-Ab/tmp /var/tmp rw shared:1 - ext4 /dev/sda1 rw\n\
                      3 2 8:2 / /var/tmp/disk rw - xfs /dev/sdb rw\n\
                      4 1 0:9 / /tmp rw - tmpfs tmpfs rw";
        let paths = ["/backup", "/var/tmp/x", "/var/tmp/disk/x", "/var/tmp2", "/tmp/x"];
        let judge = |is_service| paths.map(|path| is_private(Path::new(path), mounts, is_service));
        assert_eq!(judge(true), [false, true, false, false, true]);
        assert_eq!(judge(false), [false, true, false, false, false]);
    }

    #[test]
    fn no_way_leads_into_the_data_directory() {
        let home = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| home.path().join(name);
        fs::create_dir_all(at("data/layout-0001")).expect("made");
        std::os::unix::fs::symlink(at("data/layout-0001"), at("link")).expect("made");
        for name in ["data", "data/new", "link", "link/new/deep", "missing/../data/new", "other/./new", "other/.."] {
            assert!(resolve(&at(name), &at("data")).is_err(), "{name}");
        }
        assert!(resolve(Path::new("relative"), &at("data")).is_err());
        for name in ["new", "data-2/new", "other/..new"] {
            let real = home.path().canonicalize().expect("it is there").join(name);
            assert_eq!(resolve(&at(name), &at("data")), Ok(real));
        }
        assert_eq!(fs::read_dir(home.path()).expect("readable").count(), 2, "nothing was made");
    }
}
