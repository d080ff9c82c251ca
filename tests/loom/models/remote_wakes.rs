//! An executor does not sleep through a wake from another thread.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, PoisonError};

use loom::sync::Mutex;
use loom::sync::atomic::{AtomicU8, Ordering};
use rustix::event::{EventfdFlags, eventfd};

use crate::support::spawn;

type Ticket = u64;

product!("shards/src/runtime/remote_wakes.rs", "const WORKING", "impl RemoteWakes");

fn model() {
    let wakes = Arc::new(RemoteWakes::new().expect("the process has few descriptors"));
    let wakers = [1, 2].map(|task| spawn(&wakes, move |wakes| wakes.wake(task)));
    let mut woken = Vec::new();
    let mut take = || {
        let mut tasks = Vec::new();
        wakes.take(&mut tasks);
        woken.extend(tasks);
    };
    let has_rung = || rustix::io::read(&wakes.eventfd, &mut [0; 8]).is_ok();
    take();
    while !wakes.begin_sleep() {
        take();
    }
    // The executor sleeps from here on, unless the eventfd ends that.
    wakers.into_iter().for_each(|waker| waker.join());
    if has_rung() {
        take();
    }
    woken.sort_unstable();
    assert_eq!(woken, [1, 2], "a wake is lost");
}

planted!(
    "task_is_queued_after_the_call",
    "a wake is lost",
    "self.tasks.lock().unwrap_or_else(PoisonError::into_inner).push(task);",
    "let before = self.state.swap(CALLED, Ordering::AcqRel); crate::support::lock(&self.tasks).push(task);",
    "if self.state.swap(CALLED, Ordering::AcqRel) ==",
    "if before ==",
);
planted!(
    "sleep_begins_in_two_steps",
    "a wake is lost",
    "self.state.compare_exchange(WORKING, SLEEPING, Ordering::AcqRel, Ordering::Acquire).is_ok()",
    "self.state.fetch_or(0, Ordering::AcqRel) == WORKING && { self.state.swap(SLEEPING, Ordering::AcqRel); true }",
);
