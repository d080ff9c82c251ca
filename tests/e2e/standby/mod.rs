//! Two real clusters, of which one follows the other.

mod addresses;
mod disaster;
mod drill;
mod expired;
mod following;
mod mistakes;
mod programs;
mod rejoin;
mod rights;
mod role;
mod serving;
mod slow_link;
mod terms;
mod throughput;

use crate::support::TestCluster;
use crate::support::shell::Shell;

/// A shell in which `@A` and `@B` are the addresses of the two clusters.
fn shell_of(primary: &TestCluster, standby: &TestCluster) -> Shell {
    let mut shell = Shell::beside(primary);
    shell.define("@A", primary.nodes()[0].client);
    shell.define("@B", standby.nodes()[0].client);
    shell
}

fn await_copy(shell: &Shell) {
    shell.wait_for("rondo standby status --addr @B", 0, "has every write that was acknowledged before");
}
