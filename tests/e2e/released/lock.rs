//! Locks that clients of the last release and of this version share.

use super::{LAST, released, unpack_program};
use crate::support::shell::Shell;
use crate::support::{REGISTERS, TestCluster};

#[test]
#[ignore = "second tier: needs the released programs"]
fn old_and_new_clients_exclude_each_other_and_their_fencing_numbers_rise() {
    let Some(folder) = released(LAST) else { return };
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let mut shell = Shell::beside(&cluster);
    shell.define("OLD", unpack_program(&folder, cluster.directory.path()).display());
    shell.define("TURN", "lock job -- sh -c 'mkdir held && echo $RONDO_FENCE >> fences && sync fences && rmdir held'");
    shell.run("OLD TURN; for program in OLD rondo OLD rondo; do for _ in 1 2 3; do $program TURN; done & done; wait");
    let fences: Vec<u64> = shell.run("cat fences").lines().map(|line| line.parse().expect("a number")).collect();
    assert!(fences.len() == 13 && fences.is_sorted_by(|one, next| one < next), "{fences:?}");
}
