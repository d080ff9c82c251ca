//! Divides each user's quota among all shards of the cluster, and finds the keyspaces that have reached theirs.
//!
//! No request waits for this. A shard admits requests from token buckets of its own (`clients::limiter`), and only
//! the rates of these buckets depend on other shards:
//!
//! ```text
//! each shard ──its demand──► first shard of the node ◄──QUOTAS──► first shards of the other nodes
//!            ◄──the demand of the cluster──
//! ```
//! A user's *demand* is the rate of its requests, including the refused ones. A shard gets the same share of the quota
//! as it has of the demand.
//!
//! A report counts for about a second, so the share of a node that stops passes to the others. Each node also reports
//! the sum that it sees, and takes the largest sum of all. Two nodes with a broken link between them therefore still
//! count each other's demand. In a partition, each side admits up to the whole quota.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::ShardCore;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::repair::ForeignKeys;
use rondo_protocol::topology::KeyspaceQuota;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::quota::{QuotaDemand, QuotaReport, UserDemand, quota_id};

use super::peer_links::{CONTROL, PeerLinks};
use super::placement::vnodes_kept;
use crate::limits::{QUOTA_INTERVAL, QUOTA_INTERVAL_PER_NODE, QUOTA_INTERVALS_KEPT};
use crate::store::catalogue::CatalogueJobs;

/// One shard's measurements for the quotas.
#[derive(Clone, Debug)]
pub struct ShardUse {
    pub shard: ShardIndex,
    /// The demand of each user that has any, by [`quota_id`].
    users: BTreeMap<u64, QuotaDemand>,
    /// The live bytes that the shard stores of each keyspace with a quota. Empty while the shard lacks data.
    keyspaces: BTreeMap<u64, u64>,
    /// A bound for the keys among those bytes of which the shard is not a replica in `epoch`.
    foreign: ForeignKeys,
    epoch: u64,
}

impl ShardUse {
    /// Adds the bytes that `catalogue` has counted to the demand of the shard's users.
    pub(crate) fn new(
        shard: ShardIndex,
        users: BTreeMap<u64, QuotaDemand>,
        catalogue: &CatalogueJobs,
        core: &ShardCore,
    ) -> ShardUse {
        let foreign = catalogue.counted_foreign();
        let catalogue = catalogue.report();
        let is_counted = catalogue.is_complete && foreign.is_some() && core.wounded_vnodes().next().is_none();
        let stored = |quota: &KeyspaceQuota| {
            (quota_id(&quota.name), catalogue.keyspaces.get(quota.name.as_bytes()).map_or(0, |count| count.live_bytes))
        };
        let keyspaces = core.view().quotas.keyspaces.iter().filter(|_| is_counted).map(stored).collect();
        ShardUse { shard, users, keyspaces, foreign: foreign.unwrap_or_default(), epoch: core.epoch() }
    }
}

/// The answer to a [`ShardUse`].
#[derive(Clone, Debug, Default)]
pub struct QuotaShares {
    /// The demand at the shard and in the whole cluster, for each user that has any.
    pub(crate) users: BTreeMap<u64, (QuotaDemand, QuotaDemand)>,
    pub(crate) full_keyspaces: Vec<String>,
}

/// The latest reports of this node's shards and of the other nodes. Only the first shard has any.
#[derive(Debug, Default)]
pub(crate) struct QuotaExchange {
    shards: BTreeMap<ShardIndex, (Instant, ShardUse)>,
    nodes: BTreeMap<NodeId, (Instant, QuotaReport)>,
    /// The demand of each user in the whole cluster.
    demands: BTreeMap<u64, QuotaDemand>,
    /// The size of each keyspace with a quota.
    sizes: BTreeMap<u64, u64>,
    sent_at: Instant,
}

impl QuotaExchange {
    /// Takes the report of one of this node's `shards`, and returns the answer. The first shard's own report also
    /// starts the next exchange with the other nodes.
    pub(crate) fn share(
        &mut self,
        now: Instant,
        used: ShardUse,
        shards: NonZeroU16,
        view: &ClusterView,
        peers: &mut PeerLinks,
    ) -> QuotaShares {
        let (shard, own) = (used.shard, used.users.clone());
        self.shards.insert(shard, (now, used));
        if shard == CONTROL {
            self.exchange(now, shards, view, peers);
        }
        let QuotaExchange { demands, sizes, .. } = self;
        let mut users: BTreeMap<_, _> = demands.iter().map(|(user, all)| (*user, ([0; 2], *all))).collect();
        for (user, own) in own {
            let (at_shard, all) = users.entry(user).or_default();
            (*at_shard, *all) = (own, larger(*all, own));
        }
        let is_full =
            |quota: &&KeyspaceQuota| sizes.get(&quota_id(&quota.name)).is_some_and(|size| quota.bytes_max <= *size);
        let full_keyspaces = view.quotas.keyspaces.iter().filter(is_full).map(|quota| quota.name.clone());
        QuotaShares { users, full_keyspaces: full_keyspaces.collect() }
    }

    pub(crate) fn on_report(&mut self, now: Instant, from: NodeId, report: QuotaReport) {
        if !is_planted(Planted::QuotaForEachNode) {
            self.nodes.insert(from, (now, report));
        }
    }

    pub(crate) fn keyspace_size(&self, keyspace: &str) -> Option<u64> {
        self.sizes.get(&quota_id(keyspace)).copied()
    }

    /// Sums up all reports, and sends this node's if that is due.
    fn exchange(&mut self, now: Instant, shards: NonZeroU16, view: &ClusterView, peers: &mut PeerLinks) {
        let interval = QUOTA_INTERVAL.max(QUOTA_INTERVAL_PER_NODE * view.ring.nodes().len() as u32);
        let lifetime = interval * QUOTA_INTERVALS_KEPT;
        self.forget(now, lifetime);
        let users = self.sum_demands();
        let keyspaces = self.estimate_sizes(shards, view);
        self.average_sizes(&keyspaces);
        // Sizes change slowly. A report of sizes alone is sent just often enough not to expire.
        let pause = if users.is_empty() { lifetime / 2 } else { interval - QUOTA_INTERVAL / 2 };
        if users.is_empty() && keyspaces.is_empty() || now - self.sent_at < pause {
            return;
        }
        self.sent_at = now;
        let report = QuotaReport { users, keyspaces };
        for node in view.ring.nodes().iter().map(|node| node.id) {
            if node != view.me && peers.links().is_up(node) {
                let message = PeerMessage::Quotas { report: Box::new(report.clone()) };
                peers.send_to_control(node, view.epoch, message, now);
            }
        }
    }

    /// Extrapolates the size of each keyspace with a quota from this node's part, if it has one and has counted it.
    ///
    /// Around a move, the part includes an unknown share of the virtual nodes that come or go. That gives only bounds, so
    /// the former size stays as long as it is within them.
    fn estimate_sizes(&self, shard_count: NonZeroU16, view: &ClusterView) -> Vec<(u64, u64)> {
        let shards = || self.shards.values().map(|(_, used)| used);
        let is_current = shards().filter(|used| used.epoch == view.epoch).count() == usize::from(shard_count.get());
        if !is_current || view.quotas.keyspaces.is_empty() {
            return Vec::new();
        }
        let foreign = shards().fold(ForeignKeys::default(), |sum, used| sum.zip(used.foreign, u64::saturating_add));
        let all = view.ring.bits().count() as u64;
        let mut held_by_copies = BTreeMap::new();
        let estimate = |quota: &KeyspaceQuota| {
            let (id, (_, copies)) = (quota_id(&quota.name), view.place(quota.name.as_bytes())?);
            let stored = shards().map(|used| used.keyspaces.get(&id)).sum::<Option<u64>>()?;
            let (present, coming) = *held_by_copies.entry(copies).or_insert_with(|| vnodes_kept(view, copies));
            let scaled = |bytes: u64, vnodes: u64| bytes.saturating_mul(all).checked_div(vnodes.min(all));
            // After a restart, a small former copy is taken for hints. So the groups of hints count, or else their bytes.
            let with_hints = scaled(stored, present + coming + foreign.groups)?;
            let without_hints = scaled(stored.saturating_sub(foreign.bytes), present + coming + foreign.former_groups)?;
            let (most, least) = (scaled(stored, present)?, with_hints.max(without_hints));
            Some((id, self.sizes.get(&id).map_or(least, |size| least.max(most.min(*size)))))
        };
        view.quotas.keyspaces.iter().filter_map(estimate).collect()
    }

    fn forget(&mut self, now: Instant, lifetime: Duration) {
        self.shards.retain(|_, (at, _)| now - *at <= lifetime);
        self.nodes.retain(|_, (at, _)| now - *at <= lifetime);
    }

    /// Computes the demand of the cluster, and returns this node's report of it.
    fn sum_demands(&mut self) -> Vec<UserDemand> {
        let mut own = BTreeMap::new();
        self.shards.values().flat_map(|(_, used)| &used.users).for_each(|(user, demand)| add(&mut own, *user, *demand));
        let reported = || self.nodes.values().flat_map(|(_, report)| &report.users);
        let mut seen = own.clone();
        reported().for_each(|demand| add(&mut seen, demand.user, demand.own));
        let report = |(user, seen): (&u64, &QuotaDemand)| UserDemand {
            user: *user,
            own: own.get(user).copied().unwrap_or_default(),
            seen: *seen,
        };
        let report = seen.iter().filter(|(_, seen)| **seen != [0; 2]).map(report).collect();
        for demand in reported() {
            seen.entry(demand.user).and_modify(|all| *all = larger(*all, demand.seen));
        }
        self.demands = seen;
        report
    }

    /// Takes the mean of all nodes' estimates as the size of each keyspace. A keyspace that no node has counted at the
    /// moment keeps its size.
    fn average_sizes(&mut self, own: &[(u64, u64)]) {
        let mut sums = BTreeMap::new();
        let estimates = self.nodes.values().flat_map(|(_, report)| &report.keyspaces).chain(own);
        estimates.for_each(|(keyspace, bytes)| add(&mut sums, *keyspace, [*bytes, 1]));
        if !sums.is_empty() {
            self.sizes = sums.into_iter().map(|(keyspace, [bytes, nodes])| (keyspace, bytes / nodes)).collect();
        }
    }
}

fn add(sums: &mut BTreeMap<u64, [u64; 2]>, id: u64, more: [u64; 2]) {
    let sum = sums.entry(id).or_default();
    *sum = [sum[0].saturating_add(more[0]), sum[1].saturating_add(more[1])];
}

fn larger(one: QuotaDemand, other: QuotaDemand) -> QuotaDemand {
    [one[0].max(other[0]), one[1].max(other[1])]
}
