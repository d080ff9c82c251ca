//! Lists the keys of a node with 16 shards, each of which has more keys than a page.

use std::num::NonZeroUsize;
use std::thread;
use std::time::Duration;

use super::{keys, site_options};
use crate::bench::harness::Harness;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::bench::site::{Site, SiteOptions, ended};

const SHARDS: usize = 16;
const KEYS_MAX: u64 = 400_000;
const SCANNED_KEYS: &str = "rondo_list_scanned_keys_total";

pub fn list(harness: &Harness, keys: u64, limit: Duration, report: &mut Report) -> Result<(), String> {
    let has_few_cores = thread::available_parallelism().map_or(1, NonZeroUsize::get) < SHARDS;
    // One virtual node for each shard. The small memtables make them write runs.
    let settings = format!("shards = {SHARDS}\nvnode-bits = {}\nmemtable-mib = 1\n", SHARDS.ilog2());
    let settings = settings + if has_few_cores { "share-cores = true\n" } else { "" };
    let mut site =
        Site::start(harness, limit, SiteOptions { nodes: 1, ..site_options(&settings, keys.min(KEYS_MAX)) })?;
    let listed = keys::load(&mut site, report).and_then(|()| site.beside_load(report, count_names));
    listed.map_err(|error| site.explain(error))
}

fn count_names(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    let before = site.metric(&site.members, SCANNED_KEYS)?;
    let output = site.run(&mut site.client_command(&["keys", "default", "--all", "--timeout=60s"]), site.limit)?;
    let read = site.final_metric(&site.members, SCANNED_KEYS)? - before;
    let what = format!("a listing on {SHARDS} shards: names read, of the {} listed", grouped(site.keys as i64));
    report.add_row(Row::new(what, read / site.keys as f64, "x").with_goal(Goal::AtMost(1.5)).ended(output.is_some()));
    let listed = ended(output)?.lines().count() as u64;
    if listed == site.keys { Ok(()) } else { Err(format!("{listed} of {} keys were listed", site.keys)) }
}
