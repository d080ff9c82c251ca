//! The steps in which replicas exchange few keys beside many: a comparison, a start, hints, catching up and sweeps.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

use rondo_client::blocking::Client;
use rondo_client::{Operation, Options, Outcome};
use rondo_protocol::ring::ObjectKey;

use super::{SHARD_DIRECTORY, SMALL_KEYSPACE, VNODES, keys};
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::bench::site::{Site, ended, time_row};

const SCANNED_KEYS: &str = "rondo_repair_scanned_keys_total";
/// The keys that become hints, and those that are deleted.
const FEW_KEYS: usize = 200;
const AWAY_PUTS: u64 = 250_000;
const AWAY_PREFIX: &str = "away-";
/// The third sweep after a delete purges its tombstone.
const SWEEPS: f64 = 3.0;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

pub fn compare(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    site.beside_load(report, |site, report| {
        let scanned = || site.members.iter().map(|node| site.metric(&[*node], SCANNED_KEYS));
        let (before, began) = (scanned().collect::<Result<Vec<_>, _>>()?, Instant::now());
        let took =
            site.run(&mut site.admin_command(site.members[0], &["repair"]), site.limit)?.map(|_| began.elapsed());
        report.add_row(time_row("`rondo repair`", took));
        site.final_metric(&site.members, SCANNED_KEYS)?;
        for ((node, before), after) in site.members.iter().zip(before).zip(scanned()) {
            let what = format!("`rondo repair`: names that n{node} read, of those that it stores");
            let row = Row::new(what, (after? - before) / site.keys as f64, "x");
            report.add_row(row.with_goal(Goal::AtMost(1.5)).ended(took.is_some()));
        }
        ended(took).map(drop)
    })
}

/// Kills and starts a node beside a keyspace with a lower N, for which it may hold hints.
pub fn restart(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    create_small_keyspace(site)?;
    site.beside_load(report, |site, report| {
        // This node has the large keyspace in the first virtual node, but not the small one.
        let (victim, stored) = (site.owner()?.1[0], site.stored_bytes());
        site.kill(victim);
        let needed = filter_and_log_bytes(&site.cluster.data_of(victim)).map_err(|error| error.to_string())? as f64;
        site.start_again(victim)?;
        let took = site.until_in_sync(site.limit)?;
        report.add_row(time_row("in sync after `kill -9` and a start", took));
        let has_ended = took.is_some() && site.until_at_rest(site.short_limit())?.is_some();
        let read = site.work(&[victim])?.read_bytes;
        let what = format!(
            "a start reads {:.0} MB; beside {:.0} MB of filters and log, of the {:.0} MB stored",
            read / 1e6,
            needed / 1e6,
            stored / 1e6
        );
        let row = Row::new(what, 100.0 * (read - needed).max(0.0) / stored, "%");
        report.add_row(row.with_goal(Goal::AtMost(1.0)).ended(has_ended));
        ended(has_ended.then_some(()))
    })
}

/// The size of the files that a start must read: the filters and outlines of the runs, and the segments of the log.
fn filter_and_log_bytes(data: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for directory in ["runs", "wal"] {
        for file in fs::read_dir(data.join(SHARD_DIRECTORY).join(directory))? {
            let file = file?;
            let name = file.file_name().to_string_lossy().into_owned();
            if name.starts_with("filter-") || name.starts_with("outline-") || name.ends_with(".log") {
                bytes += file.metadata()?.len();
            }
        }
    }
    Ok(bytes)
}

pub fn deliver_hints(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    create_small_keyspace(site)?;
    site.beside_load(report, |site, report| {
        let ((victim, holders), client) = (site.owner()?, site.connect()?);
        let taken = site.metric(&holders, "rondo_hints_taken_total")?;
        site.kill(victim);
        batch(&client, SMALL_KEYSPACE, |key| Operation::put(key, "value"))?;
        let hints = site.final_metric(&holders, "rondo_hints_taken_total")? - taken;
        if site.metric(&holders, "rondo_hint_bytes")? == 0.0 {
            return Err("no put became a hint".to_owned());
        }
        let before = site.work(&holders)?;
        site.start_again(victim)?;
        ended(site.until(site.short_limit(), || Ok(site.is_ready(victim)))?)?;
        let took = site.until(site.short_limit(), || Ok(site.metric(&holders, "rondo_hint_bytes")? == 0.0))?;
        let read = (site.work(&holders)? - before).read_bytes;
        let what = format!("{hints} hints are delivered and deleted, after their replica is ready");
        report.add_row(time_row(what, took).with_goal(Goal::AtMost(5.0)));
        let row = Row::new("their holders read, since its start", read / 1e6, "MB");
        report.add_row(row.with_goal(Goal::AtMost(20.0)).ended(took.is_some()));
        ended(took)?;
        match FEW_KEYS - found(&client, SMALL_KEYSPACE)? {
            0 => Ok(()),
            missing => Err(format!("{missing} acknowledged keys are not found")),
        }
    })
}

pub fn catch_up(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    site.beside_load(report, |site, report| {
        let ((victim, _), puts) = (site.owner()?, AWAY_PUTS.min(site.keys));
        site.kill(victim);
        let written_in = keys::write(site, AWAY_PREFIX, puts)?.as_secs_f64();
        site.further_keys.push((AWAY_PREFIX, puts));
        site.start_again(victim)?;
        let took = site.until_in_sync(site.limit)?;
        let what = format!(
            "catching up on {} puts, from the start on, of the {written_in:.1} s in which they were written",
            grouped(puts as i64)
        );
        let row = Row::new(what, took.map_or(f64::NAN, |took| took.as_secs_f64() / written_in), "x");
        report.add_row(row.with_goal(Goal::AtMost(1.0)).ended(took.is_some()));
        ended(took).map(drop)
    })
}

pub fn sweep(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    site.beside_load(report, |site, report| {
        let client = site.connect()?;
        batch(&client, "default", |key| Operation::put(key, "value"))?;
        batch(&client, "default", Operation::delete)?;
        let swept = || site.metric(&site.members[..1], "rondo_swept_total");
        let before = swept()?;
        let took = site.until(site.limit, || Ok(before + SWEEPS <= swept()?))?;
        report.add_row(time_row("three sweeps after a delete", took));
        ended(took)?;
        match found(&client, "default")? {
            0 => Ok(()),
            back => Err(format!("{back} deleted keys are found")),
        }
    })
}

fn create_small_keyspace(site: &Site<'_>) -> Result<(), String> {
    if site.replicas(SMALL_KEYSPACE)?.is_none() {
        site.order(&["keyspace", "create", SMALL_KEYSPACE, "--replicas=1"])?;
        site.until_at_rest(site.short_limit())?;
    }
    Ok(())
}

/// Performs an operation on a few keys of the first virtual node, which the load generator does not use.
fn batch(client: &Client, keyspace: &str, operation: impl Fn(String) -> Operation) -> Result<Vec<Outcome>, String> {
    let is_in_first_vnode = |name: &String| {
        let key = ObjectKey::new(keyspace.as_bytes(), name.as_bytes()).expect("the names are short");
        key.token().0 <= u128::MAX / u128::from(VNODES)
    };
    let names = (0_u64..).map(|number| format!("few-{number}")).filter(is_in_first_vnode).take(FEW_KEYS);
    let options = Options::new().keyspace(keyspace).timeout(REQUEST_TIMEOUT).repeatable(true);
    let outcomes = client.batch(names.map(operation).collect(), &options);
    outcomes.into_iter().collect::<Result<_, _>>().map_err(|error| error.to_string())
}

fn found(client: &Client, keyspace: &str) -> Result<usize, String> {
    let is_found = |outcome: &&Outcome| matches!(outcome, Outcome::Get(get) if get.value().is_some());
    Ok(batch(client, keyspace, Operation::get)?.iter().filter(is_found).count())
}
