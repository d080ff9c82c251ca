//! A restore does not fill the disk that it writes to.

use std::process::Command;

use super::volume::Volume;
use super::{made, patient_on};
use crate::support::{eventually, http_json};

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_restore_that_does_not_fit_is_refused_and_a_forced_one_leaves_space_for_puts() {
    let Some(volume) = made(|| Volume::create(768, &[])) else { return };
    let mut patient = patient_on(&volume, "");
    patient.put_many("value", 160, 900_000);
    let place = patient.cluster.directory.path().join("backups").display().to_string();
    assert!(patient.node().order(&["backup", "create", "--cluster", "--to", &place]).status.success());
    let (admin, address) = (patient.node().admin, patient.cluster.addresses().remove(0));
    let restore = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rondo"));
        // A restore that stops leaves its progress in the working directory.
        command.current_dir(patient.cluster.directory.path());
        let output = command.args(["backup", "restore", &place, "latest"]).args(words).output().expect("it starts");
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    // On this volume a forced restore stops at 138 MiB, and puts are refused below 92 MiB.
    volume.fill(175);
    let free_bytes = || http_json(admin, "/cluster/space")?["members"][0]["free_bytes"].as_u64();
    assert!(eventually(|| free_bytes().is_some_and(|bytes| bytes < 200 << 20)));

    let data = volume.path().join("copy").display().to_string();
    let copy = ["--addr", &address, "--keyspace", "default", "--as", "copy"];
    for words in [&["--to-data", &data][..], &copy] {
        let (is_done, said) = restore(words);
        assert!(!is_done && said.contains("needs about") && said.contains("--even-if-full"), "{said}");
    }
    let (is_done, said) = restore(&[&copy[..], &["--even-if-full"]].concat());
    assert!(!is_done && said.contains("the restore has stopped"), "{said}");
    patient.put_many("after", 5, 1000);
}
