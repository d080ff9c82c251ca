//! Fallback that performs disk reads on a few threads when io_uring is unavailable. The threads inherit the executor's
//! CPU affinity.

use std::{io, thread};

use flume::{Receiver, Sender};

use super::Completions;
use super::transfer::{Finished, Progress, Transfer};
use crate::limits::{DEVICE_READ_THREADS, DEVICE_READS_IN_FLIGHT_MAX};

/// A thread pool for blocking reads. The threads end when the pool is dropped and their reads have returned.
pub(super) struct Pool {
    transfers: Sender<Transfer>,
    finished: Receiver<Finished>,
}

impl Pool {
    pub(super) fn start(name: &str, completions: &Completions) -> io::Result<Pool> {
        let (transfers, waiting) = flume::bounded(DEVICE_READS_IN_FLIGHT_MAX);
        let (finish, finished) = flume::bounded(DEVICE_READS_IN_FLIGHT_MAX);
        for index in 0..DEVICE_READ_THREADS {
            let (waiting, finish, completions) = (waiting.clone(), finish.clone(), completions.clone());
            let work = move || {
                while waiting.recv().is_ok_and(|transfer| finish.send(read(transfer)).is_ok()) {
                    completions.announce();
                }
            };
            thread::Builder::new().name(format!("{name}-{index}")).spawn(work)?;
        }
        Ok(Pool { transfers, finished })
    }

    pub(super) fn push(&self, transfer: Transfer) {
        self.transfers.try_send(transfer).expect("the threads run, and the channel holds all reads in flight");
    }

    pub(super) fn pop(&self) -> Option<Finished> {
        self.finished.try_recv().ok()
    }
}

fn read(mut transfer: Transfer) -> Finished {
    loop {
        let (file, offset, target) = transfer.missing();
        let answer = rustix::io::pread(file, target, offset);
        match transfer.advance(answer) {
            Progress::Unfinished(rest) => transfer = rest,
            Progress::Finished(finished) => return finished,
        }
    }
}
