//! The script thread of a real node.

use crate::support::redis::replies;
use crate::support::{FrozenThread, TestCluster, eventually, http_get, metric, skip};

#[test]
fn a_stuck_script_thread_is_a_trouble_until_it_runs_again() {
    let cluster = TestCluster::start_with(1, 1, "vnode-bits = 4\n");
    let node = &cluster.nodes()[0];
    let (redis, admin) = (node.redis, node.admin);
    let ask = move |line: &str| String::from_utf8_lossy(&replies(redis, line)).into_owned();
    let is_stuck = || metric(admin, "rondo_trouble{trouble=\"scripts-stuck\"}") == 1.0;
    assert!(ask("EVAL 'return 1' 0").starts_with(":1") && !is_stuck());
    let Some(frozen) = FrozenThread::freeze(node.pid(), "scripts") else {
        return skip("no thread can be frozen here: it takes the freezer of cgroup v1, and root");
    };
    let waiting = std::thread::spawn(move || ask("EVAL 'return 2' 0"));
    assert!(eventually(is_stuck));
    let status = node.order(&["status"]);
    let said = String::from_utf8_lossy(&[status.stdout, status.stderr].concat()).into_owned();
    assert!(!status.status.success() && said.contains("The script thread of n0 is stuck"), "{said}");
    assert!(ask("EVAL 'return 3' 0").starts_with("-BUSY the script thread"));
    assert_eq!(http_get(admin, "/health/ready").map(|(status, _)| status), Some(200), "other commands work");
    drop(frozen);
    assert!(waiting.join().expect("it is answered").starts_with(":2"));
    assert!(eventually(|| !is_stuck()) && ask("EVAL 'return 4' 0").starts_with(":4"));
}
