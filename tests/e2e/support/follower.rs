//! A running `rondo watch` of any version, and the values that it has printed.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::NamedTempFile;

use super::{TestCluster, eventually};

pub struct WatchProcess {
    process: Child,
    output: NamedTempFile,
}

impl WatchProcess {
    pub fn start(program: &Path, cluster: &TestCluster, arguments: &[&str]) -> WatchProcess {
        let output = NamedTempFile::new_in(cluster.directory.path()).expect("a file");
        let file = || output.as_file().try_clone().expect("a descriptor");
        let mut command = Command::new(program);
        command.args(["watch", "--timeout", "60s", "--addr", &cluster.addresses()[0]]).args(arguments);
        let process = command.stdin(Stdio::null()).stdout(file()).stderr(file()).spawn().expect("it starts");
        WatchProcess { process, output }
    }

    /// Waits until the last line about each of `keys` has `value`. The program must keep running.
    #[track_caller]
    pub fn await_value(&mut self, keys: &[&str], value: &str) {
        self.await_values(&keys.iter().map(|key| ((*key).to_owned(), value.to_owned())).collect());
    }

    /// Like `await_value`, with a value for each key.
    #[track_caller]
    pub fn await_values(&mut self, values: &BTreeMap<String, String>) {
        let (mut text, mut missing) = (String::new(), None);
        let has_all = eventually(|| {
            let ended = self.process.try_wait().expect("it is a child");
            text = std::fs::read_to_string(self.output.path()).expect("text");
            assert_eq!(ended, None, "{:?}", text.lines().last());
            let key_of = |line| Some(serde_json::from_str::<Value>(line).ok()?["key"].as_str()?.to_owned());
            let last: BTreeMap<String, &str> = text.lines().filter_map(|line| Some((key_of(line)?, line))).collect();
            let has = |key, value: &String| last.get(key).is_some_and(|line| line.contains(&format!("{value:?}")));
            missing = values.iter().find(|(key, value)| !has(*key, value));
            missing.is_none()
        });
        assert!(has_all, "{missing:?} is missing; the last line is {:?}", text.lines().last());
    }
}

impl Drop for WatchProcess {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
