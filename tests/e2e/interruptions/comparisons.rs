//! `rondo standby verify` reports on the keyspaces that exist, and `rondo standby rejoin` saves each unsent write once.
//! The node of the stage is the standby, and later the new primary.

use rustix::process::Signal;

use super::Story;
use super::stage::{Content, Stage, compare, content_in, ensure, numbered, resume_flag, summary_in};
use crate::support::TestCluster;
use crate::support::account::patient;

const HAS_COPIED: &str = "has every write that was acknowledged before";
/// The keys of a rejoin that the new primary has overwritten, and the size of those values. A page holds one.
const REPLACED_KEYS: u64 = 32;
const REPLACED_BYTES: u64 = 600_000;

struct Verify {
    _primary: TestCluster,
    keys: u64,
    /// The keys that were added since the first run began.
    added: u64,
}

struct Rejoin {
    former: TestCluster,
    unsent: Content,
    directory: &'static str,
}

fn start_primary(stage: &mut Stage) -> TestCluster {
    let primary = TestCluster::start(1, 1);
    stage.shell.define("@A", format!("--addr {}", primary.nodes()[0].client));
    stage.shell.define("@PRIMARY", primary.nodes()[0].client);
    stage.shell.run("rondo keyspace create rows @A");
    primary
}

pub(super) fn set_up_verify(stage: &mut Stage) -> Box<dyn Story> {
    let (_primary, keys) = (start_primary(stage), 500 + stage.below(500));
    stage
        .shell
        .run("for user in link checker; do rondo user create $user --standby --monitor @A > $user.password; done");
    stage.shell.run("rondo cluster ca --out ca.pem @A");
    stage.shell.run("rondo standby follow @PRIMARY --user link --password-file link.password --ca ca.pem");
    stage.shell.wait_for("rondo standby status", 0, HAS_COPIED);
    // The comparison waits for the standby to copy these keys, so it has several rounds.
    stage.shell.run("rondo user suspend link @A");
    stage.shell.wait_for("rondo standby status", 6, "the user is suspended");
    stage.fill("--keyspace rows @A", &numbered(keys, 1, "a"), None);
    Box::new(Verify { _primary, keys, added: 0 })
}

impl Story for Verify {
    fn line(&self, resumes: bool) -> String {
        let login = "env RONDO_USER=checker RONDO_PASSWORD=$(cat checker.password) RONDO_CACERT=ca.pem";
        format!("{login} rondo standby verify --json {}", resume_flag(resumes))
    }

    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool {
        let directory = stage.path("");
        let has_saved = || {
            let mut files = std::fs::read_dir(&directory).expect("readable").flatten();
            files.any(|file| file.path().extension().is_some_and(|extension| extension == "progress"))
        };
        stage.interrupt_with(Signal::KILL, line, 400_000, has_saved)
    }

    fn change(&mut self, stage: &mut Stage) -> bool {
        if stage.below(2) == 0 {
            stage.recreate("rows", "lww", "@A");
            (self.keys, self.added) = (1 + stage.below(100), 0);
            stage.fill("--keyspace rows @A", &numbered(self.keys, 1, "b"), None);
            return true;
        }
        stage.shell.run(&format!("rondo put later{} value --keyspace rows @A", self.added));
        self.added += 1;
        false
    }

    fn before_last_run(&mut self, stage: &mut Stage) {
        stage.shell.run("rondo user resume link @A");
        stage.shell.wait_for("rondo standby status", 0, HAS_COPIED);
    }

    fn check(&self, _: &Stage, code: i32, said: &str) -> Result<(), String> {
        let [keys, earlier, differing] =
            ["keys", "compared_earlier", "differing"].map(|name| summary_in(said)[name].as_u64());
        // A result may lack later keys only if it says that it is from before the interruption.
        let least = self.keys + if earlier == Some(0) { self.added } else { 0 };
        let is_counted = keys.is_some_and(|keys| (least..=self.keys + self.added).contains(&keys));
        ensure(code == 0 && differing == Some(0) && is_counted, &format!("{least} equal keys"))
    }
}

pub(super) fn set_up_rejoin(stage: &mut Stage) -> Box<dyn Story> {
    let (former, unsent) = (start_primary(stage), numbered(200, 1, "old"));
    stage.shell.run("rondo standby follow @PRIMARY");
    stage.shell.wait_for("rondo standby status", 0, HAS_COPIED);
    stage.shell.run("rondo standby forget @GATE @A && rondo standby promote --even-if-alive");
    stage.shell.wait_for("rondo put first value", 0, "");
    stage.fill("--keyspace rows @A", &unsent, None);
    let client = stage.cluster.connect();
    for key in 0..REPLACED_KEYS {
        // Random bytes, which the link does not compress.
        let value: Vec<u8> = (0..REPLACED_BYTES / 8).flat_map(|_| stage.below(u64::MAX).to_le_bytes()).collect();
        client.put(format!("k{key}"), value, &patient().keyspace("rows")).expect("stored");
    }
    Box::new(Rejoin { former, unsent, directory: "unsent" })
}

impl Story for Rejoin {
    fn line(&self, resumes: bool) -> String {
        format!("rondo standby rejoin @GATE --save {} @A {}", self.directory, resume_flag(resumes))
    }

    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool {
        // A run that ends would make the former primary a standby.
        let is_first = !stage.path(self.directory).exists();
        stage.interrupt_within(line, if is_first { REPLACED_KEYS * REPLACED_BYTES } else { REPLACED_BYTES })
    }

    fn change(&mut self, stage: &mut Stage) -> bool {
        match stage.below(5) {
            0 => {
                self.former.node(0).kill();
                self.former.node(0).restart();
                false
            }
            1 => {
                stage.shell.try_run("test -e unsent/missing/rows.jsonl && echo '{torn' >> unsent/missing/rows.jsonl");
                false
            }
            2 => {
                stage.recreate("rows", "lww", "");
                true
            }
            _ => stage.tamper("unsent/missing/rows.jsonl"),
        }
    }

    fn follow_advice(&mut self, _: &mut Stage, said: &str) -> Option<String> {
        said.contains("with an empty directory").then(|| {
            self.directory = "again";
            self.line(false)
        })
    }

    fn check(&self, stage: &Stage, code: i32, _: &str) -> Result<(), String> {
        let saved = |kind: &str| content_in(&stage.shell.try_run(&format!("cat {}/{kind}/*", self.directory)).1);
        compare(&saved("*")?, &self.unsent)?;
        let replaced = stage.shell.run("rondo keys rows --all");
        let replaced: std::collections::BTreeSet<&str> =
            replaced.lines().filter(|key| self.unsent.contains_key(*key)).collect();
        ensure(saved("replaced")?.keys().map(String::as_str).eq(replaced), "the keys of the new primary as replaced")?;
        ensure(code == 0, "success")
    }
}
