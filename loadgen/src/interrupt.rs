//! Handles SIGINT and SIGTERM. The first signal ends a measurement early and publishes the result so far; a second one
//! terminates the process immediately. SIGHUP, which a dropped `ssh` session sends, does not end a measurement.
//!
//! Signals affect the whole process, so their state is global.

use core::time::Duration;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::{flag, low_level};

use crate::limits::SIGNAL_TICK;
use crate::units::wall_clock;

/// The number of the received signal; 0 if there was none.
static SIGNAL: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);

pub(crate) fn survive_hangup() -> io::Result<()> {
    flag::register(SIGHUP, Arc::default()).map(drop)
}

/// Installs the handlers of SIGINT and SIGTERM. Further calls have no effect.
pub(crate) fn listen() -> io::Result<()> {
    static IS_LISTENING: OnceLock<()> = OnceLock::new();
    if IS_LISTENING.set(()).is_err() {
        return Ok(());
    }
    let is_second = Arc::<AtomicBool>::default();
    for signal in [SIGINT, SIGTERM] {
        // Register the handlers in this order. The first one exits the process if `is_second` is set, so it must run
        // before the one that sets the flag.
        flag::register_conditional_default(signal, is_second.clone())?;
        flag::register(signal, is_second.clone())?;
        flag::register_usize(signal, SIGNAL.clone(), signal as usize)?;
    }
    Ok(())
}

/// True once a signal has been received.
pub(crate) fn is_interrupted() -> bool {
    SIGNAL.load(Ordering::Relaxed) != 0
}

/// Sleeps until a time since 1970. Fails if a signal arrives first.
pub(crate) fn sleep_until(at: Duration) -> io::Result<()> {
    while let Some(left) = at.checked_sub(wall_clock()) {
        if is_interrupted() {
            return Err(io::Error::other("interrupted before any request was sent"));
        }
        std::thread::sleep(left.min(SIGNAL_TICK));
    }
    Ok(())
}

/// If SIGINT or SIGTERM was received, terminates the process with that signal. The calling shell then sees that the
/// process was interrupted, and aborts any shell loop around it.
pub(crate) fn end_process() {
    if is_interrupted() {
        // This call does not return, because the default action of SIGINT and SIGTERM terminates the process.
        let _ = low_level::emulate_default_handler(SIGNAL.load(Ordering::Relaxed) as i32);
    }
}
