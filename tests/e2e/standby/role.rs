//! Verdicts, metrics, the page and the warnings about backups name the role of a site.

use super::{await_copy, shell_of};
use crate::support::browser::Browser;
use crate::support::redis::replies;
use crate::support::{TestCluster, eventually, metric};

#[test]
fn the_refusals_of_a_standby_are_counted_and_are_a_trouble() {
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let (shell, node) = (shell_of(&primary, &standby), &standby.nodes()[0]);
    shell.run("rondo put key value && rondo standby follow @A --addr @B");
    await_copy(&shell);
    shell.wait_for("rondo status --addr @B", 0, "All is well");
    shell.expect("rondo put key value --addr @B", 3, "takes no writes");
    assert!(replies(node.redis, "SET key value").starts_with(b"-READONLY"));
    assert!(eventually(|| metric(node.admin, "rondo_standby_refusals_total") == 2.0));
    for status in ["rondo status --addr @B".to_owned(), format!("rondo status --admin {}", node.admin)] {
        shell.wait_for(&format!("rondo put key value --addr @B; {status}"), 6, "point the programs that write");
    }
}

#[test]
fn a_standby_is_not_well_during_its_first_copy() {
    let (mut primary, standby) = (TestCluster::start(3, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo keyspace create single --replicas 1");
    primary.node(2).kill();
    shell.run("rondo standby follow @A --addr @B");
    for target in ["--addr @B".to_owned(), format!("--admin {}", standby.nodes()[0].admin)] {
        let said = shell.wait_for(&format!("rondo status {target}"), 6, "Its first copy is");
        assert!(!said.contains("All is well"), "{said}");
    }
}

#[test]
fn each_command_of_a_move_says_that_the_new_cluster_makes_no_backups() {
    let (old, new) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&old, &new);
    shell.run("rondo backup schedule --to $PWD/backups --every 1h --keep 1d");
    shell.expect("rondo standby follow @A --addr @B", 0, "has no backup schedule");
    await_copy(&shell);
    shell.expect("rondo standby switch --addr @B", 0, "has no backup schedule");
    let said = shell.wait_for("rondo standby promote --even-if-alive", 0, "may be missing");
    assert!(!said.contains("backup"), "{said}");
    shell.expect("rondo standby forget @A --addr @B", 0, "has no backup schedule");
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn the_first_line_of_each_page_names_the_role() {
    let Some(browser) = Browser::start() else { return };
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    shell_of(&primary, &standby).run("rondo standby follow @A --addr @B");
    for (cluster, role) in [(&primary, "Primary"), (&standby, "Standby")] {
        browser.open(&format!("http://{}/", cluster.nodes()[0].admin));
        browser.wait_for(&format!("document.getElementById('sentence').textContent.startsWith('{role}. ')"));
    }
}
