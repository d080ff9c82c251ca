//! The membership state that real processes report while their peers start, stop responding and return.

use std::net::SocketAddr;

use rustix::process::Signal;

use crate::support::{TestCluster, VNODES, eventually, http_get, http_json, metric};

#[test]
fn nodes_that_are_started_one_after_the_other_do_not_wait_for_the_last_to_be_ready() {
    let mut cluster = TestCluster::start(3, 1);
    (0..3).for_each(|index| cluster.node(index).stop());
    let ready = |cluster: &mut TestCluster, index: usize| {
        let admin = cluster.node(index).admin;
        cluster.node(index).launch();
        let mut said = String::new();
        let is_ready = eventually(|| {
            http_get(admin, "/health/ready").is_some_and(|(status, text)| {
                said = text;
                status == 200
            })
        });
        assert!(is_ready, "it waits for others: {said}; its log:\n{}", cluster.node(index).log());
        said
    };
    let said = ready(&mut cluster, 0);
    assert_eq!(said, format!("ready; unreachable: n1, n2; no quorum for {VNODES} virtual nodes\n"));
    let admin = cluster.node(0).admin;
    assert_eq!(metric(admin, "rondo_vnodes_below_quorum"), f64::from(VNODES));
    let status = cluster.node(0).order(&["status"]);
    assert!(String::from_utf8_lossy(&status.stdout).contains(&format!("no quorum for {VNODES}")), "{status:?}");
    ready(&mut cluster, 1);
    ready(&mut cluster, 2);
    (0..3).for_each(|index| cluster.node(index).wait_until_ready());
    assert_eq!(metric(admin, "rondo_vnodes_below_quorum"), 0.0);
}

/// The states that a node reports for its first two peers.
fn standings(admin: SocketAddr) -> Option<[String; 2]> {
    let status = http_json(admin, "/status")?;
    let standing = |peer: usize| status["peers"][peer]["standing"].as_str().map(str::to_owned);
    Some([standing(0)?, standing(1)?])
}

#[test]
fn members_hear_of_each_other_and_of_who_falls_silent_and_returns() {
    let mut cluster = TestCluster::start(3, 2);
    let admin = cluster.node(0).admin;
    let shows = |expected: [&str; 2]| eventually(|| standings(admin).is_some_and(|found| found == expected));
    assert!(shows(["alive", "alive"]), "{:?}", standings(admin));
    cluster.node(2).signal(Signal::STOP);
    assert!(shows(["alive", "suspected"]), "{:?}", standings(admin));
    cluster.node(2).signal(Signal::CONT);
    assert!(shows(["alive", "alive"]), "{:?}", standings(admin));
    assert!(metric(admin, "rondo_gossip_sent_bytes_total") > 0.0);
}

#[test]
fn a_hangup_stops_nothing() {
    let mut cluster = TestCluster::lay_out(1, 1);
    // The test runner may ignore the signal, and child processes inherit that.
    cluster.node(0).launch_under(&["env", "--default-signal=HUP"]);
    cluster.node(0).wait_until_ready();
    for _ in 0..2 {
        cluster.node(0).signal(Signal::HUP);
    }
    let node = cluster.node(0);
    assert!(eventually(|| node.log().contains("nothing to reload")), "{}", node.log());
    node.stop();
}
