//! Members, sites and nodes that are older than 0.6.0 are refused with the upgrade step.

use super::joining::cluster_with_joiner;
use super::{FIFTH, SIXTH, released, unpack_program};
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually, http_json};

fn names_the_step(text: &str) -> bool {
    text.lines().any(|line| line.contains("upgrade") && line.contains("0.6.0"))
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_node_of_0_5_0_does_not_join_and_learns_the_step() {
    let Some(mut cluster) = cluster_with_joiner(SIXTH) else { return };
    cluster.node(1).launch();
    let [member, joiner] = cluster.nodes() else { unreachable!("there are two nodes") };
    assert!(eventually(|| names_the_step(&joiner.log())), "{}", joiner.log());
    let report = http_json(member.admin, "/admin/cluster").expect("it answers");
    assert_eq!(report["members"].as_array().map(Vec::len), Some(1), "{report}");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_link_or_a_command_to_a_node_of_0_5_0_names_the_step() {
    let Some(folder) = released(SIXTH) else { return };
    let (new, mut old) = (TestCluster::start(1, 1), TestCluster::lay_out(1, 1));
    old.node(0).program = unpack_program(&folder, old.directory.path());
    old.found();
    let (shell, node) = (Shell::beside(&new), &old.nodes()[0]);
    for line in
        [format!("rondo standby follow {}", node.client), format!("rondo cluster restart --admin {}", node.admin)]
    {
        let (code, said) = shell.try_run(&line);
        assert!(code != 0 && names_the_step(&said), "{line}: {code}: {said}");
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_primary_refuses_an_older_standby_with_the_step() {
    let primary = TestCluster::start(1, 1);
    let shell = Shell::beside(&primary);
    for release in [FIFTH, SIXTH] {
        let Some(folder) = released(release) else { return };
        let mut standby = TestCluster::lay_out(1, 1);
        let old = unpack_program(&folder, standby.directory.path());
        standby.node(0).program.clone_from(&old);
        standby.found();
        let (from, at) = (primary.nodes()[0].client, standby.nodes()[0].admin);
        let (code, said) = shell.try_run(&format!("{} standby follow {from} --admin {at}", old.display()));
        assert!(code != 0 && names_the_step(&said), "{release}: {code}: {said}");
    }
    shell.expect("rondo standby status", 0, "has no standby");
}
