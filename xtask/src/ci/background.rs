//! Runs steps ahead of their turn, one after the other, with the CPU time that the tests leave unused.
//!
//! The output of a step is kept until its turn, so the log has the same order as that of a serial run.

use std::fs;
use std::io;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Instant;

use tempfile::NamedTempFile;

use super::Outcome;
use crate::proc::command_line;

/// The `nice` value of the steps: a thread of a test gets 28 times their share of a contended core. With an even lower
/// priority, a compiler that is preempted while it holds a lock of the file system could stall a node's syncs.
const NICENESS: &str = "15";

/// The queue of steps that run in the background.
pub struct Background {
    finished: Receiver<(String, Outcome)>,
}

impl Background {
    /// Starts to run the commands in their order. An `Err` stands for a step that cannot start.
    pub fn start(commands: Vec<Result<Command, String>>) -> Background {
        let (sender, finished) = mpsc::channel();
        thread::spawn(move || {
            commands.into_iter().try_for_each(|command| {
                let (began, mut output) = (Instant::now(), String::new());
                let result = command.and_then(|command| execute(&command, &mut output));
                sender.send((output, Outcome { result, duration: began.elapsed() }))
            })
        });
        Background { finished }
    }

    /// Waits until the next command has ended, and passes on the lines of its output.
    pub fn wait_for_next(&self, on_line: &mut impl FnMut(&str)) -> Outcome {
        let (output, outcome) = self.finished.recv().expect("each command has one outcome");
        output.lines().for_each(on_line);
        outcome
    }
}

/// Runs the program and arguments of `command` at low priority. Sets `output` to its stdout and stderr.
fn execute(command: &Command, output: &mut String) -> Result<(), String> {
    let mut nice = Command::new("nice");
    nice.args(["-n", NICENESS]).arg(command.get_program()).args(command.get_args());
    let shown = command_line(&nice);
    let mut run = || -> io::Result<_> {
        let log = NamedTempFile::new()?;
        let file = log.as_file();
        let status = nice.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file.try_clone()?).status()?;
        *output = format!("{shown}\n{}", String::from_utf8_lossy(&fs::read(log.path())?));
        Ok(status)
    };
    let status = run().map_err(|error| format!("{shown}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{shown}: {status}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Result<Command, String> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Ok(command)
    }

    /// The output of the next command without its command line, and whether it succeeded.
    fn next(background: &Background) -> (Vec<String>, bool) {
        let mut lines = Vec::new();
        let outcome = background.wait_for_next(&mut |line| lines.push(line.to_owned()));
        (lines.into_iter().skip(1).collect(), outcome.result.is_ok())
    }

    #[test]
    fn a_failure_keeps_its_output_and_does_not_hide_later_steps() {
        let background =
            Background::start(vec![shell("echo out; echo err >&2; exit 3"), Err("no".to_owned()), shell("echo last")]);
        assert_eq!(next(&background), (vec!["out".to_owned(), "err".to_owned()], false));
        assert_eq!(next(&background), (vec![], false));
        assert_eq!(next(&background), (vec!["last".to_owned()], true));
    }

    #[test]
    fn steps_run_before_their_turn_at_low_priority() {
        let directory = tempfile::tempdir().expect("a directory");
        let mark = directory.path().join("mark");
        let background = Background::start(vec![shell("nice"), shell(&format!("touch '{}'", mark.display()))]);
        while !mark.exists() {
            thread::park_timeout(std::time::Duration::from_millis(10));
        }
        let (lines, _) = next(&background);
        assert!(lines[0].parse::<i32>().expect("a number") >= 15, "{lines:?}");
        assert!(next(&background).1);
    }
}
