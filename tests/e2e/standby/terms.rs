//! The site that takes writes after drills, restarts and clones, and the one that programs use.

use std::net::TcpStream;
use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::{Login, Options, Sites};
use rustix::process::Signal;

use super::{await_copy, shell_of};
use crate::released::{LAST, released, unpack_program};
use crate::support::account::patient;
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually};

fn client_of(clusters: [&TestCluster; 2]) -> Client {
    let sites = Sites::new(clusters.map(TestCluster::addresses)).expect("two sites");
    Client::connect_to_sites(Login::anonymous(), &sites).expect("a site answers")
}

/// A primary with the key `site`, and its standby.
fn linked(follow_flags: &str) -> (TestCluster, TestCluster, Shell) {
    let (a, b) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&a, &b);
    shell.run(&format!("rondo put site production && rondo standby follow @A {follow_flags} --addr @B"));
    await_copy(&shell);
    (a, b, shell)
}

#[test]
fn production_and_its_programs_take_no_notice_of_a_separate_copy() {
    let ways = [
        ("", "rondo standby detach --addr @B"),
        ("", "rondo standby forget @B && rondo standby promote --even-if-alive --addr @B"),
        ("--keyspace default", "rondo standby promote --even-if-alive --addr @B"),
    ];
    for (flags, separate) in ways {
        let (mut a, b, shell) = linked(flags);
        let running = client_of([&a, &b]);
        shell.expect(separate, 0, "It is a separate copy");
        shell.run("rondo put site drill --addr @B");
        a.node(0).kill();
        a.node(0).restart();
        shell.wait_for("rondo put other value && rondo standby status", 0, "has no standby");
        for client in [running, client_of([&a, &b]), client_of([&b, &a])] {
            assert_eq!(client.get("site", &patient()).expect("it is read").values, ["production"], "{separate}");
        }
    }
}

#[test]
fn production_cannot_rejoin_a_drill_and_the_drill_can_save_its_writes() {
    let (_a, _b, shell) = linked("");
    shell.run("rondo standby detach --addr @B && rondo put rehearsed value --addr @B");
    shell.expect("rondo standby rejoin @B --save unsent", 3, "is a separate copy");
    shell.run("rondo put site later");
    shell.expect("rondo standby rejoin @A --save drill --addr @B", 0, "drill/missing/default.jsonl: 1 key");
    shell.wait_for("rondo get site --addr @B", 0, "later");
}

#[test]
fn a_replaced_primary_takes_no_write_after_its_start() {
    let (mut former, promoted, shell) = linked("");
    let client = former.connect();
    former.node(0).kill();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    promoted.nodes()[0].signal(Signal::STOP);
    former.node(0).launch();
    while TcpStream::connect(former.nodes()[0].client).is_err() {
        std::thread::sleep(Duration::from_millis(1));
    }
    promoted.nodes()[0].signal(Signal::CONT);
    let refusal = loop {
        let error = client.put("unaware", "value", &Options::new()).expect_err("the cluster was replaced");
        if error.is_standby() {
            break error;
        }
    };
    assert!(refusal.to_string().contains("takes no writes"), "{refusal}");
}

#[test]
fn a_primary_starts_although_its_standby_hangs() {
    let (mut primary, standby, shell) = linked("");
    standby.nodes()[0].signal(Signal::STOP);
    primary.node(0).kill();
    primary.node(0).restart();
    shell.run("rondo put key value");
}

#[test]
fn programs_do_not_use_a_site_that_was_rebuilt_empty() {
    let (mut lost, promoted, shell) = linked("");
    lost.node(0).kill();
    lost.node(0).lose_disk();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    promoted.nodes()[0].signal(Signal::STOP);
    lost.node(0).restart();
    let early = client_of([&lost, &promoted]);
    promoted.nodes()[0].signal(Signal::CONT);
    assert!(eventually(|| early.get("site", &patient()).is_ok_and(|read| read.is_found())));
    assert!(client_of([&lost, &promoted]).get("site", &patient()).expect("it is read").is_found());
}

#[test]
fn a_cluster_on_copied_disks_takes_no_writes_until_it_is_detached() {
    let (mut primary, _standby, mut shell) = linked("");
    let mut clone = TestCluster::lay_out(1, 1);
    shell.define("@CLONE", clone.nodes()[0].client);
    primary.node(0).kill();
    shell.run(&format!("cp -a n0 {}", clone.directory.path().display()));
    primary.node(0).restart();
    clone.node(0).launch();
    shell.wait_for("rondo standby status --addr @CLONE", 6, "another cluster of the same ID");
    shell.expect("rondo put site clone --addr @CLONE", 3, "refused");
    shell.expect("rondo standby detach --addr @CLONE", 0, "It is a separate copy");
    shell.wait_for("rondo put site clone --addr @CLONE", 0, "");
    shell.run("rondo put site later");
    shell.wait_for("rondo get site --addr @B", 0, "later");
}

#[test]
fn a_standby_on_copied_disks_is_reported_and_does_not_hide_the_loss_of_the_original() {
    let (_primary, mut standby, mut shell) = linked("");
    let mut clone = TestCluster::lay_out(1, 1);
    shell.define("@CLONE", clone.nodes()[0].client);
    standby.node(0).kill();
    shell.run(&format!("cp -a {}/n0 {}", standby.directory.path().display(), clone.directory.path().display()));
    standby.node(0).restart();
    clone.node(0).launch();
    shell.wait_for("rondo standby status --addr @CLONE", 6, "Two standbys have the same ID");
    await_copy(&shell);

    standby.node(0).kill();
    shell.wait_for("rondo standby status", 6, "a cluster with the same ID copies");
    shell.expect("rondo standby status --json | tr -d ' '", 0, "\"as_of_unix_ms\":null");

    // The operator keeps the copy.
    shell.run("rondo standby forget @B && rondo standby follow @A --addr @CLONE");
    shell.wait_for("rondo standby status", 0, &format!("{} has every write", clone.nodes()[0].client));
}

#[test]
fn of_two_promoted_standbys_the_earlier_one_stops() {
    let (mut primary, _first, mut shell) = linked("");
    let second = TestCluster::start(1, 1);
    shell.define("@C", second.nodes()[0].client);
    shell.run("rondo standby follow @A --addr @C");
    shell.wait_for("rondo standby status --addr @C", 0, "has every write");
    shell.wait_for("rondo standby status --json --addr @B", 0, &second.nodes()[0].client.to_string());
    primary.node(0).kill();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    shell.wait_for("rondo standby promote --addr @C", 3, "--even-if-alive");
    shell.run("rondo standby promote --even-if-alive --addr @C");
    shell.wait_for("rondo standby status --addr @B", 6, "has taken over");
    shell.run("rondo standby rejoin @C --save unsent --addr @B && rondo put site second --addr @C");
    shell.wait_for("rondo get site --addr @B", 0, "second");
}

#[test]
#[ignore = "second tier: needs a released program"]
fn a_site_of_the_last_release_and_one_of_this_version_go_through_a_disaster_and_back() {
    let Some(folder) = released(LAST) else { return };
    for old in 0..2 {
        let mut sites = [(); 2].map(|()| TestCluster::lay_out(1, 1));
        sites[old].node(0).program = unpack_program(&folder, sites[old].directory.path());
        sites.iter_mut().for_each(TestCluster::found);
        let [mut a, mut b] = sites;
        let shell = shell_of(&a, &b);
        shell.run("rondo standby follow @A --addr @B");
        await_copy(&shell);
        let client = client_of([&a, &b]);
        b.node(0).kill();
        shell.run("rondo put unsent value");
        a.node(0).kill();
        b.node(0).restart();
        shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
        client.put("later", "value", &patient()).expect("the client follows");
        a.node(0).restart();
        shell.wait_for("rondo standby status", 6, "has taken over");
        shell.run("rondo standby rejoin @B --save unsent && rondo import unsent --addr @B");
        shell.wait_for("rondo standby status", 0, "has every write");
        shell.run("rondo standby switch");
        assert!(["unsent", "later"].iter().all(|key| client.get(*key, &patient()).expect("it is read").is_found()));
    }
}
