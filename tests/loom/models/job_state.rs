//! A job that a cancellation has stopped ends as cancelled, not as failed.

use std::sync::{Arc, OnceLock, PoisonError};

use loom::sync::Mutex;
use loom::sync::atomic::{AtomicBool, Ordering};

use crate::support::spawn;

type JobKind = ();
type JobProgress = ();
type ScrubWork = ();
type Ended = ();

fn unix_millis() -> u64 {
    0
}

product!("src/jobs/job.rs", "struct Job {");

impl Job {
    product!("src/jobs/job.rs", "fn new(id", "fn is_cancelled");
}

fn model() {
    let job = Arc::new(Job::new(1, ()));
    let operator = spawn(&job, |job| job.cancel());
    let worker = spawn(&job, |job| !job.stop.load(Ordering::Acquire) || job.is_cancelled());
    assert!(worker.join(), "the job ends as failed");
    operator.join();
}

planted!(
    "stop_is_set_before_the_lock",
    "the job ends as failed",
    "fn cancel(&self) {",
    "fn cancel(&self) { self.stop.store(true, Ordering::Release);",
);
