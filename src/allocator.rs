//! Returns freed memory to the system in a timer.
//!
//! mimalloc returns the free memory of the whole process a second after the first free, on the next thread that frees a
//! page. That is nearly always a shard, and a memtable's worth takes it 10 ms. This timer fires before that second ends.

#![expect(unsafe_code, reason = "declares a function of the allocator, and reads the arguments before `main`")]

use std::ffi::{CStr, c_char, c_int};
use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

// Links the library that has the function.
use mimalloc as _;
use rondo_shards::IntervalTimer;

/// Leaves a quarter of mimalloc's `purge_delay` for the step itself, and for a late wake-up.
const PURGE_INTERVAL: Duration = Duration::from_millis(750);

// SAFETY: `void mi_collect(bool force)` takes no pointer, and any thread may call it at any time.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

pub(crate) fn start_purging() -> io::Result<IntervalTimer> {
    IntervalTimer::start("allocator", PURGE_INTERVAL, || {
        mi_collect(true);
        ControlFlow::Continue(())
    })
}

/// Keeps transparent huge pages from the whole process, also where they are the default. A single touched byte could
/// otherwise take 2 MiB, or 512 MiB on ARM with pages of 64 KiB, and the node would exceed its bound of memory.
pub(crate) fn refuse_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::warn!(%error, "cannot turn off transparent huge pages; the node may exceed its bound of memory");
    }
}

/// Does the same before the allocator touches its first pages, if the program runs as `rondo serve`. Huge pages that
/// exist by the time of `main` stay. Other commands keep the system's setting, because their children inherit it.
///
/// # Safety
///
/// `arguments` must point to `count` strings, as it does for the functions in `.preinit_array` under glibc.
pub unsafe extern "C" fn refuse_huge_pages_at_start(count: c_int, arguments: *const *const c_char) {
    // SAFETY: the second argument exists, and is a string.
    if 1 < count && unsafe { CStr::from_ptr(*arguments.add(1)) } == c"serve" {
        // `refuse_huge_pages` reports a failure, once the node has a log.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}
