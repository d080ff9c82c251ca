//! `rondo batch`: reads one operation per line, and prints one result per line in the same order. The effect is the
//! same as executing the lines one by one.

use std::io::{BufWriter, Write};
use std::time::Instant;

use flume::RecvTimeoutError;
use indicatif::ProgressBar;
use rondo_client::blocking::Client;
use rondo_client::{Operation, Outcome as Answer};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::operations::{Group, Step, WrittenOperation, is_read};
use rondo_common::text::set_bytes;
use serde_json::{Value, json};

use super::lines::{open, read_lines};
use super::single_key::{answer_json, exit_of, get_json, written_json};
use crate::bar_of;
use crate::connection::target::{ReadLevel, Request, WriteLevel};
use crate::limits::{BATCH_LINE_BYTES_MAX, BATCH_WAITS_FOR_MORE};
use crate::output::refusal::explain;
use crate::transfer::saved_write::SavedWrite;

/// The arguments of `rondo batch`.
#[derive(clap::Args, Debug)]
pub(crate) struct BatchArguments {
    /// A file of JSON lines; `-` reads standard input
    file: String,
    #[command(flatten)]
    read: ReadLevel,
    #[command(flatten)]
    write: WriteLevel,
    #[command(flatten)]
    request: Request,
}

/// Sends the operations of `rondo batch` to the cluster in groups, and prints their results.
struct Sender<W> {
    client: Client,
    arguments: BatchArguments,
    group: Group,
    /// The deadline for sending the pending group of operations, even if it is not full.
    send_at: Option<Instant>,
    worst: Exit,
    out: W,
}

/// Runs the operations of a file or pipe in groups. No operation waits longer than [`BATCH_WAITS_FOR_MORE`] for its
/// group to fill.
pub(crate) fn batch(arguments: BatchArguments) -> Outcome {
    let source = open(&arguments.file)?;
    let bytes = source.metadata().ok().filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
    let bar = |bytes| bar_of(bytes, "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta} left");
    let progress = bytes.map_or_else(ProgressBar::hidden, bar);
    let lines = read_lines(progress.wrap_read(source), BATCH_LINE_BYTES_MAX)?;
    let mut sender = Sender {
        client: arguments.request.target.connect()?,
        arguments,
        group: Group::default(),
        send_at: None,
        worst: Exit::Done,
        out: BufWriter::new(std::io::stdout().lock()),
    };
    for number in 1_u64.. {
        let line = match sender.send_at.map(|deadline| lines.recv_deadline(deadline)) {
            Some(Err(RecvTimeoutError::Timeout)) => {
                sender.send()?;
                lines.recv().ok()
            }
            Some(line) => line.ok(),
            None => lines.recv().ok(),
        };
        match line {
            None => break,
            Some(Ok(text)) if text.iter().all(u8::is_ascii_whitespace) => {}
            Some(Ok(text)) => match parse(&text) {
                Ok(step) => sender.add(step)?,
                Err(reason) => sender.refuse(number, &reason)?,
            },
            Some(Err(error)) => {
                // Execute the lines that were read so far, before reporting the read error.
                sender.send()?;
                return Err(Failure::new(Exit::BadInput, format!("cannot read the input: {error}")));
            }
        }
    }
    sender.send()?;
    progress.finish_and_clear();
    Ok(sender.worst)
}

/// Parses one line into an operation.
fn parse(line: &[u8]) -> Result<Step, String> {
    let text = str::from_utf8(line).map_err(|error| {
        let place = error.valid_up_to();
        format!(
            "the line is not UTF-8 text (byte 0x{:02x} in column {}): save the file as UTF-8",
            line[place],
            place + 1
        )
    })?;
    let start = text.trim_start();
    if !start.starts_with('{') || start.trim_end() == "{" {
        let found = if start.starts_with('[') { "an array" } else { "other text" };
        return Err(format!("expected one object per line, found {found}; `rondo import` reads CSV and JSON arrays"));
    }
    let written: WrittenOperation = serde_json::from_str(text).map_err(|error| {
        if SavedWrite::begins(line) {
            "`rondo standby rejoin` has saved this write: apply it with `rondo import`, which leaves a changed key alone".to_owned()
        } else {
            error.to_string()
        }
    })?;
    written.step()
}

impl<W: Write> Sender<W> {
    fn add(&mut self, step: Step) -> Result<(), Failure> {
        if !self.group.has_room_for(&step) {
            self.send()?;
        }
        self.group.add(step);
        self.send_at.get_or_insert_with(|| Instant::now() + BATCH_WAITS_FOR_MORE);
        Ok(())
    }

    /// Sends the pending group of operations, prints a result for each, and empties the group.
    fn send(&mut self) -> Result<(), Failure> {
        self.send_at = None;
        let group = std::mem::take(&mut self.group);
        if group.operations.is_empty() {
            return Ok(());
        }
        let BatchArguments { read, write, request, .. } = &self.arguments;
        let level = if group.is_read() { read.r } else { write.w };
        let keyspace = group.keyspace.as_deref().unwrap_or(&request.keyspace);
        let options = request.options(level).keyspace(keyspace);
        let operations = group.operations;
        let answers = self.client.batch(operations.clone(), &options);
        let routing = self.client.routing();
        for (operation, answer) in operations.iter().zip(answers) {
            let more = answer.as_ref().err().and_then(|error| explain(error, &routing, keyspace.as_bytes(), level));
            let (exit, mut object) = describe(operation, answer);
            if let Some(words) = more {
                object["reason"] = format!("refused: {words}").into();
            }
            self.worst = self.worst.max(exit);
            writeln!(self.out, "{object}")?;
        }
        Ok(self.out.flush()?)
    }

    /// Prints the error for an invalid line, after the results of all earlier lines.
    fn refuse(&mut self, line: u64, reason: &str) -> Result<(), Failure> {
        self.send()?;
        self.worst = self.worst.max(Exit::BadInput);
        writeln!(self.out, "{}", json!({ "result": "bad_input", "line": line, "reason": reason }))?;
        Ok(self.out.flush()?)
    }
}

fn describe(operation: &Operation, answer: Result<Answer, rondo_client::Error>) -> (Exit, Value) {
    let key = operation.key();
    match answer {
        Ok(Answer::Get(found)) => (exit_of(&found), get_json(key, &found)),
        Ok(Answer::Change(change)) => (Exit::Done, answer_json("changed", key, &change.context, &change.receipt)),
        Ok(Answer::Written(written)) => {
            let result = if matches!(operation, Operation::Delete { .. }) { "deleted" } else { "stored" };
            (Exit::Done, written_json(result, key, &written))
        }
        Err(error) => {
            let Failure { exit, message } =
                if is_read(operation) { Failure::of_read(&error) } else { Failure::of_write(&error) };
            let result = match exit {
                Exit::Unknown => "unknown",
                Exit::BadInput => "bad_input",
                _ => "refused",
            };
            let object = json!({ "result": result, "kind": error.kind(), "reason": message });
            (exit, set_bytes(object, "key", key))
        }
    }
}
