//! The ring planner's working copy of a ring: the owner of each vnode, and the copies that each node stores.
//!
//! A preference list is built by walking the ring forwards. So changing a vnode's owner also changes the lists of some
//! preceding vnodes. The update walks backwards and stops at the first unchanged list. Its cost therefore does not
//! depend on the size of the ring.

use core::num::NonZeroU16;

use super::quota::{Quota, UNIT};
use super::shard_loads::ShardLoads;
use crate::limits::REPLICAS_MAX;
use crate::ring::VNodeBits;

/// A fixed-size list of node indices; unused entries are [`NOBODY`].
pub(super) type Row = [u16; REPLICAS_MAX];
const NOBODY: u16 = u16::MAX;

/// The result of walking the ring forwards from a vnode: the first N distinct nodes, where N is the replication factor.
/// Each vnode's result is derived from that of the next vnode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Met {
    nodes: Row,
    /// The first node found in each rack, in the order of a forward walk around the ring.
    racks: Row,
}

/// The costs that the ring planner assigns to imbalance. All costs are in thousandths of the cost of moving one copy,
/// which is [`UNIT`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Price {
    /// The cost of each vnode copy that a node stores above or below its target number.
    pub(super) held: i64,
    /// The cost of each vnode that a node owns above or below its target number.
    pub(super) owned: i64,
    /// The tolerated deviation from a node's quota of copies, in thousandths of the quota. The tolerance for owned
    /// vnodes is twice as large.
    pub(super) slack: i64,
    /// The cost of each vnode that a shard keeps above its share, and below it.
    pub(super) shard_over: i64,
    pub(super) shard_under: i64,
    /// The tolerated deviation from a shard's share, in thousandths.
    pub(super) shard_slack: i64,
}

/// A node's deviation from its quotas of stored copies and owned vnodes. Only the part beyond the tolerance counts. The
/// values are fixed-point: one copy or vnode is one [`UNIT`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Excess {
    pub(super) held: i64,
    pub(super) owned: i64,
    /// The vnodes that its shards keep above their shares.
    pub(super) shards: i64,
}

/// The effects of one change of an owner.
#[derive(Clone, Debug, Default)]
struct Tally {
    /// For each affected node, the change in its copies and in its owned vnodes.
    nodes: Vec<(u16, i64, i64)>,
    /// For each affected shard, its node, its index and the change in its copies.
    shards: Vec<(u16, usize, i64)>,
}

#[derive(Clone, Debug)]
pub(super) struct Draft {
    copies: usize,
    owners: Vec<u16>,
    /// The rack of each node.
    racks: Vec<u16>,
    quotas: Vec<Quota>,
    met: Vec<Met>,
    /// The replicas of each vnode at the start of the plan's current step. Empty for a new ring, where nothing has to
    /// move.
    kept_before: Vec<Row>,
    held: Vec<i64>,
    owned: Vec<i64>,
    rack_owned: Vec<i64>,
    loads: ShardLoads,
    /// A reused scratch buffer.
    tally: Tally,
}

impl Draft {
    /// Creates a draft ring from the `owners` of the vnodes. `racks` and `quotas` are indexed by node. Moving a copy
    /// costs nothing until `begin_step` is called.
    pub(super) fn new(
        owners: Vec<u16>,
        racks: Vec<u16>,
        quotas: Vec<Quota>,
        loads: ShardLoads,
        copies: usize,
    ) -> Draft {
        let nobody = Met { nodes: [NOBODY; REPLICAS_MAX], racks: [NOBODY; REPLICAS_MAX] };
        let mut draft = Draft {
            copies,
            met: vec![nobody; owners.len()],
            kept_before: Vec::new(),
            held: vec![0; racks.len()],
            owned: vec![0; racks.len()],
            rack_owned: vec![0; racks.len()],
            loads,
            tally: Tally::default(),
            owners,
            racks,
            quotas,
        };
        let mut met = nobody;
        // Walk the ring twice, because it wraps around: the last vnodes' lists depend on the first vnodes.
        for vnode in (0..draft.owners.len()).rev().chain((0..draft.owners.len()).rev()) {
            draft.meet(&mut met, draft.owners[vnode]);
            draft.met[vnode] = met;
        }
        for vnode in 0..draft.owners.len() {
            let owner = usize::from(draft.owners[vnode]);
            draft.owned[owner] += 1;
            draft.rack_owned[usize::from(draft.racks[owner])] += 1;
            draft.count_copies(vnode, 1);
        }
        draft
    }

    /// Creates a draft that only tracks the replicas of each vnode.
    pub(super) fn without_quotas(owners: Vec<u16>, racks: Vec<u16>, copies: usize) -> Draft {
        let quotas = vec![Quota::default(); racks.len()];
        let loads = ShardLoads::new(VNodeBits::DEFAULT, &vec![NonZeroU16::MIN; racks.len()], &quotas);
        Draft::new(owners, racks, quotas, loads, copies.clamp(1, REPLICAS_MAX))
    }

    fn count_copies(&mut self, vnode: usize, change: i64) {
        for node in self.keepers(vnode) {
            self.held[usize::from(node)] += change;
            self.loads.add(node, vnode, change);
        }
    }

    pub(super) fn loads(&self) -> &ShardLoads {
        &self.loads
    }

    /// The replicas of `vnode`, sorted.
    pub(super) fn replica_set(&self, vnode: usize) -> Row {
        let mut replicas = self.select_replicas(&self.met[vnode]);
        replicas.sort_unstable();
        replicas
    }

    /// The vnodes whose replicas may change if `owner` gets `vnode`.
    pub(super) fn affected_by(&self, vnode: usize, owner: u16) -> Vec<usize> {
        self.walks_changed(vnode, owner).map(|(vnode, _)| vnode).collect()
    }

    /// Returns owners that give each vnode the same replicas, but take turns within each long run of one owner. A split
    /// leaves such runs, in which every change of an owner would move dozens of copies at once. `None` if they cover less
    /// than half of the ring.
    pub(super) fn interleaved(&self) -> Option<Vec<u16>> {
        let (mut owners, mut start, mut covered) = (self.owners.clone(), 0, 0);
        for run in self.owners.chunk_by(|one, next| one == next) {
            let mut turns: Vec<u16> = self.keepers(start).collect();
            turns.sort_by_key(|node| self.met[start].nodes.iter().position(|met| met == node).unwrap_or(usize::MAX));
            // The run begins with its replicas in their order and ends with its owner, so that its neighbours see no change.
            let whole_turns = (run.len() - 1) / turns.len() * turns.len();
            owners[start..][..whole_turns]
                .iter_mut()
                .zip(turns.iter().cycle())
                .for_each(|(owner, turn)| *owner = *turn);
            covered += if 1 < turns.len() && 0 < whole_turns { run.len() } else { 0 };
            start += run.len();
        }
        let after = Draft::without_quotas(owners, self.racks.clone(), self.copies);
        let is_same = (0..start).all(|vnode| after.replica_set(vnode) == self.replica_set(vnode));
        (start < 2 * covered && is_same).then_some(after.owners)
    }

    /// Begins a step of the plan, in which at most one copy of each vnode may move.
    pub(super) fn begin_step(&mut self) {
        self.kept_before = self.met.iter().map(|met| self.select_replicas(met)).collect();
    }

    pub(super) fn nodes(&self) -> core::ops::Range<u16> {
        0..self.racks.len() as u16
    }

    pub(super) fn owners(&self) -> &[u16] {
        &self.owners
    }

    /// The number of vnodes that the node replicates.
    pub(super) fn held(&self, node: u16) -> i64 {
        self.held[usize::from(node)]
    }

    pub(super) fn owned(&self, node: u16) -> i64 {
        self.owned[usize::from(node)]
    }

    /// True if the node should own no vnodes when the plan is complete.
    pub(super) fn leaves(&self, node: u16) -> bool {
        self.quotas[usize::from(node)].owned == 0
    }

    pub(super) fn rack(&self, node: u16) -> u16 {
        self.racks[usize::from(node)]
    }

    /// Returns a score for how full the node is, relative to its quota. Replicated vnodes weigh more in it than owned
    /// ones.
    pub(super) fn fill(&self, node: u16) -> i64 {
        let quota = self.quotas[usize::from(node)];
        (self.held(node) * UNIT * 1_000_000) / quota.held.max(1)
            + (self.owned(node) * UNIT * 10_000) / quota.owned.max(1)
    }

    /// Returns the node's deviation from its quotas, counting only the part beyond the tolerance. Positive means
    /// overloaded, and negative means underloaded.
    pub(super) fn excess(&self, node: u16, price: Price) -> Excess {
        let quota = self.quotas[usize::from(node)];
        let held = beyond(self.held(node) * UNIT - quota.held, self.copies_slack(quota, price));
        let owned = beyond(self.owned(node) * UNIT - quota.owned, vnodes_slack(quota, price));
        Excess { held, owned, shards: self.loads.excess(node, price) * UNIT }
    }

    /// The tolerated deviation from a node's target number of copies. It is at least half the replication factor N,
    /// because owning one more vnode adds about N copies.
    fn copies_slack(&self, quota: Quota, price: Price) -> i64 {
        (quota.held * price.slack / UNIT).max(self.copies as i64 * UNIT / 2)
    }

    /// Returns one node's contribution to the total cost that the ring planner minimises, if the node replicates `held`
    /// vnodes and owns `owned` vnodes.
    fn cost(&self, node: u16, held: i64, owned: i64, price: Price) -> i64 {
        let quota = self.quotas[usize::from(node)];
        if quota.owned == 0 {
            // This node is leaving. Penalize its remaining vnodes so heavily that moving them away outweighs any other
            // cost.
            return (held + owned * self.owners.len() as i64) * 50 * UNIT;
        }
        let held = beyond(held * UNIT - quota.held, self.copies_slack(quota, price)).abs();
        let owned = beyond(owned * UNIT - quota.owned, vnodes_slack(quota, price)).abs();
        (held * price.held + owned * price.owned) / UNIT
    }

    /// Returns how the ring's total cost would change if `vnode` were given to `owner`. Returns `None` if the move is
    /// not allowed, because two copies of some vnode would then move in one step.
    pub(super) fn weigh(&mut self, vnode: usize, owner: u16, price: Price) -> Option<i64> {
        let mut tally = core::mem::take(&mut self.tally);
        tally.nodes.clear();
        tally.shards.clear();
        add(&mut tally.nodes, self.owners[vnode], 0, -1);
        add(&mut tally.nodes, owner, 0, 1);
        let moved = self.tally_copies(vnode, owner, &mut tally);
        let cost = |(node, held, owned): &(u16, i64, i64)| {
            let (held_now, owned_now) = (self.held(*node), self.owned(*node));
            self.cost(*node, held_now + held, owned_now + owned, price) - self.cost(*node, held_now, owned_now, price)
        };
        let of_shard = |(node, shard, change): &(u16, usize, i64)| self.loads.cost(*node, *shard, *change, price);
        let imbalance = || tally.nodes.iter().map(cost).chain(tally.shards.iter().map(of_shard)).sum::<i64>();
        let cost = moved.map(|moved| moved * UNIT + imbalance());
        self.tally = tally;
        cost
    }

    /// Evaluates giving `vnode` to `owner`. Adds each node's gain or loss of copies to `tally`, and returns the number
    /// of extra copy transfers. Returns `None` if some vnode would have two copies moving in one step.
    fn tally_copies(&self, vnode: usize, owner: u16, tally: &mut Tally) -> Option<i64> {
        let mut moved = 0;
        for (vnode, met) in self.walks_changed(vnode, owner) {
            let (old, new) = (self.select_replicas(&self.met[vnode]), self.select_replicas(&met));
            let (old, new) = (&old[..self.copies], &new[..self.copies]);
            if old == new {
                continue;
            }
            for (node, change) in
                without(old, new).map(|node| (node, -1)).chain(without(new, old).map(|node| (node, 1)))
            {
                add(&mut tally.nodes, node, change, 0);
                let shard = self.loads.shard_of(node, vnode);
                match tally.shards.iter_mut().find(|listed| (listed.0, listed.1) == (node, shard)) {
                    Some((.., sum)) => *sum += change,
                    None => tally.shards.push((node, shard, change)),
                }
            }
            if let Some(before) = self.kept_before.get(vnode) {
                let before = &before[..self.copies];
                let come = without(new, before).count();
                if come > 1 || without(before, new).count() > 1 {
                    return None;
                }
                moved += come as i64 - without(old, before).count() as i64;
            }
        }
        Some(moved)
    }

    /// Gives `vnode` to `owner`.
    pub(super) fn give(&mut self, vnode: usize, owner: u16) {
        let changed: Vec<(usize, Met)> = self.walks_changed(vnode, owner).collect();
        for (vnode, met) in changed {
            self.count_copies(vnode, -1);
            self.met[vnode] = met;
            self.count_copies(vnode, 1);
        }
        let old_owner = core::mem::replace(&mut self.owners[vnode], owner);
        for (node, change) in [(old_owner, -1), (owner, 1)] {
            self.owned[usize::from(node)] += change;
            self.rack_owned[usize::from(self.racks[usize::from(node)])] += change;
        }
    }

    /// Returns the vnodes whose replica selection would be affected by giving `vnode` to `owner`. Replicas are selected
    /// by walking the ring forwards. Each vnode comes with the nodes that its walk would then find.
    fn walks_changed(&self, vnode: usize, owner: u16) -> impl Iterator<Item = (usize, Met)> {
        let vnodes = self.owners.len();
        let mut met = self.met_behind(vnode, owner);
        let backwards = (0..vnodes).map(move |passed| (vnodes + vnode - passed) % vnodes);
        let walks = backwards.map(move |passed| {
            self.meet(&mut met, if passed == vnode { owner } else { self.owners[passed] });
            (passed, met)
        });
        walks.take_while(|(vnode, met)| *met != self.met[*vnode])
    }

    /// Returns the nodes that a forward walk around the ring would find, starting just after `vnode`. Assumes that
    /// `owner` owns `vnode`. The walk reaches `vnode` last, so `owner` affects only the end of the result.
    fn met_behind(&self, vnode: usize, owner: u16) -> Met {
        let mut met = self.met[(vnode + 1) % self.owners.len()];
        let (old, old_rack, rack) = (self.owners[vnode], self.rack(self.owners[vnode]), self.rack(owner));
        if self.owned(old) == 1 {
            forget(&mut met.nodes, |node| node == old);
        }
        if self.rack_owned[usize::from(old_rack)] == 1 {
            forget(&mut met.racks, |node| self.rack(node) == old_rack);
        }
        meet_last(&mut met.nodes[..self.copies], owner, |node| node == owner);
        meet_last(&mut met.racks[..self.copies], owner, |node| self.rack(node) == rack);
        met
    }

    /// Turns `met`, the nodes found by a forward walk around the ring, into the result for the preceding vnode. `owner`
    /// is the owner of that vnode.
    fn meet(&self, met: &mut Met, owner: u16) {
        let rack = self.rack(owner);
        meet_first(&mut met.nodes[..self.copies], owner, |node| node == owner);
        meet_first(&mut met.racks[..self.copies], owner, |node| node != NOBODY && self.rack(node) == rack);
    }

    /// Selects a vnode's replicas from the nodes found by walking the ring (`met`). It takes the first node of each
    /// rack, then the other nodes in order.
    fn select_replicas(&self, met: &Met) -> Row {
        let mut kept = met.racks;
        let racks = kept[..self.copies].iter().take_while(|node| **node != NOBODY).count();
        let others = met.nodes.iter().filter(|node| !met.racks[..racks].contains(node));
        kept[racks..self.copies].iter_mut().zip(others).for_each(|(place, node)| *place = *node);
        kept
    }

    fn keepers(&self, vnode: usize) -> impl Iterator<Item = u16> + use<> {
        self.select_replicas(&self.met[vnode]).into_iter().filter(|node| *node != NOBODY)
    }

    /// Returns the copies that move in the plan's current step, as (vnode, old node, new node). An additional copy has
    /// no old node.
    pub(super) fn moves(&self) -> impl Iterator<Item = (usize, Option<u16>, u16)> {
        self.kept_before.iter().zip(&self.met).enumerate().filter_map(|(vnode, (before, met))| {
            let kept = self.select_replicas(met);
            let to = without(&kept, before).next()?;
            Some((vnode, without(before, &kept).next(), to))
        })
    }
}

/// The part of `difference` that exceeds `slack` in either direction.
fn beyond(difference: i64, slack: i64) -> i64 {
    difference.signum() * (difference.abs() - slack).max(0)
}

/// The tolerated deviation from a node's quota of owned vnodes. It is twice the relative tolerance for copies, because
/// a change of owner also moves copies.
fn vnodes_slack(quota: Quota, price: Price) -> i64 {
    (quota.owned * price.slack * 2 / UNIT).max(UNIT)
}

fn add(tally: &mut Vec<(u16, i64, i64)>, node: u16, held: i64, owned: i64) {
    match tally.iter_mut().find(|(listed, _, _)| *listed == node) {
        Some(sum) => *sum = (node, sum.1 + held, sum.2 + owned),
        None => tally.push((node, held, owned)),
    }
}

/// Nodes of `row` that are not in `other`.
pub(super) fn without(row: &[u16], other: &[u16]) -> impl Iterator<Item = u16> {
    row.iter().copied().filter(|node| *node != NOBODY && !other.contains(node))
}

fn meet_first(row: &mut [u16], node: u16, is_same: impl Fn(u16) -> bool) {
    let end = row.iter().position(|met| is_same(*met)).unwrap_or(row.len() - 1);
    row.copy_within(..end, 1);
    row[0] = node;
}

fn meet_last(row: &mut [u16], node: u16, is_same: impl Fn(u16) -> bool) {
    let end = row.iter().position(|met| *met == NOBODY || is_same(*met));
    if let Some(end) = end.filter(|end| row[*end] == NOBODY) {
        row[end] = node;
    }
}

fn forget(row: &mut [u16], is_gone: impl Fn(u16) -> bool) {
    if let Some(place) = row.iter().position(|node| *node != NOBODY && is_gone(*node)) {
        row[place..].rotate_left(1);
        row[REPLICAS_MAX - 1] = NOBODY;
    }
}
