//! A scrub counts each object once, and finds all damage that is on the disk when it resumes.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;

use rustix::process::Signal;

use super::Story;
use super::stage::{Stage, ensure, resume_flag, summary_in};
use crate::support::account::patient;
use crate::support::{eventually, http_json};

const VALUE_BYTES: usize = 100_000;

#[derive(Default)]
struct Scrub {
    keys: u64,
    damaged: BTreeSet<u64>,
}

pub(super) fn set_up(stage: &mut Stage) -> Box<dyn Story> {
    let mut scrub = Scrub::default();
    scrub.add_keys(stage, 150);
    // This writes a run.
    stage.shell.run("rondo scrub --share 100");
    (0..stage.below(2)).for_each(|_| scrub.damage(stage));
    Box::new(scrub)
}

impl Scrub {
    fn add_keys(&mut self, stage: &Stage, count: u64) {
        let client = stage.cluster.connect();
        for key in self.keys..self.keys + count {
            client.put(format!("k{key}"), format!("<{key}>{}", ".".repeat(VALUE_BYTES)), &patient()).expect("stored");
        }
        self.keys += count;
    }

    /// Overwrites a byte of a random value in the runs.
    fn damage(&mut self, stage: &mut Stage) {
        let key = stage.below(self.keys);
        let found = stage.shell.try_run(&format!("grep -rboaF '<{key}>.....' n0/layout-0001/shard-000/runs")).1;
        for line in found.lines() {
            let [file, offset, ..] = line.split(':').collect::<Vec<_>>()[..] else { panic!("{found}") };
            let file = std::fs::File::options().write(true).open(stage.path(file)).expect("a run");
            file.write_all_at(b"!", offset.parse().expect("a number"))
                .and_then(|()| file.sync_data())
                .expect("writable");
            self.damaged.insert(key);
        }
    }
}

impl Story for Scrub {
    fn line(&self, resumes: bool) -> String {
        format!("rondo scrub --share 100 --json {}", resume_flag(resumes))
    }

    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool {
        let (admin, keys, kills_node) = (stage.cluster.nodes()[0].admin, stage.below(self.keys), stage.below(4) == 0);
        let job = || http_json(admin, "/admin/jobs").expect("it answers")["jobs"][0].clone();
        let is_due = || {
            Some(job()).is_some_and(|job| job["state"] == "running" && Some(keys) <= job["progress"]["keys"].as_u64())
        };
        // Ctrl-C cancels the job. A killed command leaves it running.
        let signal = if kills_node { Signal::KILL } else { Signal::INT };
        let is_interrupted = stage.interrupt_with(signal, &line.replace("100", "3"), u64::MAX / 2, is_due);
        if kills_node {
            stage.cluster.node(0).kill();
            stage.start_node();
        }
        assert!(eventually(|| job()["state"] != "running"));
        is_interrupted
    }

    fn change(&mut self, stage: &mut Stage) -> bool {
        if stage.below(3) == 0 {
            self.add_keys(stage, 3)
        } else {
            self.damage(stage)
        }
        false
    }

    fn check(&self, _: &Stage, code: i32, said: &str) -> Result<(), String> {
        let result = &summary_in(said)["result"];
        let (found, listed) = (result["damaged"].as_u64(), result["damage"].as_array().map(|list| list.len() as u64));
        let damaged = Some(self.damaged.len() as u64);
        ensure((found, listed) == (damaged, damaged), &format!("{damaged:?} damaged places"))?;
        ensure(result["objects"] == self.keys, &format!("{} objects", self.keys))?;
        ensure(code == if self.damaged.is_empty() { 0 } else { 5 }, "another exit code")
    }
}
