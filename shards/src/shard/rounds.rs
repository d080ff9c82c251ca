//! Work that passes between the shards of a node: the reports for quotas, and the inquiries of Redis clients.
//!
//! A step is dropped if the next shard's inbox is full. The next report makes up for a lost one, and an inquiry times
//! out.

use rondo_driver::clients::Inquiry;
use rondo_protocol::node::ShardIndex;

use crate::shard::mesh::{FIRST_SHARD, WaitForRoom};
use crate::shard::reactor::Reactor;

impl Reactor {
    /// Reports this shard's use of the quotas to the first shard if that is due, and applies the answer.
    pub(crate) fn report_quota_use(&mut self) {
        let Some(demand) = self.clients.take_demand(self.now.instant) else { return };
        let (shard, used) = (self.index, self.driver.quota_use(demand));
        self.run_on(FIRST_SHARD, move |first| {
            let shares = first.drive(|driver, now, _| driver.share_quotas(now, used));
            first.run_on(shard, |reactor| reactor.clients.set_shares(shares, reactor.now.instant));
        });
    }

    /// Passes an inquiry to the shards from `shard` on, and then back to its client.
    pub(crate) fn pass_inquiry(&self, shard: u16, mut inquiry: Box<Inquiry>) {
        if shard == self.local.shards.get() {
            let answer =
                |reactor: &mut Reactor, inquiry: &Inquiry| reactor.clients.answer_inquiry(inquiry, reactor.now);
            return self.mesh.run(inquiry.home, WaitForRoom::No, move |reactor| answer(reactor, &inquiry));
        }
        self.mesh.run(ShardIndex(shard), WaitForRoom::No, move |reactor| {
            reactor.clients.inform(&mut inquiry, reactor.now);
            reactor.pass_inquiry(shard + 1, inquiry);
        });
    }

    /// Runs `task` on `shard`, at once if that is this one.
    fn run_on(&mut self, shard: ShardIndex, task: impl FnOnce(&mut Reactor) + Send + 'static) {
        if shard == self.index { task(self) } else { self.mesh.run(shard, WaitForRoom::No, task) }
    }
}
