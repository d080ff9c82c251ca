//! Cluster keys, certificates and authorities as an operator changes them.

use std::process::{Command, Output};

use crate::support::{TestCluster, eventually};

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
    assert!(text_of(&run("cluster ca --retire --out ca.pem")).contains("no second authority"));
    assert!(run("get k").status.success());
}
