//! Receives the signals that ask `rondo lock` to stop, both while it waits and while its command runs.
//!
//! Process 1 of a container receives no signal for which it has no handler. So the handlers are installed first.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use flume::Receiver;
use rondo_common::signals::{die_of, stop_signals};
use signal_hook::iterator::Signals;

use crate::limits::LOCK_LEFT_WITHIN;

pub(super) struct StopSignals {
    pub(super) received: Receiver<i32>,
    /// Disconnects at the first signal.
    pub(super) first: Receiver<()>,
    is_command_started: Arc<Mutex<bool>>,
}

impl StopSignals {
    pub(super) fn listen() -> io::Result<StopSignals> {
        let mut signals = Signals::new(stop_signals())?;
        // Only the first two signals have an effect.
        let ((sender, received), (until_first, first)) = (flume::bounded(2), flume::bounded(0));
        let (is_command_started, mut until_first) = (Arc::new(Mutex::new(false)), Some(until_first));
        let is_started = Arc::clone(&is_command_started);
        std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
            for signal in signals.forever() {
                let is_started = is_started.lock().unwrap_or_else(PoisonError::into_inner);
                let _ = sender.try_send(signal);
                drop(until_first.take());
                if !*is_started {
                    drop(is_started);
                    // The main thread leaves the lock's queue and exits earlier, unless the cluster does not answer.
                    std::thread::sleep(LOCK_LEFT_WITHIN);
                    die_of(signal);
                }
            }
        })?;
        Ok(StopSignals { received, first, is_command_started })
    }

    /// Leaves all further signals to the caller, which starts the command. Returns the signal that forbids that, if one
    /// has arrived.
    pub(super) fn end_waiting(&self) -> Option<i32> {
        let mut is_started = self.is_command_started.lock().unwrap_or_else(PoisonError::into_inner);
        let signal = self.received.try_recv().ok();
        *is_started = signal.is_none();
        signal
    }
}
