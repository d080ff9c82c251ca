//! Unpacks and starts a cluster of the table, and compares its keys with the expected ones.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::MutexGuard;

use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};

use super::table::{Archive, Content, Site};
use super::{LAST, released, sh, take_ports, unpack_program};
use crate::support::eventually;
use crate::support::redis::Program;

/// This version's program.
pub fn new_program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_rondo"))
}

/// An unpacked archive.
pub struct StoredCluster {
    /// The processes, each with the port of its site. Dropped first, because they use the directory and the ports.
    nodes: Vec<(u16, Program)>,
    ports: Option<MutexGuard<'static, ()>>,
    pub archive: Archive,
    /// The site that commands go to.
    pub site: Site,
    pub home: PathBuf,
    /// The folder of the last release.
    last_release: PathBuf,
    directory: TempDir,
}

impl StoredCluster {
    /// Prints a skip and returns `None` if the release is missing.
    pub fn unpack(archive: Archive) -> Option<StoredCluster> {
        println!("{} of {}", archive.files[0], archive.commit);
        let folder = released(archive.commit)?;
        let last_release = released(LAST)?;
        let directory = TempDir::new().expect("a temporary directory");
        for file in archive.files {
            sh("tar -xJf \"$1\" -C \"$2\"", &[&folder.join(file), directory.path()]);
        }
        let home = directory.path().join(archive.home);
        sh("for key in \"$1\"/*.key; do [ ! -e \"$key\" ] || chmod 600 \"$key\"; done", &[&home]);
        Some(StoredCluster {
            nodes: Vec::new(),
            ports: None,
            site: archive.primary,
            archive,
            home,
            last_release,
            directory,
        })
    }

    /// The program of the last release.
    pub fn old_program(&self) -> PathBuf {
        let program = self.directory.path().join("released-rondo");
        if program.exists() { program } else { unpack_program(&self.last_release, self.directory.path()) }
    }

    /// Starts `site` with this version's program, and sends the later commands to it. Returns once its first node has
    /// links to all others.
    pub fn start(&mut self, site: Site) {
        self.ports.get_or_insert_with(take_ports);
        self.site = site;
        for line in site.commands {
            let log = fs::File::options().create(true).append(true).open(self.home.join("nodes.log"));
            let log = log.expect("the folder is writable");
            let mut command = Command::new(new_program());
            command.args(line.split(' ')).current_dir(&self.home).stdin(Stdio::null()).stdout(Stdio::null());
            self.nodes.push((site.port, Program::start(command.stderr(log)).expect("it starts")));
        }
        let succeeds = |line: &str| self.run(new_program(), "shop", line).status.success();
        assert!(eventually(|| succeeds("get k1")), "the cluster does not answer\n{}", self.logs());
        // A quorum answers gets, but a report such as `rondo audit` fails until all members answer.
        let audit = format!("audit --admin {}", site.admin);
        assert!(eventually(|| succeeds(&audit)), "a member does not answer\n{}", self.logs());
    }

    pub fn kill(&mut self, site: Site) {
        self.nodes.retain(|(port, _)| *port != site.port);
    }

    /// The logs of the nodes, for the message of a failed test.
    fn logs(&self) -> String {
        fs::read_to_string(self.home.join("nodes.log")).unwrap_or_default()
    }

    /// `None` in an open cluster.
    pub fn password(&self, user: &str) -> Option<String> {
        let file = self.home.join(format!("{user}.password"));
        file.exists().then(|| fs::read_to_string(file).expect("it is text").trim().to_owned())
    }

    /// Runs a command line of `program`, in the cluster's folder. In a closed cluster it logs in as `user`.
    pub fn run(&self, program: &Path, user: &str, line: &str) -> Output {
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(&self.home).stdin(Stdio::null());
        command.env("RONDO_ADDR", format!("127.0.0.1:{}", self.site.port));
        if let Some(password) = self.password(user) {
            command.env("RONDO_USER", user).env("RONDO_PASSWORD", password);
        }
        command.output().expect("the program starts")
    }

    /// Runs a command line that must succeed, as the user `shop`. Returns its output.
    pub fn said(&self, program: &Path, line: &str) -> String {
        let output = self.run(program, "shop", line);
        let (said, complaint) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "{line}: {}: {said}{complaint}{}", output.status, self.logs());
        said.trim_end().to_owned()
    }

    /// Reads the `expected` keys with `program`.
    pub fn check(&self, program: &Path, expected: &Content) {
        check_content(expected, |line| self.run(program, "shop", line));
    }
}

/// Gets each `expected` key with the command `batch`, and compares its values. `run` runs a command line of rondo.
pub fn check_content(expected: &Content, run: impl Fn(&str) -> Output) {
    let keyspaces: BTreeSet<&str> = expected.keys().map(|(keyspace, _)| *keyspace).collect();
    for keyspace in keyspaces {
        let keys: Vec<_> = expected.iter().filter(|((own, _), _)| *own == keyspace).collect();
        let mut file = NamedTempFile::new().expect("a temporary file");
        let gets: String =
            keys.iter().map(|((_, key), _)| format!("{}\n", json!({ "op": "get", "key": key }))).collect();
        file.write_all(gets.as_bytes()).expect("written");
        let output = run(&format!("batch {} --keyspace {keyspace} --timeout 30s", file.path().display()));
        let answers = String::from_utf8(output.stdout).expect("JSON is text");
        assert_eq!(answers.lines().count(), keys.len(), "{keyspace}: {}", String::from_utf8_lossy(&output.stderr));
        for (((_, key), values), answer) in keys.into_iter().zip(answers.lines()) {
            assert!(values_of(answer) == *values, "{keyspace} {key}: {answer:.400}");
        }
    }
}

/// The sorted values in one answer of `rondo batch`.
fn values_of(line: &str) -> Vec<String> {
    let answer: Value = serde_json::from_str(line).expect("JSON");
    assert!(["found", "not_found"].contains(&answer["result"].as_str().expect("a word")), "{answer}");
    let values = answer["values"].as_array().into_iter().flatten();
    let mut values: Vec<_> = values.map(|value| value["value"].as_str().expect("text").to_owned()).collect();
    values.sort();
    values
}
