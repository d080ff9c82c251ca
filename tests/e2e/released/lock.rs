//! Locks that clients of a released version and of this one share.

use super::{released, unpack_program};
use crate::support::shell::Shell;
use crate::support::{REGISTERS, TestCluster};

#[test]
#[ignore = "second tier: needs the released programs"]
fn old_and_new_clients_exclude_each_other_and_their_fencing_numbers_rise() {
    let Some(folder) = released("a295e246") else { return };
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let mut shell = Shell::beside(&cluster);
    shell.define("OLD", unpack_program(&folder, cluster.directory.path()).display());
    shell.define("TURN", "lock job -- sh -c 'mkdir held && echo $RONDO_FENCE >> fences && sync fences && rmdir held'");
    shell.run("OLD TURN; for program in OLD rondo OLD rondo; do for _ in 1 2 3; do $program TURN; done & done; wait");
    let fences: Vec<u64> = shell.run("cat fences").lines().map(|line| line.parse().expect("a number")).collect();
    assert!(fences.len() == 13 && fences.is_sorted_by(|one, next| one < next), "{fences:?}");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn fencing_numbers_of_old_clients_rise_through_an_import_into_a_new_cluster() {
    let Some(folder) = released("a295e246") else { return };
    let (old, new) = (TestCluster::start_with(1, 1, REGISTERS), TestCluster::start_with(1, 1, REGISTERS));
    let mut shell = Shell::beside(&old);
    shell.define("OLD", unpack_program(&folder, old.directory.path()).display());
    shell.define("NEW", &new.addresses()[0]);
    shell.define("TURN", "job -- sh -c 'echo $RONDO_FENCE >> fences'");
    shell.run("OLD lock TURN; rondo export registers --to saved; OLD lock TURN; OLD lock TURN");
    shell.run(
        "rondo import saved --keyspace registers --addr NEW; OLD lock --addr NEW TURN; rondo lock --addr NEW TURN",
    );
    let fences: Vec<u64> = shell.run("cat fences").lines().map(|line| line.parse().expect("a number")).collect();
    assert!(fences.len() == 5 && fences.is_sorted_by(|one, next| one < next), "{fences:?}");
}
