//! More data than memory: a node with small caches serves ten times as much and stays within its bound, and nodes
//! without settings share their machine.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rondo_client::blocking::Client;
use rondo_client::{Operation, Options, Outcome};

use crate::support::{SMALL, TestCluster, eventually, http_get, metric, metric_in, skip};

const KEYS: u64 = 60_000;
const VALUE_BYTES: usize = 8 * 1024;
/// Operations sent at once.
const BATCH: u64 = 100;
/// The factor by which the allocator may exceed the node's memory bound.
const SLACK: f64 = 1.1;

/// Bytes that cannot be compressed, and that no other key has.
fn value_of(key: u64) -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    SmallRng::seed_from_u64(key).fill(&mut value[..]);
    value
}

fn value_in(outcome: Outcome) -> Option<Vec<u8>> {
    match outcome {
        Outcome::Get(found) => found.value().map(|value| value.to_vec()),
        Outcome::Written(_) | Outcome::Change(_) => None,
    }
}

/// Sends operations in batches, and retries for a while those that are refused as busy.
fn run(client: &Client, keys: impl Iterator<Item = u64>, operation: impl Fn(u64) -> Operation) -> Vec<(u64, Vec<u8>)> {
    let (mut left, mut found): (Vec<u64>, _) = (keys.collect(), Vec::new());
    let all_done = eventually(|| {
        let mut again = Vec::new();
        for keys in left.chunks(BATCH as usize) {
            let answers = client.batch(keys.iter().map(|&key| operation(key)).collect(), &Options::new());
            for (&key, answer) in keys.iter().zip(answers) {
                match answer {
                    Ok(outcome) => found.extend(value_in(outcome).map(|value| (key, value))),
                    Err(_) => again.push(key),
                }
            }
        }
        left = again;
        left.is_empty()
    });
    assert!(all_done, "{} operations were never done", left.len());
    found
}

/// Lookups that the filter answered without a disk read, and those that read the disk.
const DENIED: &str = r#"rondo_lookups_total{answered_by="filter"}"#;
const ASKED: &str = r#"rondo_lookups_total{answered_by="store"}"#;

/// Writes, reads everything back, gets absent keys, and checks the memory use.
#[test]
#[ignore = "second tier: writes hundreds of megabytes"]
fn a_node_serves_ten_times_its_caches_within_the_memory_bound() {
    let mut cluster = TestCluster::lay_out(1, 1);
    cluster.configure(SMALL);
    cluster.node(0).restart();
    let client = cluster.connect();
    let name = |key: u64| format!("key-{key}");
    let admin = cluster.node(0).admin;
    let metrics = || http_get(admin, "/metrics").expect("answers").1;

    for from in (0..KEYS).step_by(1_000) {
        run(&client, from..(from + 1_000).min(KEYS), |key| Operation::put(name(key), value_of(key)));
    }
    let mut resident = metric(admin, "process_resident_memory_bytes");
    for from in (0..KEYS).step_by(1_000) {
        let found = run(&client, from..(from + 1_000).min(KEYS), |key| Operation::get(name(key)));
        assert_eq!(found.len() as u64, (KEYS - from).min(1_000));
        assert!(found.into_iter().all(|(key, value)| value == value_of(key)), "a value differs");
        resident = resident.max(metric(admin, "process_resident_memory_bytes"));
    }
    let before = metrics();
    let absent = 2_000;
    assert!(run(&client, KEYS..KEYS + absent, |key| Operation::get(name(key))).is_empty());
    // Reports are published a few times a second.
    let counted = |name: &str, text: &str| metric_in(text, name) - metric_in(&before, name);
    let is_counted = eventually(|| {
        let text = metrics();
        [DENIED, ASKED].iter().map(|name| counted(name, &text)).sum::<f64>() >= absent as f64
    });
    assert!(is_counted, "{}", metrics());
    let text = metrics();
    let (denied, bound) = (counted(DENIED, &text), metric_in(&text, "rondo_memory_bound_bytes"));
    let data = (KEYS * VALUE_BYTES as u64) as f64;
    let mib = |bytes: f64| bytes / f64::from(1 << 20);
    eprintln!(
        "{:.0} MiB of values, bound {:.0} MiB, resident {:.0} MiB; store {:.0} MiB on disk, {:.0} MiB live; \
         filter {:.2} bytes a key, {denied} of {absent} absent keys denied",
        mib(data),
        mib(bound),
        mib(resident),
        mib(metric_in(&text, "rondo_store_disk_bytes")),
        mib(metric_in(&text, "rondo_store_live_bytes")),
        metric_in(&text, "rondo_filter_bytes") / KEYS as f64,
    );
    assert!(data > bound, "{data} bytes of values would fit into {bound}");
    assert!(resident <= bound * SLACK, "{resident} bytes in memory, the bound is {bound}");
    assert!(denied >= 0.98 * absent as f64, "{denied} of {absent} denied");
}

/// A control group with a memory limit. It is removed when dropped, which must be after the end of its processes.
struct MemoryGroup(PathBuf);

impl MemoryGroup {
    /// `None` without the right to create one.
    fn create(bytes: u64) -> Option<MemoryGroup> {
        let versions = [("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")];
        versions.into_iter().find_map(|(root, limit)| {
            let group = MemoryGroup(PathBuf::from(format!("{root}/rondo-test-{}", std::process::id())));
            fs::create_dir(&group.0).ok()?;
            let limit = Some(group.0.join(limit)).filter(|limit| limit.exists())?;
            fs::write(limit, bytes.to_string()).ok().map(|()| group)
        })
    }
}

impl Drop for MemoryGroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

#[test]
#[ignore = "second tier: needs root, for a control group, and reads 2 GB"]
fn nodes_without_memory_settings_share_a_machine_that_their_bounds_exceed() {
    const MACHINE_BYTES: u64 = 2 << 30;
    const NODES: usize = 4;
    const LARGE_KEYS: u64 = 8_000;
    const LARGE_BYTES: usize = 63 << 10;
    let Some(group) = MemoryGroup::create(MACHINE_BYTES) else { return skip("no control group can be created") };
    let enter = format!("echo $$ > {}/cgroup.procs && exec \"$@\"", group.0.display());
    let mut clusters = [(); NODES].map(|()| TestCluster::lay_out(1, 1));
    for cluster in &mut clusters {
        cluster.configure("# No setting for memory.\n");
        cluster.node(0).launch_under(&["sh", "-c", &enter, "sh"]);
        cluster.node(0).wait_until_ready();
    }
    let of_all = |name: &str| clusters.each_ref().map(|cluster| metric(cluster.nodes()[0].admin, name));
    assert_eq!(of_all("rondo_memory_bound_bytes").map(|bytes| (bytes / f64::from(1 << 20)).round()), [1024.0; NODES]);

    let read_all = |cluster: &TestCluster| {
        let client = cluster.connect();
        for from in (0..LARGE_KEYS).step_by(BATCH as usize) {
            let found = run(&client, from..from + BATCH, |key| Operation::get(format!("key-{key}")));
            assert_eq!(found.len() as u64, BATCH);
        }
    };
    let mut first_alone = 0.0;
    for (index, cluster) in clusters.iter().enumerate() {
        let (client, value) = (cluster.connect(), vec![7; LARGE_BYTES]);
        run(&client, 0..LARGE_KEYS, |key| Operation::put(format!("key-{key}"), value.clone()));
        read_all(cluster);
        if index == 0 {
            first_alone = of_all("rondo_cache_bytes")[0];
        }
    }
    // The first cache shrinks only as the last one grows, which is slow and needs reads.
    let began = Instant::now();
    while 0.85 * first_alone <= of_all("rondo_cache_bytes")[0] && began.elapsed() < Duration::from_secs(60) {
        read_all(&clusters[NODES - 1]);
    }
    let (caches, resident) = (of_all("rondo_cache_bytes"), of_all("process_resident_memory_bytes"));
    let state = format!("caches {caches:?}, the first alone {first_alone}, resident {resident:?}");
    eprintln!("{state}");
    assert!(f64::from(400 << 20) < first_alone, "a node that is alone uses its half: {state}");
    assert!(caches[0] < 0.9 * first_alone, "the first node yields to the others: {state}");
    assert!(resident.iter().sum::<f64>() < 0.9 * MACHINE_BYTES as f64, "{state}");
}
