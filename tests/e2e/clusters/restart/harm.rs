//! A restart that does harm stops at its first member, and stays stopped.

use std::io::{BufRead, BufReader};

use rustix::process::Signal;

use super::{
    RONDO, STOPPED, expect, install, install_script, linked_cluster, own_settings, restart, restarts, spawn_restart,
    under_load,
};
use crate::support::account::{Account, Load, patient};
use crate::support::{Mount, TestCluster, eventually, json_of, metric, send, skip};

#[test]
#[ignore = "second tier: slow"]
fn a_program_that_crashes_reaches_one_node_and_fails_no_get() {
    let mut cluster = TestCluster::lay_out(4, 1);
    cluster.node(2).set("--rack", "r1");
    (0..4).for_each(|index| cluster.node(index).program = install(&cluster, RONDO));
    cluster.found();
    // A put that a crashing node has received has an unknown outcome, and is repeated.
    let account = Account::open("busy", 100, 100);
    let load = Load::start(&account, || cluster.connect(), &patient());
    load.wait_for_more(20);
    let trigger = cluster.directory.path().join("crash");
    rustix::fs::mkfifoat(rustix::fs::CWD, &trigger, rustix::fs::Mode::RWXU).expect("a pipe");
    install_script(&cluster, &format!("(read -r _ <&3; kill -KILL $$) 3<>{} > /dev/null 2>&1 & :", trigger.display()));
    let mut command = spawn_restart(&cluster.nodes()[0], "60s");
    let mut lines = BufReader::new(command.stderr.take().expect("it is piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("Watching")));
    std::fs::write(&trigger, "\n").expect("the program reads it");
    assert!(!cluster.node(1).wait().success());
    // A supervisor starts the node again.
    cluster.node(1).program = RONDO.into();
    cluster.node(1).restart();
    let said = lines.collect::<Vec<_>>().join("\n");
    assert_eq!(command.wait().expect("it ends").code(), Some(STOPPED), "{said}");
    for words in ["stopped: n1", "With the new program and settings: n1 (", "Not restarted: n0 (", "--only n1`"] {
        assert!(said.contains(words), "{said}");
    }
    cluster.wait_until_in_sync();
    expect(restart(&cluster, &["--yes"]), STOPPED, "stopped: n1 has crashed since the restart began");
    assert_eq!(restarts(&cluster), [0, 1, 0, 0]);

    install(&cluster, RONDO);
    expect(restart(&cluster, &["--yes", "--only", "n1"]), 0, "The named members have restarted");
    assert_eq!(restarts(&cluster), [0, 2, 0, 0]);
    load.wait_for_more(20);
    load.finish_well();
    account.check_all(&cluster.connect(), &patient());
}

#[test]
#[ignore = "second tier: slow"]
fn settings_that_clients_cannot_use_reach_one_node_and_fail_no_get() {
    let mut cluster = TestCluster::lay_out(3, 1);
    let settings = [0, 1, 2].map(|index| own_settings(&mut cluster, index));
    settings.iter().for_each(|configure| configure(""));
    cluster.found();
    let (host, first) = (cluster.nodes()[0].client.ip(), cluster.nodes()[0].client);
    under_load(&cluster, || {
        for (address, words) in [(format!("{host}:7599"), "refused"), (first.to_string(), "n0 answers there")] {
            settings.iter().for_each(|configure| configure(&format!("advertise = '{address}'")));
            expect(restart(&cluster, &["--yes"]), STOPPED, words);
        }
        let plan = json_of(&restart(&cluster, &["--json"]));
        assert!(plan["obstacles"][0].to_string().contains("n1 cannot be used by clients"), "{plan}");
        expect(restart(&cluster, &["--yes", "--timeout", "2s"]), STOPPED, "n1 cannot be used by clients");
        assert_eq!(restarts(&cluster), [0, 2, 0]);
        settings.iter().for_each(|configure| configure(""));
        expect(restart(&cluster, &["--yes", "--only", "n1"]), 0, "The named members have restarted");
    });
    assert_eq!(restarts(&cluster), [0, 3, 0]);
}

#[test]
#[ignore = "second tier: slow"]
fn a_new_trouble_stops_the_restart_and_a_restart_can_be_its_remedy() {
    let (place, modest) = (tempfile::tempdir().expect("a directory"), "disk-free-min-mib = 1");
    let disk = place.path();
    let Some(_mount) = Mount::tmpfs(disk, "size=256m") else { return skip("this user may not mount") };
    let mut cluster = TestCluster::lay_out(3, 1);
    let configure = own_settings(&mut cluster, 1);
    let ballast = std::fs::File::create(disk.join("ballast")).expect("the directory is ours");
    rustix::fs::fallocate(ballast, rustix::fs::FallocateFlags::empty(), 0, 226 << 20).expect("it fits");
    cluster.node(1).set("--data", disk.join("n1").to_str().expect("the path is text"));
    configure(modest);
    cluster.found();
    configure("disk-free-min-mib = 32");
    expect(restart(&cluster, &["--yes", "--watch", "30s"]), STOPPED, "n1 has the trouble disk-full after its restart");
    configure(modest);
    // The command has stopped before the others have caught up with n1.
    assert!(eventually(|| [0, 2].iter().all(|index| metric(cluster.nodes()[*index].admin, "rondo_in_sync") == 1.0)));
    expect(restart(&cluster, &[]), 0, "cannot end while:\n  n1 has the trouble disk-full");
    expect(restart(&cluster, &["--yes", "--timeout", "1s"]), STOPPED, "without progress, n1 has the trouble");
    assert_eq!(restarts(&cluster), [0, 1, 0]);
    let accepted = ["--yes", "--only", "n2", "--despite", "disk-full", "--timeout", "20s"];
    expect(restart(&cluster, &[&accepted[..], &["--allow-downtime"]].concat()), 0, "The named members");
    expect(restart(&cluster, &["--yes", "--only", "n1"]), 0, "The named members have restarted");
    assert_eq!(restarts(&cluster), [0, 2, 1]);
}

#[test]
#[ignore = "second tier: slow"]
fn a_program_that_is_installed_after_the_plan_reaches_no_member() {
    let cluster = linked_cluster(3);
    let command = spawn_restart(&cluster.nodes()[0], "1s");
    assert!(eventually(|| restarts(&cluster)[1] == 1));
    send(command.id(), Signal::STOP);
    // The node logs its restart before it executes the program.
    assert!(eventually(|| cluster.nodes()[1].log().matches(" serving name=").count() == 2));
    install_script(&cluster, "exit 1");
    send(command.id(), Signal::CONT);
    expect(command.wait_with_output().expect("it ends"), STOPPED, "of n2 have changed since the plan");
    assert_eq!(restarts(&cluster), [0, 1, 0]);
}
