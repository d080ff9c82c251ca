//! Other work, further commands and dead nodes in the middle of a move.

use std::path::Path;

use super::{connect, settled};
use crate::support::account::{Account, Load, patient};
use crate::support::backup::restore;
use crate::support::follower::WatchProcess;
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually};

#[test]
#[ignore = "second tier: slow"]
fn a_replacement_that_cannot_end_is_refused_and_its_way_out_works() {
    let mut cluster = TestCluster::three_of_five();
    let (shell, kept) = (Shell::beside(&cluster), Account::open("kept", 300, 100));
    kept.write_all(&connect(&cluster), &patient());
    shell.run("rondo keyspace create pairs --replicas 2");
    cluster.node(3).restart();
    cluster.node(2).kill();
    let way_out = "rondo cluster recover --lost n2 --write-off";
    for command in ["replace n2 n3", "leave n2"] {
        assert!(eventually(|| shell.try_run(&format!("rondo cluster {command}")).1.contains(way_out)));
        let (code, said) = shell.try_run(&format!("rondo cluster {command} --yes"));
        assert!(code != 0 && said.contains("concerned: pairs."), "{said}");
    }
    shell.expect("rondo cluster status", 0, "No keys are moving");
    shell.run(&format!("{way_out} --yes"));
    shell.run("rondo cluster replace n2 n3 --yes");
    assert_eq!(settled(&cluster), ["n0", "n1", "n3"]);
    kept.check_all(&connect(&cluster), &patient());
}

#[test]
#[ignore = "second tier: slow"]
fn other_work_goes_on_during_a_move_that_is_aborted_repeated_and_amended() {
    let mut cluster = TestCluster::three_of_five();
    let (kept, busy) = (Account::open("kept", 500, 500), Account::open("busy", 100, 100));
    let (shell, client) = (Shell::beside(&cluster), connect(&cluster));
    kept.write_all(&client, &patient());
    let mut feed = WatchProcess::start(Path::new(env!("CARGO_BIN_EXE_rondo")), &cluster, &["--all"]);
    (3..5).for_each(|index| cluster.node(index).restart());
    shell.wait_for("rondo cluster add", 0, "other members on its file system");
    let load = Load::start(&busy, || connect(&cluster), &patient());

    // The dead receiver keeps the move from ending.
    cluster.node(4).kill();
    shell.wait_for("rondo cluster add", 0, "cannot end without n4");
    shell.run("rondo cluster add --yes");
    shell.expect("rondo cluster status", 6, "cannot end without n4");
    shell.wait_for("rondo status", 6, "says whether that can end");
    shell.expect("rondo cluster add --yes", 0, "the move in progress already does that");
    shell.expect("rondo cluster abort", 0, "n4 keeps 0 virtual nodes instead of");
    shell.expect("rondo cluster add --yes", 0, "The change has started");
    shell.run("rondo backup create --cluster --to $PWD/backups && rondo scrub");
    shell.expect("rondo export default | grep -c kept", 0, "500");
    shell.run("rondo keyspace drop carts --yes");

    shell.expect("rondo cluster leave n4 --yes", 0, "includes the rest of that move");
    assert_eq!(settled(&cluster), ["n0", "n1", "n2", "n3"]);
    load.finish_well();
    client.put("last", "value", &patient()).expect("stored");
    feed.await_value(&["last"], "value");
    let single = TestCluster::start(1, 1);
    let (code, report) = restore(&single, &cluster.directory.path().join("backups"), &["latest"], &[]);
    assert_eq!(code, 0, "{report}");
    kept.check_all(&single.connect(), &patient());
}
