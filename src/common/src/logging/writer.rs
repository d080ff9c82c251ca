//! A thread that writes log lines from a queue, so that no other thread blocks when the output is slow.
//!
//! The program that reads the output can stall indefinitely: a hanging log driver, a paused pipe, or a terminal after
//! Ctrl-S. The queue then fills, and further lines are dropped and counted. When output resumes, the thread writes a
//! notice of how many lines are missing.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use flume::{Receiver, Sender};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;

use crate::limits::{LOG_BYTES_WAITING_MAX, LOG_LINES_AT_ONCE, LOG_LINES_WAITING_MAX};

/// The handle through which lines are queued for the writer thread.
#[derive(Debug)]
pub(super) struct LineWriter {
    entries: Sender<Entry>,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    waiting_bytes: AtomicUsize,
    dropped_lines: AtomicU64,
}

#[derive(Debug)]
enum Entry {
    /// One or more complete log lines. `dropped_before` is the cumulative count of dropped lines at the time this entry
    /// was queued.
    Line { text: Vec<u8>, dropped_before: u64 },
    /// A flush marker. The writer thread drops the sender once everything queued before it is written.
    Flush(Sender<()>),
}

impl LineWriter {
    /// Starts the thread that writes queued lines to `output`. After lines were dropped, it calls `notice` with their
    /// number, and writes the returned message in their place.
    pub(super) fn start(output: File, notice: impl Fn(u64) -> String + Send + 'static) -> io::Result<LineWriter> {
        let (entries, queue) = flume::bounded(LOG_LINES_WAITING_MAX);
        let counts = Arc::<Counts>::default();
        let thread = WriterThread { output, notice, counts: Arc::clone(&counts), told: 0 };
        std::thread::Builder::new().name("log".to_owned()).spawn(move || thread.run(&queue))?;
        Ok(LineWriter { entries, counts })
    }

    /// Queues a line, or drops it if the queue is full. Never blocks.
    pub(super) fn push(&self, text: Vec<u8>) {
        let bytes = text.len();
        let waiting = self.counts.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        let dropped_before = self.dropped_lines();
        if LOG_BYTES_WAITING_MAX < waiting + bytes
            || self.entries.try_send(Entry::Line { text, dropped_before }).is_err()
        {
            self.counts.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            self.counts.dropped_lines.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits until all lines pushed so far are written, but at most for `limit`.
    pub(super) fn flush(&self, limit: Duration) {
        let until = Instant::now() + limit;
        let (done, written) = flume::bounded::<()>(0);
        if self.entries.send_deadline(Entry::Flush(done), until).is_ok() {
            // Wait for the channel to disconnect. The writer thread signals the end of the flush by dropping the
            // sender, not by sending a message.
            let _ = written.recv_deadline(until);
        }
    }

    /// The number of lines dropped since the writer started.
    pub(super) fn dropped_lines(&self) -> u64 {
        self.counts.dropped_lines.load(Ordering::Relaxed)
    }
}

struct WriterThread<N> {
    output: File,
    notice: N,
    counts: Arc<Counts>,
    /// The number of dropped log lines that have already been reported by a notice in the output.
    told: u64,
}

impl<N: Fn(u64) -> String> WriterThread<N> {
    fn run(mut self, queue: &Receiver<Entry>) {
        while let Ok(first) = queue.recv() {
            let (mut text, mut bytes, mut lines, mut flushes) = (Vec::new(), 0, 0, Vec::new());
            for entry in std::iter::once(first).chain(queue.try_iter()).take(LOG_LINES_AT_ONCE) {
                match entry {
                    Entry::Line { text: line, dropped_before } => {
                        self.mark_gap(dropped_before, &mut text);
                        text.extend_from_slice(&line);
                        (bytes, lines) = (bytes + line.len(), lines + 1);
                    }
                    Entry::Flush(done) => flushes.push(done),
                }
            }
            if queue.is_empty() {
                self.mark_gap(self.counts.dropped_lines.load(Ordering::Relaxed), &mut text);
            }
            if write_patiently(&self.output, &text).is_err() {
                self.counts.dropped_lines.fetch_add(lines, Ordering::Relaxed);
            }
            self.counts.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            drop(flushes);
        }
    }

    /// Appends a notice to `text` if there are dropped lines that were not reported yet.
    fn mark_gap(&mut self, dropped: u64, text: &mut Vec<u8>) {
        if self.told < dropped {
            text.extend_from_slice((self.notice)(dropped - self.told).as_bytes());
            self.told = dropped;
        }
    }
}

/// Writes all of `text`, waiting whenever the output would block. Another process that shares the output may have made
/// it non-blocking.
fn write_patiently(mut output: &File, mut text: &[u8]) -> io::Result<()> {
    while !text.is_empty() {
        match output.write(text) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => text = &text[count..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                match poll(&mut [PollFd::from_borrowed_fd(output.as_fd(), PollFlags::OUT)], None) {
                    Ok(_) | Err(Errno::INTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, PipeReader};

    use super::*;

    fn start() -> (LineWriter, PipeReader) {
        let (reader, output) = io::pipe().expect("a pipe");
        let output = File::from(std::os::fd::OwnedFd::from(output));
        (LineWriter::start(output, |lines| format!("{lines} missing\n")).expect("a thread"), reader)
    }

    #[test]
    fn a_flush_waits_for_a_reader_but_not_for_one_who_stands_still() {
        let (writer, reader) = start();
        writer.push(b"first\n".to_vec());
        writer.flush(Duration::from_secs(60));
        let mut reader = BufReader::new(reader);
        let mut line = String::new();
        reader.read_line(&mut line).expect("it was written");
        assert_eq!(line, "first\n");

        // More than a pipe holds.
        writer.push(vec![b'x'; 2 << 20]);
        let began = Instant::now();
        writer.flush(Duration::from_millis(50));
        assert!(began.elapsed() >= Duration::from_millis(50), "nobody has read it");
    }

    #[test]
    fn lines_beyond_the_bound_are_dropped_and_their_place_is_marked() {
        let (writer, reader) = start();
        let line = |number: usize| format!("{number:0>1023}\n").into_bytes();
        let pushed = 2 * LOG_BYTES_WAITING_MAX / 1024;
        (0..pushed).for_each(|number| writer.push(line(number)));
        let mut lines = BufReader::new(reader).lines().map(|line| line.expect("text"));
        let (mut kept, mut missing) = (0, 0);
        while kept + missing < pushed {
            match lines.next().expect("more is to come").strip_suffix(" missing") {
                Some(count) => missing += count.parse::<usize>().expect("a number"),
                None => kept += 1,
            }
        }
        assert!(missing > 0, "nobody was reading");
        assert_eq!(writer.dropped_lines(), missing as u64);
        writer.push(b"after\n".to_vec());
        assert_eq!(lines.next().as_deref(), Some("after"));
    }

    #[test]
    fn a_reader_that_went_away_costs_the_lines_alone() {
        let (writer, reader) = start();
        drop(reader);
        writer.push(b"to nobody\n".to_vec());
        writer.flush(Duration::from_secs(60));
        assert_eq!(writer.dropped_lines(), 1);
    }
}
