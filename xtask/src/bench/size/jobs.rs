//! The steps with jobs that read the store: a scrub, a full backup and an increment.

use std::process::Command;
use std::time::Instant;

use rondo_client::{Level, Options};

use super::steady::{Rates, STEADY};
use crate::bench::harness::load_generator::number;
use crate::bench::harness::table::{Goal, Row};
use crate::bench::report::Report;
use crate::bench::site::{Running, Site, ended, parse, time_row};

/// The field of a backup's result with the bytes that its rolling verification has read.
const VERIFIED_BYTES: &str = "verified_bytes";

pub fn scrub_and_back_up(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    site.beside_load(report, |site, report| {
        let (began, backup) = (Instant::now(), Running::start(&mut backup_command(site))?);
        let scrub = site.run(&mut site.admin_command(site.members[0], &["scrub", "--share=100"]), site.limit);
        let scrubbed = scrub.as_ref().ok().and_then(Option::as_ref).map(|_| began.elapsed());
        report.add_row(time_row("a scrub", scrubbed));
        let backup = backup.finish(site, site.limit.saturating_sub(began.elapsed()))?;
        report.add_row(time_row("that scrub and another node's full backup", backup.as_ref().map(|_| began.elapsed())));
        ended(scrub?)?;
        let records = number(&parse(&ended(backup)?)?["result"], "records");
        if records.is_nan() || records < site.keys as f64 {
            return Err(format!("the backup has only {records} records"));
        }
        let took = site.until_at_rest(site.limit)?.map(|_| began.elapsed());
        report.add_row(time_row("both, and the comparison that follows a scrub", took));
        ended(took).map(drop)
    })
}

/// The steady load has no puts here, so that the increment has one key.
pub fn increment(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    site.beside(Rates { puts: 0, ..STEADY }, report, |site, report| {
        ended(site.run(&mut backup_command(site), site.limit)?)?;
        site.until_at_rest(site.short_limit())?;
        site.connect()?
            .put("increment", "value", &Options::new().level(Level::All))
            .map_err(|error| error.to_string())?;
        let node = [backup_node(site)];
        let (before, began) = (site.work(&node)?, Instant::now());
        let output = site.run(&mut backup_command(site), site.limit)?;
        report.add_row(time_row("an increment of one key", output.as_ref().map(|_| began.elapsed())));
        let read = (site.work(&node)? - before).read_bytes;
        let result = parse(&ended(output)?)?["result"].take();
        if result["parent"].is_null() || result["records"] != 1 {
            return Err(format!("the backup is no increment of one key: {result}"));
        }
        let row = match result[VERIFIED_BYTES].as_f64() {
            Some(verified) => {
                let what = format!("it reads, beside {:.0} MB for its rolling verification", verified / 1e6);
                Row::new(what, (read - verified).max(0.0) / 1e6, "MB")
            }
            None => Row::new("it reads, with its rolling verification, which it does not report", read / 1e6, "MB"),
        };
        report.add_row(row.with_goal(Goal::AtMost(50.0)));
        Ok(())
    })
}

/// Another member than the one that scrubs.
fn backup_node(site: &Site<'_>) -> usize {
    *site.members.last().expect("there are members")
}

/// Makes a full backup the first time, and increments later.
fn backup_command(site: &Site<'_>) -> Command {
    let place = site.cluster.directory.path().join("backups");
    site.admin_command(backup_node(site), &["backup", "create", &format!("--to={}", place.display())])
}
