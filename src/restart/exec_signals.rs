//! Keeps signals from killing a node between its `exec` and the installation of the new program's handlers.
//!
//! `exec` resets handlers, but keeps ignored, blocked and pending signals.
//!
//! - SIGHUP is ignored. Every version installs its handler nonetheless, and [`crate::boot`] does so before it reads the
//!   settings, so no reload is missed.
//! - SIGTERM and SIGINT are blocked, and stay pending for the new program.

#![expect(unsafe_code, reason = "the standard library and rustix have no safe signal masks")]

use std::io;
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rondo_common::exit::Exit;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;

const STOPS: [i32; 2] = [SIGTERM, SIGINT];

/// Notices the signals that stop a node, in their handlers. A signal that only the thread `signals` had seen could be
/// lost, because `exec` ends that thread.
pub(crate) struct StopSignalGuard {
    has_arrived: Arc<AtomicBool>,
    is_executing: Arc<AtomicBool>,
}

impl StopSignalGuard {
    /// Call it on the main thread, after the other handlers are installed. Signals that have arrived during an `exec`
    /// are then delivered.
    pub(crate) fn install() -> io::Result<StopSignalGuard> {
        let guard = StopSignalGuard { has_arrived: Arc::default(), is_executing: Arc::default() };
        for signal in STOPS {
            flag::register(signal, Arc::clone(&guard.has_arrived))?;
            flag::register_conditional_shutdown(signal, Exit::Done as i32, Arc::clone(&guard.is_executing))?;
        }
        change_mask(libc::SIG_UNBLOCK);
        Ok(guard)
    }

    /// Prepares the calling thread for `exec`, after the shards have stopped. Returns false if a signal has asked the
    /// node to stop. A later one reaches the new program, or another thread, which then exits.
    pub(super) fn prepare_exec(&self) -> bool {
        self.is_executing.store(true, Ordering::SeqCst);
        change_mask(libc::SIG_BLOCK);
        // SAFETY: no handler is installed, and `signal_hook` does not rely on its own staying in place.
        unsafe { libc::signal(SIGHUP, libc::SIG_IGN) };
        !self.has_arrived.load(Ordering::SeqCst)
    }
}

/// Blocks or unblocks [`STOPS`] for the calling thread.
fn change_mask(how: libc::c_int) {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigemptyset` initialises the set before the other calls read it. They fail only for invalid constants.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        for signal in STOPS {
            libc::sigaddset(set.as_mut_ptr(), signal);
        }
        libc::pthread_sigmask(how, set.as_ptr(), std::ptr::null_mut());
    }
}
