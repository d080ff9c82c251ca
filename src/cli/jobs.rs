//! `rondo scrub` and `rondo repair`, and the code shared by all commands that start a job on a running node: it shows
//! the job's progress, cancels it on Ctrl-C, and reports its result.

use std::io::{self, Write};
use std::time::Instant;

use indicatif::HumanBytes;
use serde_json::{Value, json};

use super::{AdminTarget, Exit, Failure, Fields, Outcome, bar_of, eprint_line, show};
use crate::cli::http_client::{self, AdminAddress};
use crate::limits::{JOB_LOOK_INTERVAL, JOB_SILENCE_MAX};
use crate::signals::{self, Hangup};

pub(super) const SCRUB_HELP: &str = "Example:
  rondo scrub --admin 127.0.0.1:7602 --share 100

Exits with 0 if all data is intact, with 5 if not: the damaged places are listed.";

pub(super) const REPAIR_HELP: &str = "Examples:
  rondo repair
  rondo repair --admin 10.0.0.2:7602 --keyspace carts --node n3 --json

The node fetches the data it is missing from the other replicas and sends none: run this on each node to repair all of them.
This is optional; each node compares all data with every other replica once an hour, and right after an outage. Keyspaces with
the same number of replicas are compared together.

Ctrl-C cancels the repair; data that was already fetched is kept.";

/// The number of steps into which a job's progress bar is divided.
const BAR_STEPS: u64 = 1000;

/// The arguments of `rondo scrub`.
#[derive(clap::Args, Debug)]
pub(crate) struct ScrubArguments {
    /// Maximum percentage of time that the scrub may work on each shard
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100), default_value_t = 50)]
    share: u8,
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
    let order = json!({ "share_percent": arguments.share });
    arguments.job.perform("/admin/scrub", &order, "state", |out, result| {
        let bytes = HumanBytes(result.number("bytes"));
        let (objects, files, damaged) = (&result["objects"], &result["files"], &result["damaged"]);
        writeln!(out, "{objects} objects and {files} files, {bytes}: {damaged} damaged places")?;
        let mut damage = result.list("damage").iter();
        damage.try_for_each(|damage| writeln!(out, "  {}: {}", damage.text("place"), damage.text("what")))
    })
}

/// Runs a repair, in which a node compares its keys with the other replicas.
pub(crate) fn repair(arguments: &RepairArguments) -> Outcome {
    let order = json!({ "keyspace": arguments.keyspace, "node": arguments.node });
    arguments.job.perform("/admin/repair", &order, "compared", |out, result| {
        if let Some(comparisons) = result["comparisons"].as_u64() {
            let seconds = result["seconds"].as_f64().unwrap_or_default();
            writeln!(out, "{comparisons} comparisons of a virtual node with another replica, in {seconds:.1} s")?;
        }
        writeln!(out, "{} objects fetched, {}", result["objects"], HumanBytes(result.number("bytes")))
    })
}

impl AdminTarget {
    /// Starts a job on the node, waits for it to end, and prints the outcome. The job is started by posting `order` to
    /// `path`.
    ///
    /// With `--json`, the output includes a boolean success field, whose name is given by `word`. Otherwise the
    /// callback `text` formats the result.
    pub(super) fn perform(
        &self,
        path: &str,
        order: &Value,
        word: &str,
        text: impl FnOnce(&mut dyn Write, &Value) -> io::Result<()>,
    ) -> Outcome {
        let job = follow(&self.admin.find()?, path, order)?;
        let exit = match job.text("state") {
            "done" => Exit::Done,
            "damaged" => Exit::Damaged,
            "cancelled" => Exit::Interrupted,
            _ => Exit::Failed,
        };
        let (message, result) = (job.text("message"), &job["result"]);
        let object = json!({ word: exit == Exit::Done, "message": message, "result": result });
        show(self.json, &object, |out| if result.is_null() { Ok(()) } else { text(out, result) })?;
        if !message.is_empty() && !self.json {
            eprint_line(format!("rondo: {message}"));
        }
        Ok(exit)
    }
}

/// Starts a job with a POST to `path`, and polls until it ends. Returns the node's final report of the job.
fn follow(admin: &AdminAddress, path: &str, order: &Value) -> Result<Value, Failure> {
    let stop = signals::listen(Hangup::Ends)?;
    let begun = http_client::order(admin, path, order)?;
    let id = &begun["job"];
    let bar = bar_of(BAR_STEPS, "{bar:40} {percent} % {msg}, {elapsed}");
    bar.enable_steady_tick(JOB_LOOK_INTERVAL);
    let mut heard_at = Instant::now();
    loop {
        if stop.recv_timeout(JOB_LOOK_INTERVAL).is_ok() {
            eprint_line("cancelling the job; press Ctrl-C again to exit without waiting for it");
            http_client::post(admin, &format!("/admin/jobs/{id}/cancel"), &Value::Null)?;
        }
        match look(admin, id) {
            Ok(job) => {
                heard_at = Instant::now();
                let progress = &job["progress"];
                bar.set_position((progress["share"].as_f64().unwrap_or_default() * BAR_STEPS as f64) as u64);
                bar.set_message(format!("{} keys, {}", progress["keys"], HumanBytes(progress.number("bytes"))));
                if job["state"] != "running" {
                    bar.finish_and_clear();
                    return Ok(job);
                }
            }
            Err(error) if heard_at.elapsed() > JOB_SILENCE_MAX => return Err(error),
            Err(_) => {}
        }
    }
}

fn look(admin: &AdminAddress, id: &Value) -> Result<Value, Failure> {
    let jobs = http_client::get_json(admin, "/admin/jobs")?;
    let job = jobs.list("jobs").iter().find(|job| job["id"] == *id);
    let unknown = || format!("{admin} has no job {id}: was the node restarted?");
    job.cloned().ok_or_else(|| Failure::new(Exit::Refused, unknown()))
}
