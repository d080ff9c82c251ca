//! `rondo standby rejoin` saves each value that it does not find at the new primary.

use super::{await_copy, shell_of};
use crate::released::{released, unpack_program};
use crate::support::account::patient;
use crate::support::shell::Shell;
use crate::support::{REGISTERS, TestCluster, eventually, http_json};

#[test]
fn an_import_of_the_missing_values_brings_back_no_key_that_the_new_primary_has_deleted() {
    let (mut former, mut promoted) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&former, &promoted);
    shell.run("for key in kept overwritten; do rondo put $key old; done && rondo put cart old --keyspace carts");
    shell.run("rondo keyspace create dropped && rondo put row old --keyspace dropped");
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    promoted.node(0).kill();
    shell.run("rondo put unsent new && rondo put cart new --keyspace carts");
    former.node(0).kill();
    promoted.node(0).restart();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    shell.run("rondo put overwritten later --addr @B && rondo delete cart --keyspace carts --addr @B");
    shell.run("rondo keyspace drop dropped --yes --addr @B");
    former.node(0).restart();

    shell.expect("rondo standby rejoin @B --save unsent", 0, "an import would bring them back");
    let saved = shell.run("cd unsent && grep -o '\"key\":\"[a-z]*' */*");
    let expected = [
        "doubtful/carts.jsonl:\"key\":\"cart",
        "doubtful/dropped.jsonl:\"key\":\"row",
        "missing/default.jsonl:\"key\":\"unsent",
        "replaced/default.jsonl:\"key\":\"overwritten",
    ];
    assert_eq!(saved.lines().collect::<Vec<_>>(), expected);
}

/// Loses A, promotes B, and switches to a third site. A and B have both written `cart`, and B has deleted `gone`.
fn after_a_further_switch() -> ([TestCluster; 3], Shell) {
    let [mut former, mut promoted, third] = [(); 3].map(|()| TestCluster::start(1, 1));
    let mut shell = shell_of(&former, &promoted);
    shell.define("@C", third.nodes()[0].client);
    shell.run("rondo put calm old && rondo standby follow @A --addr @B");
    await_copy(&shell);
    promoted.node(0).kill();
    shell.run("rondo put calm unsent && for key in cart gone; do rondo put $key unsent --keyspace carts; done");
    former.node(0).kill();
    promoted.node(0).restart();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    shell.run("for key in cart gone; do rondo put $key promoted --keyspace carts --addr @B || exit; done");
    shell.run("rondo delete gone --keyspace carts --addr @B");
    shell.run("rondo standby follow @B --addr @C");
    shell.wait_for("rondo standby switch --addr @C", 0, "has every write");
    former.node(0).restart();
    shell.wait_for("rondo standby status", 6, "has taken over");
    ([former, promoted, third], shell)
}

fn assert_only_calm_is_imported(shell: &Shell) {
    assert_eq!(shell.run("rondo get calm --addr @C").trim(), "unsent");
    assert_eq!(shell.run("rondo get cart --keyspace carts --addr @C").trim(), "promoted");
    shell.expect("rondo get gone --keyspace carts --addr @C", 1, "");
}

#[test]
fn the_import_undoes_no_write_of_a_term_between_the_two_primaries() {
    let (_sites, shell) = after_a_further_switch();
    shell.run("rondo standby rejoin @C --save unsent");
    shell.expect("rondo import unsent --addr @C", 0, "1 of 1");
    assert_only_calm_is_imported(&shell);
}

#[test]
#[ignore = "second tier: needs a released program"]
fn a_file_of_version_0_6_0_replaces_no_later_write_that_its_lines_show() {
    let Some(folder) = released("36835af1") else { return };
    let (sites, shell) = after_a_further_switch();
    let program = unpack_program(&folder, sites[0].directory.path());
    shell.expect(&format!("{} standby rejoin @C --save unsent", program.display()), 0, "missing/carts.jsonl: 2 keys");
    shell.expect("rondo import unsent/missing/carts.jsonl --addr @C", 3, "0 of 2");
    shell.expect("rondo import unsent --addr @C", 3, "1 of 3");
    assert_only_calm_is_imported(&shell);
    shell.expect("rondo import unsent.conflicts.jsonl --addr @C", 0, "2 of 2");
}

#[test]
fn a_saved_file_is_imported_into_its_own_keyspace() {
    let (mut former, mut promoted) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&former, &promoted);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    promoted.node(0).kill();
    shell.run("rondo put cart milk --keyspace carts");
    former.node(0).kill();
    promoted.node(0).restart();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    former.node(0).restart();
    shell.run("rondo standby rejoin @B --save unsent");

    shell.expect("cp -r unsent half && touch half/rejoin.progress && rondo import half --addr @B", 2, "--resume");

    let keyspaces_after = |import: &str| {
        shell.expect(&format!("{import} unsent/missing/carts.jsonl --addr @B"), 0, "1 of 1");
        ["default", "carts"].map(|name| shell.try_run(&format!("rondo get cart --keyspace {name} --addr @B")).0 == 0)
    };
    assert_eq!(keyspaces_after("rondo import"), [false, true]);
}

#[test]
#[ignore = "second tier: slow"]
fn a_key_whose_tombstone_the_new_primary_has_purged_is_saved_as_doubtful() {
    let mut former = TestCluster::start(1, 1);
    let promoted = TestCluster::start_with(1, 1, "sweep-interval-seconds = 1\n");
    let shell = shell_of(&former, &promoted);
    shell.run("rondo put gone old && rondo standby follow @A --addr @B");
    await_copy(&shell);
    former.node(0).kill();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    shell.run("rondo delete gone --addr @B");
    let versions = || {
        let location = http_json(promoted.nodes()[0].admin, "/key?key=gone")?;
        location["replicas"][0]["versions"].as_array().map(Vec::len)
    };
    assert_eq!(versions(), Some(1));
    assert!(eventually(|| versions() == Some(0)), "the tombstone is purged");
    former.node(0).restart();

    shell.expect("rondo standby rejoin @B --save unsent", 0, "unsent/doubtful/default.jsonl: 1 key");
    assert_eq!(shell.run("ls unsent").trim(), "doubtful");
}

#[test]
fn the_import_leaves_each_key_that_has_changed_since_the_comparison_and_can_be_repeated() {
    let (mut former, mut promoted) = (TestCluster::start_with(1, 1, REGISTERS), TestCluster::start(1, 2));
    let shell = shell_of(&former, &promoted);
    let each = |commands: &str| format!("for keyspace in default carts registers; do {commands} || exit; done");
    let run_in_each = |commands: &str| shell.run(&each(&commands.replace("@IN", "--keyspace $keyspace")));
    run_in_each("rondo put dropped old @IN && rondo put revived old @IN");
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    promoted.node(0).kill();
    run_in_each("for key in calm busy cleared; do rondo put $key unsent @IN; done");
    run_in_each("rondo delete dropped @IN && rondo delete revived @IN");
    shell.run("rondo keyspace create late --policy register && rondo add visits 7 --keyspace late");
    former.node(0).kill();
    promoted.node(0).restart();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    former.node(0).restart();
    shell.expect("rondo standby rejoin @B --save unsent", 0, "has no keyspace late");

    run_in_each("for key in busy cleared revived; do rondo put $key newer @IN --addr @B; done");
    run_in_each("rondo delete cleared @IN --addr @B");
    shell.expect("rondo import unsent --dry-run --addr @B", 3, "7 of 16 saved writes would be applied");
    shell.expect("rondo get calm --addr @B", 1, "");
    shell.expect("rondo import unsent --addr @B", 3, "7 of 16 saved writes applied");
    shell.expect("rondo import unsent --addr @B", 3, "7 had been applied already");
    let values =
        run_in_each("echo $(for key in calm busy cleared dropped; do rondo get $key @IN --addr @B; echo; done 2>&-)");
    assert_eq!(values, "unsent newer\n".repeat(3));
    shell.expect("rondo add visits 1 --keyspace late --addr @B", 0, "8");
    shell.expect("rondo import unsent/missing/carts.jsonl --keyspace default --addr @B", 2, "of keyspace carts");

    // The operator decides for the saved values.
    shell.expect("grep busy unsent.conflicts.jsonl > chosen.jsonl && rondo import chosen.jsonl --addr @B", 0, "3 of 3");
    assert_eq!(run_in_each("echo $(rondo get busy @IN --addr @B)"), "unsent\n".repeat(3));
}

#[test]
fn a_backdated_put_loses_against_a_write_that_its_read_has_not_seen() {
    let cluster = TestCluster::start(3, 1);
    let client = cluster.connect();
    for (key, is_written_between, winner) in [("calm", false, "saved"), ("busy", true, "program")] {
        client.put(key, "compared", &patient()).expect("stored");
        let read = client.get(key, &patient()).expect("it is read");
        if is_written_between {
            client.put(key, "program", &patient()).expect("stored");
        }
        client.put(key, "saved", &patient().context(read.context).backdated(true)).expect("stored");
        assert_eq!(client.get(key, &patient()).expect("it is read").values, [winner]);
    }
}
