//! A load of the generator leaves each key with exactly one value.

use rustix::process::Signal;

use super::Story;
use super::stage::{Stage, ensure};

const KEYS: u64 = 3000;

struct Load {
    policy: &'static str,
}

pub(super) fn set_up(stage: &mut Stage) -> Box<dyn Story> {
    let policy = ["lww", "siblings", "register"][stage.below(3) as usize];
    stage.shell.run(&format!("rondo keyspace create rows --policy {policy}"));
    Box::new(Load { policy })
}

impl Story for Load {
    fn line(&self, _: bool) -> String {
        let load = "rondo-loadgen load --addr @GATE --keyspace rows --prefix k --timeout 30s --resume progress";
        format!("{load} --keys {KEYS} --value-size 32 --threads 1 --connections 2")
    }

    fn interrupt(&mut self, stage: &mut Stage, line: &str) -> bool {
        // The load takes less than the second between two saves, but Ctrl-C saves too.
        let signal = if stage.below(4) == 0 { Signal::KILL } else { Signal::INT };
        stage.interrupt_with(signal, line, 150 * KEYS, || false)
    }

    fn change(&mut self, stage: &mut Stage) -> bool {
        if stage.below(3) == 0 {
            stage.recreate("rows", self.policy, "");
        } else {
            let key = stage.below(KEYS / 2);
            stage.shell.run(&format!("rondo delete k{key:012} --keyspace rows"));
        }
        true
    }

    fn follow_advice(&mut self, stage: &mut Stage, said: &str) -> Option<String> {
        said.contains("delete this file to begin again").then(|| {
            stage.shell.run("rm progress");
            // Any second load adds siblings.
            stage.recreate("rows", self.policy, "");
            self.line(false)
        })
    }

    fn check(&self, stage: &Stage, code: i32, _: &str) -> Result<(), String> {
        let export = stage.shell.run("rondo export rows --timeout 30s");
        let keys = export.lines().filter(|line| line.starts_with('{') && !line.contains("\"siblings\":["));
        ensure((code, keys.count() as u64) == (0, KEYS), "one value for each key")
    }
}
