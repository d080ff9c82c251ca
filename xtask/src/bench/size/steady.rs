//! The steady load of the steps, the state of rest between them, and the counts that only they need.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use rondo_client::blocking::Client;

use super::work::Work;
use crate::bench::harness::load_generator::{Background, number};
use crate::bench::harness::table::{Row, grouped};
use crate::bench::harness::waiting::pause;
use crate::bench::report::Report;
use crate::bench::site::{Site, Took, parse};

/// The requests a second of a shard in `docs/capacity.md`.
pub const STEADY: Rates = Rates { puts: 900, gets: 2000 };
/// The time in which the steady load connects, before a step begins.
const LOAD_LEAD: Duration = Duration::from_millis(500);
/// The steady load ends after this many bounds of a step, unless it is interrupted earlier.
const LOAD_LIMITS: u32 = 8;
/// The most bytes a second that the background work of a cluster at rest reads.
const RESTING_READ_RATE: f64 = 1e6;

/// Requests a second.
#[derive(Clone, Copy)]
pub struct Rates {
    pub puts: u64,
    pub gets: u64,
}

impl Site<'_> {
    /// Starts the members that are down, and gives the work of earlier steps some time to end.
    pub fn recover(&mut self, report: &mut Report) -> Result<(), String> {
        self.start_members()?;
        if self.until_at_rest(self.short_limit())?.is_none() {
            eprintln!("the step begins while the nodes are not at rest");
            report.note("**A step began while the nodes were not at rest**, so it may count the work of another.");
        }
        Ok(())
    }

    /// The keys below this number get the steady load. The others keep their first record.
    pub fn busy_keys(&self) -> u64 {
        self.keys - self.keys / 16
    }

    /// The file in which the steady load records its acknowledged puts.
    pub fn record(&self) -> PathBuf {
        self.cluster.directory.path().join("acknowledged")
    }

    pub fn connect(&self) -> Result<Client, String> {
        Client::connect(&self.addresses()).map_err(|error| error.to_string())
    }

    /// Performs `step` beside the steady load, and adds a row with the requests that failed.
    pub fn beside_load<T>(
        &mut self,
        report: &mut Report,
        step: impl FnOnce(&mut Self, &mut Report) -> Result<T, String>,
    ) -> Result<T, String> {
        self.beside(STEADY, report, step)
    }

    /// Like [`Site::beside_load`], with other rates.
    pub fn beside<T>(
        &mut self,
        rates: Rates,
        report: &mut Report,
        step: impl FnOnce(&mut Self, &mut Report) -> Result<T, String>,
    ) -> Result<T, String> {
        let rate = rates.gets + rates.puts;
        let reads = rates.gets as f64 / rate as f64;
        let mut command = self.generator(self.busy_keys()).run(reads, Duration::ZERO, LOAD_LIMITS * self.limit);
        command.args(["--connections=6", "--depth=256", &format!("--rate={rate}"), "--record"]).arg(self.record());
        let load = Background::start(&mut command)?;
        let done = pause(LOAD_LEAD).and_then(|()| step(self, report));
        let result = load.interrupt().map_err(|error| format!("the steady load: {error}"))?;
        let [answered, failed, not_found] = ["done", "failed", "not_found"].map(|field| number(&result, field));
        let rate = grouped((answered / number(&result, "seconds")) as i64);
        report.add_row(Row::new(format!("requests that failed meanwhile, beside {rate} answers a second"), failed, ""));
        let done = done?;
        if not_found == 0.0 { Ok(done) } else { Err(format!("{not_found} gets did not find their keys")) }
    }

    /// Waits until the members are in sync, and their background work reads next to nothing.
    pub fn until_at_rest(&self, limit: Duration) -> Result<Took, String> {
        let (mut before, mut looked) = (self.work(&self.members)?, Instant::now());
        self.until_lasting(limit, || {
            let work = self.work(&self.members)?;
            let rate = (work - before).read_bytes / looked.elapsed().as_secs_f64();
            (before, looked) = (work, Instant::now());
            Ok(rate < RESTING_READ_RATE && self.is_in_sync())
        })
    }

    pub fn vnodes(&self) -> Result<u64, String> {
        self.topology()?["vnodes"].as_u64().ok_or_else(|| "the topology has no `vnodes`".to_owned())
    }

    /// The N of a keyspace; `None` if it does not exist.
    pub fn replicas(&self, name: &str) -> Result<Option<u64>, String> {
        let topology = self.topology()?;
        let keyspace = topology["keyspaces"].as_array().into_iter().flatten().find(|keyspace| keyspace["name"] == name);
        Ok(keyspace.and_then(|keyspace| keyspace["replicas"].as_u64()))
    }

    /// The first replica of the first virtual node, which is large, and the other members.
    pub fn owner(&self) -> Result<(usize, Vec<usize>), String> {
        let ring = parse(&self.get(self.members[0], "/ring")?)?;
        let name = ring["owners"][0].as_u64().and_then(|index| ring["nodes"][index as usize]["name"].as_str());
        let owner = name.and_then(|name| name.strip_prefix('n')?.parse().ok()).ok_or("the ring has no owners")?;
        Ok((owner, self.members_but(owner)))
    }

    fn members_but(&self, node: usize) -> Vec<usize> {
        self.members.iter().copied().filter(|member| *member != node).collect()
    }

    /// The bytes of the newest records of all keys. The files are larger, because they also have summaries.
    pub fn stored_bytes(&self) -> f64 {
        self.record_bytes * self.further_keys.iter().fold(self.keys, |sum, (_, count)| sum + count) as f64
    }

    pub fn work(&self, nodes: &[usize]) -> Result<Work, String> {
        nodes.iter().try_fold(Work::default(), |sum, node| Ok(sum + Work::of(self.pid(*node))?))
    }
}
