//! Two clusters with a slow link between them, and the steps that the benchmarks of a standby share.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use serde_json::Value;

use crate::bench::harness::load_generator::number;
use crate::bench::harness::process::{Usage, settle};
use crate::bench::harness::slow_link::SlowLink;
use crate::bench::harness::{Harness, stopping_at_once};
use crate::proc::output;
use crate::servers::{Cluster, ClusterOptions, PeerRoute, http_get, wait_within};

const WAIT_MAX: Duration = Duration::from_secs(600);
const QUIET_FOR: Duration = Duration::from_secs(2);
/// Shards that share cores need this setting. With their default caches, more than a few do not fit into the memory.
const MANY_SHARDS: &str = "share-cores = true\nmemtable-mib = 8\ncache-mib = 8\nstore-cache-mib = 8\nfilter-mib = 4\n";

pub(super) struct Sites<'a> {
    pub(super) harness: &'a Harness,
    pub(super) primary: Cluster,
    pub(super) standby: Cluster,
    pub(super) link: Arc<SlowLink>,
}

/// The result of puts at the primary.
pub(super) struct Puts {
    pub(super) count: f64,
    pub(super) rate: f64,
    /// Of the primary.
    pub(super) cpu_micros: f64,
    /// Sorted samples, in seconds; empty without a standby.
    pub(super) lags: Vec<f64>,
}

/// Starts `nodes` nodes of `shards` shards each.
fn cluster_of(
    harness: &Harness,
    (nodes, shards): (usize, u16),
    client_route: Option<PeerRoute>,
) -> Result<Cluster, String> {
    let settings = if 1 < shards { format!("shards = {shards}\n{MANY_SHARDS}") } else { String::new() };
    Cluster::start(&harness.programs.rondo, nodes, ClusterOptions { client_route, ..stopping_at_once(&settings) })
}

impl Sites<'_> {
    /// Starts a primary and a standby with these numbers of nodes, and of shards on each. They have no link yet.
    pub(super) fn start(
        harness: &Harness,
        shapes: [(usize, u16); 2],
        round_trip: Duration,
    ) -> Result<Sites<'_>, String> {
        let [primary, standby] = shapes.map(|shape| cluster_of(harness, shape, None));
        let link = Arc::new(SlowLink::with_round_trip(round_trip));
        Ok(Sites { harness, primary: primary?, standby: standby?, link })
    }

    /// Starts a standby of one shard, and a primary that advertises its addresses behind the link, so that no client goes
    /// around it. The link has no delay yet.
    pub(super) fn start_hidden(harness: &Harness, primary: (usize, u16)) -> Result<Sites<'_>, String> {
        let link = Arc::new(SlowLink::default());
        let routed = Arc::clone(&link);
        let client_route: Option<PeerRoute> = Some(Box::new(move |address| routed.lead_to(address)));
        let primary = cluster_of(harness, primary, client_route)?;
        Ok(Sites { harness, primary, standby: cluster_of(harness, (1, 1), None)?, link })
    }

    pub(super) fn follow(&self) -> Result<(), String> {
        self.command(&["follow", &self.addresses_through_link(&self.primary)?])
    }

    pub(super) fn addresses_through_link(&self, cluster: &Cluster) -> Result<String, String> {
        let addresses =
            cluster.nodes.iter().map(|node| self.link.lead_to(node.address).map(|address| address.to_string()));
        Ok(addresses.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?.join(","))
    }

    pub(super) fn command(&self, words: &[&str]) -> Result<(), String> {
        let mut command = Command::new(&self.harness.programs.rondo);
        output(command.arg("standby").args(words).arg(format!("--admin={}", self.standby.admin()))).map(drop)
    }

    /// Fails unless both sites have the same keys, with the same digests at all their replicas.
    pub(super) fn verify(&self) -> Result<(), String> {
        let mut command = Command::new(&self.harness.programs.rondo);
        command.current_dir(self.standby.directory.path());
        output(command.args(["standby", "verify", "--addr", &self.standby.addresses()])).map(drop)
    }

    /// The highest rate of puts, counted until all are copied.
    pub(super) fn highest_rate(&self) -> Result<f64, String> {
        let began = Instant::now();
        let burst = self.puts("--depth 16", self.harness.seconds(), false)?;
        self.await_copy()?;
        Ok(burst.count / began.elapsed().as_secs_f64())
    }

    /// Writes new keys, and samples the lag meanwhile.
    pub(super) fn puts(&self, arguments: &str, seconds: u64, is_json: bool) -> Result<Puts, String> {
        let generator = self.harness.load_generator(&self.primary, 100_000_000).with_json(is_json);
        let (duration, before) = (Duration::from_secs(seconds), Usage::of(&self.primary.pids())?);
        let mut command = generator.run(0.0, Duration::ZERO, duration);
        command.arg("--connections=16").args(arguments.split_whitespace());
        let load = thread::spawn(move || crate::proc::json(&mut command));
        let mut lags = Vec::new();
        while !load.is_finished() {
            lags.extend(self.as_of_seconds().map(|as_of| unix_seconds() - as_of));
            thread::sleep(Duration::from_millis(50));
        }
        lags.sort_by(f64::total_cmp);
        let count = number(&load.join().map_err(|_| "the load has panicked")??["put"], "done");
        let cpu_micros = Usage::of(&self.primary.pids())?.cpu_micros - before.cpu_micros;
        Ok(Puts { count, rate: count / duration.as_secs_f64(), cpu_micros, lags })
    }

    pub(super) fn as_of_seconds(&self) -> Option<f64> {
        as_of_seconds(self.standby.admin())
    }

    pub(super) fn await_copy(&self) -> Result<(), String> {
        let now = unix_seconds();
        wait_within("the standby", WAIT_MAX, || self.as_of_seconds().is_some_and(|as_of| now <= as_of))
    }

    pub(super) fn settle(&self) -> Result<(), String> {
        self.primary.wait_until_in_sync()?;
        settle(&[self.primary.pids(), self.standby.pids()].concat(), QUIET_FOR, WAIT_MAX).map(drop)
    }
}

/// The time up to which the standby at `admin` has all writes; `None` during its first copy.
pub fn as_of_seconds(admin: SocketAddr) -> Option<f64> {
    let site: Value = serde_json::from_str(&http_get(admin, "/admin/standby").ok()?).ok()?;
    Some(site["links"][0]["as_of_unix_ms"].as_f64()? / 1000.0)
}

pub(super) fn unix_seconds() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
