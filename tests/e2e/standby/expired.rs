//! Values that expire while the standby is away.

use super::{await_copy, shell_of};
use crate::support::{TestCluster, eventually, metric};

const POLICIES: [&str; 3] = ["lww", "siblings", "register"];
const SETTINGS: &str = "sweep-interval-seconds = 1\n";

#[test]
#[ignore = "second tier: slow"]
fn an_expired_value_is_dropped_and_still_hides_its_predecessor_at_the_standby() {
    let (primary, mut standby) = (TestCluster::start_with(1, 1, SETTINGS), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    for policy in POLICIES {
        shell.run(&format!("rondo keyspace create {policy} --policy {policy}"));
        shell.run(&format!("rondo put session lasting --keyspace {policy}"));
    }
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    standby.node(0).kill();
    let value = "x".repeat(1000);
    for policy in POLICIES {
        let found: serde_json::Value =
            serde_json::from_str(&shell.run(&format!("rondo get session --json --keyspace {policy}"))).expect("JSON");
        let context = found["context"].as_str().expect("a value has a context");
        shell.run(&format!("rondo put session {value} --ttl 5s --context={context} --keyspace {policy}"));
        shell.run(&format!("rondo put later {value} --ttl 1h --keyspace {policy}"));
    }
    assert!(eventually(|| 3 <= metric(primary.nodes()[0].admin, "rondo_standby_objects_trimmed_total") as u64));
    standby.node(0).restart();
    for (policy, site) in POLICIES.into_iter().flat_map(|policy| [(policy, "@B"), (policy, "@A")]) {
        shell.wait_for(&format!("rondo get session --keyspace {policy} --addr {site}"), 1, "");
        shell.wait_for(&format!("rondo get later --keyspace {policy} --addr {site}"), 0, &value);
    }
    shell.expect("rondo standby verify --addr @B", 0, "agree");
    for policy in POLICIES {
        shell.run(&format!("rondo put session again --keyspace {policy}"));
        shell.wait_for(&format!("rondo get session --keyspace {policy} --addr @B"), 0, "again");
    }
}
