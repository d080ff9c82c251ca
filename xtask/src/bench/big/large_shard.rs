//! One shard with many millions of small JSON records: loads it, and checks that it still has them.

use std::fs::OpenOptions;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Stdio;

use super::server::LimitedServer;
use super::{SMALL_VALUE_BYTES, Setup};
use crate::bench::harness::load_generator::LoadGenerator;
use crate::bench::harness::process::{QUIET_FOR, settle};
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row};
use crate::bench::report::Report;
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

pub(super) struct LargeShard {
    pub(super) server: LimitedServer,
    pub(super) generator: LoadGenerator,
    pub(super) keys: u64,
}

impl LargeShard {
    /// Loads the keys, and waits for the merges.
    pub(super) fn load(setup: &Setup<'_>, keys: u64, form: StoredForm) -> Result<LargeShard, String> {
        say(&format!("one shard: loading {keys} keys"));
        let program = &setup.harness.programs.rondo;
        let filter_mib = (keys * FILTER_BYTES_A_KEY).div_ceil(1 << 20).max(16);
        let memory_mib = setup.resources.memory_mib + filter_mib + ORDERED_CACHE_MIB;
        let mut server =
            LimitedServer::rondo(program, memory_mib, &format!("shards = 1\nfilter-mib = {filter_mib}\n"))?;
        if form == StoredForm::CompressedAndEncrypted {
            output(&mut server.command(program, "keyspace alter default --compression=zstd"))?;
            // A cluster that gets its key after the first start stays open.
            let path = server.directory.path().join("cluster.key");
            write_cluster_key(&path).map_err(|error| format!("cannot write a cluster key: {error}"))?;
            server.set("cluster-key-file", path.display().to_string())?;
            server.kill_and_restart()?;
        }
        let generator = server.load_generator(setup.harness, keys).with_value_bytes(SMALL_VALUE_BYTES).with_json(true);
        generator.load().map_err(|error| server.explain(&error))?;
        settle(&server.pids(), QUIET_FOR, setup.resources.wait_limit)?;
        Ok(LargeShard { server, generator, keys })
    }

    pub(super) fn restart_with_cache(&mut self, setup: &Setup<'_>, cache_mib: u64) -> Result<(), String> {
        self.server.set("cache-mib", cache_mib as i64)?;
        self.server.kill_and_restart()?;
        settle(&self.server.pids(), QUIET_FOR, setup.resources.wait_limit).map(drop)
    }

    /// The value of a metric; NaN if the node does not report it.
    pub(super) fn metric(&self, name: &str) -> f64 {
        self.server.series(name).first().copied().unwrap_or(f64::NAN)
    }

    /// Fails unless every key is listed, every record has its checksum, and a sample of the keys has the right values.
    /// A get of every key would take longer than the benchmark. Adds the longest turn since the last start.
    pub(super) fn verify(&self, setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
        say("one shard: every key");
        output(&mut self.server.command(&setup.harness.programs.rondo, "scrub --share=100"))?;
        let listed = self.count_keys(setup).map_err(|error| format!("cannot list the keys: {error}"))?;
        if listed != self.keys {
            return Err(format!("{listed} of {} keys are listed", self.keys));
        }
        output(self.generator.command("verify").args(["--sample=3%", "--connections=8", "--depth=16"]))?;
        let millis = 1e3 * self.metric("rondo_shard_longest_turn_seconds");
        report.add_row(Row::new("longest turn", millis, "ms").with_goal(Goal::AtMost(2.0)));
        Ok(())
    }

    fn count_keys(&self, setup: &Setup<'_>) -> io::Result<u64> {
        let mut command = self.server.command(&setup.harness.programs.rondo, "keys default --all");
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

/// The key is no secret, because the data is generated.
fn write_cluster_key(path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    (0..32).try_for_each(|byte| write!(file, "{:02x}", 7 * byte))
}
