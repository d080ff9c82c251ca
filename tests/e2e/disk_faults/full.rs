//! Deletes free space on a full disk without a restart, whichever process has filled it.

use rondo_client::Refusal;

use super::volume::Volume;
use super::{Patient, came_back, made, patient_on};
use crate::support::eventually;

impl Patient {
    fn delete_all(&mut self) {
        let keys: Vec<String> = self.written.keys().cloned().collect();
        keys.iter().for_each(|key| self.delete(key));
    }
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn deletes_make_room_for_new_values() {
    let Some(volume) = made(|| Volume::create(400, &[])) else { return };
    let mut patient = patient_on(&volume, "");
    patient.put_many("value", 150, 900_000);
    patient.put_until_refused("more", 900_000, &[Refusal::DiskFull]);
    patient.delete_all();
    came_back("deletes", patient.put_until_taken("after"));
    patient.survive(|| {});
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_node_starts_on_a_disk_without_any_room_and_deletes_make_some() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let mut patient = patient_on(&volume, "");
    patient.put_many("value", 200, 900_000);
    let _filler = volume.fill(0);
    patient.put_until_refused("refused", 1000, &[Refusal::DiskFull]);
    patient.survive(|| {});
    patient.delete_all();
    came_back("deletes on a disk that others have filled", patient.put_until_taken("after"));
    patient.survive(|| {});
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn compression_frees_space_on_a_full_disk() {
    let Some(volume) = made(|| Volume::create(400, &[])) else { return };
    let mut patient = patient_on(&volume, "");
    patient.put_many("value", 150, 900_000);
    patient.put_until_refused("more", 900_000, &[Refusal::DiskFull]);
    assert!(patient.node().order(&["keyspace", "alter", "default", "--compression", "zstd"]).status.success());
    came_back("compression", patient.put_until_taken("after"));
    patient.survive(|| {});
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn decompression_leaves_space_for_puts_and_reports_its_pause() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let mut patient = patient_on(&volume, "");
    let says = |patient: &mut Patient, words: &[&str], wanted: &str| {
        String::from_utf8_lossy(&patient.node().order(words).stdout).contains(wanted)
    };
    assert!(says(&mut patient, &["keyspace", "alter", "default", "--compression", "zstd"], "has changed"));
    patient.put_many("value", 20, 900_000);
    // A search for large keys begins with a checkpoint.
    assert!(patient.node().order(&["bigkeys"]).status.success());
    let filler = volume.fill(110);
    assert!(says(&mut patient, &["keyspace", "alter", "default", "--compression", "off"], "has changed"));
    assert!(eventually(|| says(&mut patient, &["status"], "Decompression of stored values is paused on n0")));
    assert!(patient.node().log().contains("decompression of stored values is paused"));
    patient.put_many("more", 10, 900_000);
    std::fs::remove_file(filler).expect("the filler is deleted");
    assert!(eventually(|| says(&mut patient, &["status"], "All is well")));
    patient.check_all();
}
