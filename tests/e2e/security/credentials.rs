//! Cluster keys, certificates and authorities as an operator changes them.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

use rcgen::{CertificateParams, date_time_ymd};
use rustix::process::Signal;

use crate::support::certificates::write_own;
use crate::support::shell::Shell;
use crate::support::{TestCluster, TestNode, eventually, free_ports, http_json, metric};

fn text_of(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[test]
fn the_ca_is_renewed_in_the_file_that_the_operator_uses() {
    let cluster = TestCluster::start_with(1, 1, "vnode-bits = 4\n");
    cluster.log_in();
    let (node, file) = (&cluster.nodes()[0], cluster.directory.path().join("ca.pem"));
    assert!(node.order(&["cluster", "ca", "--out", file.to_str().expect("text")]).status.success());
    let run = |words: &str| {
        let mut command = Command::new(&node.program);
        command.args(words.split(' ')).current_dir(cluster.directory.path()).env("RONDO_ADDR", node.client.to_string());
        command.envs([("RONDO_USER", "tester"), ("RONDO_PASSWORD", &cluster.password()), ("RONDO_CACERT", "ca.pem")]);
        command.output().expect("it starts")
    };
    for (step, authorities) in [("--add", 2), ("--add", 2), ("--retire", 1)] {
        let done = run(&format!("cluster ca {step} --out ca.pem"));
        assert!(done.status.success(), "{step}: {}", text_of(&done));
        assert_eq!(std::fs::read_to_string(&file).expect("it is there").matches("BEGIN").count(), authorities);
        assert!(eventually(|| run("put k v").status.success()), "{step}");
    }
    assert!(text_of(&run("cluster ca --retire --out ca.pem")).contains("no second certificate authority"));
    assert!(run("get k").status.success());
}

/// Whether `rondo status` for the cluster ends with 0, and what it prints.
fn status(cluster: &TestCluster) -> (bool, String) {
    let output = cluster.rondo(&["status"]);
    (output.status.success(), text_of(&output))
}

fn warnings_of(node: &TestNode) -> String {
    text_of(&node.order(&["status"])).lines().filter(|line| line.starts_with("warning: ")).collect()
}

/// Restarts a node with a file of these keys, one for each hexadecimal digit.
fn restart_with_keys(cluster: &mut TestCluster, index: usize, keys: &str, loses_disk: bool) {
    let file = cluster.directory.path().join(format!("{keys}.key"));
    std::fs::write(&file, keys.chars().map(|key| key.to_string().repeat(64) + "\n").collect::<String>())
        .expect("written");
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).expect("it is ours");
    let node = cluster.node(index);
    node.stop();
    if loses_disk {
        node.lose_disk();
    }
    node.set("--cluster-key-file", file.to_str().expect("text"));
    node.restart();
}

#[test]
#[ignore = "second tier: slow"]
fn status_follows_a_change_of_the_cluster_key_and_names_the_node_that_it_has_missed() {
    let mut cluster = TestCluster::start_with(3, 1, "vnode-bits = 4\n");
    cluster.put("key", "value");
    let warns = |cluster: &TestCluster, words: &str| eventually(|| warnings_of(&cluster.nodes()[0]).contains(words));
    restart_with_keys(&mut cluster, 0, "a", false);
    assert!(warns(&cluster, "no cluster key is set on n1, n2, so files there are not encrypted"));
    (1..3).for_each(|index| restart_with_keys(&mut cluster, index, "a", false));
    // No shard gets a write meanwhile.
    assert!(eventually(|| warnings_of(&cluster.nodes()[0]).is_empty()), "{}", warnings_of(&cluster.nodes()[0]));
    // The others know only its second key.
    restart_with_keys(&mut cluster, 0, "ba", true);
    assert!(warnings_of(&cluster.nodes()[0]).contains("do not remove any key yet"), "from the first status on");
    assert!(warns(&cluster, "the first cluster key differs"));
    assert!(eventually(|| status(&cluster).0), "{}", status(&cluster).1);
    for (index, keys) in [(1, "ba"), (0, "b"), (1, "b")] {
        restart_with_keys(&mut cluster, index, keys, false);
    }
    assert!(eventually(|| status(&cluster).1.starts_with("The cluster key of n2 is")), "{}", status(&cluster).1);
    restart_with_keys(&mut cluster, 2, "ba", false);
    assert!(eventually(|| status(&cluster).0), "{}", status(&cluster).1);
}

#[test]
fn an_expired_certificate_is_a_trouble_until_it_is_renewed() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let (host, directory) = (cluster.node(0).client.ip().to_string(), cluster.directory.path().to_owned());
    let write = |last_year| {
        let mut certificate = CertificateParams::new([host.clone()]).expect("an address");
        certificate.not_after = date_time_ymd(last_year, 1, 1);
        write_own(&directory, &certificate).0
    };
    cluster.configure(&format!("vnode-bits = 4\n{}", write(2000)));
    cluster.node(0).launch_under(&["env", "--default-signal=HUP"]);
    let node = &cluster.nodes()[0];
    node.wait_until_ready();
    let expiry = || metric(node.admin, "rondo_certificate_expiry_timestamp_seconds");
    assert!(
        eventually(|| status(&cluster).1.starts_with("The certificate of n0 has expired")),
        "{:?}",
        status(&cluster)
    );
    assert!(node.log().contains("has expired") && warnings_of(node).contains("has expired"));
    assert_eq!(expiry(), 946_684_800.0);
    write(3000);
    node.signal(Signal::HUP);
    assert!(eventually(|| status(&cluster).0) && warnings_of(node).is_empty());
    write(2000);
    node.signal(Signal::HUP);
    assert!(eventually(|| node.log().contains("the one in use is still valid")));
    assert_eq!(expiry(), 32_503_680_000.0);
}

#[test]
fn a_cluster_whose_certificate_has_only_names_is_judged_by_what_its_members_hear() {
    let (mut cluster, base) = (TestCluster::lay_out(3, 1), free_ports());
    let certificate = CertificateParams::new(["localhost".to_owned()]).expect("a name");
    let (settings, ca_file) = write_own(cluster.directory.path(), &certificate);
    std::fs::write(cluster.directory.path().join("ca.pem"), ca_file).expect("written");
    cluster.configure(&settings);
    (0..3).for_each(|index| cluster.node(index).set("--listen", &format!("127.0.0.1:{}", base + 10 * index as u16)));
    cluster.found();
    let shell = Shell::beside(&cluster);
    let status = format!("RONDO_CACERT=ca.pem rondo status --addr localhost:{base}");
    shell.wait_for(&status, 0, "only to members");
    cluster.node(2).kill();
    shell.wait_for(&status, 6, "n2 is unreachable; all keys keep their quorum");
    let n2 = || http_json(cluster.nodes()[0].admin, "/overview").expect("it answers")["members"][2].clone();
    assert!(eventually(|| n2()["is_out_of_reach"] == true && n2()["requests_per_second"].is_null()), "{}", n2());
}
