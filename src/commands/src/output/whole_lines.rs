//! Writes JSON lines to standard output, so that a reader never gets a part of a line.
//!
//! Each line is one unbuffered write, and a stop signal waits for it. A line that a full disk cuts off is removed at
//! once. One that SIGKILL or a power failure has cut off is removed by the next run that appends to the file.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::SeqCst};

use rondo_common::signals::{die_of, stop_signals};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{OFlags, fcntl_getfl};
use serde_json::Value;
use signal_hook::consts::SIGXFSZ;
use signal_hook::iterator::Signals;

use crate::eprint_line;
use crate::limits::{IMPORT_LONG_ROW_BYTES_MAX, WATCH_LINE_TAKEN_WITHIN};

pub(crate) struct WholeLines {
    out: File,
    /// True if the lines are appended to a file, after those of earlier runs.
    pub(crate) is_appended: bool,
    shared: Arc<Shared>,
}

/// The writer and the signal thread each set their own field, and then read the other. So at least one of them sees
/// that it has to end the process, and none does so within a line.
#[derive(Default)]
struct Shared {
    is_writing: AtomicBool,
    /// The stop signal that has arrived, or 0.
    signal: AtomicI32,
}

impl WholeLines {
    pub(crate) fn open() -> io::Result<WholeLines> {
        let (out, shared) = (File::from(io::stdout().as_fd().try_clone_to_owned()?), Arc::new(Shared::default()));
        let is_appended = out.metadata()?.is_file() && fcntl_getfl(&out)?.contains(OFlags::APPEND);
        if is_appended {
            end_last_line(&out)?;
        }
        // With a handler, a write beyond the limit for a file's size fails instead of ending the process.
        signal_hook::flag::register(SIGXFSZ, Arc::default())?;
        let (mut signals, state) = (Signals::new(stop_signals())?, Arc::clone(&shared));
        std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
            let Some(signal) = signals.forever().next() else { return };
            state.signal.store(signal, SeqCst);
            if state.is_writing.load(SeqCst) {
                std::thread::sleep(WATCH_LINE_TAKEN_WITHIN);
            }
            die_of(signal);
        })?;
        Ok(WholeLines { out, is_appended, shared })
    }

    /// Writes one line. It has left this process on return, so a cursor that is saved next is not ahead of it.
    pub(crate) fn print(&self, line: &Value) -> io::Result<()> {
        let line = format!("{line}\n");
        // Wait for a slow reader before the line begins, where a signal ends the process at once.
        self.await_space();
        self.set_writing(true);
        let written = self.write(line.as_bytes());
        self.set_writing(false);
        written
    }

    fn set_writing(&self, is_writing: bool) {
        self.shared.is_writing.store(is_writing, SeqCst);
        match self.shared.signal.load(SeqCst) {
            0 => {}
            signal => die_of(signal),
        }
    }

    fn await_space(&self) {
        // The write reports any error.
        let _ = poll(&mut [PollFd::new(&self.out, PollFlags::OUT)], None);
    }

    fn write(&self, line: &[u8]) -> io::Result<()> {
        let (mut out, mut written) = (&self.out, 0);
        while written < line.len() {
            match out.write(&line[written..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(bytes) => written += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.await_space(),
                Err(error) => {
                    // Only a file can take the part back.
                    if 0 < written
                        && let Ok(start) = out.seek(SeekFrom::Current(-(written as i64)))
                    {
                        let _ = out.set_len(start);
                    }
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

/// Removes an incomplete event from the end of the file. Any other text without a line end gets one.
fn end_last_line(mut out: &File) -> io::Result<()> {
    // Standard output is open only for writing. If the file cannot be read, its end is left as it is.
    let Ok(file) = File::open("/proc/self/fd/1") else { return Ok(()) };
    let (length, mut tail_bytes) = (file.metadata()?.len(), 4096);
    let (start, last) = loop {
        let offset = length.saturating_sub(tail_bytes);
        let mut tail = vec![0; (length - offset) as usize];
        file.read_exact_at(&mut tail, offset)?;
        match tail.iter().rposition(|byte| *byte == b'\n') {
            Some(end) => break (offset + end as u64 + 1, tail.split_off(end + 1)),
            None if offset == 0 || IMPORT_LONG_ROW_BYTES_MAX <= tail.len() => break (offset, tail),
            None => tail_bytes *= 4,
        }
    };
    let is_cut_off = serde_json::from_slice::<serde::de::IgnoredAny>(&last).is_err_and(|error| error.is_eof());
    if is_cut_off && last.starts_with(b"{") {
        eprint_line("rondo: the incomplete last line of the output file was removed");
        return out.set_len(start);
    }
    if last.is_empty() { Ok(()) } else { out.write_all(b"\n") }
}
