//! Checks whether a node is empty, as the members of a new standby must be.

use std::num::NonZeroU16;

use rondo_protocol::causality::Hlc;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ring::TokenRange;
use rondo_protocol::standby::limits::PULL_WITHIN;
use rondo_protocol::standby::{PullOutcome, PullQuery, PullSelection, StandbyOutcome, StandbyTask};
use rondo_shards::Node;

/// True if a shard of `node` holds a key, even a deleted one. It blocks while the shards read.
pub(crate) fn has_keys(node: &Node) -> Result<bool, String> {
    let view = node.view();
    let shards = NonZeroU16::new(node.tick_ages().len() as u16).expect("a node has a shard");
    for shard in (0..shards.get()).map(ShardIndex) {
        let mut next = Some(TokenRange::ALL.first);
        while let Some(first) = next {
            let query = PullQuery {
                cluster_id: view.cluster_id,
                epoch: view.epoch,
                node: view.me,
                shard,
                shards,
                tokens: TokenRange { first, ..TokenRange::ALL },
                keyspaces: Vec::new(),
                selection: PullSelection::Marks,
                bytes_max: 0,
                progress: (0, Hlc(0)),
            };
            next = match node.standby_task(shard, StandbyTask::Pull(Box::new(query))).recv_timeout(PULL_WITHIN) {
                Ok(StandbyOutcome::Pulled(PullOutcome::Page(page))) if page.marks.is_empty() => page.next,
                Ok(StandbyOutcome::Pulled(PullOutcome::Page(_))) => return Ok(true),
                Ok(_) | Err(_) => return Err(format!("its shard {} cannot be read at the moment: try again", shard.0)),
            };
        }
    }
    Ok(false)
}
