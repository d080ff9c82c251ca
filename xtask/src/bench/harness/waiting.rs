//! Waits that Ctrl-C ends.

use std::thread;
use std::time::{Duration, Instant};

use super::interrupt::check_interrupt;

/// The time between two questions to the nodes. It is long, because the questions compete with the load for the cores.
pub const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Sleeps, but fails soon after an interrupt.
pub fn pause(time: Duration) -> Result<(), String> {
    let until = Instant::now() + time;
    while let Some(left) = until.checked_duration_since(Instant::now()) {
        check_interrupt()?;
        thread::sleep(left.min(LOOK_INTERVAL));
    }
    Ok(())
}

/// Polls `is_there`. Returns false if it did not hold within `limit`.
pub fn wait_for(limit: Duration, mut is_there: impl FnMut() -> bool) -> Result<bool, String> {
    let began = Instant::now();
    while !is_there() {
        if limit < began.elapsed() {
            return Ok(false);
        }
        pause(LOOK_INTERVAL)?;
    }
    Ok(true)
}
