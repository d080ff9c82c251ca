//! A stop signal that arrives during a restart either prevents the `exec`, or ends the process in its handler.

use std::sync::Arc;

use loom::sync::atomic::Ordering;

use crate::sequential::AtomicBool;
use crate::support::spawn;

const SIGHUP: () = ();

mod libc {
    pub(super) const SIG_BLOCK: () = ();
    pub(super) const SIG_IGN: () = ();

    pub(super) fn signal(_: (), _: ()) {}
}

fn change_mask(_: ()) {}

product!("src/restart/exec_signals.rs", "struct StopSignalGuard");

impl StopSignalGuard {
    product!("src/restart/exec_signals.rs", "fn prepare_exec");

    /// The two actions that `install` registers with `signal_hook`. Returns true if the process exits.
    fn on_signal(&self) -> bool {
        self.has_arrived.store(true, Ordering::SeqCst);
        self.is_executing.load(Ordering::SeqCst)
    }
}

fn model() {
    let guard = Arc::new(StopSignalGuard { has_arrived: Arc::default(), is_executing: Arc::default() });
    let handler = spawn(&guard, |guard| guard.on_signal());
    let executes = guard.prepare_exec();
    assert!(handler.join() || !executes, "the signal is lost");
}

planted!("release_store", "the signal is lost", "store(true, Ordering::SeqCst)", "store(true, Ordering::Release)");
planted!("acquire_load", "the signal is lost", "load(Ordering::SeqCst)", "load(Ordering::Acquire)");
