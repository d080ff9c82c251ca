//! A program that answers each line of its input with one line of JSON.

use std::io::{BufRead, BufReader, Write};
use std::process::{ChildStdout, Command, Stdio};

use rondo_test_common::launcher::Process;
use serde::de::DeserializeOwned;

/// The running program. It is killed on drop, and prints its own errors.
pub struct Dialogue {
    process: Process,
    lines: BufReader<ChildStdout>,
}

impl Dialogue {
    pub fn start(command: &mut Command) -> Result<Dialogue, String> {
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let lines = BufReader::new(process.0.stdout.take().expect("stdout was asked to be piped"));
        Ok(Dialogue { process, lines })
    }

    pub fn ask<T: DeserializeOwned>(&mut self, question: &str) -> Result<T, String> {
        let (input, mut line) = (self.process.0.stdin.as_mut().expect("stdin was asked to be piped"), String::new());
        let talked = writeln!(input, "{question}").and_then(|()| self.lines.read_line(&mut line));
        let answer = talked.ok().and_then(|_| serde_json::from_str(&line).ok());
        answer.ok_or_else(|| format!("the program has failed at `{question}`"))
    }
}
