//! Measures whether background work ends on large virtual nodes, and what it reads and sends.
//!
//! ```text
//! steps with a small cluster of their own ──► load with N = 1 ──► N = 3 ──► steps beside a steady load ──► verify
//! ```
//!
//! Each step has a bound. One that fails or does not end is named in the report, and the run goes on. [`steady`] has
//! the load during a step; the other modules have the steps.

mod damage;
mod jobs;
mod keys;
mod listing;
mod moves;
mod repairs;
mod steady;
mod step;
mod work;

use clap::{Args, ValueEnum};

use super::harness::Harness;
use super::harness::resources::{ResourceOptions, Resources};
use super::harness::table::grouped;
use super::report::Report;
use super::site::{Site, SiteOptions};
use super::steps::Results;
use moves::Fill;
use step::Step;

/// The keys of a virtual node in `docs/capacity.md`, and the default of `--keys`.
const VNODE_KEYS: u64 = 10_000_000;
/// The fewest that a ring of three nodes can have.
const VNODES: u64 = 4;
/// The smallest size that the load generator can verify.
const VALUE_BYTES: usize = 24;
/// The bytes of a key on disk: record, summary entry and filter.
const STORED_BYTES_PER_KEY: u64 = 220;
/// The disk space needed, in copies of the data: four nodes, the backup, and two for merges.
const COPIES_ON_DISK: u64 = 7;
/// A keyspace with N = 1 beside the large one.
const SMALL_KEYSPACE: &str = "small";
/// The files of a node's only shard, within its data directory.
const SHARD_DIRECTORY: &str = "layout-0001/shard-000";
/// All that differs from the defaults. No sweep is proposed until the step `sweep` deletes keys.
const SETTINGS: &str = "vnode-bits = 2\nsweep-interval-seconds = 2\n[[keyspace]]\nname = \"default\"\nreplicas = 1\n";

/// Options of `--only size`.
#[derive(Args)]
#[command(next_help_heading = "With --only size")]
pub struct SizeOptions {
    /// The steps to run, always in the order of this list [default: all]
    #[arg(long, value_name = "STEP,…", value_delimiter = ',', requires = "only")]
    steps: Vec<Step>,
}

impl SizeOptions {
    /// The chosen steps in their order, with the one that the others need.
    fn steps(&self) -> Vec<Step> {
        let has_large_cluster = !self.steps.iter().all(|step| step.has_own_cluster());
        let is_chosen = |step: &Step| {
            self.steps.is_empty() || self.steps.contains(step) || *step == Step::Replicas && has_large_cluster
        };
        Step::value_variants().iter().copied().filter(is_chosen).collect()
    }
}

/// The number of virtual nodes that get the keys: as many as can have [`VNODE_KEYS`] each.
fn large_vnodes(keys: u64) -> u64 {
    (keys / VNODE_KEYS).clamp(1, VNODES)
}

fn site_options(settings: &str, keys: u64) -> SiteOptions<'_> {
    SiteOptions { settings, value_bytes: VALUE_BYTES, ..SiteOptions::of(keys) }
}

/// The state of one run.
struct Run<'a> {
    harness: &'a Harness,
    resources: &'a Resources,
    keys: u64,
    /// The three nodes with the large virtual nodes, once they are loaded.
    large: Option<Site<'a>>,
    /// The fill right after the load, if it has ended.
    first_fill: Option<Fill>,
}

/// Runs the chosen steps. Fails if one of them fails or does not end, or if a key is wrong, but not for a missed goal.
pub fn measure(
    harness: &Harness,
    limits: &ResourceOptions,
    options: &SizeOptions,
    report: &mut Report,
) -> Result<(), String> {
    let keys = limits.keys.unwrap_or(VNODE_KEYS);
    let resources = Resources::new(limits, COPIES_ON_DISK * keys * STORED_BYTES_PER_KEY + (1 << 30))?;
    let results = Results::create("size")?;
    let mut run = Run { harness, resources: &resources, keys, large: None, first_fill: None };
    let program = harness.programs.rondo.display();
    report.note(&format!(
        "{program}: {} keys in {} of {VNODES} virtual nodes.",
        grouped(keys as i64),
        large_vnodes(keys)
    ));

    results.run_steps(options.steps(), limits.skip_after, report, |step, report| {
        let done = run.perform(step, report);
        if let Some(site) = &run.large {
            results.write_logs(site);
        }
        done
    })
}

impl<'a> Run<'a> {
    fn perform(&mut self, step: Step, report: &mut Report) -> Result<(), String> {
        let (harness, limit, first_fill) = (self.harness, self.resources.wait_limit, self.first_fill);
        match step {
            Step::SlowLink => moves::join_over_slow_link(harness, self.keys, limit, report),
            Step::Listing => listing::list(harness, self.keys, limit, report),
            Step::Replicas => {
                let site = self.large.insert(Site::start(harness, limit, site_options(SETTINGS, self.keys))?);
                site.ring_share = Some(large_vnodes(self.keys) as f64 / VNODES as f64);
                let fill = keys::load(site, report).and_then(|()| moves::raise_replicas(site, report));
                self.first_fill = Some(fill.map_err(|error| site.explain(error))?);
                Ok(())
            }
            Step::Repair => self.on_large(report, repairs::compare),
            Step::Start => self.on_large(report, repairs::restart),
            Step::Hints => self.on_large(report, repairs::deliver_hints),
            Step::Away => self.on_large(report, repairs::catch_up),
            Step::Damage => self.on_large(report, damage::repair_one_record),
            Step::Sweep => self.on_large(report, repairs::sweep),
            Step::Disk => self.on_large(report, |site, report| moves::lose_disk(site, first_fill, report)),
            Step::Scrub => self.on_large(report, jobs::scrub_and_back_up),
            Step::Increment => self.on_large(report, jobs::increment),
            Step::Join => self.on_large(report, moves::join_beside_pauses),
            Step::Verify => self.on_large(report, keys::verify),
        }
    }

    /// Performs a step on the large cluster, whatever the steps before have left behind.
    fn on_large(
        &mut self,
        report: &mut Report,
        step: impl FnOnce(&mut Site<'a>, &mut Report) -> Result<(), String>,
    ) -> Result<(), String> {
        let site = self.large.as_mut().filter(|site| 0.0 < site.record_bytes).ok_or("the keys were not loaded")?;
        let done = site.recover(report).and_then(|()| step(site, report)).and_then(|()| match site.vnodes()? {
            VNODES => Ok(()),
            vnodes => Err(format!("the ring has split into {vnodes} virtual nodes")),
        });
        done.map_err(|error| site.explain(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::BenchOptions;

    fn steps(chosen: &str) -> Vec<Step> {
        BenchOptions::of_flags(&["--only=size", "--steps", chosen]).size.steps()
    }

    #[test]
    fn steps_run_in_their_own_order_and_the_large_cluster_is_loaded_only_if_one_needs_it() {
        assert_eq!(steps("verify,hints,listing"), [Step::Listing, Step::Replicas, Step::Hints, Step::Verify]);
        assert_eq!(steps("listing,slow-link"), [Step::SlowLink, Step::Listing]);
    }
}
