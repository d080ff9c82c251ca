//! Logs two kinds of events: a shard has lost data, or a shard was repaired from replicas that were missing data
//! themselves.

use rondo_protocol::ShardCore;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ring::VNode;
use rondo_storage::Wounds;

use crate::limits::WOUNDED_VNODES_NAMED_MAX;

#[derive(Debug, Default)]
pub(crate) struct Losses {
    wounds: usize,
    losses: usize,
    /// Two values of the counter `heals_uncertain`: at the last check, and when last logged. It counts repairs whose
    /// source replica had lost data too. Logging waits until the counter has stopped changing.
    uncertain: (u64, u64),
}

impl Losses {
    /// Logs a message if the shard's list of token ranges with missing data (`wounds`) has changed. Returns the number
    /// of ranges in which acknowledged data was lost.
    pub(crate) fn look(&mut self, shard: ShardIndex, wounds: &Wounds, core: &ShardCore) -> usize {
        let losses = wounds.iter().filter(|wound| wound.cause.is_loss()).count();
        if (wounds.len(), losses) != (self.wounds, self.losses) {
            self.wounds = wounds.len();
            let (shard, vnodes) = (shard.0, core.wounded_vnodes());
            if losses != self.losses && 0 < losses {
                tracing::warn!(
                    shard,
                    losses,
                    vnodes = in_words(vnodes),
                    "acknowledged data is missing: these virtual nodes do not serve requests until they are repaired \
                     from the other replicas. Keys without another replica are reported as unreadable; see `rondo \
                     damage list`"
                );
            } else if losses < wounds.len() && 0 < vnodes.len() {
                tracing::info!(
                    shard,
                    vnodes = vnodes.len(),
                    "the data directory is new or outdated: fetching its data from the other replicas"
                );
            }
            self.losses = losses;
        }
        self.log_uncertain(shard, core);
        self.losses
    }

    fn log_uncertain(&mut self, shard: ShardIndex, core: &ShardCore) {
        let count = core.stats().heals_uncertain;
        let (seen, said) = &mut self.uncertain;
        if core::mem::replace(seen, count) == count && *said != count {
            *said = count;
            tracing::error!(
                shard = shard.0,
                vnodes = in_words(core.healed_uncertainly().keys().copied()),
                "possible data loss: two replicas of these virtual nodes lost data at the same time, so any writes \
                 held only by those two are lost; `rondo damage list --admin ADDR` lists the affected token ranges"
            );
        }
    }
}

/// Formats a list of virtual node numbers for a log line. A long list is truncated, and ends with the count of the
/// omitted ones.
fn in_words(vnodes: impl ExactSizeIterator<Item = VNode>) -> String {
    let rest = vnodes.len().saturating_sub(WOUNDED_VNODES_NAMED_MAX);
    let named: Vec<String> = vnodes.take(WOUNDED_VNODES_NAMED_MAX).map(|vnode| vnode.0.to_string()).collect();
    let more = if rest > 0 { format!(" and {rest} more") } else { String::new() };
    named.join(", ") + &more
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_vnodes_are_counted_rather_than_named() {
        assert_eq!(in_words([VNode(1), VNode(5)].into_iter()), "1, 5");
        let many: Vec<VNode> = (0..WOUNDED_VNODES_NAMED_MAX as u16 + 7).map(VNode).collect();
        assert!(in_words(many.into_iter()).ends_with(" and 7 more"));
    }
}
