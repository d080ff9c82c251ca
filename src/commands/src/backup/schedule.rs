//! `rondo backup schedule` and `rondo backup prune`.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use indicatif::HumanBytes;
use rondo_common::admin_api::backups::{SCHEDULE, SET_SCHEDULE, ScheduleParams, ScheduleReport};
use rondo_common::backups::retention;
use rondo_common::backups::retention::Retention;
use rondo_common::clock::unix_millis;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{counted, ttl_word};
use serde_json::json;

use crate::cluster_key::{ClusterKeyFlag, location_of};
use crate::connection::admin_port::AdminTarget;
use crate::eprint_line;
use crate::show;

pub(super) const SCHEDULE_HELP: &str = "Examples:
  rondo backup schedule --to s3://acme-backups/rondo --every 1h --keep 14d
  rondo backup schedule --to /backup/rondo --every 1d --at 02:30 --keep 30d
  rondo backup schedule
  rondo backup schedule --off

The members agree on the schedule, and any of them carries it out. The first backup begins at once. After each successful one, the
backups that have expired are removed as by rondo backup prune. Without flags the command shows the schedule and its last failure.";

pub(super) const PRUNE_HELP: &str = "Example:
  rondo backup prune /backup/rondo --keep 14d --dry-run

Kept regardless of age: the parents of all kept backups, the newest backup of each member, the newest backup of the cluster
that holds every key, and backups that cannot be read with the given key.";

/// The arguments of `rondo backup schedule`.
#[derive(clap::Args, Debug)]
pub(crate) struct ScheduleArguments {
    /// A directory on each node's machine, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "PLACE", requires_all = ["every", "keep"])]
    to: Option<PathBuf>,
    /// The time between two backups, such as 15m, 1h or 1d
    #[arg(long, value_name = "TIME", requires = "to", value_parser = parse_seconds)]
    every: Option<u64>,
    /// How long backups are kept, such as 14d
    #[arg(long, value_name = "TIME", requires = "to", value_parser = parse_seconds)]
    keep: Option<u64>,
    /// The time of day, in UTC, at which one of the backups starts; the others follow at the interval of --every
    /// [default: 00:00]
    #[arg(long, value_name = "HH:MM", requires = "to", value_parser = parse_time_of_day)]
    at: Option<u64>,
    /// The time between two full backups [default: half of --keep, at most 7d]
    #[arg(long, value_name = "TIME", requires = "to", value_parser = parse_seconds)]
    full_every: Option<u64>,
    /// Remove the schedule; existing backups are kept
    #[arg(long, conflicts_with = "to")]
    off: bool,
    #[command(flatten)]
    target: AdminTarget,
}

/// The arguments of `rondo backup prune`.
#[derive(clap::Args, Debug)]
pub(crate) struct PruneArguments {
    /// The directory of backups, or s3://BUCKET/PREFIX
    dir: PathBuf,
    /// How long backups are kept, such as 14d
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    keep: u64,
    /// Only print what would be removed
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    key: ClusterKeyFlag,
    /// Print one JSON object instead of text
    #[arg(long)]
    json: bool,
}

pub(super) fn schedule(arguments: &ScheduleArguments) -> Outcome {
    let params = match (&arguments.to, arguments.every.zip(arguments.keep)) {
        (Some(to), Some((every_seconds, keep_seconds))) => Some(ScheduleParams::Set {
            to: location_of(to)?.absolute().map_err(|why| Failure::new(Exit::BadInput, why))?,
            every_seconds,
            keep_seconds,
            at_seconds: arguments.at.unwrap_or_default(),
            full_every_seconds: arguments.full_every,
        }),
        _ => arguments.off.then_some(ScheduleParams::Off),
    };
    let (target, is_change) = (&arguments.target, params.is_some());
    let answer = match params {
        Some(params) => target.call(&SET_SCHEDULE, params)?,
        None => target.call(&SCHEDULE, ())?,
    };
    answer.show(target.json, print_schedule)?;
    let is_well = is_change || answer.value.failure.is_none() && !answer.value.backup.is_overdue;
    Ok(if is_well { Exit::Done } else { Exit::Unwell })
}

fn print_schedule(out: &mut dyn Write, report: &ScheduleReport) -> io::Result<()> {
    if let Some(schedule) = &report.schedule {
        let [every, full, keep] = [schedule.every_seconds, schedule.full_every_seconds, schedule.keep_seconds]
            .map(|seconds| ttl_word(Some(Duration::from_secs(seconds))));
        let (to, minutes) = (&schedule.to, schedule.at_seconds / 60);
        let at = format!("{:02}:{:02} UTC", minutes / 60, minutes % 60);
        writeln!(out, "A backup every {every} from {at}, a full one every {full}, kept for {keep}, in {to}")?;
    } else {
        writeln!(out, "No backups are scheduled.")?;
    }
    report.backup.text.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    report.failure.iter().try_for_each(|failure| writeln!(out, "The last attempt FAILED: {failure}"))
}

pub(super) fn prune(arguments: &PruneArguments) -> Outcome {
    let keep = Retention { now: unix_millis(), keep: arguments.keep.saturating_mul(1000), interval_max: u64::MAX };
    let pruned = retention::prune(&arguments.key.open_backups(&arguments.dir)?, keep, arguments.dry_run)?;
    pruned.unjudged.iter().for_each(|backup| eprint_line(format!("rondo: keeping an unreadable backup: {backup}")));
    if !pruned.has_good_backup && !pruned.removed.is_empty() {
        eprint_line(
            "rondo: this location holds no complete backup of the whole cluster, so pruning cannot tell which backups \
             are still needed; make sure --keep exceeds the age of the last good backup in `rondo status`",
        );
    }
    let verb = if arguments.dry_run { "would be removed" } else { "removed" };
    show(arguments.json, &json!(pruned), |out| {
        pruned.removed.iter().try_for_each(|name| writeln!(out, "{name}: {verb}"))?;
        let backups = counted(pruned.removed.len(), "backup");
        writeln!(out, "{backups} {verb}, {}; {} kept", HumanBytes(pruned.bytes), pruned.kept)
    })
}

/// Parses a duration into seconds. A unit is required, because `--keep 14` could mean 14 days or 14 backups.
fn parse_seconds(typed: &str) -> Result<u64, String> {
    let seconds = rondo_command_line::parse_duration(typed).map(|time| time.as_secs());
    seconds
        .ok()
        .filter(|seconds| 0 < *seconds)
        .ok_or_else(|| "expected a duration of at least 1s with a unit: 15m, 6h, 14d".to_owned())
}

fn parse_time_of_day(typed: &str) -> Result<u64, String> {
    let parts =
        typed.split_once(':').and_then(|(hour, minute)| Some((hour.parse::<u64>().ok()?, minute.parse::<u64>().ok()?)));
    let parts = parts.filter(|(hour, minute)| *hour < 24 && *minute < 60);
    parts
        .map(|(hour, minute)| (hour * 60 + minute) * 60)
        .ok_or_else(|| "expected a time of day from 00:00 to 23:59".to_owned())
}
