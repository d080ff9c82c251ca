//! The async runtime: executors, and the sockets, timers and disk reads that their tasks wait for. The file operations
//! of the write-ahead log run on a separate thread.
//!
//! A [`scheduler`] polls the tasks, and [`event_loop`] waits for all events. The rest of the crate uses glommio only
//! through this module, so that it can be replaced here. All `unsafe` code is in [`raw`].

mod alarm;
mod device_reader;
mod device_times;
mod event_loop;
mod executor;
pub(crate) mod io_uring_probe;
mod listener;
mod notify;
mod page_buffer;
mod poller;
mod raw;
mod readiness;
mod remote_wakes;
mod rest;
mod scheduler;
mod sleep;
mod stream;
mod task;
mod task_queue;
mod tasks;
#[cfg(test)]
mod tests;
mod thread_disk;
mod timers;

use core::time::Duration;

pub(crate) use device_reader::{DeviceReader, QueueFull};
pub(crate) use device_times::DeviceTimes;
pub(crate) use event_loop::{set_crowded, spawn as spawn_detached, unread_for, yield_if_needed, yield_to_events};
pub(crate) use executor::Executor;
pub(crate) use listener::Listener;
pub(crate) use notify::Notify;
pub(crate) use rest::Rest;
pub(crate) use sleep::sleep;
pub(crate) use stream::Stream;
pub(crate) use thread_disk::ThreadDisk;

/// The time slice that latency-critical threads request from the Linux scheduler, which matters when threads compete
/// for a CPU core. It is the shortest slice that Linux grants.
const SHORT_SLICE: Duration = Duration::from_micros(100);

/// Asks the Linux scheduler to run the current thread ahead of the store threads, which run for milliseconds at a time.
/// Executors and log threads call this, because their short bursts of work are on the critical path of requests. Has no
/// effect on older kernels.
fn go_before_others() {
    if let Err(error) = raw::run_in_slices(SHORT_SLICE) {
        tracing::debug!(%error, "cannot shorten the scheduler time slice of latency-critical threads");
    }
}
