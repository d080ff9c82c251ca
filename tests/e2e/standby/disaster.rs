//! A primary whose standby is gone or has taken over, and the settings that a site keeps on the way back.

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::{await_copy, shell_of};
use crate::support::account::patient;
use crate::support::{Mount, TestCluster, eventually, http, http_get, metric, skip};

#[test]
fn a_former_primary_stops_taking_writes_and_names_the_way_back() {
    let (mut former, promoted) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&former, &promoted);
    shell.run("rondo user create link --standby > link.password && rondo cluster ca --out ca.pem");
    let login = "--user link --password-file link.password --ca ca.pem";
    shell.run(&format!("rondo keyspace alter default --compression zstd && rondo standby follow @A {login} --addr @B"));
    await_copy(&shell);
    shell.run("rondo keyspace alter default --replicas 1 --compression off --addr @B");
    former.node(0).kill();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    former.node(0).restart();

    shell.wait_for("rondo standby status", 6, "has taken over, and is the primary. Run `rondo standby rejoin");
    shell.expect("rondo put key value", 3, "takes no writes: the site at");
    shell.expect("rondo standby promote", 3, "both clusters would take writes");
    shell.run(&format!("rondo standby rejoin @B --save unsent {login}"));
    shell.wait_for("rondo standby status", 0, "has every write");
    let listed: serde_json::Value = serde_json::from_str(&shell.run("rondo keyspace list --json")).expect("JSON");
    let text = listed.to_string();
    assert!(text.contains("zstd") && !text.contains("\"replicas\":1"), "{text}");
}

#[test]
fn a_cluster_that_is_fenced_twice_at_once_refuses_neither() {
    let cluster = TestCluster::start(1, 1);
    let (admin, headers) = (cluster.nodes()[0].admin, "host: localhost\r\ncontent-type: application/json\r\n");
    let fence = || http(admin, "POST /admin/standby", headers, r#"{"do":"fence"}"#).map(|(status, _)| status);
    let statuses = std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(fence)).map(|call| call.join().ok()?));
    assert_eq!(statuses, [Some(200); 4]);
}

#[test]
fn a_former_primary_goes_on_alone_when_its_successor_is_forgotten() {
    let (primary, clone) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &clone);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    shell.run("rondo standby promote --even-if-alive --addr @B");
    shell.wait_for("rondo standby status", 6, "has taken over");
    shell.expect("rondo standby promote --even-if-alive", 0, "has no standby");
    shell.run("rondo put key value");
}

#[test]
fn a_lost_standby_stays_a_trouble_until_it_is_forgotten() {
    let (primary, mut standby) =
        (TestCluster::start_with(1, 1, "sweep-interval-seconds = 1\n"), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo standby follow @A --hold 2s --addr @B");
    standby.node(0).kill();
    shell.wait_for("rondo standby status", 6, "is lost");
    shell.wait_for("rondo status", 6, "is lost");
    let metrics = http_get(primary.nodes()[0].admin, "/metrics").expect("it answers").1;
    assert!(metrics.contains("rondo_standby_as_of_timestamp_seconds{"), "the alert has its series");
    assert!(eventually(|| primary.nodes()[0].log().contains("a standby is lost")));
    shell.expect("rondo standby forget @B", 0, "has no standby");
}

#[test]
fn a_forgotten_standby_stops_until_it_follows_again() {
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    shell.run("rondo standby forget @B");
    shell.wait_for("rondo standby status --addr @B", 6, "has forgotten this standby");
    shell.expect("rondo put key value && rondo standby status", 0, "has no standby");
    shell.run("rondo standby follow @A --addr @B");
    shell.wait_for("rondo get key --addr @B", 0, "value");
}

#[test]
fn follow_says_what_it_drops_and_what_the_site_cannot_serve() {
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo keyspace create orders --write 3 && rondo put own data --addr @B");
    shell.run("rondo user create link --standby > link.password && rondo cluster ca --out ca.pem");
    let follow = "rondo standby follow @A --user link --password-file link.password --ca ca.pem --addr @B";
    shell.wait_for(follow, 3, "would be lost: 1 key");
    let said = shell.run(&format!("{follow} --discard"));
    for words in ["It has dropped 1 key", "keyspace orders needs 3 replicas", "has no cluster key"] {
        assert!(said.contains(words), "{words}: {said}");
    }
}

#[test]
fn follow_warns_if_the_copy_does_not_fit() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let Some(_mount) = Mount::tmpfs(place.path(), "size=640m") else { return skip("this user may not mount") };
    let (primary, mut standby) = (TestCluster::start(1, 1), TestCluster::lay_out(1, 1));
    standby.configure("disk-free-min-mib = 80\n");
    standby.node(0).set("--data", &place.path().join("data").to_string_lossy());
    standby.found();
    let (shell, client) = (shell_of(&primary, &standby), primary.connect());
    shell.run("rondo keyspace create small && rondo put key value --keyspace small");
    for key in 0..200 {
        client.put(format!("k{key}"), vec![0; 100_000], &patient()).expect("stored");
    }
    // The first write allocates a segment of the log.
    shell.run("rondo put own value --addr @B");
    // Twice the minimum must stay free, so 5 MiB are left for the copy.
    let free = statvfs(place.path()).map(|disk| disk.f_bavail * disk.f_frsize).expect("it is mounted");
    let filler = std::fs::File::create(place.path().join("filler")).expect("created");
    fallocate(&filler, FallocateFlags::empty(), 0, free - (165 << 20)).expect("there is space");
    assert!(eventually(|| metric(standby.nodes()[0].admin, "rondo_disk_free_bytes") as u64 <= 166 << 20));
    // The copy that does not fit comes last, because it uses up the space.
    let said = shell.run("rondo standby follow @A --discard --keyspace small --addr @B");
    assert!(!said.contains("disk"), "{said}");
    shell.wait_for("rondo standby follow @A --discard --addr @B", 0, "for the copy, before compression");
}
