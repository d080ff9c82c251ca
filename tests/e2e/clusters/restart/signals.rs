//! Signals that reach a node while it restarts.

use std::fs;

use rustix::process::Signal;

use super::{STOPPED, expect, install_script, linked_cluster, restart, restarts};
use crate::support::{TestCluster, eventually, spawn};

/// Sends `signal` after the `exec`, while the new program has no handlers: it waits for its settings in a pipe.
fn signal_before_the_handlers(signal: Signal) -> TestCluster {
    let cluster = linked_cluster(1);
    let [settings, gate] = ["keyspaces.toml", "gate"].map(|name| cluster.directory.path().join(name));
    let (node, text) = (&cluster.nodes()[0], fs::read(&settings).expect("it was written"));
    rustix::fs::mkfifoat(rustix::fs::CWD, &gate, rustix::fs::Mode::RWXU).expect("a pipe");
    let admin = node.admin.to_string();
    let mut command = spawn(&["cluster", "restart", "--yes", "--allow-downtime", "--admin", &admin]);
    assert!(eventually(|| node.log().contains("not ready, but serving")));
    fs::rename(&gate, &settings).expect("the directory is ours");
    command.kill().and_then(|()| command.wait()).expect("it is our child");
    let mut pipe = fs::File::create(&settings).expect("the new program reads it");
    node.signal(signal);
    std::io::Write::write_all(&mut pipe, &text).expect("the new program lives");
    cluster
}

#[test]
fn a_stop_signal_during_the_exec_stops_the_new_program_in_order() {
    for signal in [Signal::TERM, Signal::INT] {
        let status = signal_before_the_handlers(signal).node(0).wait();
        assert!(status.success(), "{signal:?}: {status}");
    }
}

#[test]
fn a_reload_before_the_settings_are_read_is_not_lost() {
    let cluster = signal_before_the_handlers(Signal::HUP);
    cluster.nodes()[0].wait_until_ready();
    assert!(eventually(|| cluster.nodes()[0].log().contains("cannot reload the settings")));
}

#[test]
fn a_reload_during_the_exec_does_not_kill_the_node() {
    let mut cluster = linked_cluster(1);
    install_script(&cluster, "kill -HUP $$");
    expect(restart(&cluster, &["--yes", "--allow-downtime", "--timeout", "20s"]), 0, "All members have restarted");
    cluster.node(0).signal(Signal::HUP);
    assert!(eventually(|| cluster.nodes()[0].log().contains("SIGHUP: nothing to reload")));
    cluster.node(0).stop();
}

#[test]
#[ignore = "second tier: slow"]
fn a_signal_during_a_restart_ends_the_node() {
    let mut cluster = TestCluster::lay_out(1, 1);
    cluster.node(0).set("--unready-seconds", "8");
    cluster.found();
    expect(restart(&cluster, &["--yes", "--allow-downtime", "--timeout", "1s"]), STOPPED, "n0 is stopping");
    cluster.node(0).signal(Signal::TERM);
    assert!(cluster.node(0).wait().success());
    assert_eq!(restarts(&cluster), [0]);
}
