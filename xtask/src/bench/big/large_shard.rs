//! One shard with many millions of small JSON records: loads it, and checks that it still has them.

use std::fs::OpenOptions;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Stdio;

use super::{SMALL_VALUE_BYTES, Setup};
use crate::bench::harness::load_generator::LoadGenerator;
use crate::bench::harness::process::{QUIET_FOR, settle};
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row};
use crate::bench::report::Report;
use crate::bench::site::{Site, SiteOptions, ended};
use crate::proc::output;

/// The object cache of a shard in `docs/capacity.md`.
pub(super) const ORDERED_CACHE_MIB: u64 = 700;
/// The filter memory per key: enough that the store drops no filters, so that its full demand is measured.
const FILTER_BYTES_A_KEY: u64 = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StoredForm {
    Plain,
    CompressedAndEncrypted,
}

pub(super) struct LargeShard<'a> {
    pub(super) site: Site<'a>,
    pub(super) generator: LoadGenerator,
    pub(super) keys: u64,
}

impl<'a> LargeShard<'a> {
    /// Loads the keys, and waits for the merges.
    pub(super) fn load(setup: &Setup<'a>, keys: u64, form: StoredForm) -> Result<LargeShard<'a>, String> {
        say(&format!("one shard: loading {keys} keys"));
        let filter_mib = (keys * FILTER_BYTES_A_KEY).div_ceil(1 << 20).max(16);
        let memory_mib = setup.resources.memory_mib + filter_mib + ORDERED_CACHE_MIB;
        let mut site = setup.site(SiteOptions {
            nodes: 1,
            settings: &format!("shards = 1\nfilter-mib = {filter_mib}\n"),
            memory_mib: Some(memory_mib),
            value_bytes: SMALL_VALUE_BYTES,
            is_json: true,
            ..SiteOptions::of(keys)
        })?;
        if form == StoredForm::CompressedAndEncrypted {
            site.order(&["keyspace", "alter", "default", "--compression=zstd"])?;
            // A cluster that gets its key after the first start stays open.
            let path = site.cluster.directory.path().join("cluster.key");
            write_cluster_key(&path).map_err(|error| format!("cannot write a cluster key: {error}"))?;
            restart_with(&mut site, "cluster-key-file", path.display().to_string())?;
        }
        let generator = site.generator(keys);
        generator.load().map_err(|error| site.explain(error))?;
        settle(&[site.pid(0)], QUIET_FOR, site.limit)?;
        Ok(LargeShard { site, generator, keys })
    }

    pub(super) fn restart_with_cache(&mut self, cache_mib: u64) -> Result<(), String> {
        restart_with(&mut self.site, "cache-mib", cache_mib as i64)?;
        settle(&[self.site.pid(0)], QUIET_FOR, self.site.limit).map(drop)
    }

    pub(super) fn metric(&self, name: &str) -> Result<f64, String> {
        self.site.metric(&[0], name)
    }

    /// Fails unless every key is listed, every record has its checksum, and a sample of the keys has the right values.
    /// A get of every key would take longer than the benchmark. Adds the longest turn since the last start.
    pub(super) fn verify(&self, report: &mut Report) -> Result<(), String> {
        say("one shard: every key");
        output(&mut self.site.client_command(&["scrub", "--share=100"]))?;
        let listed = self.count_keys().map_err(|error| format!("cannot list the keys: {error}"))?;
        if listed != self.keys {
            return Err(format!("{listed} of {} keys are listed", self.keys));
        }
        output(self.generator.command("verify").args(["--sample=3%", "--connections=8", "--depth=16"]))?;
        let millis = self.site.longest_turn_millis();
        report.add_row(Row::new("longest turn", millis, "ms").with_goal(Goal::AtMost(2.0)));
        Ok(())
    }

    fn count_keys(&self) -> io::Result<u64> {
        let mut command = self.site.client_command(&["keys", "default", "--all"]);
        let mut listing = command.stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(listing.stdout.take().expect("it is piped"));
        let mut count = 0;
        while lines.skip_until(b'\n')? != 0 {
            count += 1;
        }
        let status = listing.wait()?;
        if status.success() { Ok(count) } else { Err(io::Error::other(status.to_string())) }
    }
}

/// Kills the node, and starts it with a changed setting.
fn restart_with(site: &mut Site<'_>, name: &str, value: impl Into<toml::Value>) -> Result<(), String> {
    site.check_members()?;
    site.kill(0);
    site.cluster.set(name, value)?;
    site.start_again(0)?;
    let ready = site.until(site.limit, || Ok(site.is_ready(0))).and_then(ended);
    ready.map(drop).map_err(|error| site.explain(error))
}

/// The key is no secret, because the data is generated.
fn write_cluster_key(path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    (0..32).try_for_each(|byte| write!(file, "{:02x}", 7 * byte))
}
