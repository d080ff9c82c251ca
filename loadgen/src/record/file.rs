//! Writes and parses the lines of a record. `docs/spec/loadgen.md` has the format.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::file_error::of_file;
use crate::limits::LINE_BYTES_MAX;
use crate::units::wall_clock;
use crate::workload::part::Part;

const TITLE: &str = "rondo-loadgen record 2";
const TITLE_OF_VERSION_1: &str = "rondo-loadgen record 1";

/// Says which keys the numbers in a record stand for.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct RecordHeader {
    pub(crate) keyspace: String,
    pub(crate) prefix: String,
    /// As text, which keeps every digit.
    pub(crate) ring_share: Option<String>,
    pub(crate) keys_file: Option<String>,
    pub(crate) part: Part,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordedWrite {
    pub(crate) key_index: u64,
    /// The start of the write, in nanoseconds since 1970.
    pub(crate) sequence: u64,
    /// The nanoseconds until the acknowledgement; 0 if the outcome is unknown.
    pub(crate) took: u64,
    pub(crate) is_acknowledged: bool,
    pub(crate) is_delete: bool,
}

#[derive(Debug)]
pub(super) enum Line {
    Write(RecordedWrite),
    /// A run has begun at this time.
    Started(u64),
    /// All writes of the run that began at this time are recorded.
    Finished(u64),
}

impl RecordHeader {
    /// Refuses a command whose keys are not those of the record.
    pub(crate) fn check(&self, command: &RecordHeader) -> io::Result<()> {
        match self.options().into_iter().zip(command.options()).find(|(ours, theirs)| ours != theirs) {
            None => Ok(()),
            Some(((flag, ours), (_, theirs))) => Err(io::Error::other(format!(
                "the record was written with {flag} {ours:?}, not {theirs:?}: use the same, or another record"
            ))),
        }
    }

    pub(crate) fn options(&self) -> [(&'static str, String); 5] {
        [
            ("--keyspace", self.keyspace.clone()),
            ("--prefix", self.prefix.clone()),
            ("--ring-share", self.ring_share.clone().unwrap_or_default()),
            ("--keys-file", self.keys_file.clone().unwrap_or_default()),
            ("--part", self.part.to_string()),
        ]
    }
}

impl RecordedWrite {
    pub(crate) fn append_line(self, out: &mut Vec<u8>) {
        out.push(match (self.is_delete, self.is_acknowledged) {
            (false, true) => b'A',
            (false, false) => b'U',
            (true, true) => b'D',
            (true, false) => b'E',
        });
        writeln!(out, " {} {} {}", self.key_index, self.sequence, self.took).expect("writing to memory cannot fail");
    }
}

#[derive(Debug)]
pub(crate) struct RecordWriter {
    file: File,
    path: PathBuf,
    started_at: u128,
}

impl RecordWriter {
    /// Opens or creates a record for appending.
    pub(crate) fn open(path: &Path, header: &RecordHeader) -> io::Result<RecordWriter> {
        let file = prepare(path, header).map_err(|error| of_file(path, &error))?;
        let mut writer = RecordWriter { file, path: path.to_owned(), started_at: wall_clock().as_nanos() };
        writer.append(format!("S {}\n", writer.started_at).as_bytes())?;
        Ok(writer)
    }

    pub(crate) fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        self.file.write_all(lines).map_err(|error| of_file(&self.path, &error))
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.append(format!("F {}\n", self.started_at).as_bytes())
    }
}

fn prepare(path: &Path, header: &RecordHeader) -> io::Result<File> {
    let mut file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
    let length = file.metadata()?.len();
    if length == 0 {
        file.write_all(format!("{TITLE}\n{}\n", serde_json::to_string(header)?).as_bytes())?;
        return Ok(file);
    }
    match RecordReader::open(path)?.header {
        Some(own) => own.check(header)?,
        // The lines of version 1 are valid in version 2.
        None => OpenOptions::new().write(true).open(path)?.write_all(TITLE.as_bytes())?,
    }
    // Remove an unterminated last line, so that it cannot corrupt the next one.
    let from = length.saturating_sub(LINE_BYTES_MAX as u64);
    let mut tail = vec![0; (length - from) as usize];
    file.read_exact_at(&mut tail, from)?;
    let last = tail.iter().rposition(|&byte| byte == b'\n').ok_or_else(|| io::Error::other("its end is damaged"))?;
    if last + 1 < tail.len() {
        file.set_len(from + last as u64 + 1)?;
    }
    Ok(file)
}

#[derive(Debug)]
pub(crate) struct RecordReader {
    /// `None` for a record that was begun in version 1.
    pub(crate) header: Option<RecordHeader>,
    file: BufReader<File>,
    line: String,
    line_number: u64,
}

impl RecordReader {
    pub(crate) fn open(path: &Path) -> io::Result<RecordReader> {
        let file = BufReader::new(File::open(path)?);
        let mut reader = RecordReader { header: None, file, line: String::new(), line_number: 0 };
        if !reader.read_line()? || ![TITLE, TITLE_OF_VERSION_1].contains(&reader.line.trim_end()) {
            return Err(reader.broken("this is not a file written by --record, or it is of a later version"));
        }
        if reader.file.fill_buf()?.starts_with(b"{") {
            reader.read_line()?;
            reader.header = serde_json::from_str(&reader.line).map_err(|error| reader.broken(&error.to_string()))?;
        }
        Ok(reader)
    }

    /// Ignores an unterminated last line, which a killed generator leaves behind.
    pub(super) fn next_line(&mut self) -> io::Result<Option<Line>> {
        if !self.read_line()? {
            return Ok(None);
        }
        parse(&self.line).map(Some).ok_or_else(|| self.broken("expected a line such as `A KEY SEQUENCE NANOSECONDS`"))
    }

    /// Returns false if no whole line is left.
    fn read_line(&mut self) -> io::Result<bool> {
        self.line.clear();
        self.line_number += 1;
        if (&mut self.file).take(LINE_BYTES_MAX as u64).read_line(&mut self.line)? == LINE_BYTES_MAX {
            return Err(self.broken("the line is too long for a record"));
        }
        Ok(self.line.ends_with('\n'))
    }

    fn broken(&self, why: &str) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("line {}: {why}", self.line_number))
    }
}

fn parse(line: &str) -> Option<Line> {
    let mut fields = line.split_ascii_whitespace();
    let (letter, number) = (fields.next()?, fields.next()?.parse().ok()?);
    let line = match letter {
        "S" => Line::Started(number),
        "F" => Line::Finished(number),
        "A" | "U" | "D" | "E" => Line::Write(RecordedWrite {
            key_index: number,
            sequence: fields.next()?.parse().ok()?,
            // Version 1 has no durations, because its writes of one key never overlap.
            took: fields.next().unwrap_or("0").parse().ok()?,
            is_acknowledged: matches!(letter, "A" | "D"),
            is_delete: matches!(letter, "D" | "E"),
        }),
        _ => return None,
    };
    fields.next().is_none().then_some(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::RngExt;

    fn read(path: &Path) -> io::Result<Vec<RecordedWrite>> {
        let (mut reader, mut writes) = (RecordReader::open(path)?, Vec::new());
        while let Some(line) = reader.next_line()? {
            if let Line::Write(write) = line {
                writes.push(write);
            }
        }
        Ok(writes)
    }

    #[test]
    fn a_record_goes_on_in_the_same_file_after_a_cut_line() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let header = RecordHeader {
            keyspace: "a".into(),
            prefix: "\"\n ".into(),
            ring_share: None,
            keys_file: None,
            part: Part::WHOLE,
        };
        let (mut random, mut wanted) = (crate::random::stream(3, 3), Vec::new());
        for _ in 0..100 {
            let (key_index, sequence, took, is_acknowledged, is_delete) = random.random();
            let (write, mut line) =
                (RecordedWrite { key_index, sequence, took, is_acknowledged, is_delete }, Vec::new());
            write.append_line(&mut line);
            line.extend_from_within(..random.random_range(..line.len()));
            RecordWriter::open(file.path(), &header).expect("opens").append(&line).expect("appends");
            wanted.push(write);
        }
        assert_eq!(read(file.path()).expect("reads"), wanted);
    }

    #[test]
    fn a_file_that_is_no_record_is_refused_with_its_line() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let long = format!("{TITLE}\n{}\nA 1 2\n", "\0".repeat(LINE_BYTES_MAX));
        for (text, line) in
            [("something\n", "line 1"), (&long, "line 2"), ("rondo-loadgen record 1\nA 1 2\nB 1 2\n", "line 3")]
        {
            std::fs::write(&file, text).expect("writes");
            let error = read(file.path()).expect_err("no record");
            assert!(error.to_string().contains(line), "{error}");
        }
    }
}
