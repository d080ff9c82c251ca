//! Feeds whose cursors pass between the last release and this version.

use std::path::PathBuf;

use super::{LAST, released, unpack_program};
use crate::support::TestCluster;
use crate::support::shell::Shell;

#[test]
#[ignore = "second tier: needs the released programs"]
fn cursors_pass_between_this_version_and_the_last_release() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(1, 2);
    let old = unpack_program(&folder, cluster.directory.path());
    cluster.node(0).program.clone_from(&old);
    cluster.found();
    let mut shell = Shell::beside(&cluster);
    shell.define("OLD", old.display());
    shell.define("FEED", "watch --all --once --cursor-file cursor");
    shell.expect("OLD FEED", 0, "loaded");
    for (turn, program) in ["rondo", "OLD", "rondo", "OLD"].into_iter().enumerate() {
        if turn == 2 {
            cluster.node(0).stop();
            cluster.node(0).program = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
            cluster.node(0).restart();
        }
        cluster.put(&format!("key-{turn}"), "value");
        assert!(!shell.expect(&format!("{program} FEED"), 0, &format!("key-{turn}")).contains("reset"), "{turn}");
    }
}
