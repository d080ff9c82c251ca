//! The processes under test: real nodes, and this program running a single shard.
//!
//! The shard process reads requests from stdin and writes replies to stdout, one line of JSON each. It stops cleanly
//! when stdin closes or, like a node, on SIGTERM.

use crate::content::{Found, Version};
use crate::planted::Bug;
use crate::shard::DrivenShard;
use core::ops::Range;
use core::time::Duration;
use rondo_storage::{ClusterKeys, Engine, Keyring};
use rondo_test_common::launcher::{Log, Process, wait_until};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::{Deserialize, Serialize};
use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Timeout for operations that a healthy process completes within a second.
const PATIENCE: Duration = Duration::from_secs(60);

/// `strace` arguments that make every read of the file named after `-P` fail. Other calls are unaffected.
const FAILING_READS: &str = "--seccomp-bpf -f -qq -o /dev/null -e trace=read,pread64,readv,preadv \
     -e inject=read,pread64,readv,preadv:error=EIO -P";

/// Whether `strace` can inject read errors on this machine. Tries it on `head /etc/passwd`.
pub fn can_fail_reads() -> bool {
    let mut strace = Command::new("strace");
    let tried = strace.args(FAILING_READS.split_whitespace()).args(["/etc/passwd", "head", "/etc/passwd"]).output();
    tried.is_ok_and(|output| !output.status.success() && output.stdout.is_empty())
}

/// Retries until the attempt succeeds. Returns the last error after [`PATIENCE`].
pub fn patiently<T>(mut attempt: impl FnMut() -> Result<T, String>) -> Result<T, String> {
    let mut outcome = None;
    wait_until(PATIENCE, Duration::from_millis(50), || outcome.insert(attempt()).is_ok());
    outcome.expect("there is at least one attempt")
}

/// Runs a program to completion.
pub fn run<A: AsRef<OsStr>>(program: &str, arguments: impl IntoIterator<Item = A>) -> Result<(), String> {
    output_of(program, arguments).map(drop)
}

/// Runs a program to completion and returns its stdout.
pub fn output_of<A: AsRef<OsStr>>(program: &str, arguments: impl IntoIterator<Item = A>) -> Result<String, String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
    let said = || format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim());
    if output.status.success() { Ok(String::from_utf8_lossy(&output.stdout).into_owned()) } else { Err(said()) }
}

/// The last lines of a process' log.
pub fn last_words(log: &Path) -> String {
    Log(log.to_owned()).last_lines(6).join("\n")
}

/// Starts a process with pipes as its stdin and stdout, and appends its stderr to `log`.
pub fn start(command: &mut Command, log: &Path) -> Result<Process, String> {
    Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Log(log.to_owned()).open()?))
}

/// The data directory of one shard, and the options to open it with.
#[derive(clap::Args, Clone, Debug)]
pub struct ShardOptions {
    #[arg(long)]
    pub data: PathBuf,
    #[arg(long)]
    pub engine: Engine,
    #[arg(long)]
    pub segment_bytes: u64,
    /// Encrypt the files with the keys in this file.
    #[arg(long)]
    pub cluster_key_file: Option<PathBuf>,
    #[arg(long)]
    pub plant: Option<Bug>,
    /// The file that receives the stderr of the process.
    #[arg(skip)]
    pub log: PathBuf,
    /// Reads of this file fail with an I/O error.
    #[arg(skip)]
    pub unreadable: Option<PathBuf>,
}

#[derive(Serialize, Deserialize)]
enum Question {
    Write(Vec<Version>),
    Read(Range<u32>),
    Checkpoint,
}

/// The reply that the shard process prints after it opens and after each request.
#[derive(Serialize, Deserialize)]
struct Answer {
    last_record: u64,
    found: Vec<Found>,
}

/// The main loop of the shard process.
pub fn serve_shard(options: &ShardOptions) -> Result<(), String> {
    options.plant.into_iter().for_each(Bug::plant);
    let keys = options.cluster_key_file.as_deref().map(ClusterKeys::read).transpose();
    let keyring = Keyring::new(keys.map_err(|error| error.to_string())?);
    let must_stop = Arc::new(AtomicBool::new(false));
    let text = |error: std::io::Error| error.to_string();
    signal_hook::flag::register(signal_hook::consts::SIGTERM, Arc::clone(&must_stop)).map_err(text)?;
    let mut shard = DrivenShard::open(&options.data, &keyring, options.engine, options.segment_bytes)?;
    let say = |shard: &DrivenShard, found| {
        let answer = Answer { last_record: shard.last_record(), found };
        println!("{}", serde_json::to_string(&answer).expect("an answer is plain data"));
    };
    say(&shard, Vec::new());
    for line in std::io::stdin().lock().lines() {
        if must_stop.load(Ordering::Relaxed) {
            break;
        }
        let found = match serde_json::from_str(&line.map_err(text)?).map_err(|error| error.to_string())? {
            Question::Read(keys) => keys.map(|key| shard.read(key)).collect::<Result<_, _>>()?,
            Question::Write(versions) => shard.write(&versions).map(|()| Vec::new())?,
            Question::Checkpoint => shard.checkpoint().map(|()| Vec::new())?,
        };
        say(&shard, found);
    }
    shard.close()
}

/// A client of a shard process or of a cluster.
pub trait Client: Send {
    /// Writes versions and waits until they are acknowledged.
    fn write(&mut self, versions: &[Version]) -> Result<(), String>;
    /// Reads these keys.
    fn read(&mut self, keys: Range<u32>) -> Result<Vec<Found>, String>;
}

/// A client of a shard process, connected to its stdin and stdout.
pub struct ShardClient {
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    /// The number of the last record in the shard's log.
    pub last_record: u64,
}

impl ShardOptions {
    /// Starts this program as a child process that runs the shard.
    pub fn launch(&self) -> Result<Process, String> {
        let program = std::env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?;
        let mut command = Command::new(&program);
        if let Some(file) = &self.unreadable {
            command = Command::new("strace");
            command.args(FAILING_READS.split_whitespace()).arg(file).arg(program);
        }
        command.args(["shard", "--engine", self.engine.name(), "--data"]).arg(&self.data);
        command.args(["--segment-bytes", &self.segment_bytes.to_string()]);
        command
            .args(self.cluster_key_file.iter().flat_map(|file| [OsStr::new("--cluster-key-file"), file.as_os_str()]));
        command.args(self.plant.iter().flat_map(|bug| ["--plant".to_owned(), crate::report::name(bug)]));
        start(&mut command, &self.log)
    }

    /// Starts the process and waits until the shard is open.
    pub fn open(&self) -> Result<(Process, ShardClient), String> {
        let mut process = self.launch()?;
        let client = ShardClient::connect(&mut process)?;
        Ok((process, client))
    }
}

impl ShardClient {
    /// Waits until the shard of a process is open.
    pub fn connect(process: &mut Process) -> Result<ShardClient, String> {
        let (input, output) = (process.0.stdin.take(), process.0.stdout.take());
        let (input, output) = input.zip(output).ok_or("somebody has connected before")?;
        let mut client = ShardClient { input, output: BufReader::new(output), last_record: 0 };
        client.receive()?;
        Ok(client)
    }

    fn receive(&mut self) -> Result<Vec<Found>, String> {
        let answer = serde_json::from_str(&next_line(&mut self.output)?);
        let answer: Answer = answer.map_err(|_| "the process ended without an answer")?;
        self.last_record = answer.last_record;
        Ok(answer.found)
    }

    fn ask(&mut self, question: &Question) -> Result<Vec<Found>, String> {
        let question = serde_json::to_string(question).expect("a question is plain data");
        writeln!(self.input, "{question}").map_err(|error| format!("the process has ended: {error}"))?;
        self.receive()
    }

    /// Runs a checkpoint, which moves all data into the sorted store.
    pub fn checkpoint(&mut self) -> Result<(), String> {
        self.ask(&Question::Checkpoint).map(drop)
    }

    /// Stops the process cleanly.
    pub fn close(mut self, mut process: Process) -> Result<(), String> {
        drop(self.input);
        next_line(&mut self.output)?;
        match process.0.wait() {
            Ok(status) if status.success() => Ok(()),
            other => Err(format!("it did not stop well: {other:?}")),
        }
    }
}

impl Client for ShardClient {
    fn write(&mut self, versions: &[Version]) -> Result<(), String> {
        self.ask(&Question::Write(versions.to_vec())).map(drop)
    }

    fn read(&mut self, keys: Range<u32>) -> Result<Vec<Found>, String> {
        self.ask(&Question::Read(keys))
    }
}

/// Reads the next line; an empty string at EOF. Polling the pipe suffices: each request gets one line, so the buffer is
/// empty on entry.
fn next_line(output: &mut BufReader<ChildStdout>) -> Result<String, String> {
    let patience = Timespec { tv_sec: PATIENCE.as_secs() as i64, tv_nsec: 0 };
    if poll(&mut [PollFd::new(output.get_ref(), PollFlags::IN)], Some(&patience)) == Ok(0) {
        return Err(format!("no answer within {PATIENCE:?}"));
    }
    let mut line = String::new();
    output.read_line(&mut line).map_err(|error| error.to_string())?;
    Ok(line)
}
