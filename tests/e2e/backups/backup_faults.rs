//! Backups, pruning and restores with faulty object storage, damaged files, and copied data directories. A command
//! either does what it says, or exits with an error that names the cause.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;

use crate::support::backup::options;
use crate::support::faulty_s3::{FaultyS3, S3Fault};
use crate::support::shell::{Shell, first_word};
use crate::support::{TestCluster, eventually};

const CREATE: &str = "rondo backup create --cluster --to PLACE";
const KEYS: u64 = 40;

/// Starts one node whose backups go to a faulty server.
fn node_with_s3() -> (TestCluster, Shell, FaultyS3) {
    cluster_with_s3(1, 1)
}

fn cluster_with_s3(nodes: usize, shards: usize) -> (TestCluster, Shell, FaultyS3) {
    let (mut cluster, s3) = (TestCluster::lay_out(nodes, shards), FaultyS3::start());
    let environment = s3.environment();
    cluster.configure("vnode-bits = 4\n");
    let wrapper = [&["env"][..], &environment.each_ref().map(String::as_str)].concat();
    (0..nodes).for_each(|index| cluster.node(index).launch_under(&wrapper));
    cluster.init();
    let mut shell = Shell::beside(&cluster);
    shell.environment.extend(environment);
    shell.define("PLACE", "s3://bucket/shop");
    (cluster, shell, s3)
}

fn put_all(cluster: &TestCluster, value: &str) {
    let client = cluster.connect();
    for key in 0..KEYS {
        client.put(format!("k{key}"), value.to_owned(), &options("default")).expect("stored");
    }
}

/// Restores into the cluster that the backup is of, and returns whether that succeeded. A restore must never bring an
/// old value, and must find every key if it succeeds.
#[track_caller]
fn restores(shell: &Shell, id: &str, when: &str) -> bool {
    let (code, said) = shell.try_run(&format!("rondo backup restore PLACE {id} --json"));
    let told = serde_json::Deserializer::from_str(&said).into_iter::<Value>().next().and_then(Result::ok);
    let count = |field: &str| told.as_ref().and_then(|told| told[field].as_u64()).unwrap_or(0);
    assert!(count("restored") + count("left_alone") == 0 && (code != 0 || count("already") == KEYS), "{when}: {said}");
    code == 0
}

#[test]
#[ignore = "second tier: slow"]
fn a_passing_fault_at_every_request_fails_no_backup_pruning_or_restore() {
    let (cluster, shell, s3) = node_with_s3();
    let faults =
        [S3Fault::LostAnswer, S3Fault::Error(404, ""), S3Fault::Error(503, "SlowDown"), S3Fault::Error(429, "")];
    for (round, fault) in faults.into_iter().enumerate() {
        // The large values need a multipart upload.
        put_all(&cluster, &round.to_string().repeat(if fault == S3Fault::LostAnswer { 140_000 } else { 10 }));
        let mut failed = BTreeSet::new();
        s3.set_rule(move |request| {
            let name =
                format!("{} {} {:?} {:?}", request.method, request.key, request.query, request.headers.get("range"));
            (!failed.remove(&name) && failed.insert(name)).then_some(fault)
        });
        shell.run(&format!("{CREATE} --full"));
        shell.wait_for("rondo backup prune PLACE --keep 1s", 0, "; 1 kept");
        assert!(restores(&shell, "latest", &format!("{fault:?}")), "{fault:?}");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn a_wrong_answer_at_any_request_breaks_no_chain_and_restores_nothing_older() {
    let (cluster, shell, s3) = node_with_s3();
    for (value, flags) in [("expired", ""), ("full", "--full"), ("increment", "")] {
        put_all(&cluster, value);
        shell.run(&format!("{CREATE} {flags}"));
    }
    shell.wait_for("rondo backup prune PLACE --keep 1s --dry-run", 0, "1 backup would be removed");
    let before = s3.objects();
    let expired = before.keys().next().and_then(|key| key.rsplit_once('/')).expect("the oldest backup").0;
    for fault in [S3Fault::Error(404, "NoSuchKey"), S3Fault::Error(403, "AccessDenied"), S3Fault::EmptyListing] {
        for command in ["rondo backup prune PLACE --keep 1s", "restore", CREATE] {
            for faulty in 0.. {
                let (requests, when) = (Arc::new(AtomicUsize::new(0)), format!("{command}: {fault:?} at {faulty}"));
                let counted = Arc::clone(&requests);
                s3.set_objects(&before);
                s3.set_rule(move |request| {
                    let applies = fault != S3Fault::EmptyListing || request.query.contains_key("list-type");
                    (applies && counted.fetch_add(1, Ordering::SeqCst) == faulty).then_some(fault)
                });
                let is_done = if command == "restore" {
                    restores(&shell, "latest", &when)
                } else {
                    shell.try_run(command).0 == 0
                };
                s3.set_rule(|_| None);
                let after = s3.objects();
                let mut needed = before.keys().filter(|key| !key.starts_with(expired));
                assert!(needed.all(|key| after.contains_key(key)), "{when}: {:?}", after.keys());
                assert!(!(is_done && command == CREATE) || restores(&shell, "latest", &when), "{when}");
                if requests.load(Ordering::SeqCst) <= faulty {
                    assert!(is_done && 2 < faulty, "{when}");
                    break;
                }
            }
        }
    }
}

#[test]
#[ignore = "second tier: slow"]
fn backups_a_schedule_and_pruning_work_with_one_change_a_second_to_each_name() {
    let (cluster, shell, s3) = cluster_with_s3(3, 2);
    s3.limit_changes_of_each_name();
    put_all(&cluster, "first");
    shell.run(CREATE);
    put_all(&cluster, "second");
    let first: Vec<String> = s3.objects().into_keys().filter(|key| key.ends_with("manifest")).collect();
    shell.run("sudo rondo backup schedule --to PLACE --every 1h --keep 14d");
    shell.run("sudo rondo backup schedule --to PLACE --every 2s --full-every 1s --keep 2s");
    assert!(eventually(|| first.iter().all(|key| !s3.objects().contains_key(key))), "the schedule does not prune");
    shell.run("sudo rondo backup schedule --off");
    assert!(s3.objects().keys().all(|key| !key.contains("probe")));
    shell.wait_for(&format!("{CREATE} --full"), 0, "");
    shell.wait_for("rondo backup prune PLACE --keep 1s", 0, "; 3 kept");
    assert!(restores(&shell, "latest", "after pruning"));
}

#[test]
fn a_backup_does_not_wait_to_repeat_the_marker_or_its_unfinished_manifest() {
    let (cluster, shell, s3) = cluster_with_s3(1, 2);
    put_all(&cluster, "value");
    shell.run(CREATE);
    // The node finds no marker, as if another member wrote it at the same time.
    let (manifests, mut has_marked) = (Arc::new(AtomicUsize::new(0)), false);
    let counted = Arc::clone(&manifests);
    s3.set_rule(move |request| {
        let is_marker = request.method == "PUT" && request.key == "shop/repository";
        let is_manifest = request.method == "PUT" && request.key.ends_with("manifest");
        has_marked |= is_marker;
        if is_marker || is_manifest && counted.fetch_add(1, Ordering::SeqCst) == 0 {
            return Some(S3Fault::Error(429, "SlowDown"));
        }
        (!has_marked).then_some(S3Fault::EmptyListing)
    });
    shell.run(&format!("{CREATE} --full"));
    assert_eq!(manifests.load(Ordering::SeqCst), 3, "twice for the first of two runs, and once at the end");
    assert!(restores(&shell, "latest", "after refused writes"));
}

#[test]
fn the_check_of_a_schedule_and_the_abort_of_an_upload_outlast_a_busy_server() {
    let (cluster, shell, s3) = node_with_s3();
    put_all(&cluster, &"x".repeat(140_000));
    let mut aborts = 0;
    s3.set_rule(move |request| match (&*request.method, request.query.contains_key("uploadId")) {
        ("POST", true) => Some(S3Fault::Error(403, "AccessDenied")),
        ("DELETE", true) => {
            aborts += 1;
            (aborts == 1).then_some(S3Fault::Error(503, "SlowDown"))
        }
        _ => None,
    });
    assert!(shell.try_run(CREATE).1.contains("AccessDenied"));
    assert_eq!(s3.open_uploads(), 0);
    for fault in [S3Fault::Error(429, ""), S3Fault::Error(503, "ServiceUnavailable")] {
        let mut failed = BTreeSet::new();
        s3.set_rule(move |request| failed.insert((request.method.clone(), request.key.clone())).then_some(fault));
        shell.run("sudo rondo backup schedule --to PLACE --every 1h --keep 14d");
    }
}

#[test]
fn object_lock_works_and_other_refusals_name_their_cause() {
    let (cluster, shell, s3) = node_with_s3();
    s3.set_rule(|request| {
        let lacks_checksum = request.method == "PUT" && !request.headers.contains_key("x-amz-checksum-sha256");
        lacks_checksum.then_some(S3Fault::Error(400, "InvalidRequest"))
    });
    shell.run(CREATE);
    // The first write of this backup is a part of an upload.
    put_all(&cluster, &"x".repeat(140_000));
    shell.run(CREATE);
    assert!(restores(&shell, "latest", "Object Lock"));
    let newest = s3.objects().into_keys().rfind(|key| key.ends_with("manifest")).expect("a backup");
    s3.set_rule(move |request| (request.key == newest).then_some(S3Fault::Error(403, "AccessDenied")));
    shell.expect("rondo backup restore PLACE latest", 5, "is unreadable: cannot read");
    for (status, code, words) in
        [(400, "ExpiredToken", "token has expired"), (403, "InvalidObjectState", "is archived")]
    {
        s3.set_rule(move |request| {
            (request.method == "GET" && request.key.ends_with(".run")).then_some(S3Fault::Error(status, code))
        });
        // Only the line with the needed space may mention a disk.
        let said = shell.expect("rondo backup restore PLACE latest", 2, words);
        assert!(said.lines().all(|line| !line.contains("disk") || line.ends_with("must stay free")), "{said}");
    }
    shell.expect(CREATE, 0, "is archived");
    s3.set_rule(|_| None);
    assert!(restores(&shell, "latest", "after the archived parent"));
}

#[test]
#[ignore = "second tier: slow"]
fn each_file_of_a_backup_that_is_removed_emptied_or_swapped_is_harmless_or_reported() {
    let cluster = TestCluster::start_with(1, 2, "vnode-bits = 4\n");
    let mut shell = Shell::beside(&cluster);
    shell.define("PLACE", "changed");
    shell.run("rondo put deleted value");
    put_all(&cluster, "old");
    shell.run("rondo backup create --cluster --to intact && rondo delete deleted");
    put_all(&cluster, "new");
    let id = first_word(&shell.run("rondo backup create --cluster --to intact"));
    let mut changes = Vec::new();
    for kind in ["d", "f"] {
        let found = shell.run(&format!("cd intact && find * -type {kind} | sort"));
        let paths: Vec<&str> = found.lines().collect();
        for (index, path) in paths.iter().enumerate() {
            changes.extend([
                format!("rm -r {path}"),
                if kind == "d" { format!("rm {path}/*") } else { format!(": > {path}") },
            ]);
            // The neighbour, and the file of the same name in the other backup.
            let others = [1, 3].into_iter().filter_map(|step| paths.get(index + step));
            changes.extend(others.map(|other| format!("mv {path} x && mv {other} {path} && mv x {other}")));
        }
    }
    assert!(30 < changes.len(), "{changes:?}");
    for change in changes {
        shell.run(&format!("rm -rf changed data && cp -r intact changed && cd changed && {change}"));
        let is_harmless = !change.contains("Z-n0");
        let is_restored = [restores(&shell, "latest", &change), restores(&shell, &id, &change)];
        let others = ["rondo backup verify PLACE", "rondo backup restore PLACE latest --to-data data"];
        let others = others.map(|command| shell.try_run(command).0 == 0);
        assert_eq!([is_restored, others], [[is_harmless; 2]; 2], "{change}");
    }
}

#[test]
fn a_copy_of_a_node_stops_backing_up_beside_its_original_and_latest_is_refused() {
    let mut cluster = TestCluster::start_with(1, 1, "vnode-bits = 4\n");
    let mut shell = Shell::beside(&cluster);
    shell.define("PLACE", "backups");
    put_all(&cluster, "real");
    shell.run(CREATE);
    let mut switch = |line: &str| {
        cluster.node(0).stop();
        shell.run(line);
        cluster.node(0).restart();
    };
    switch("mv n0 original && cp -a original n0");
    shell.wait_for("rondo put k0 test", 0, "");
    shell.expect(CREATE, 0, "the data directory was copied");
    switch("mv n0 copy && mv original n0");
    let id = first_word(&shell.run(CREATE));
    shell.expect("rondo backup restore PLACE latest", 5, "two copies of the data directory");
    assert!(restores(&shell, &id, "by name"));
    switch("mv n0 original && mv copy n0");
    shell.expect(CREATE, 70, "is a copy, and its original still backs up");
}

#[test]
fn the_slices_of_a_restore_together_have_each_key_once() {
    let cluster = TestCluster::start_with(1, 2, "vnode-bits = 4\n");
    let mut shell = Shell::beside(&cluster);
    shell.define("PLACE", "backups");
    put_all(&cluster, "value");
    shell.run(CREATE);
    let restore =
        |slice| shell.run(&format!("rondo backup restore PLACE latest --slice {slice}/3 --json 2> /dev/null"));
    let keys = [1, 2, 3].map(|slice| serde_json::from_str::<Value>(&restore(slice)).expect("JSON")["already"].as_u64());
    assert!(keys.iter().all(|keys| Some(0) < *keys) && keys.into_iter().sum::<Option<u64>>() == Some(KEYS), "{keys:?}");
}

#[test]
#[ignore = "second tier: slow"]
fn a_move_waits_for_the_snapshots_of_a_backup_and_ends_during_its_uploads() {
    let (cluster, shell, s3) = cluster_with_s3(2, 1);
    put_all(&cluster, "value");
    let (refused, slow_down) = (Arc::new(AtomicUsize::new(0)), S3Fault::Error(503, "SlowDown"));
    let counted = Arc::clone(&refused);
    s3.set_rule(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        Some(slow_down)
    });
    let await_retries = |count: usize| {
        refused.store(0, Ordering::Relaxed);
        assert!(eventually(|| count <= refused.load(Ordering::Relaxed)));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| shell.run(CREATE));
        await_retries(1);
        shell.run("rondo keyspace alter default --replicas 1");
        shell.wait_for("rondo cluster status", 6, "the ring is about to change");
        await_retries(3);
        shell.expect("rondo cluster status", 6, "the ring is about to change");
        s3.set_rule(move |request| (request.method == "PUT" && request.key.contains("Z-n")).then_some(slow_down));
        shell.wait_for("rondo cluster status", 0, "No keys are moving");
        s3.set_rule(|_| None);
    });
    let objects = s3.objects();
    let parts: BTreeSet<&str> =
        objects.keys().filter_map(|key| key.split('/').find(|name| name.contains("Z-n"))).collect();
    assert_eq!(parts.len(), 2, "{parts:?}");
    assert!(restores(&shell, "latest", "after the move"));
}
