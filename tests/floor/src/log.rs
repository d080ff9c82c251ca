//! A log with group commit. A thread writes and syncs one batch while the next one gathers.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{io, mem, process, thread};

use rustix::event::{EventfdFlags, eventfd};

use crate::reads::{PAGE_BYTES, aligned, open_written};

const FILE_BYTES: usize = 16 << 20;
const BATCH_BYTES_MAX: usize = 1 << 20;
const RECORD_BYTES: usize = 1200;

/// `T` says who waits for a record.
pub struct Log<T> {
    gathering: Vec<T>,
    syncing: Vec<T>,
    batches: Sender<usize>,
    /// Gets new input whenever a batch is durable.
    pub signal: File,
}

impl<T> Log<T> {
    pub fn open(path: &Path) -> io::Result<Log<T>> {
        let (file, signal) = (open_written(path, FILE_BYTES)?, File::from(eventfd(0, EventfdFlags::CLOEXEC)?));
        let ((batches, taken), to_signal) = (channel(), signal.try_clone()?);
        thread::spawn(move || {
            if let Err(error) = write_batches(&file, &taken, &to_signal) {
                eprintln!("rondo-floor: cannot write the log: {error}");
                process::exit(1);
            }
        });
        Ok(Log { gathering: Vec::new(), syncing: Vec::new(), batches, signal })
    }

    pub fn append(&mut self, waiter: T) {
        self.gathering.push(waiter);
    }

    /// Hands the gathered records to the thread, unless it is busy.
    pub fn commit(&mut self) -> io::Result<()> {
        if !self.syncing.is_empty() || self.gathering.is_empty() {
            return Ok(());
        }
        mem::swap(&mut self.syncing, &mut self.gathering);
        self.batches.send(self.syncing.len()).map_err(io::Error::other)
    }

    /// A waiter of the batch that [`Log::signal`] has reported.
    pub fn next_durable(&mut self) -> Option<T> {
        self.syncing.pop()
    }
}

fn write_batches(file: &File, batches: &Receiver<usize>, signal: &File) -> io::Result<()> {
    let (content, mut offset) = (aligned(BATCH_BYTES_MAX), 0);
    for records in batches {
        // A batch also rewrites the page in which the one before has ended.
        let bytes = ((records * RECORD_BYTES).next_multiple_of(PAGE_BYTES) + PAGE_BYTES).min(BATCH_BYTES_MAX);
        file.write_all_at(&content[..bytes], offset as u64)?;
        file.sync_data()?;
        offset = (offset + bytes) % (FILE_BYTES - BATCH_BYTES_MAX);
        rustix::io::write(signal, &1u64.to_ne_bytes())?;
    }
    Ok(())
}
