//! The thread that runs the scripts of Redis clients. A script may take a tenth of a second, which is too long to run
//! on an executor.
//!
//! Nothing can interrupt the thread. If it makes no progress, the shards report a health problem and refuse further
//! scripts.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use flume::{Receiver, Sender};
use rondo_driver::clients::{ScriptCall, ScriptQueue};
use rondo_protocol::now::Instant;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_script::Interpreter;

use crate::limits::{SCRIPTS_STUCK_AFTER, SCRIPTS_WAITING_MAX};
use crate::shard::mesh::{Mesh, WaitForRoom};

const STUCK: &[u8] = b"-BUSY the script thread of this node is stuck; try another node\r\n";

/// A handle for sending scripts to the interpreter thread, which ends when the last handle is dropped.
#[derive(Clone, Debug)]
pub(crate) struct ScriptThread {
    calls: Sender<Box<ScriptCall>>,
    counts: Arc<CallCounts>,
    progress: ScriptProgress,
}

/// A script that the interpreter thread has not taken.
#[derive(Debug)]
pub(crate) struct RefusedScript {
    pub(crate) call: Box<ScriptCall>,
    /// The error for the client. `None` if the thread's queue is full.
    pub(crate) reply: Option<Vec<u8>>,
}

/// Counts of the script calls sent and finished, over all shards.
#[derive(Debug, Default)]
struct CallCounts {
    sent: AtomicU64,
    finished: AtomicU64,
}

/// The progress of the interpreter thread, as one shard has observed it.
#[derive(Clone, Copy, Debug, Default)]
struct ScriptProgress {
    /// The last observed count of finished scripts, and when that count was first seen. `None` while no script is
    /// pending.
    waiting: Option<(u64, Instant)>,
    is_stuck: bool,
}

impl ScriptThread {
    pub(crate) fn start(mesh: Mesh) -> io::Result<ScriptThread> {
        let (sender, calls) = flume::bounded(SCRIPTS_WAITING_MAX);
        let counts = Arc::<CallCounts>::default();
        let shared = Arc::clone(&counts);
        thread::Builder::new().name("scripts".to_owned()).spawn(move || run(&calls, &shared, &mesh))?;
        Ok(ScriptThread { calls: sender, counts, progress: ScriptProgress::default() })
    }

    /// Queues a script. The thread sends its reply to the client's shard.
    pub(crate) fn submit(&self, call: Box<ScriptCall>) -> Result<(), RefusedScript> {
        if self.progress.is_stuck {
            return Err(RefusedScript { call, reply: Some(STUCK.to_vec()) });
        }
        let CallCounts { sent, finished } = &*self.counts;
        if finished.load(Ordering::Relaxed) + SCRIPTS_WAITING_MAX as u64 <= sent.load(Ordering::Relaxed) {
            return Err(RefusedScript { call, reply: None });
        }
        self.calls.try_send(call).map_err(|error| RefusedScript { call: error.into_inner(), reply: None })?;
        sent.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Checks the interpreter thread's progress, and returns a health problem if it is stuck. A shard calls this for
    /// each status report.
    pub(crate) fn troubles(&mut self, now: Instant) -> Troubles {
        let CallCounts { sent, finished } = &*self.counts;
        self.progress.observe(sent.load(Ordering::Relaxed), finished.load(Ordering::Relaxed), now);
        self.progress.is_stuck.then_some(Trouble::ScriptsStuck).into_iter().collect()
    }
}

impl ScriptProgress {
    fn observe(&mut self, sent: u64, finished: u64, now: Instant) {
        let unchanged = self.waiting.filter(|(before, _)| *before == finished);
        self.waiting = (finished < sent).then(|| unchanged.unwrap_or((finished, now)));
        self.is_stuck = self.waiting.is_some_and(|(_, since)| SCRIPTS_STUCK_AFTER <= now - since);
    }
}

fn run(calls: &Receiver<Box<ScriptCall>>, counts: &CallCounts, mesh: &Mesh) {
    let (mut interpreter, mut queue) = (Interpreter::default(), ScriptQueue::default());
    loop {
        let mut first = None;
        if queue.is_empty() {
            let Ok(call) = calls.recv() else { return };
            first = Some(call);
        }
        for call in first.into_iter().chain(calls.try_iter()) {
            queue.push(&Arc::clone(&call.task), call);
        }
        queue.run_next(|mut call| {
            let began = std::time::Instant::now();
            let reply = perform(&mut interpreter, &mut call);
            let took = began.elapsed();
            counts.finished.fetch_add(1, Ordering::Relaxed);
            mesh.run(call.home, WaitForRoom::Always, move |reactor| reactor.finish_script(*call, Some(reply)));
            took
        });
    }
}

fn perform(interpreter: &mut Interpreter, call: &mut ScriptCall) -> Vec<u8> {
    let work = || interpreter.perform(&call.task, &mut call.key, call.protocol);
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        // Replace the interpreter, because its state is unknown after a panic, which is already logged. Clients
        // then resend their script texts.
        *interpreter = Interpreter::default();
        b"-ERR internal error: the Lua interpreter failed on this script\r\n".to_vec()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thread_is_stuck_only_while_calls_wait_and_none_finishes() {
        let mut progress = ScriptProgress::default();
        // Seconds, calls sent, calls finished.
        for (seconds, sent, finished, is_stuck) in [
            (0, 0, 0, false),
            (60, 1, 0, false),
            (64, 9, 1, false),
            (68, 9, 1, false),
            (69, 9, 1, true),
            (70, 9, 2, false),
            (90, 9, 9, false),
            (99, 9, 9, false),
        ] {
            progress.observe(sent, finished, Instant::from_millis(1000 * seconds));
            assert_eq!(progress.is_stuck, is_stuck, "after {seconds} s");
        }
    }
}
