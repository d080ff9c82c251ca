//! `rondo standby rejoin` saves each value that it does not find at the new primary.

use super::{await_copy, shell_of};
use crate::support::{TestCluster, eventually, http_json};

#[test]
fn an_import_of_the_missing_values_brings_back_no_key_that_the_new_primary_has_deleted() {
    let (mut former, mut promoted) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&former, &promoted);
    shell.run("for key in kept overwritten; do rondo put $key old; done && rondo put cart old --keyspace carts");
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    promoted.node(0).kill();
    shell.run("rondo put unsent new && rondo put cart new --keyspace carts");
    former.node(0).kill();
    promoted.node(0).restart();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    shell.run("rondo put overwritten later --addr @B && rondo delete cart --keyspace carts --addr @B");
    former.node(0).restart();

    shell.expect("rondo standby rejoin @B --save unsent", 0, "an import would bring them back");
    let saved = shell.run("cd unsent && grep -o '\"key\":\"[a-z]*' */*");
    let expected = [
        "doubtful/carts.jsonl:\"key\":\"cart",
        "missing/default.jsonl:\"key\":\"unsent",
        "replaced/default.jsonl:\"key\":\"overwritten",
    ];
    assert_eq!(saved.lines().collect::<Vec<_>>(), expected);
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
