//! `rondo scrub` and `rondo repair`, and the code shared by all commands that start a job on a running node: it shows
//! the job's progress, cancels it on Ctrl-C, and reports its result.

use std::io::{self, Write};
use std::time::Instant;

use indicatif::HumanBytes;
use rondo_common::admin_api::jobs::{
    AcceptedJob, CANCEL_JOB, JOBS, JobReport, JobState, REPAIR, RepairParams, RepairResult, SCRUB, ScrubParams,
    ScrubResult,
};
use rondo_common::admin_api::{Route, decode};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::signals;
use rondo_common::signals::Hangup;
use rondo_common::text::counted;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::bar_of;
use crate::connection::admin_client::{call, send};
use crate::connection::admin_port::AdminTarget;
use crate::connection::http_client::AdminAddress;
use crate::eprint_line;
use crate::limits::{JOB_LOOK_INTERVAL, JOB_SILENCE_MAX};
use crate::show;

pub(crate) const SCRUB_HELP: &str = "Example:
  rondo scrub --admin 127.0.0.1:7602 --share 100

Exits with 0 if all data is intact, with 5 if not: the damaged places are listed.
After Ctrl-C, a lost connection or a restart of the node, --resume continues.";

pub(crate) const REPAIR_HELP: &str = "Examples:
  rondo repair
  rondo repair --admin 10.0.0.2:7602 --keyspace carts --node n3 --json

The node fetches the data it is missing from the other replicas and sends none: run this on each node to repair all of them.
This is optional; each node compares all data with every other replica once an hour, and right after an outage. Keyspaces with
the same number of replicas are compared together.

Both sides read their disks. Exits with 5 if a self-check of the node fails meanwhile. A repair without --keyspace and --node
that finds nothing ends the trouble self-check-failed.

Ctrl-C cancels the repair; data that was already fetched is kept.";

/// The number of steps into which a job's progress bar is divided.
const BAR_STEPS: u64 = 1000;

/// The arguments of `rondo scrub`.
#[derive(clap::Args, Debug)]
pub(crate) struct ScrubArguments {
    /// Maximum percentage of time that the scrub may work on each shard
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100), default_value_t = 50)]
    share: u8,
    /// Wait for the scrub that runs, or continue an interrupted one
    #[arg(long)]
    resume: bool,
    #[command(flatten)]
    job: AdminTarget,
}

/// The arguments of `rondo repair`.
#[derive(clap::Args, Debug)]
pub(crate) struct RepairArguments {
    /// Repair only this keyspace, along with any others that have the same number of replicas
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Compare with this node only
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    job: AdminTarget,
}

/// Runs a scrub, in which a node verifies all its stored data.
pub(crate) fn scrub(arguments: &ScrubArguments) -> Outcome {
    let params = ScrubParams { share_percent: Some(arguments.share), resume: arguments.resume };
    arguments.job.perform(&SCRUB, params, "state", |out, result: &ScrubResult| {
        let ScrubResult { objects, files, bytes, damaged, damage } = result;
        let (objects, files) = (counted(objects, "object"), counted(files, "file"));
        writeln!(out, "{objects} and {files}, {}: {}", HumanBytes(*bytes), counted(damaged, "damaged place"))?;
        damage.iter().try_for_each(|damage| {
            writeln!(out, "  {}: {}", damage.place, damage.what)?;
            damage.key.iter().try_for_each(|key| writeln!(out, "    {key}"))
        })
    })
}

/// Runs a repair, in which a node compares its keys with the other replicas.
pub(crate) fn repair(arguments: &RepairArguments) -> Outcome {
    let params = RepairParams { keyspace: arguments.keyspace.clone(), node: arguments.node.clone() };
    arguments.job.perform(&REPAIR, params, "compared", |out, result: &RepairResult| {
        if let Some(comparisons) = result.comparisons {
            let (comparisons, seconds) = (counted(comparisons, "comparison"), result.seconds);
            writeln!(out, "{comparisons} of a virtual node with another replica, in {seconds:.1} s")?;
        }
        writeln!(out, "{} fetched, {}", counted(result.objects, "object"), HumanBytes(result.bytes))
    })
}

impl AdminTarget {
    /// Starts a job on the node, waits for it to end, and prints the outcome.
    ///
    /// With `--json`, the output includes a boolean success field, whose name is given by `word`. Otherwise the
    /// callback `text` formats the result.
    pub(crate) fn perform<Q, R: DeserializeOwned>(
        &self,
        route: &Route<Q, AcceptedJob>,
        params: Q,
        word: &str,
        text: impl FnOnce(&mut dyn Write, &R) -> io::Result<()>,
    ) -> Outcome {
        let admin = self.admin.find()?;
        let JobReport { id, state, message, result, .. } = follow(&admin, route, params)?;
        let exit = match state {
            JobState::Done => Exit::Done,
            JobState::Damaged => Exit::Damaged,
            JobState::Cancelled => Exit::Interrupted,
            JobState::Failed | JobState::Running => Exit::Failed,
        };
        let invalid = |why| {
            let what = format!("the answer of {admin} to GET {} has an invalid result for job {id}: {why}", JOBS.path);
            Failure::new(Exit::Unknown, what)
        };
        let typed: Option<R> =
            result.as_ref().map(|result| decode(&result.to_string())).transpose().map_err(invalid)?;
        let object = json!({ word: exit == Exit::Done, "message": message, "result": result });
        show(self.json, &object, |out| typed.map_or(Ok(()), |result| text(out, &result)))?;
        if !message.is_empty() && !self.json {
            eprint_line(format!("rondo: {message}"));
        }
        Ok(exit)
    }
}

/// Starts a job, and polls until it ends. Returns the node's final report of the job.
fn follow<Q>(admin: &AdminAddress, route: &Route<Q, AcceptedJob>, params: Q) -> Result<JobReport, Failure> {
    let stop = signals::listen(Hangup::Ends)?;
    let id = call(admin, route, params)?.value.job;
    let bar = bar_of(BAR_STEPS, "{bar:40} {percent} % {msg}, {elapsed}");
    bar.enable_steady_tick(JOB_LOOK_INTERVAL);
    let (mut heard_at, mut identity) = (Instant::now(), None);
    loop {
        if stop.recv_timeout(JOB_LOOK_INTERVAL).is_ok() {
            eprint_line("cancelling the job; press Ctrl-C again to exit without waiting for it");
            send(admin, &CANCEL_JOB, id)?;
        }
        match look(admin, id, &mut identity) {
            Ok(job) => {
                heard_at = Instant::now();
                let progress = &job.progress;
                bar.set_position((progress.share * BAR_STEPS as f64) as u64);
                let note = if job.message.is_empty() { String::new() } else { format!(", {}", job.message) };
                bar.set_message(format!("{} keys, {}{note}", progress.keys, HumanBytes(progress.bytes)));
                if job.state != JobState::Running {
                    bar.finish_and_clear();
                    return Ok(job);
                }
            }
            Err(error) if heard_at.elapsed() > JOB_SILENCE_MAX => return Err(error),
            Err(_) => {}
        }
    }
}

/// A restarted node uses the IDs again, so `identity` keeps the kind and the start time of the job at the first look.
fn look(admin: &AdminAddress, id: u64, identity: &mut Option<(String, u64)>) -> Result<JobReport, Failure> {
    let job = call(admin, &JOBS, ())?.value.jobs.into_iter().find(|job| job.id == id).filter(|job| {
        let found = (job.kind.clone(), job.began_unix);
        *identity.get_or_insert_with(|| found.clone()) == found
    });
    job.ok_or_else(|| Failure::new(Exit::Refused, format!("{admin} has no job {id}: was the node restarted?")))
}
