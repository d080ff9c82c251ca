//! A file system that has shut down is reported as that, and not as lost data.

use super::volume::{Volume, run};
use super::{made, options, patient_on};
use crate::support::{eventually, metric, skip};

#[test]
#[ignore = "second tier: needs root, loop devices and xfsprogs"]
fn an_xfs_that_has_shut_down_has_lost_nothing() {
    shut_down(|| Volume::create_xfs(512));
}

#[test]
#[ignore = "second tier: needs root, loop devices and xfsprogs"]
fn an_ext4_that_has_shut_down_has_lost_nothing() {
    shut_down(|| Volume::create(512, &[]));
}

fn shut_down(volume: impl FnOnce() -> Result<Volume, String>) {
    if run("xfs_io", &["-V"]).is_err() {
        return skip("no xfs_io here");
    }
    let Some(mut volume) = made(volume) else { return };
    let mut patient = patient_on(&volume, "");
    patient.put_many("before", 200, 1000);
    // A scrub begins with a checkpoint, so that after the start the keys are only on the disk.
    assert!(patient.node().order(&["scrub"]).status.success());
    patient.node().kill();
    patient.node().restart();
    volume.shut_down();
    patient.probe_says("not ready: the disk of shard 0 is failing: the file system has shut down");

    let client = patient.cluster.connect();
    for number in 0..5 {
        let found = client.get(format!("before-{number}"), &options());
        assert!(found.is_err(), "{found:?}");
    }
    assert!(!patient.node().order(&["scrub"]).status.success());
    let mut status = || String::from_utf8_lossy(&patient.node().order(&["status"]).stdout).into_owned();
    assert!(eventually(|| status().contains("The disk of n0 is failing")), "{}", status());
    assert!(!status().contains("damage accept") && !status().contains("no restart"), "{}", status());
    assert_eq!(metric(patient.node().admin, "rondo_wounds"), 0.0, "{}", patient.node().log());

    patient.survive(|| volume.remount().expect("it mounts again"));
    assert!(eventually(|| patient.node().order(&["status"]).status.success()));
}
