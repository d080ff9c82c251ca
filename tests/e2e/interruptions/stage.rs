//! What all stories share: a node behind a [`Gate`], a shell, the seeded choices, and changes of keys and files.

use std::collections::BTreeMap;
use std::path::PathBuf;

use rondo_client::{Operation, Outcome};
use rondo_protocol::planted::Planted;
use rustix::process::Signal;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::gate::Gate;
use crate::support::account::patient;
use crate::support::shell::Shell;
use crate::support::{TestCluster, end_of, eventually, send};

/// The keys of a keyspace, each with its sorted values.
pub(super) type Content = BTreeMap<String, Vec<String>>;

pub(super) struct Stage {
    pub(super) cluster: TestCluster,
    pub(super) shell: Shell,
    gate: Gate,
    bug: Option<Planted>,
    seed: u64,
    draws: u64,
}

impl Stage {
    pub(super) fn new(seed: u64, bug: Option<Planted>) -> Stage {
        let mut cluster = TestCluster::lay_out(1, 1);
        let (gate, mut shell) = (Gate::before(cluster.nodes()[0].client), Shell::beside(&cluster));
        cluster.node(0).set("--advertise", &gate.address.to_string());
        shell.environment.extend(bug.map(|bug| format!("RONDO_PLANTED={bug:?}")));
        shell.define("@GATE", gate.address);
        let mut stage = Stage { cluster, shell, gate, bug, seed, draws: 0 };
        stage.start_node();
        stage
    }

    pub(super) fn start_node(&mut self) {
        match self.bug {
            Some(bug) => self.cluster.node(0).restart_with(bug),
            None => self.cluster.node(0).restart(),
        }
    }

    pub(super) fn below(&mut self, count: u64) -> u64 {
        self.draws += 1;
        xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed) % count
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.directory.path().join(name)
    }

    /// Cuts a command off from the node within its first `bytes`, and ends it. Returns false if it has ended before.
    pub(super) fn interrupt_within(&mut self, line: &str, bytes: u64) -> bool {
        let signal = if self.below(2) == 0 { Signal::INT } else { Signal::KILL };
        self.interrupt_with(signal, line, bytes, || false)
    }

    /// Like [`Stage::interrupt_within`], and also as soon as `is_due` holds.
    pub(super) fn interrupt_with(
        &mut self,
        signal: Signal,
        line: &str,
        bytes: u64,
        mut is_due: impl FnMut() -> bool,
    ) -> bool {
        let bytes = self.below(bytes);
        self.gate.close_after(bytes);
        let (mut child, mut ended) = (self.shell.spawn(line), None);
        let has_stopped = eventually(|| {
            ended = child.try_wait().expect("it is a child");
            ended.is_some() || self.gate.is_closed() || is_due()
        });
        if ended.is_none() {
            send(child.id(), signal);
        }
        assert!(end_of(&mut child).is_some() && has_stopped, "{line}");
        let is_interrupted = ended.is_none() || self.gate.is_closed();
        println!("{signal:?} within {bytes} bytes; the gate is closed: {}; ended: {ended:?}", self.gate.is_closed());
        self.gate.open();
        is_interrupted
    }

    /// Imports `content`. `expires_at` is the expiry time of all values.
    pub(super) fn fill(&self, target: &str, content: &Content, expires_at: Option<u64>) {
        let line = |(key, values): (&String, &Vec<String>)| {
            let siblings: Vec<Value> =
                values.iter().map(|value| json!({ "value": value, "expires_at": expires_at })).collect();
            format!("{}\n", json!({ "key": key, "siblings": siblings }))
        };
        std::fs::write(self.path("filling"), content.iter().map(line).collect::<String>()).expect("writable");
        self.shell.run(&format!("rondo import filling --timeout 30s {target}"));
    }

    pub(super) fn content_of(&self, keyspace: &str) -> Content {
        content_in(&self.shell.run(&format!("rondo export {keyspace} --timeout 30s"))).expect("a right export")
    }

    /// Replaces all values of some of the first `keys` keys with `value`, or deletes them. Returns those keys.
    pub(super) fn write_some(&mut self, keyspace: &str, keys: u64, value: Option<&'static str>) -> Vec<String> {
        let (client, options) = (self.cluster.connect(), patient().keyspace(keyspace));
        let keys: Vec<String> = (0..5).map(|_| format!("k{}", self.below(keys))).collect();
        for key in &keys {
            let context = client.get(key, &options).expect("it is read").context;
            let write = value.map_or(Operation::delete(key.clone()), |value| Operation::put(key.clone(), value));
            let written = client.batch(vec![write.seen(context)], &options);
            assert!(matches!(written[..], [Ok(Outcome::Written(_))]), "{written:?}");
        }
        keys
    }

    /// Drops a keyspace, and creates an empty one of the same name. `flags` are those of both commands.
    pub(super) fn recreate(&self, keyspace: &str, policy: &str, flags: &str) {
        self.shell.run(&format!("rondo keyspace drop {keyspace} --yes {flags}"));
        self.shell.wait_for(&format!("rondo keyspace create {keyspace} --policy {policy} {flags}"), 0, "");
        self.shell.wait_for(&format!("rondo keys {keyspace} {flags}"), 0, "");
    }

    /// Changes a byte near the beginning of a file. Returns false if there is none.
    pub(super) fn tamper(&mut self, name: &str) -> bool {
        let mut bytes = std::fs::read(self.path(name)).unwrap_or_default();
        let Some(byte) = bytes.get_mut(10 + self.below(10) as usize) else { return false };
        *byte ^= 2;
        std::fs::write(self.path(name), bytes).expect("writable");
        true
    }
}

/// The keys `k0` and so on, each with `siblings` values that begin with `text`.
pub(super) fn numbered(keys: u64, siblings: u64, text: &str) -> Content {
    (0..keys)
        .map(|key| (format!("k{key}"), (0..siblings).map(|index| format!("{text}{key}.{index}")).collect()))
        .collect()
}

/// Parses the records among `lines`. Fails if one is invalid, or a key is repeated.
pub(super) fn content_in(lines: &str) -> Result<Content, String> {
    let mut content = Content::new();
    for line in lines.lines().filter(|line| line.starts_with('{')) {
        let record: Value = serde_json::from_str(line).map_err(|error| format!("{line}: {error}"))?;
        let siblings = record["siblings"].as_array().map_or(core::slice::from_ref(&record), Vec::as_slice);
        let mut values: Vec<String> =
            siblings.iter().filter_map(|it| it["value"].as_str().map(str::to_owned)).collect();
        values.sort();
        if content.insert(record["key"].as_str().unwrap_or_default().to_owned(), values).is_some() {
            return Err(format!("a key is repeated: {line}"));
        }
    }
    Ok(content)
}

pub(super) fn compare(found: &Content, expected: &Content) -> Result<(), String> {
    let differing = found.keys().chain(expected.keys()).find(|key| found.get(*key) != expected.get(*key));
    differing.map_or(Ok(()), |key| Err(format!("{key} has {:?} instead of {:?}", found.get(key), expected.get(key))))
}

/// The object that a command has printed with `--json`, or null.
pub(super) fn summary_in(said: &str) -> Value {
    serde_json::Deserializer::from_str(said).into_iter().next().and_then(Result::ok).unwrap_or_default()
}

pub(super) fn ensure(holds: bool, what: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("expected {what}")) }
}

pub(super) fn resume_flag(resumes: bool) -> &'static str {
    if resumes { "--resume" } else { "" }
}
