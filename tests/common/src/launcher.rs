//! Starts servers and other child processes, keeps their logs, waits for them, signals them and kills them on drop.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Output};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// A child process that is killed on drop.
pub struct Process(pub Child);

impl Process {
    pub fn start(command: &mut Command) -> Result<Process, String> {
        command.spawn().map(Process).map_err(|error| cannot_start(command, &error))
    }

    /// Like [`Process::start`], but returns `None` if the program is not installed.
    pub fn start_if_installed(command: &mut Command) -> Result<Option<Process>, String> {
        match command.spawn() {
            Ok(child) => Ok(Some(Process(child))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(cannot_start(command, &error)),
        }
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }

    /// The exit status, if the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    /// Sends a signal. Do not call it after another method has seen the process end: its id may belong to another one.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        send_signal(self.pid(), signal)
    }

    /// Waits for the end of the process, and returns what it has written to the pipes of its stdout and stderr.
    pub fn wait_with_output(mut self) -> io::Result<Output> {
        drop(self.0.stdin.take());
        let (stdout, stderr) = (self.0.stdout.take(), self.0.stderr.take());
        // Read both pipes at once: the process blocks when either is full.
        let stderr = thread::spawn(|| read_to_end(stderr));
        let stdout = read_to_end(stdout)?;
        let stderr = stderr.join().expect("reading a pipe does not panic")?;
        Ok(Output { status: self.0.wait()?, stdout, stderr })
    }

    /// Sends SIGKILL unless the process has ended, and waits for its end.
    pub fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The file that receives the output of a process, across its restarts.
pub struct Log(pub PathBuf);

impl Log {
    /// Opens the file for appending, as the stdout or stderr of a command.
    pub fn open(&self) -> Result<File, String> {
        let file = OpenOptions::new().create(true).append(true).open(&self.0);
        file.map_err(|error| format!("cannot open {}: {error}", self.0.display()))
    }

    /// Directs both stdout and stderr of `command` to the file.
    pub fn capture(&self, command: &mut Command) -> Result<(), String> {
        command.stdout(self.open()?).stderr(self.open()?);
        Ok(())
    }

    /// The output so far; empty if it cannot be read.
    pub fn text(&self) -> String {
        fs::read_to_string(&self.0).unwrap_or_default()
    }

    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let text = self.text();
        text.lines().skip(text.lines().count().saturating_sub(count)).map(str::to_owned).collect()
    }
}

/// Sends a signal to any process.
pub fn send_signal(pid: u32, signal: Signal) -> io::Result<()> {
    let process = Pid::from_raw(pid.cast_signed()).expect("a process id is not zero");
    Ok(kill_process(process, signal)?)
}

/// Polls `condition` every `interval`, and returns whether it became true. The last poll begins after `limit`, so that
/// a stall of the caller does not fail the wait.
pub fn wait_until(limit: Duration, interval: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    while began.elapsed() < limit {
        if condition() {
            return true;
        }
        thread::park_timeout(interval);
    }
    condition()
}

fn read_to_end(pipe: Option<impl Read>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

fn cannot_start(command: &Command, error: &io::Error) -> String {
    format!("cannot start {}: {error}", command.get_program().display())
}
