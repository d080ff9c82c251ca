//! The report of a failed self-check of the store.

use rondo_driver::Outputs;
use rondo_protocol::Event;
use rondo_protocol::repair::{RepairCommand, SelfCheck};
use rondo_protocol::ring::TokenRange;
use rondo_protocol::trouble::Trouble;

use crate::support::{NOW, open};

#[test]
fn a_failed_check_is_a_trouble_that_only_a_shard_without_other_replicas_ends_alone() {
    for (nodes, stays) in [(&["a"][..], false), (&["a", "b"], true)] {
        let directory = tempfile::tempdir().expect("a directory");
        let ((mut shard, _log), mut out) = (open(directory.path(), nodes, &[]), Outputs::new());
        shard.on_check_failed(NOW, SelfCheck::Merge, TokenRange::new(5, 9), &mut out);
        shard.on_check_failed(NOW, SelfCheck::Merge, TokenRange::new(1, 2), &mut out);
        assert!(shard.troubles(NOW).contains(Trouble::SelfCheckFailed));
        assert_eq!(shard.core().stats().self_checks_failed[SelfCheck::Merge as usize], 2);
        assert_eq!(shard.core().suspected(), Some(TokenRange::new(1, 9)));
        shard.handle(NOW, Event::Ordered { order: RepairCommand::Recheck }, &mut out);
        assert_eq!(shard.troubles(NOW).contains(Trouble::SelfCheckFailed), stays);
    }
}
