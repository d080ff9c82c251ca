//! The steps in which whole virtual nodes move: a higher N, a lost disk, and two joins.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::process::Signal;

use super::steady::{Rates, STEADY};
use super::work::Work;
use super::{SMALL_KEYSPACE, keys, site_options};
use crate::bench::harness::Harness;
use crate::bench::harness::slow_link::SlowLink;
use crate::bench::harness::table::{Goal, Row};
use crate::bench::harness::waiting::pause;
use crate::bench::report::Report;
use crate::bench::site::{Site, SiteOptions, Took, ended, time_row};

const MOVED_BYTES: &str = "rondo_repair_moved_bytes_total";
/// The time over which the CPU of the steady load is measured.
const BASELINE_TIME: Duration = Duration::from_secs(5);
const PAUSE_INTERVAL: Duration = Duration::from_secs(10);
/// Longer than the shortest timeout of a request between replicas.
const PAUSE: Duration = Duration::from_millis(1500);
/// The time from the beginning of a join to the first pause.
const FIRST_PAUSE_AFTER: Duration = Duration::from_secs(2);
const LINK_BYTES_A_SECOND: u64 = 16_000_000 / 8;
/// The most keys that travel over the slow link: about 40 MB.
const LINK_KEYS_MAX: u64 = 300_000;
/// The messages of the whole steady load would take half of the slow link, and count as bytes of the join.
const LINK_RATES: Rates = Rates { puts: STEADY.puts / 10, gets: STEADY.gets / 10 };

/// The work of all nodes until the end of a fill.
#[derive(Clone, Copy)]
pub struct Fill {
    work: Work,
    seconds: f64,
    bytes: f64,
}

impl Fill {
    /// The CPU seconds for a GB, with and without those of compaction. `load_cores` is the CPU of the steady load.
    fn costs(self, load_cores: f64) -> [f64; 2] {
        let all = self.work.cpu_seconds - load_cores * self.seconds;
        [all, all - self.work.compaction_cpu_seconds]
            .map(|cpu| if 0.0 < cpu { 1e9 * cpu / self.bytes } else { f64::NAN })
    }
}

pub fn raise_replicas(site: &mut Site<'_>, report: &mut Report) -> Result<Fill, String> {
    site.beside_load(report, |site, report| {
        let (work, bytes) = (site.work(&site.members)?, site.metric(&site.members, MOVED_BYTES)?);
        let began = Instant::now();
        site.order(&["keyspace", "alter", "default", "--replicas=3"])?;
        await_fill(site, "N rises from 1 to 3 right after the load", began, (work, bytes), report)
    })
}

pub fn lose_disk(site: &mut Site<'_>, first: Option<Fill>, report: &mut Report) -> Result<(), String> {
    copy_small_keyspace(site, report)?;
    site.beside_load(report, |site, report| {
        let before = site.work(&site.members)?;
        pause(BASELINE_TIME)?;
        let load = site.work(&site.members)? - before;
        let load_cores = (load.cpu_seconds - load.compaction_cpu_seconds) / BASELINE_TIME.as_secs_f64();

        let others = site.members[..2].to_vec();
        let (victim, data) = (site.members[2], site.cluster.data_of(site.members[2]));
        site.kill(victim);
        fs::remove_dir_all(&data).map_err(|error| format!("{}: {error}", data.display()))?;
        let (before, began) = ((site.work(&others)?, site.metric(&others, MOVED_BYTES)?), Instant::now());
        site.start_again(victim)?;
        let later = await_fill(site, "a lost disk is filled", began, before, report)?.costs(load_cores);

        let first = first.map_or([f64::NAN; 2], |first| first.costs(load_cores));
        for ((first, later), words) in first.into_iter().zip(later).zip(["with", "without"]) {
            let what = format!(
                "CPU of the fill right after the load, of this one, {words} compaction ({first:.1} and {later:.1} s a GB)"
            );
            report.add_row(Row::new(what, first / later, "x").with_goal(Goal::AtMost(1.5)));
        }
        Ok(())
    })
}

/// Raises N of the small keyspace, if an earlier step has created it. With N = 1 it would not outlast a lost node.
fn copy_small_keyspace(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    if site.replicas(SMALL_KEYSPACE)? != Some(1) {
        return Ok(());
    }
    site.beside_load(report, |site, report| {
        let began = Instant::now();
        site.order(&["keyspace", "alter", SMALL_KEYSPACE, "--replicas=3"])?;
        let took = until_moved(site, began)?;
        report.add_row(time_row("N of the small keyspace rises from 1 to 3", took));
        ended(took).map(drop)
    })?;
    site.recover(report)
}

/// Waits for the end of a fill. `before` has the work and the moved bytes of the members when it began.
fn await_fill(
    site: &Site<'_>,
    what: &str,
    began: Instant,
    before: (Work, f64),
    report: &mut Report,
) -> Result<Fill, String> {
    let took = until_moved(site, began)?;
    let (work, seconds) = (site.work(&site.members)? - before.0, began.elapsed().as_secs_f64());
    let bytes = site.metric(&site.members, MOVED_BYTES)? - before.1;
    let what = format!("{what}: {:.0} MB, with {:.0} s of CPU in all", bytes / 1e6, work.cpu_seconds);
    report.add_row(time_row(what, took));
    ended(took).map(|_| Fill { work, seconds, bytes })
}

fn until_moved(site: &Site<'_>, began: Instant) -> Result<Took, String> {
    let before = began.elapsed();
    Ok(site.until_lasting(site.limit, || Ok(site.is_ring_settled()? && site.is_in_sync()))?.map(|took| before + took))
}

/// The new node replaces a member, because `rondo cluster add` may split the ring, or move only empty virtual nodes.
pub fn join_beside_pauses(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    copy_small_keyspace(site, report)?;
    site.beside_load(report, |site, report| {
        let (old, sources) = site.owner()?;
        let join = Join::start(site, sources[0])?;
        site.kill(old);
        site.members.retain(|member| *member != old);
        site.order(&["cluster", "replace", &format!("n{old}"), &format!("n{}", join.node), "--yes"])?;
        let (began, mut next_pause) = (Instant::now(), FIRST_PAUSE_AFTER);
        let took = loop {
            if site.until(next_pause, || site.is_ring_settled())?.is_some() {
                break Some(began.elapsed());
            }
            if site.limit < began.elapsed() {
                break None;
            }
            let mut signal = |signal| sources.iter().try_for_each(|node| site.cluster.nodes[*node].signal(signal));
            let paused = signal(Signal::STOP).map(|()| thread::sleep(PAUSE));
            paused.and(signal(Signal::CONT))?;
            next_pause = PAUSE_INTERVAL - PAUSE;
        };
        // The nodes count as in sync only once they miss no member.
        let removed = took.map_or(Ok(None), |_| {
            site.order(&["cluster", "remove", &format!("n{old}")]).and_then(|()| site.until_in_sync(site.limit))
        });
        join.report(site, "a join whose sources pause every 10 s", took, report)?;
        ended(removed?).map(drop)
    })
}

pub fn join_over_slow_link(harness: &Harness, keys: u64, limit: Duration, report: &mut Report) -> Result<(), String> {
    let link = Arc::new(SlowLink::with_rate(LINK_BYTES_A_SECOND));
    let options =
        SiteOptions { nodes: 1, link: Some(link), ..site_options("vnode-bits = 1\n", keys.min(LINK_KEYS_MAX)) };
    let mut site = Site::start(harness, limit, options)?;
    let mut measure = || {
        keys::load(&mut site, report)?;
        // A scrub writes the memtable into a run.
        ended(site.run(&mut site.admin_command(0, &["scrub", "--share=100"]), limit)?)?;
        site.beside(LINK_RATES, report, |site, report| {
            let join = Join::start(site, 0)?;
            let began = Instant::now();
            site.order(&["cluster", "add", "--yes"])?;
            join.report(site, "a join over 16 Mbit/s", until_moved(site, began)?, report)
        })
    };
    measure().map_err(|error| site.explain(error))
}

/// A new member, and the bytes that it needs.
struct Join {
    node: usize,
    source: usize,
    /// The bytes in the log of the source when the join began.
    logged: f64,
}

impl Join {
    /// Starts a node that will get all the keys of `source`.
    fn start(site: &mut Site<'_>, source: usize) -> Result<Join, String> {
        let node = site.join()?;
        let logged = site.metric(&[source], "rondo_wal_record_bytes_total")?;
        Ok(Join { node, source, logged })
    }

    /// The node needs the stored records, and the puts of the steady load. All that its peers send it counts.
    fn report(&self, site: &Site<'_>, what: &str, took: Took, report: &mut Report) -> Result<(), String> {
        let received = site.final_metric(&[self.node], "rondo_network_received_bytes_total{port=\"peer\"}")?;
        let needed = site.stored_bytes() + site.metric(&[self.source], "rondo_wal_record_bytes_total")? - self.logged;
        report.add_row(time_row(what, took));
        let what = format!("{what}: bytes that arrive, of the {:.0} MB needed", needed / 1e6);
        report.add_row(Row::new(what, received / needed, "x").with_goal(Goal::AtMost(1.2)).ended(took.is_some()));
        ended(took).map(drop)
    }
}
