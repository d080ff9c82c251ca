//! A move that one member blocks goes on with the keys that do not need that member.

use super::{connect, members, settled};
use crate::support::account::{Account, patient};
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually};

#[test]
#[ignore = "second tier: slow"]
fn other_keys_move_while_a_receiver_is_dead_and_the_move_ends_when_it_returns() {
    let mut cluster = TestCluster::three_of_five();
    let (shell, client, kept) = (Shell::beside(&cluster), connect(&cluster), Account::open("kept", 500, 100));
    kept.write_all(&client, &patient());
    (3..5).for_each(|index| cluster.node(index).restart());
    cluster.node(4).kill();
    shell.wait_for("rondo cluster add", 0, "cannot end without n4");
    shell.run("rondo cluster add --yes");
    let vnodes_of = |index: usize| members(&cluster).map_or(0, |(_, members)| members[index].1);
    assert_eq!(vnodes_of(3), 0);

    let is_proposed = || cluster.nodes().iter().any(|node| node.log().contains("proposing to move other keys first"));
    assert!(eventually(is_proposed), "{}", cluster.nodes()[0].log());
    assert!(eventually(|| 0 < vnodes_of(3)), "{}", cluster.nodes()[0].log());
    assert_eq!(vnodes_of(4), 0);
    shell.wait_for("rondo cluster status", 6, "cannot end without n4");
    kept.check_all(&client, &patient());
    kept.write_all(&client, &patient());

    cluster.node(4).restart();
    assert_eq!(settled(&cluster), ["n0", "n1", "n2", "n3", "n4"]);
    shell.expect("rondo cluster add --json", 0, "\"steps\":0");
    kept.check_all(&client, &patient());
}
