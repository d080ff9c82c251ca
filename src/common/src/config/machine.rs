//! Fits a node to its machine: the number of shards, their cores, and their memory.

use std::num::NonZeroU16;

use rondo_shards::{MemoryBound, MemorySettings, NodeConfig, Processors};
use rondo_storage::Identity;

use super::keys::Keys;
use super::problem::Problems;
use crate::limits::SHARDS_ON_SHARED_CORES_MAX;
use crate::text::counted;

/// The resources of the machine that the process may use.
#[derive(Clone, Debug)]
pub struct Machine {
    pub cores: Processors,
    /// The number of cores that the CPU quota allows, if there is a quota.
    pub quota: Option<usize>,
    /// Bytes of memory, if the system reports them.
    pub memory: Option<u64>,
}

/// Determines the number of shards, and the cores that they are pinned to.
pub(super) fn resolve_shards(keys: &Keys, machine: &Machine, problems: &mut Problems) -> (NonZeroU16, Vec<usize>) {
    let usable = machine.cores.numbers();
    let mut cores = Vec::new();
    for &core in keys.cores.iter().flatten() {
        match usize::try_from(core).ok().filter(|core| usable.contains(core)) {
            Some(core) if keys.share_cores || !cores.contains(&core) => cores.push(core),
            Some(core) => problems.add("cores", format!("core {core} is listed twice"), "list each core once"),
            None => {
                let what = format!("this process may not use core {core}");
                problems.add("cores", what, format!("choose from {usable:?}"));
            }
        }
    }
    let mut default = cores.len();
    if cores.is_empty() {
        cores = usable.clone();
        // Limit the default shard count to the CPU quota. With more shards, the kernel would repeatedly throttle the
        // process and stall requests.
        default = machine.quota.unwrap_or(usize::MAX).min(cores.len());
    }
    let most = if keys.share_cores { cores.len().max(SHARDS_ON_SHARED_CORES_MAX) } else { cores.len() };
    let wanted = keys.shards.unwrap_or(default as i64);
    if !(1..=most as i64).contains(&wanted) {
        let what = format!("cannot run {wanted} shards: this process may use {}", counted(cores.len(), "core"));
        problems.add("shards", what, format!("choose 1 to {most}, or give the process more cores"));
    }
    let count = wanted.clamp(1, most.min(usize::from(u16::MAX)) as i64) as u16;
    let cores = cores.into_iter().cycle().take(count.into()).collect();
    (NonZeroU16::new(count).expect("clamped to at least 1"), cores)
}

/// Divides the node's memory among its caches and filters. On a machine with little memory, also reduces the default
/// number of shards, unless the user has configured shards or memory. That number decides whether they are pinned.
pub(super) fn resolve_memory(node: &mut NodeConfig, keys: &Keys, machine: &Machine) {
    let settings = [keys.memory_mib, keys.cache_mib, keys.filter_mib].map(|mib| Some((mib? as usize) << 20));
    if let (Some(memory), [None, None, None], None, None) = (machine.memory, settings, keys.shards, &keys.cores) {
        node.fit_shards(memory, Identity::read(&node.data).ok().map(|identity| identity.shards));
    }
    if keys.cores.as_ref().is_none_or(Vec::is_empty) && machine.cores.is_share(node.shards.get().into()) {
        node.cores.clear();
    }
    let [total, cache, filter] = settings;
    node.divide_memory(MemorySettings { total, cache, filter }, machine.memory);
}

/// Checks that the node's maximum memory use fits within `memory-mib` and within the machine's memory.
pub(super) fn check_memory(node: &NodeConfig, memory: Option<u64>, keys: &Keys, problems: &mut Problems) {
    let bound = MemoryBound::of(node);
    if let Some(allowed) = keys.memory_mib.filter(|mib| (*mib as u64) << 20 < bound.total()) {
        let what = format!(
            "memory-mib is {allowed}, but with these settings the node may use {bound} (for {})",
            counted(node.shards, "shard")
        );
        problems.add(
            "memory-mib",
            what,
            "raise `memory-mib`, or lower `shards` or the other settings that end in -mib",
        );
    }
    let Some(memory) = memory.filter(|memory| *memory < MemoryBound::required(node)) else { return };
    let (has, shards) = (memory >> 20, counted(node.shards, "shard"));
    let what = format!("the node may use {bound} (for {shards}), but this machine or control group has {has} MiB");
    // Report the error against the largest memory setting.
    let shares = [
        (keys.memtable_mib, "memtable-mib"),
        (keys.store_cache_mib, "store-cache-mib"),
        (keys.filter_mib.unwrap_or_default(), "filter-mib"),
        (keys.cache_mib.unwrap_or_default(), "cache-mib"),
        (keys.memory_mib.unwrap_or_default(), "memory-mib"),
    ];
    let largest = shares.into_iter().max_by_key(|&(mib, _)| mib).map_or("cache-mib", |(_, key)| key);
    problems.add(
        largest,
        what,
        "lower `cache-mib`, `store-cache-mib`, `memtable-mib`, `filter-mib` (each is per shard), `memory-mib` or \
         `shards`, or add memory",
    );
}

#[cfg(test)]
mod tests {
    use rondo_shards::CacheSizing;

    use super::*;
    use crate::config::ServeFlags;
    use crate::config::resolve::resolve;

    #[test]
    fn a_cpu_quota_counts_unless_shards_or_cores_are_named() {
        let machine = Machine { cores: Processors::uniform(0..4), quota: Some(2), memory: None };
        let shards = |text: &str| {
            let text = format!("data = \"d\"\n{text}");
            let settings = resolve(&ServeFlags::default(), "rondo.toml".into(), text, &machine).expect("is valid");
            (settings.node.shards.get(), settings.node.cores)
        };
        assert_eq!(shards(""), (2, Vec::new()), "another node may have the rest of the machine");
        assert_eq!(shards("cores = [0]\n"), (1, vec![0]));
        assert_eq!(shards("shards = 3\n"), (3, vec![0, 1, 2]));
        assert_eq!(shards("cores = [1, 2, 3]\n"), (3, vec![1, 2, 3]));
    }

    #[test]
    fn shards_share_cores_only_if_that_is_allowed() {
        let machine = Machine { cores: Processors::uniform([2, 3]), quota: None, memory: None };
        let cores = |text: &str| {
            let text = format!("data = \"d\"\n{text}");
            resolve(&ServeFlags::default(), "rondo.toml".into(), text, &machine).ok().map(|all| all.node.cores)
        };
        for (text, shared) in [("shards = 5\n", vec![2, 3, 2, 3, 2]), ("cores = [3, 3, 2]\n", vec![3, 3, 2])] {
            assert_eq!((cores(text), cores(&format!("{text}share-cores = true\n"))), (None, Some(shared)));
        }
        assert_eq!(cores("share-cores = true\n"), Some(vec![2, 3]));
        assert_eq!(cores("share-cores = true\nshards = 65\n"), None);
    }

    /// Cache, filters and bound in MiB of a node of `shards` shards, on a machine with `machine_mib`.
    fn memory(shards: usize, machine_mib: u64, text: &str) -> Option<(usize, CacheSizing, usize, u64)> {
        let machine = Machine { cores: Processors::uniform(0..shards), quota: None, memory: Some(machine_mib << 20) };
        let text = format!("data = \"d\"\n{text}");
        let node = resolve(&ServeFlags::default(), "rondo.toml".into(), text, &machine).ok()?.node;
        let bound = MemoryBound::of(&node).total().div_ceil(1 << 20);
        Some((node.cache_bytes >> 20, node.cache_sizing, node.filter_bytes >> 20, bound))
    }

    #[test]
    fn without_settings_a_node_takes_half_of_its_machine() {
        let (cache, sizing, filter, bound) = memory(16, 64 << 10, "join = [\"a:1\"]").expect("it fits");
        assert_eq!((sizing, bound, filter / cache), (CacheSizing::Yielding, 32 << 10, 7));
        assert!(125_000_000 * 5 < filter << 20, "{filter} MiB do not hold the filters of 125 million keys");
    }

    #[test]
    fn a_small_machine_gives_more_than_half_and_a_tiny_one_what_it_has() {
        let (cache, _, filter, bound) = memory(1, 1024, "").expect("it fits");
        assert!((cache, filter) == (16, 112) && bound < 768, "{cache}, {filter}, {bound}");
        let (cache, _, filter, tiny_bound) = memory(1, bound - 64, "").expect("it fits");
        assert!(cache + filter <= 65 && tiny_bound == bound - 64, "{cache}, {filter}, {tiny_bound}");
        assert_eq!(memory(1, 256, ""), None);
    }

    #[test]
    fn explicit_settings_win() {
        let of = |text| memory(1, 16 << 10, text).expect("it fits");
        assert!(matches!(of("cache-mib = 100\nfilter-mib = 50"), (100, CacheSizing::Fixed, 50, _)));
        assert!(matches!(of("cache-mib = 100"), (100, CacheSizing::Fixed, _, 8192)));
        assert!(matches!(of("cache-mib = 12000"), (12000, CacheSizing::Fixed, 64, _)));
        assert!(matches!(of("filter-mib = 50"), (_, CacheSizing::Yielding, 50, 8192)));
        assert!(matches!(of("memory-mib = 14000"), (_, CacheSizing::Borrowing, _, 14000)));
        for refused in ["memory-mib = 100", "memory-mib = 20000", "memory-mib = 2000\ncache-mib = 2000"] {
            assert_eq!(memory(1, 16 << 10, refused), None, "{refused}");
        }
    }

    #[test]
    fn the_smallest_machines_of_version_0_1_0_still_suffice() {
        for settings in ["", "cache-mib = 64\nfilter-mib = 64"] {
            assert!(memory(1, 571, settings).is_some(), "{settings:?}");
            assert!(memory(16, 9660, &format!("shards = 16\njoin = [\"a:1\"]\n{settings}")).is_some(), "{settings:?}");
        }
    }

    #[test]
    fn a_small_machine_gets_fewer_shards_unless_its_data_directory_can_stay() {
        let settings = |machine_mib: u64, text: &str| {
            let machine = Machine { cores: Processors::uniform(0..4), quota: None, memory: Some(machine_mib << 20) };
            resolve(&ServeFlags::default(), "rondo.toml".into(), format!("data = \"d\"\n{text}"), &machine)
        };
        let shards = |machine_mib, text| settings(machine_mib, text).ok().map(|settings| settings.node.shards.get());
        assert_eq!([shards(1024, ""), shards(2100, ""), shards(4096, "")], [Some(1), Some(3), Some(4)]);
        assert_eq!(shards(1024, "shards = 4"), None);
        let mut node = settings(4096, "").expect("it fits").node;
        node.fit_shards(2100 << 20, Some(4));
        assert_eq!(node.shards.get(), 4);
    }
}
