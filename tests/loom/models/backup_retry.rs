//! A cancellation stops a backup also if that is about to start again as a full one.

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

struct Plan {
    params: Params,
}

struct Params {
    parent: Option<()>,
}

enum Base {
    Parent,
    Full(Option<String>),
}

enum BackupError {
    Parent(&'static str),
}

/// The parent turns out to be damaged. The shard that notices it stops the other shards.
fn make(_: (), _: &Plan, _: &(), base: &Base, _: (), job: &Job) -> Result<(), BackupError> {
    let Base::Parent = base else { return Ok(()) };
    job.stop.store(true, Ordering::Release);
    Err(BackupError::Parent("damaged"))
}

fn back_up(job: &Job) -> Result<(), BackupError> {
    let (plan, base) = (&Plan { params: Params { parent: None } }, Base::Parent);
    let (lifecycle, repository, verified_bytes) = ((), (), ());
    product!("src/jobs/backup.rs", "match make(");
}

fn model() {
    let job = Arc::new(Job::new(1, ()));
    let backup = spawn(&job, |job| drop(back_up(job)));
    let operator = spawn(&job, |job| job.cancel());
    backup.join();
    operator.join();
    assert!(job.stop.load(Ordering::Acquire), "the cancellation is lost");
}

planted!(
    "stop_is_cleared_outside_the_lock",
    "the cancellation is lost",
    "job.clear_stop()",
    "!job.is_cancelled() && { job.stop.store(false, Ordering::Release); true }",
);
