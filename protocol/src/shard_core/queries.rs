//! The state of a shard, as its driver, its reports and the simulator read it.

use super::ShardCore;
use crate::causality::{ActorId, Hlc};
use crate::hot_keys::HotKeys;
use crate::now::{Instant, Now};
use crate::repair;
use crate::repair::Wounded;
use crate::ring::{TokenRange, VNode};
use crate::stats::Stats;
use crate::ticket::Ticket;
use crate::trouble::Troubles;
use crate::view::ClusterView;
use crate::wire::ClockReport;
use std::collections::BTreeMap;
use std::sync::Arc;

impl ShardCore {
    /// Returns the shard's counters since startup, and the current values of its gauges.
    pub fn stats(&self) -> Stats {
        let mut stats = self.state.repair.stats();
        stats.copies_unanswered = self.state.flow.windows.copies() as u64;
        self.state.request_counters.add_stats(&mut stats);
        self.state.read_counters.add_stats(&mut stats);
        self.state.write_counters.add_stats(&mut stats);
        self.state.replica_counters.add_stats(&mut stats);
        self.state.standby.add_stats(&mut stats);
        self.state.read_repairs.add_stats(&mut stats);
        self.state.watches.add_stats(&mut stats);
        self.state.feeds.add_stats(&mut stats);
        stats
    }

    /// Why this shard is not in sync. It has no meaning while the shard is in sync.
    pub fn behind_cause(&self) -> repair::BehindCause {
        self.state.repair.behind_cause()
    }

    /// One of the pulls that make no progress, if there is any.
    pub fn stall(&self, now: Instant) -> Option<repair::Stall> {
        self.state.repair.stalls(now).next()
    }

    /// Serializes the repair cursors, to be passed as `Boot::cursors` after a restart.
    pub fn saved_cursors(&self) -> Vec<u8> {
        self.state.repair.save(self.view(), self.state.durability.durable(), self.state.feeds.save())
    }

    pub fn repair_claims(&self) -> repair::RepairClaims<'_> {
        repair::RepairClaims { repair: &self.state.repair, view: self.view() }
    }

    /// A time that is not before any object that this shard has logged.
    pub fn latest_time(&self) -> Hlc {
        self.state.clock.latest()
    }

    /// How far each link with another cluster is, by the ID of that cluster.
    pub fn site_progress(&self) -> Vec<(u64, Hlc)> {
        self.state.standby.progress().filter(|(other, _)| self.view().site.is_linked_with(*other)).collect()
    }

    /// The keys that clients request most often.
    pub fn hot_keys(&self) -> &HotKeys {
        &self.state.hot_keys
    }

    /// Returns the wounded virtual nodes in ascending order: those that lack data which other replicas may have.
    pub fn wounded_vnodes(&self) -> impl ExactSizeIterator<Item = VNode> {
        self.state.repair.wounded_vnodes()
    }

    /// The number of virtual nodes for which this shard still lacks data that it must hold after the ring change. A
    /// virtual node is counted once for each distinct replication factor among the keyspaces.
    pub fn incomplete(&self) -> usize {
        self.state.repair.incomplete_groups(self.view(), self.state.durability.is_full())
    }

    /// The number of dropped keyspaces whose keys this shard has removed since its start.
    pub fn keyspaces_removed(&self) -> u64 {
        self.state.dropped_keyspaces.removed()
    }

    /// True if this shard is ready for the next round of tombstone garbage collection. It must be fully repaired, and
    /// hold no hints and no keys of dropped keyspaces. All operations started before the last topology change must have
    /// ended.
    pub fn is_settled(&self) -> bool {
        self.state.repair.is_settled(|ticket| self.operations.has(ticket))
            && self.state.dropped_keyspaces.are_gone()
            && !self.state.future_keys.has_unretimed(self.view())
    }

    /// Returns the wounded virtual nodes, each with the replicas from which it must still be repaired.
    pub fn wounded(&self) -> impl Iterator<Item = Wounded> {
        self.state.repair.wounded()
    }

    /// True if this shard has no unrepaired data loss, and none of its Paxos voting is suspended.
    pub fn is_whole(&self) -> bool {
        self.state.repair.is_whole()
    }

    /// Returns the ranges that may still lack writes after repair, because the source replica had lost data too. Covers
    /// the repairs since startup.
    pub fn healed_uncertainly(&self) -> &BTreeMap<VNode, Vec<TokenRange>> {
        self.state.repair.uncertain_ranges()
    }

    /// A range that spans the failed self-checks since the last clean recheck, if there are any.
    pub fn suspected(&self) -> Option<TokenRange> {
        self.state.repair.suspected()
    }

    /// True if the node may reuse its actor ID after a restart. The actor ID identifies this node as the writer in the
    /// versions that it creates.
    pub fn may_keep_actor(&self) -> bool {
        self.state.clock.may_keep_actor()
    }

    /// The actor ID in the dots that this shard creates. It changes after a data loss.
    pub fn actor(&self) -> ActorId {
        self.state.clock.actor()
    }

    /// How far this node's wall clock is ahead of most others, in milliseconds.
    pub fn clock_ahead_millis(&self, now: Now) -> i32 {
        let ahead = self.state.clock_skew.ahead_millis(now);
        i32::try_from(ahead).unwrap_or(if ahead < 0 { i32::MIN } else { i32::MAX })
    }

    /// The facts that explain a trouble with this shard's clock.
    pub fn clock_report(&self, now: Now) -> ClockReport {
        let used_ahead_seconds = now.wall.seconds_until(self.state.clock.last());
        let of_node = self.view().sweeps.clock_report(self.clock_ahead_millis(now), now.wall);
        ClockReport { used_ahead_seconds, ..of_node }
    }

    /// The latest time that the wall clocks of most nodes have reached, or `None` if no peer was heard recently. No
    /// single wrong clock can advance it, so it may become a time that other nodes keep.
    pub fn majority_time(&self, now: Now) -> Option<Hlc> {
        self.state.clock_skew.majority_time(now)
    }

    /// The reasons for which this shard refuses or delays requests.
    pub fn troubles(&self, now: Now) -> Troubles {
        self.state.troubles(&self.members, now)
    }

    pub fn view(&self) -> &Arc<ClusterView> {
        self.members.view()
    }

    pub fn epoch(&self) -> u64 {
        self.members.epoch()
    }

    /// The number of client requests that have not been answered yet.
    pub fn in_flight(&self) -> usize {
        usize::try_from(self.state.request_counters.in_flight).expect("as many as there are places")
    }

    /// True if the operation identified by `ticket` is still waiting for a load or scan from the store.
    pub fn awaits(&self, ticket: Ticket) -> bool {
        self.operations.has(ticket)
    }

    /// The number of operations in progress for clients and peers, excluding repair. All of them end soon.
    pub fn under_way(&self) -> usize {
        self.operations.requests() + self.state.first_contact.reads_held()
    }

    /// True if the links may close: the peers have stopped forwarding writes, and have the replies to earlier ones.
    pub fn has_released_peers(&self, now: Instant) -> bool {
        self.state.stop_notice.is_over(now) && !self.operations.has_forwarded_writes()
    }

    /// The keys that this shard stores without being their replica. `None` until they are counted after a start.
    pub fn foreign_keys(&self) -> Option<repair::ForeignKeys> {
        self.state.repair.foreign_keys()
    }

    /// The times in the future that this shard has stored.
    pub fn future(&self, now: Now) -> repair::ShardFuture {
        self.state.future(self.view(), now)
    }

    /// True if [`ShardCore::handle_deadline`] would begin a search for such times. A step of the wall clock has no deadline.
    pub fn is_future_search_due(&self, now: Now) -> bool {
        self.state.due_future_search(self.view(), self.state.clock_skew.credible(now)).is_some()
    }

    /// True if the ring change waits for disk space on this shard.
    pub fn is_move_paused(&self) -> bool {
        self.state.repair.is_move_paused(self.view())
    }
}
