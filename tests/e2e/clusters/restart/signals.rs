//! Signals that reach a node while it restarts.

use rustix::process::Signal;

use super::{STOPPED, expect, restart, restarts};
use crate::support::TestCluster;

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
