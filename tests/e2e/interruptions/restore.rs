//! A restore leaves each key with the values of the backup, unless a client has written it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use rondo_common::clock::unix_millis;
use serde_json::Value;

use super::Story;
use super::stage::{Content, Stage, compare, ensure, numbered, resume_flag, summary_in};
use crate::support::TestCluster;

const KEYS: u64 = 2000;
/// Name, policy and the siblings of each key.
const KEYSPACES: [(&str, &str, u64); 3] =
    [("sessions", "lww", 1), ("baskets", "siblings", 3), ("counts", "register", 1)];
/// The delays of a put, in milliseconds, that make its key differ: from a restore's tolerance to the put's timeout.
const LATE_MILLIS: RangeInclusive<u64> = 2000..=30_000;

struct Restore {
    /// The expiry time of each key of `sessions` in the backup.
    expiries: BTreeMap<String, u64>,
    /// For each keyspace, the keys whose last writer is a client.
    of_clients: BTreeMap<&'static str, Content>,
    overwrites: bool,
}

pub(super) fn set_up(stage: &mut Stage) -> Box<dyn Story> {
    let source = TestCluster::start(1, 1);
    let at = format!("--addr {}", source.nodes()[0].client);
    for (name, policy, siblings) in KEYSPACES {
        stage.shell.run(&format!("for at in '' '{at}'; do rondo keyspace create {name} --policy {policy} $at; done"));
        let expires_at = (name == "sessions").then(|| unix_millis() + 3_600_000);
        stage.fill(&format!("--keyspace {name} {at}"), &numbered(KEYS, siblings, name), expires_at);
    }
    stage.shell.run(&format!("rondo backup create --cluster --to $PWD/backups {at}"));
    Box::new(Restore { expiries: expiries_at(stage, &at), of_clients: BTreeMap::new(), overwrites: false })
}

/// The expiry times in `sessions`. `at` has the flags that choose the cluster.
fn expiries_at(stage: &Stage, at: &str) -> BTreeMap<String, u64> {
    let expiry = |record: Value| Some((record["key"].as_str()?.to_owned(), record["expires_at"].as_u64()?));
    stage
        .shell
        .run(&format!("rondo export sessions --timeout 30s {at}"))
        .lines()
        .map(summary_in)
        .filter_map(expiry)
        .collect()
}

impl Story for Restore {
    fn line(&self, resumes: bool) -> String {
        let existing = if self.overwrites { "--existing overwrite" } else { "" };
        format!("rondo backup restore backups latest --timeout 30s --json {existing} {}", resume_flag(resumes))
    }

    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool {
        stage.interrupt_within(line, 500 * KEYS)
    }

    fn change(&mut self, stage: &mut Stage) -> bool {
        let (name, policy, _) = KEYSPACES[stage.below(3) as usize];
        let of_clients = self.of_clients.entry(name).or_default();
        match stage.below(6) {
            0 => {
                stage.recreate(name, policy, "");
                of_clients.clear();
            }
            1 | 2 => stage.write_some(name, KEYS, None).iter().for_each(|key| drop(of_clients.remove(key))),
            3 | 4 => {
                let keys = stage.write_some(name, KEYS, Some("client"));
                of_clients.extend(keys.into_iter().map(|key| (key, vec!["client".to_owned()])));
            }
            _ => return stage.shell.try_run("rm restore-*.progress").0 == 0,
        }
        false
    }

    fn follow_advice(&mut self, _: &mut Stage, said: &str) -> Option<String> {
        self.overwrites = said.contains("only the oldest siblings");
        self.overwrites.then(|| self.line(false))
    }

    fn check(&self, stage: &Stage, code: i32, said: &str) -> Result<(), String> {
        let mut kept = 0;
        for (name, _, siblings) in KEYSPACES {
            let mut expected = numbered(KEYS, siblings, name);
            let of_clients = self.of_clients.get(name).filter(|_| !self.overwrites).cloned().unwrap_or_default();
            kept += of_clients.len() as u64;
            expected.extend(of_clients);
            compare(&stage.content_of(name), &expected)?;
        }
        let [restored, already, left_alone] =
            ["restored", "already", "left_alone"].map(|name| summary_in(said)[name].as_u64().unwrap_or_default());
        // A put has a relative TTL, so its delay postpones the expiry. A later run finds that such a key differs.
        let is_late = |(key, expiry): &(String, u64)| LATE_MILLIS.contains(&expiry.saturating_sub(self.expiries[key]));
        let late = expiries_at(stage, "").into_iter().filter(is_late).count() as u64;
        println!("{left_alone} keys are left alone; {kept} are of clients, and {late} expire late");
        ensure((code, restored + already + left_alone) == (0, 3 * KEYS), "each key to be counted once")?;
        ensure((kept..=kept + late).contains(&left_alone), "only the keys that differ to be left alone")
    }
}
