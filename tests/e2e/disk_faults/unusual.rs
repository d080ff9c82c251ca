//! Healthy disks that differ from the usual ones: a node works on them.

use std::path::Path;

use super::Patient;
use super::volume::run;
use crate::support::{Mount, TestCluster, skip};

/// Writes through the log and a checkpoint, and reads everything after a crash.
fn works_in(place: &Path) {
    let mut cluster = TestCluster::lay_out(1, 1);
    cluster.node(0).set("--data", &place.join("n0").display().to_string());
    cluster.node(0).restart();
    let mut patient = Patient::of(cluster);
    patient.put_many("stored", 5, 5000);
    let scrubbed = patient.cluster.rondo(&["scrub"]);
    assert!(scrubbed.status.success(), "{scrubbed:?}");
    patient.put_many("logged", 5, 5000);
    patient.survive(|| ());
}

#[test]
fn a_node_works_on_a_file_system_without_sizes() {
    let home = tempfile::tempdir().expect("a directory");
    let Some(_mount) = Mount::ramfs(home.path()) else { return skip("no ramfs can be mounted here") };
    works_in(home.path());
}

/// A loop device, detached on drop.
struct LoopDevice(String);

impl Drop for LoopDevice {
    fn drop(&mut self) {
        let _ = run("losetup", &["--detach", &self.0]);
    }
}

#[test]
#[ignore = "second tier: needs mkfs.xfs"]
fn a_node_works_on_sectors_that_are_larger_than_a_page() {
    let home = tempfile::tempdir().expect("a directory");
    let (image, place) = (home.path().join("image"), home.path().join("mounted"));
    std::fs::File::create(&image).and_then(|file| file.set_len(1 << 30)).expect("a sparse file");
    let device = run("losetup", &["--find", "--show", "--sector-size", "16384", &image.to_string_lossy()]);
    let Ok(device) = device.map(|name| LoopDevice(name.trim().to_owned())) else {
        return skip("no loop device with sectors of 16 KiB here");
    };
    let made = run("mkfs.xfs", &["-q", "-b", "size=16384", "-s", "size=16384", &device.0]);
    let Some(_mount) = made.ok().and_then(|_| Mount::device(&device.0, &place)) else {
        return skip("no XFS with sectors of 16 KiB here");
    };
    works_in(&place);
}
