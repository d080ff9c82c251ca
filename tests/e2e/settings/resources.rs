//! Settings of cores, memory and disk.

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::thread::{CpuSet, sched_getaffinity};

use super::{restart_with, started};
use crate::support::http::Http;
use crate::support::{Mount, TestCluster, TestNode, eventually, http_json, metric, rondo, skip};

const MIB: u64 = 1 << 20;

/// The core of each shard.
fn cores_of(node: &TestNode) -> Vec<u64> {
    let status = http_json(node.admin, "/status").expect("it answers");
    status["shards"].as_array().expect("a list").iter().map(|shard| shard["core"].as_u64().expect("pinned")).collect()
}

/// Settings: `shards`, `cores`
#[test]
fn shards_are_as_many_as_set_and_run_on_their_cores() {
    let allowed = sched_getaffinity(None).expect("Linux knows it");
    let allowed: Vec<u64> = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).map(|core| core as u64).collect();
    let [first, .., last] = allowed[..] else { return skip("this process may use one core") };
    let mut cluster = started(1, &format!("shards = 1\ncores = [{last}, {first}]\n"));
    assert_eq!(cores_of(cluster.node(0)), [last]);
    let node = restart_with(&mut cluster, &format!("shards = 2\ncores = [{last}, {first}]\n"));
    assert_eq!(cores_of(node), [last, first]);
}

#[test]
fn a_node_with_a_share_of_the_machine_is_not_pinned_and_takes_no_huge_pages() {
    let cluster = started(1, "shards = 1\n");
    let node = &cluster.nodes()[0];
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).expect("it runs");
    assert!(status.contains("THP_enabled:\t0"), "{status}");
    let allowed = sched_getaffinity(None).expect("Linux knows it");
    let siblings =
        |core| std::fs::read(format!("/sys/devices/system/cpu/cpu{core}/topology/thread_siblings_list")).ok();
    let physical: std::collections::BTreeSet<_> =
        (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).map(siblings).collect();
    if physical.len() < 2 {
        return skip("this process may use one physical core");
    }
    assert!(node.log().contains("cores=[]"), "{}", node.log());
}

#[test]
fn a_node_that_may_not_have_its_threads_names_the_limit() {
    let directory = tempfile::TempDir::new().expect("a directory");
    let (program, settings) = (directory.path().join("rondo"), directory.path().join("rondo.toml"));
    if !rustix::process::geteuid().is_root() {
        return skip("only root can become a user without other threads");
    }
    std::fs::copy(env!("CARGO_BIN_EXE_rondo"), &program).expect("it is copied");
    let ports =
        ["", "peer-", "admin-", "http-", "redis-"].map(|port| format!("{port}listen = \"127.0.0.1:0\"\n")).concat();
    std::fs::write(&settings, format!("shards = 8\nshare-cores = true\nmemtable-mib = 1\n{ports}"))
        .expect("it is written");
    std::os::unix::fs::chown(directory.path(), Some(7611), Some(7611)).expect("root may do that");
    let mut command = std::process::Command::new("prlimit");
    command.args([
        "--nproc=60".as_ref(),
        program.as_os_str(),
        "serve".as_ref(),
        "--config".as_ref(),
        settings.as_os_str(),
    ]);
    std::os::unix::process::CommandExt::uid(command.arg("--data").arg(directory.path().join("data")), 7611);
    let output = command.output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(78) && said.contains("8 shards need") && said.contains("ulimit -u"), "{said}");
}

#[test]
fn members_with_unequal_shards_count_their_further_links_and_a_plan_names_them() {
    let mut cluster = TestCluster::lay_out(2, 4);
    cluster.configure("share-cores = true\n");
    cluster.node(1).set("--shards", "3");
    // This is just enough for four links.
    cluster.node(0).launch_under(&["prlimit", "--nofile=3076"]);
    cluster.node(1).launch();
    cluster.init();
    cluster.wait_until_in_sync();
    let warning = "up to 12 connections to other members, and the open file limit is 3076, but 3084 are needed";
    assert!(eventually(|| cluster.nodes()[0].log().contains(warning)), "{}", cluster.nodes()[0].log());
    let plan = "The members have 3 to 4 shards. So n1, with 3, has up to 12 connections to the others instead of 3.";
    crate::support::shell::Shell::beside(&cluster).wait_for("rondo cluster rebalance", 0, plan);
}

/// Settings: `share-cores`
#[test]
fn several_shards_run_on_one_core_if_they_may_share_it() {
    let allowed = sched_getaffinity(None).expect("Linux knows it");
    let core = (0..CpuSet::MAX_CPU).find(|core| allowed.is_set(*core)).expect("this test runs") as u64;
    let cluster = started(1, &format!("shards = 3\ncores = [{core}]\nshare-cores = true\n"));
    assert_eq!(cores_of(&cluster.nodes()[0]), [core; 3]);
}

/// Settings: `memtable-mib`
#[test]
fn a_full_memtable_starts_a_checkpoint() {
    let cluster = started(1, "memtable-mib = 1\n");
    let node = &cluster.nodes()[0];
    let (mut http, before) = (Http::connect(node.http), metric(node.admin, "rondo_checkpoints_total"));
    for key in 0..16 {
        assert!(eventually(|| http.ask(&format!("PUT /v1/kv/default/{key}"), "", &[7; 1 << 18]).status == 201));
    }
    assert!(eventually(|| before + 2.0 <= metric(node.admin, "rondo_checkpoints_total")));
}

/// Settings: `cache-mib`, `store-cache-mib`, `filter-mib`
#[test]
fn each_cache_adds_its_size_to_the_bound_of_memory() {
    let settings = |[cache, store, filter]: [u64; 3]| {
        format!("cache-mib = {cache}\nstore-cache-mib = {store}\nfilter-mib = {filter}\n")
    };
    let mut cluster = started(1, &settings([8, 8, 8]));
    let bound = |node: &TestNode| metric(node.admin, "rondo_memory_bound_bytes") as u64;
    let mut before = bound(cluster.node(0));
    for sizes in [[28, 8, 8], [28, 28, 8], [28, 28, 28]] {
        let after = bound(restart_with(&mut cluster, &settings(sizes)));
        assert!((20..40).contains(&((after - before) / MIB)), "{sizes:?}: from {before} to {after}");
        before = after;
    }
}

/// Settings: `memory-mib`
#[test]
fn the_bound_of_memory_is_what_is_set() {
    let mut cluster = started(1, "memory-mib = 900\n");
    assert_eq!(metric(cluster.node(0).admin, "rondo_memory_bound_bytes") as u64, 900 * MIB);
}

/// Settings: `engine`
#[test]
fn the_data_directory_has_the_engine_that_is_set() {
    let mut cluster = started(1, "engine = \"lsm\"\n");
    cluster.node(0).stop();
    let shown = rondo(&["engine", "show", "--data", &cluster.directory.path().join("n0").display().to_string()]);
    assert!(String::from_utf8_lossy(&shown.stdout).contains("engine lsm"), "{shown:?}");
}

/// Settings: `disk-free-min-mib`
#[test]
fn a_disk_is_full_below_the_free_space_that_is_set() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let Some(_mount) = Mount::tmpfs(place.path(), "size=256m") else { return skip("this user may not mount") };
    let [strict, lenient] = [20, 1].map(|mib| {
        let data = place.path().join(mib.to_string());
        let cluster = started(1, &format!("data = {data:?}\ndisk-free-min-mib = {mib}\n"));
        cluster.put("key", "value");
        cluster
    });
    let free = statvfs(place.path()).map(|disk| disk.f_bavail * disk.f_frsize).expect("it is mounted");
    let filler = std::fs::File::create(place.path().join("filler")).expect("created");
    fallocate(&filler, FallocateFlags::empty(), 0, free - 19 * MIB).expect("there is space");
    let put =
        |cluster: &TestCluster| Http::connect(cluster.nodes()[0].http).ask("PUT /v1/kv/default/k", "", b"v").status;
    assert!(eventually(|| put(&strict) == 507));
    assert_eq!(put(&lenient), 201);
}
