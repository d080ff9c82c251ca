//! Decides whether a client may open another connection ("Connections are bounded" in `docs/spec/wire.md`).
//!
//! All clients of a process draw on one count, because they share its limit of open files. The count is a plain atomic,
//! so a forked child inherits it together with the sockets, and never a held lock.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::time::Instant;

use crate::error::Error;
use crate::limits::{CONNECTIONS_GRANTED, CONNECTIONS_MAX, OPEN_FILES_ASSUMED, SHORTAGE_PAUSE};
use crate::mutex::lock;

/// The connections of all clients of this process, open or being opened.
static OF_PROCESS: AtomicUsize = AtomicUsize::new(0);

/// What a connection is for. The harder it is to do without, the more of the open files it may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SocketPurpose {
    /// A further connection to a node. It only saves a hop inside that node.
    Shortcut,
    /// Long polls, which nodes do not forward.
    Polls,
    /// The first connection to a node.
    Node,
}

/// One client's view of the open files of its process.
#[derive(Debug)]
pub(crate) struct SocketBudget {
    /// The soft limit when the client was created.
    files: usize,
    /// The bound that the program has set, or 0.
    chosen: AtomicUsize,
    of_client: Arc<AtomicUsize>,
    /// When the system has last refused a socket.
    refused_at: Mutex<Option<Instant>>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub(crate) struct SocketPermit {
    pub(crate) purpose: SocketPurpose,
    of_client: Arc<AtomicUsize>,
}

impl SocketBudget {
    pub(crate) fn new() -> SocketBudget {
        let files = open_files_limit().unwrap_or(OPEN_FILES_ASSUMED);
        SocketBudget { files, chosen: AtomicUsize::new(0), of_client: Arc::default(), refused_at: Mutex::default() }
    }

    pub(crate) fn set_bound(&self, connections: usize) {
        self.chosen.store(connections, Ordering::Relaxed);
    }

    /// The connections for requests that the client divides among the nodes.
    pub(crate) fn bound(&self) -> usize {
        match self.chosen.load(Ordering::Relaxed) {
            0 => CONNECTIONS_MAX.min(self.files / 4),
            chosen => chosen,
        }
    }

    /// Counts a connection, unless the process has too many for that purpose.
    pub(crate) fn admit(&self, purpose: SocketPurpose) -> Option<SocketPermit> {
        let ceiling = match purpose {
            SocketPurpose::Shortcut if self.is_short() => 0,
            SocketPurpose::Shortcut if self.chosen.load(Ordering::Relaxed) == 0 => self.files / 4,
            SocketPurpose::Shortcut | SocketPurpose::Polls => self.polls_max(),
            SocketPurpose::Node if self.of_client.load(Ordering::Relaxed) < CONNECTIONS_GRANTED => usize::MAX,
            SocketPurpose::Node => self.files / 8 * 7,
        };
        OF_PROCESS
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |open| (open < ceiling).then(|| open + 1))
            .ok()?;
        self.of_client.fetch_add(1, Ordering::Relaxed);
        Some(SocketPermit { purpose, of_client: Arc::clone(&self.of_client) })
    }

    /// Explains why [`SocketBudget::admit`] has refused a connection.
    pub(crate) fn refusal(&self) -> String {
        let (open, files) = (OF_PROCESS.load(Ordering::Relaxed), self.files);
        format!(
            "the clients of this process use {open} of its {files} open files, and a watch or feed needs one for each \
             shard that it follows: raise `ulimit -n`"
        )
    }

    /// Fails if a feed of so many shards cannot have its connections, even alone. It would otherwise take all that it
    /// can get, and retry the others without end.
    pub(crate) fn check_feed(&self, shards: usize) -> Result<(), Error> {
        if shards <= self.polls_max() {
            return Ok(());
        }
        let reason = format!(
            "a feed needs a connection to each of {shards} shards, and the process has {} open files: raise `ulimit -n` \
             to {}",
            self.files,
            2 * shards
        );
        Err(Error::request_refused(&"the client".into(), reason))
    }

    /// Notes that the system has refused a socket.
    pub(crate) fn on_shortage(&self) {
        *lock(&self.refused_at) = Some(Instant::now());
    }

    fn polls_max(&self) -> usize {
        self.files / 4 * 3
    }

    fn is_short(&self) -> bool {
        lock(&self.refused_at).is_some_and(|at| at.elapsed() < SHORTAGE_PAUSE)
    }
}

impl Drop for SocketPermit {
    fn drop(&mut self) {
        OF_PROCESS.fetch_sub(1, Ordering::Relaxed);
        self.of_client.fetch_sub(1, Ordering::Relaxed);
    }
}

/// True if `error` says that the process or the system has no descriptor left.
#[cfg(unix)]
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(not(unix))]
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    const WSAEMFILE: i32 = 10024;
    const WSAENOBUFS: i32 = 10055;
    matches!(error.raw_os_error(), Some(WSAEMFILE | WSAENOBUFS))
}

#[cfg(unix)]
fn open_files_limit() -> Option<usize> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current?.try_into().ok()
}

#[cfg(not(unix))]
fn open_files_limit() -> Option<usize> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_bound_is_a_quarter_of_the_open_files_and_at_most_1024() {
        let bounds = [256, 1024, 1 << 20].map(|files| SocketBudget { files, ..SocketBudget::new() }.bound());
        assert_eq!(bounds, [64, 256, 1024]);
    }

    #[test]
    fn a_client_of_a_full_process_gets_three_nodes_and_nothing_else() {
        let budget = SocketBudget { files: 0, ..SocketBudget::new() };
        assert!(budget.admit(SocketPurpose::Shortcut).is_none() && budget.admit(SocketPurpose::Polls).is_none());
        let mut permits = Vec::from_iter((0..5).filter_map(|_| budget.admit(SocketPurpose::Node)));
        assert_eq!(permits.len(), 3);
        permits.pop();
        assert!(budget.admit(SocketPurpose::Node).is_some());
    }
}
