//! One node process of `rondo dev`.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use rondo_common::exit::{Exit, Failure};
use rustix::process::{Pid, Signal, kill_process};

use super::plan::PlannedNode;

/// The process of a node. It stops when its parent exits, for whatever reason.
#[derive(Debug)]
pub(super) struct Child {
    pub(super) node: PlannedNode,
    process: std::process::Child,
}

impl Child {
    /// Starts the node, with its output redirected to its log.
    pub(super) fn start(node: &PlannedNode) -> Result<Child, Failure> {
        let failed = |what: &'static str| {
            move |error: io::Error| Failure::new(Exit::Failed, format!("cannot {what} {}: {error}", node.name))
        };
        let log = File::options().create(true).append(true).open(&node.log).map_err(failed("open the log file of"))?;
        let also = log.try_clone().map_err(failed("redirect the output to the log file of"))?;
        let process = Command::new(&node.program)
            .arg("serve")
            .arg("--config")
            .arg(&node.config)
            .args(["--stop-with-parent", &std::process::id().to_string()])
            // No load balancer has to notice the stop.
            .arg("--unready-seconds=0")
            .stdin(Stdio::null())
            .stdout(also)
            .stderr(log)
            // Put the child in its own process group. Ctrl-C signals the parent's whole group, so the child would
            // otherwise be signalled twice: by the terminal and by the parent.
            .process_group(0)
            .spawn()
            .map_err(failed("start"))?;
        Ok(Child { node: node.clone(), process })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The exit status as text, if the process has exited.
    pub(super) fn end(&mut self) -> Option<String> {
        match self.process.try_wait() {
            Ok(status) => status.map(|status| status.to_string()),
            Err(error) => Some(error.to_string()),
        }
    }

    pub(super) fn ask_to_stop(&mut self) {
        if self.end().is_none()
            && let Some(pid) = Pid::from_raw(self.process.id().cast_signed())
        {
            // This fails if the process has just exited, which is fine.
            let _ = kill_process(pid, Signal::TERM);
        }
    }

    pub(super) fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
