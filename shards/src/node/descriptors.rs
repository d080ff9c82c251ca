//! Divides the limit of open files among links, data files and clients. Clients get what the others leave.

use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::process::Resource;

use super::preflight::{PreflightError, raise};
use crate::config::NodeConfig;
use crate::limits::{DESCRIPTORS_BESIDE_CONNECTIONS, DESCRIPTORS_OF_SHARD, PENDING, RUN_DESCRIPTORS};

/// The node refuses to start unless its file descriptor limit allows at least this many client connections per shard.
const CONNECTIONS_AT_LEAST: u64 = 128;
/// How many directory levels below the data directory are searched when its runs are counted.
const DATA_DEPTH_MAX: usize = 5;

/// The limit of open files, and the numbers of them that a node needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DescriptorBudget {
    limit: u64,
    shards: u64,
    /// The configured maximum number of client connections per shard.
    connections: u64,
    /// The number of sorted files (SSTables) in the data directory at the start, each of which needs a descriptor.
    runs: u64,
    links: u64,
    /// For connections that are still in their handshake, logs and listeners.
    others: u64,
}

impl DescriptorBudget {
    /// Raises the soft limit to the hard limit, and checks that it is enough for a node in a cluster of `members` nodes.
    /// Their numbers of shards are not known yet, so each is assumed to have as many as this node.
    pub(crate) fn check(config: &NodeConfig, members: usize) -> Result<DescriptorBudget, PreflightError> {
        let shards = u64::from(config.shards.get());
        let budget = DescriptorBudget {
            limit: raise(Resource::Nofile, u64::MAX),
            shards,
            connections: config.connections_max as u64,
            runs: count_runs(&config.data, DATA_DEPTH_MAX),
            links: members.saturating_sub(1) as u64 * shards,
            others: DESCRIPTORS_BESIDE_CONNECTIONS.max(DESCRIPTORS_OF_SHARD * shards) + 2 * PENDING.room as u64,
        };
        let (found, needed, wanted) = (budget.limit, budget.least(), budget.wanted());
        if found < needed {
            return Err(PreflightError::Descriptors { found, needed });
        }
        if found < wanted {
            let (connections_max, runs) = (budget.connections_max(), budget.for_runs());
            tracing::info!(
                found,
                wanted,
                connections_max,
                runs,
                "the open file limit is low, which limits the number of connections and data files; raise it with ulimit -n"
            );
        }
        Ok(budget)
    }

    /// Sets the number of links to other members. Returns true if it has changed.
    pub(crate) fn set_links(&mut self, links: usize) -> bool {
        core::mem::replace(&mut self.links, links as u64) != links as u64
    }

    /// Warns if the links have outgrown the limit while the node runs.
    pub(crate) fn warn_of_shortage(&self) {
        let (found, needed) = (self.limit, self.least());
        if found < needed {
            tracing::warn!(
                "this node has up to {} connections to other members, and {}. Members with the same number of shards need \
                 the fewest",
                self.links,
                PreflightError::Descriptors { found, needed }
            );
        }
    }

    /// The client connections that each shard may have. A shortage leaves some, so that the node stays usable.
    pub(crate) fn connections_max(&self) -> usize {
        let left = self.limit.saturating_sub(self.others + self.links + self.for_runs());
        (left / self.shards).max(CONNECTIONS_AT_LEAST).min(self.connections) as usize
    }

    /// The lowest limit with which the node starts.
    fn least(&self) -> u64 {
        self.taken() + self.shards * self.connections.min(CONNECTIONS_AT_LEAST)
    }

    /// The limit that is enough for all configured connections, and for the runs of full shards.
    fn wanted(&self) -> u64 {
        self.taken() + self.shards * (RUN_DESCRIPTORS + self.connections)
    }

    fn taken(&self) -> u64 {
        self.others + self.links + self.runs
    }

    /// The descriptors that are reserved for runs.
    ///
    /// Each existing file gets one. Future files get the larger of two amounts:
    /// - a quarter of the descriptors above the node's minimum, capped at `RUN_DESCRIPTORS` per shard;
    /// - all descriptors left over after the configured client connections and the node's other needs.
    fn for_runs(&self) -> u64 {
        let quarter = self.limit.saturating_sub(self.least()) / 4;
        let unused = self.limit.saturating_sub(self.taken() + self.shards * self.connections);
        self.runs + quarter.min(self.shards * RUN_DESCRIPTORS).max(unused)
    }
}

/// Counts the sorted files (SSTables) under `directory`. An unreadable directory counts as empty; the error surfaces
/// later, when the store is opened.
fn count_runs(directory: &Path, depth: usize) -> u64 {
    let count = |entry: fs::DirEntry| match entry.file_name().as_bytes().starts_with(b"run-") {
        true => 1,
        false if depth != 0 => count_runs(&entry.path(), depth - 1),
        false => 0,
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(count).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: DescriptorBudget =
        DescriptorBudget { limit: 65_536, shards: 16, connections: 10_000, runs: 5000, links: 320, others: 2680 };

    #[test]
    fn clients_never_get_the_descriptors_of_runs() {
        let divided = |limit| {
            let budget = DescriptorBudget { limit, ..BUDGET };
            (budget.for_runs(), budget.connections_max())
        };
        assert_eq!(divided(BUDGET.least()), (5000, 128));
        assert_eq!(divided(65_536), (18_872, 2729));
        assert_eq!(divided(BUDGET.wanted()), (5000 + 16 * RUN_DESCRIPTORS, 10_000));
        assert_eq!(divided(u64::MAX).1, 10_000);
    }

    #[test]
    fn further_links_take_their_descriptors_from_the_clients() {
        let mut budget = BUDGET;
        assert!(!budget.set_links(320) && budget.set_links(4800));
        assert_eq!(budget.connections_max(), 2519);
        assert!(budget.set_links(100_000));
        assert_eq!(budget.connections_max(), 128);
    }

    #[test]
    fn the_runs_of_all_shards_are_counted() -> std::io::Result<()> {
        let data = tempfile::tempdir()?;
        for shard in ["layout/shard-000/store", "layout/shard-001/store"] {
            let store = data.path().join(shard);
            fs::create_dir_all(&store)?;
            ["run-1", "run-2", "filter-1"].iter().try_for_each(|name| fs::write(store.join(name), ""))?;
        }
        assert_eq!(count_runs(data.path(), DATA_DEPTH_MAX), 4);
        assert_eq!(count_runs(&data.path().join("absent"), DATA_DEPTH_MAX), 0);
        Ok(())
    }
}
