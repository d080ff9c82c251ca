//! Carries the reports for quotas between the shards of a node, and sets quotas.

use rondo_driver::ShardUse;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::topology::{QuotaChange, TopologyChange};

use super::{Occurrence, ShardLife, World};
use crate::shard_event::ShardEvent;

impl World {
    /// Asks a member to change a quota.
    pub(crate) fn set_quota(&mut self, change: QuotaChange) {
        self.request(TopologyChange::SetQuota(change));
    }

    pub(super) fn report_quota_use(&mut self, of: ShardLife) {
        let node = &mut self.nodes[of.seat.0];
        let now = node.now(self.schedule.now());
        let Some(shard) = node.shards_mut().get_mut(usize::from(of.shard.0)) else { return };
        let Some(demand) = shard.clients.take_demand(now.instant) else { return };
        let (event, first) =
            (ShardEvent::QuotaUse(shard.driver.quota_use(demand).into()), ShardLife { shard: ShardIndex(0), ..of });
        let time = self.mesh_time();
        self.schedule.after(time, Occurrence::Shard(first, event));
    }

    pub(super) fn share_quotas(&mut self, first: ShardLife, used: ShardUse) {
        let (to, mut shares) = (ShardLife { shard: used.shard, ..first }, None);
        self.drive(first, "quotas", |driver, now, _| shares = Some(driver.share_quotas(now, used)));
        let time = self.mesh_time();
        shares.into_iter().for_each(|shares| {
            self.schedule.after(time, Occurrence::Shard(to, ShardEvent::QuotaShares(shares.into())))
        });
    }
}
