//! The first copy between sites of different shapes, its limit, and its forecast.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rondo_client::Operation;
use serde_json::Value;

use super::{await_copy, shell_of};
use crate::released::{LAST, released, unpack_program};
use crate::support::account::patient;
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually, metric};

const KEYS: usize = 3000;
const VALUE_BYTES: usize = 2000;

/// Writes values that no compression shrinks.
fn load(cluster: &TestCluster) {
    let mut random = SmallRng::seed_from_u64(1);
    let puts = (0..KEYS).map(|key| Operation::put(format!("k{key}"), random.random::<[u8; VALUE_BYTES]>().to_vec()));
    assert!(cluster.connect().batch(puts.collect(), &patient()).iter().all(Result::is_ok));
}

fn sum(cluster: &TestCluster, name: &str) -> f64 {
    cluster.nodes().iter().map(|node| metric(node.admin, name)).sum()
}

fn link_of(shell: &Shell) -> Value {
    let status: Value =
        serde_json::from_str(&shell.try_run("rondo standby status --json --addr @B").1).unwrap_or_default();
    status["links"][0].clone()
}

fn expect_equal(shell: &Shell) {
    shell.expect(
        "rondo standby verify --addr @B",
        0,
        "The clusters agree. Keys compared, including deleted ones: 3,000.",
    );
}

#[test]
fn the_first_copy_bypasses_the_log_between_sites_of_other_shapes_and_outlasts_a_crash() {
    let primary = TestCluster::start_with(1, 2, "vnode-bits = 4\n");
    let mut standby = TestCluster::start_with(3, 1, "vnode-bits = 3\n");
    let shell = shell_of(&primary, &standby);
    shell.run("rondo keyspace alter default --compression zstd");
    load(&primary);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    assert!(eventually(|| KEYS as f64 <= sum(&standby, "rondo_standby_objects_imported_total")));
    (0..3).for_each(|index| standby.node(index).kill());
    (0..3).for_each(|index| standby.node(index).launch());
    standby.wait_until_in_sync();
    expect_equal(&shell);
}

#[test]
fn a_limited_copy_says_when_it_ends_and_goes_on_after_restarts_of_both_sites() {
    let (mut primary, mut standby) = (TestCluster::start(1, 2), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    load(&primary);
    shell.expect("rondo standby limit --rate 20 --addr @B", 2, "at least 100000 bytes a second");
    shell.expect("rondo standby limit --rate fast --addr @B", 2, "a size such as");
    shell.expect("rondo standby limit --rate 100kB --addr @B", 0, "copies at most 100.00 kB a second");
    shell.run("rondo standby follow @A --addr @B");
    let said = shell.wait_for("rondo standby status --addr @B", 6, "that copy ends in");
    assert!(said.contains("It mostly waits for the limit of `rondo standby limit --rate`"), "{said}");
    assert_eq!(link_of(&shell)["catch_up"]["bound"], "rate_limit");
    for cluster in [&mut primary, &mut standby] {
        cluster.node(0).kill();
        cluster.node(0).restart();
    }
    shell.wait_for("rondo standby limit --rate none --addr @B", 0, "");
    await_copy(&shell);
    assert!(link_of(&shell)["catch_up"].is_null());
    expect_equal(&shell);
}

#[test]
fn a_backup_of_the_standby_has_the_keys_that_have_bypassed_its_log() {
    // Only large batches bypass the log, so each virtual node needs many of the keys.
    let [primary, standby, restored] = [(); 3].map(|()| TestCluster::start_with(1, 1, "vnode-bits = 2\n"));
    let mut shell = shell_of(&primary, &standby);
    shell.define("@C", restored.nodes()[0].client);
    load(&primary);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    assert!(eventually(|| 0.0 < sum(&standby, "rondo_standby_objects_imported_total")));
    shell.wait_for("rondo backup create --cluster --to $PWD/backups --addr @B", 0, "");
    shell.run("rondo backup restore $PWD/backups latest --addr @C");
    assert_eq!(
        shell.run("rondo keys default --all --addr @C").lines().filter(|key| key.starts_with('k')).count(),
        KEYS
    );
}

#[test]
fn keys_that_are_deleted_or_overwritten_during_the_first_copy_do_not_keep_their_old_values() {
    let (primary, standby) = (TestCluster::start(1, 2), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    load(&primary);
    shell.run("rondo standby limit --rate 100kB --addr @B && rondo standby follow @A --addr @B");
    assert!(eventually(|| 0.0 < sum(&primary, "rondo_standby_objects_sent_total")));
    let change = |key: usize| match key % 20 {
        0 => Operation::delete(format!("k{key}")),
        _ => Operation::put(format!("k{key}"), "new"),
    };
    let changes = (0..KEYS).step_by(10).map(change).collect();
    assert!(primary.connect().batch(changes, &patient()).iter().all(Result::is_ok));
    shell.expect("rondo standby status --addr @B", 6, "first copy");
    shell.run("rondo standby limit --rate none --addr @B");
    await_copy(&shell);
    shell.wait_for("rondo standby verify --addr @B", 0, "The clusters agree.");
    let listed =
        || shell.try_run("rondo keys default --all --addr @B").1.lines().filter(|key| key.starts_with('k')).count();
    assert!(eventually(|| listed() == KEYS - KEYS / 20), "{}", listed());
}

#[test]
#[ignore = "second tier: needs a released program"]
fn released_primaries_standbys_and_members_of_a_standby_take_part_in_a_copy() {
    let Some(folder) = released(LAST) else { return };
    // The old nodes of the primary and of the standby. Two of three are a majority, so they must take the copies.
    for old in [[0..1, 0..0], [0..0, 0..3], [0..0, 1..3]] {
        let mut sites = [TestCluster::lay_out(1, 2), TestCluster::lay_out(3, 1)];
        let program = unpack_program(&folder, sites[0].directory.path());
        for (cluster, nodes) in sites.iter_mut().zip(old) {
            nodes.for_each(|index| cluster.node(index).program = program.clone());
            cluster.found();
        }
        let shell = shell_of(&sites[0], &sites[1]);
        load(&sites[0]);
        shell.run("rondo standby follow @A --addr @B");
        await_copy(&shell);
        expect_equal(&shell);
    }
}
