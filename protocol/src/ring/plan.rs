//! Plans a ring change: balances the nodes by weight while moving as few copies as possible.
//!
//! Vnodes move one at a time from overloaded to underloaded nodes, whenever the gain in balance exceeds the cost of the
//! moved copies. Early rounds give balance a low weight, so they make only the cheapest moves. Later rounds give it a
//! higher weight. The plan is deterministic: the same ring gives the same plan on every machine.

mod deal;
mod draft;
mod quota;
mod shard_loads;
mod steps;

use core::num::NonZeroU16;

use deal::deal;
use draft::{Draft, Excess, Price};
use quota::{UNIT, quotas};
use shard_loads::ShardLoads;
pub use steps::small_steps;

use super::{RingNode, VNode, VNodeBits, rack_indexes};
use crate::limits::{REPLICAS_MAX, RING_STEPS_MAX};

/// The steps of a ring change, and their effects. Nodes are identified by their index in the node list given to the
/// planner.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RingPlan {
    /// The owner of each vnode after each step. Empty if there is nothing to do.
    pub steps: Vec<Vec<u16>>,
    /// The vnode copies that move between nodes, in step order. Empty for a new ring.
    pub moves: Vec<CopyMove>,
    pub shares: Vec<PlannedShare>,
    /// The racks whose achievable share of the data differs by more than 5 % from their share by weight. Sorted by
    /// name.
    pub uneven_racks: Vec<UnevenRack>,
    /// The vnodes that the fullest shard keeps afterwards, in thousandths of its share.
    pub fullest_shard_permille: usize,
    /// The smallest share of any shard, in vnodes.
    pub smallest_shard_share: usize,
}

/// One planned data transfer: a node receives a copy of a vnode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CopyMove {
    pub vnode: VNode,
    /// The node that gives up its copy; `None` if the number of copies grows.
    pub from: Option<u16>,
    pub to: u16,
}

/// A node's share of the ring before and after a planned change, in vnodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PlannedShare {
    /// The number of vnodes that the node replicates before the change.
    pub held_before: usize,
    /// The number of vnodes that the node replicates after the last step.
    pub held_after: usize,
    /// The number of vnodes that the node owns before the change.
    pub owned_before: usize,
    /// The number of vnodes that the node owns after the last step.
    pub owned_after: usize,
    /// The number of vnodes that the node would replicate if only its weight counted.
    pub held_wanted: usize,
    /// The number of vnodes that the node can actually replicate. It holds at most one copy of each vnode, and its
    /// rack's share is limited.
    pub held_possible: usize,
}

/// A rack that is too large or too small to store its proportional share of the data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnevenRack {
    pub rack: String,
    /// The number of vnode copies that the rack would store if only its nodes' weights counted.
    pub held_wanted: usize,
    pub held_possible: usize,
}

/// The ring planner's imbalance penalties, one entry per optimization round. The first round moves a copy only from an
/// overloaded node to an underloaded one. Even the last round tolerates a small imbalance if fixing it would be
/// expensive.
const PRICES: [Price; 5] = [
    Price { held: 600, owned: 300, slack: 15, shard_over: 300, shard_under: 300, shard_slack: 0 },
    Price { held: 1200, owned: 400, slack: 20, shard_over: 600, shard_under: 300, shard_slack: 30 },
    Price { held: 2500, owned: 400, slack: 30, shard_over: 1500, shard_under: 0, shard_slack: 60 },
    Price { held: 8000, owned: 400, slack: 40, shard_over: 4000, shard_under: 0, shard_slack: 90 },
    Price { held: 8000, owned: 400, slack: 40, shard_over: 12_000, shard_under: 0, shard_slack: 99 },
];
/// The cost of imbalance in each round of planning a new ring, where moves cost nothing.
const PRICES_NEW: [Price; 2] = [
    Price { held: 1000, owned: 1000, slack: 15, ..PRICES[0] },
    Price { held: 4000, owned: 1000, slack: 15, ..PRICES[2] },
];
/// The balance target for a planned ring: a node may deviate from its quota by 5 %, and a shard from its share by 10 %.
const PROMISE: Price = Price { held: UNIT, owned: UNIT, slack: 50, ..PRICES[4] };
/// The number of least loaded nodes to try as a vnode's new owner. The planner takes this many from the whole ring,
/// plus this many from the current owner's rack.
const OFFERS: usize = 3;
/// The same for an owner with an overloaded shard. The heir must have space on the right shards.
const OFFERS_FOR_SHARDS: usize = 12;
/// The number of candidate vnodes that the planner compares when it chooses a joining node's first vnode.
const PLACES: usize = 16;

/// Plans a ring of `nodes` (in the order of [`super::Ring::nodes`]), balanced by `weights` for a replication factor of
/// `copies`. `before` lists the current owners, and is empty for a new ring. Nodes with weight 0 own nothing after the
/// last step: they either leave or stay as members without data.
///
/// The plan first balances the vnodes that nodes and their `shards` *replicate*, then the vnodes that they own. No step changes more than
/// one copy of a vnode. Adding or removing one node nearly always takes one step; doing so for half of a hundred nodes
/// takes five.
///
/// `docs/capacity.md` has the figures of a growing cluster.
///
/// # Panics
/// If there is not a weight and a shard count for each node, or if `before` is neither empty nor a valid owner for each vnode.
pub fn plan(
    bits: VNodeBits,
    nodes: &[RingNode],
    weights: &[u16],
    shards: &[NonZeroU16],
    before: &[u16],
    copies: u8,
) -> RingPlan {
    assert_eq!(shards.len(), nodes.len(), "a shard count for each node");
    assert_eq!(weights.len(), nodes.len(), "a weight for each node");
    assert!(before.is_empty() || before.len() == bits.count(), "{} owners for {} vnodes", before.len(), bits.count());
    if weights.iter().all(|weight| *weight == 0) {
        return RingPlan::default();
    }
    let copies = usize::from(copies).clamp(1, REPLICAS_MAX);
    let racks = rack_indexes(nodes);
    let quotas = quotas(bits.count(), weights, &racks, copies);
    let loads = ShardLoads::new(bits, shards, &quotas);
    let draft_of = |owners: &[u16]| Draft::new(owners.to_vec(), racks.clone(), quotas.clone(), loads.clone(), copies);

    let mut plan = RingPlan::default();
    if before.is_empty() {
        let mut draft = draft_of(&deal(bits, weights));
        balance(&mut draft, &PRICES_NEW);
        plan.steps.push(draft.owners().to_vec());
    } else {
        let draft = draft_of(before);
        let interleaved = Some(&draft).filter(|_| 0 < bits.split()).and_then(Draft::interleaved);
        plan.add_steps(interleaved.as_deref().map_or(draft, draft_of));
        plan.steps.splice(..0, interleaved.filter(|_| !plan.steps.is_empty()));
    }

    let (old, new) = (draft_of(before), draft_of(plan.steps.last().map_or(before, Vec::as_slice)));
    let vnodes = |units: i64| ((units + UNIT / 2) / UNIT) as usize;
    let share = |(node, quota): (u16, &quota::Quota)| PlannedShare {
        held_before: old.held(node) as usize,
        held_after: new.held(node) as usize,
        owned_before: old.owned(node) as usize,
        owned_after: new.owned(node) as usize,
        held_wanted: vnodes(quota.wanted),
        held_possible: vnodes(quota.held),
    };
    plan.shares = (0..).zip(&quotas).map(share).collect();
    plan.fullest_shard_permille = new.loads().fullest_permille();
    plan.smallest_shard_share = new.loads().smallest_share();
    plan.uneven_racks = uneven_racks(nodes, &plan.shares);
    plan
}

impl RingPlan {
    fn add_steps(&mut self, mut draft: Draft) {
        for _ in 0..RING_STEPS_MAX {
            let (is_anybody_waiting, excess) = (!waiting(&draft).is_empty(), excess(&draft));
            if !is_anybody_waiting && excess == Excess::default() {
                return;
            }
            let owners = draft.owners().to_vec();
            draft.begin_step();
            if admit(&mut draft) {
                balance(&mut draft, &PRICES);
            }
            if owners == draft.owners() || !is_anybody_waiting && !is_much_better(excess, self::excess(&draft)) {
                return;
            }
            self.moves.extend(draft.moves().map(|(vnode, from, to)| CopyMove { vnode: VNode(vnode as u16), from, to }));
            self.steps.push(draft.owners().to_vec());
        }
    }
}

/// Returns the nodes whose join or departure is still pending: joining nodes that own no vnode yet, and leaving nodes
/// that still own some.
fn waiting(draft: &Draft) -> Vec<u16> {
    draft.nodes().filter(|node| draft.leaves(*node) != (draft.owned(*node) == 0)).collect()
}

/// Returns the ring's total imbalance: the sum of all nodes' deviations from their quotas. Only the part beyond the
/// tolerance in `PROMISE` counts.
fn excess(draft: &Draft) -> Excess {
    draft.nodes().map(|node| draft.excess(node, PROMISE)).fold(Excess::default(), |sum, excess| Excess {
        held: sum.held + excess.held.abs(),
        owned: sum.owned + excess.owned.abs(),
        shards: sum.shards + excess.shards,
    })
}

/// True if reducing the imbalance from `old` to `new` is worth another step in the ring change. Each step causes work
/// in the whole cluster.
fn is_much_better(old: Excess, new: Excess) -> bool {
    let [kept_before, kept] = [old, new].map(|excess| excess.held + excess.shards);
    if kept_before > 0 { kept * 4 <= kept_before * 3 } else { kept == 0 && new.owned * 2 <= old.owned }
}

/// Gives each joining node its first vnode, as far as the current step of the plan allows.
///
/// If no joining node can get one, makes space by moving a vnode between existing nodes, and returns false. The current
/// step must then end, and the nodes join in the next step.
fn admit(draft: &mut Draft) -> bool {
    let joining = waiting(draft).into_iter().filter(|node| !draft.leaves(*node));
    for (admitted, newcomer) in joining.collect::<Vec<u16>>().into_iter().enumerate() {
        if move_one_vnode(draft, |_, _| newcomer) {
            continue;
        }
        // This node cannot get a vnode in this step. If other nodes have just joined, it can follow in the next step.
        // Otherwise some preference list has too few slots for a rack. Free a slot by giving two adjacent vnodes the
        // same owner.
        return admitted > 0
            || !move_one_vnode(draft, |draft, vnode| draft.owners()[(vnode + 1) % draft.owners().len()]);
    }
    true
}

/// Moves one vnode to a new owner, choosing the cheapest of a few candidates. `heir` gives the new owner for each
/// candidate. Returns false if no vnode can be moved.
fn move_one_vnode(draft: &mut Draft, heir: impl Fn(&Draft, usize) -> u16) -> bool {
    let mut places = Vec::with_capacity(PLACES);
    for vnode in around(draft.owners().len()) {
        let (owner, heir) = (draft.owners()[vnode], heir(draft, vnode));
        if owner != heir && !draft.leaves(heir) && can_spare(draft, owner) {
            places.extend(draft.weigh(vnode, heir, PRICES[1]).map(|cost| (cost, vnode, heir)));
        }
        if places.len() == PLACES {
            break;
        }
    }
    let best = places.into_iter().min();
    if let Some((_, vnode, heir)) = best {
        draft.give(vnode, heir);
    }
    best.is_some()
}

/// Moves vnodes between nodes as long as that reduces the plan's cost, which combines imbalance and moved copies.
fn balance(draft: &mut Draft, prices: &[Price]) {
    for price in prices {
        while go_around(draft, *price) {}
    }
}

/// Makes one pass over all vnodes, and reassigns each one whose move reduces the plan's cost. Returns false if none
/// moved.
fn go_around(draft: &mut Draft, price: Price) -> bool {
    let mut emptiest: Vec<u16> = draft.nodes().filter(|node| !draft.leaves(*node) && draft.owned(*node) > 0).collect();
    emptiest.sort_by_cached_key(|node| draft.fill(*node));
    let mut has_paid = false;
    for vnode in around(draft.owners().len()) {
        let owner = draft.owners()[vnode];
        if !can_spare(draft, owner) || !has_reason(draft, owner, &emptiest, price) {
            continue;
        }
        let mut best = None;
        let is_uneven = 0 < draft.excess(owner, price).shards;
        let offers = if is_uneven { OFFERS_FOR_SHARDS } else { OFFERS };
        for heir in heirs(draft, vnode, owner, &emptiest, offers) {
            let cost =
                if is_uneven || may_pay(draft, owner, heir, price) { draft.weigh(vnode, heir, price) } else { None };
            best = cost.filter(|cost| *cost < 0).map(|cost| (cost, heir)).into_iter().chain(best).min();
        }
        if let Some((_, heir)) = best {
            draft.give(vnode, heir);
            emptiest.sort_by_cached_key(|node| draft.fill(*node));
            has_paid = true;
        }
    }
    has_paid
}

/// Returns the candidates for a vnode's new owner: the least loaded nodes (`emptiest`), and the owner of the next
/// vnode. Choosing that neighbour changes the fewest replicas.
fn heirs(
    draft: &Draft,
    vnode: usize,
    owner: u16,
    emptiest: &[u16],
    offers: usize,
) -> impl Iterator<Item = u16> + use<> {
    let next = (1..draft.owners().len()).map(|ahead| draft.owners()[(vnode + ahead) % draft.owners().len()]);
    let of_rack = emptiest.iter().filter(|node| draft.rack(**node) == draft.rack(owner));
    let mut heirs: Vec<u16> = emptiest.iter().take(offers).chain(of_rack.take(offers)).copied().collect();
    heirs.extend(next.into_iter().find(|node| !draft.leaves(*node)));
    heirs.sort_unstable();
    heirs.dedup();
    heirs.into_iter().filter(move |heir| *heir != owner)
}

/// True if moving a vnode away from `owner` is worth considering: `owner` has too many vnodes, or another node has too
/// few. This check skips most vnodes of a large ring.
fn has_reason(draft: &Draft, owner: u16, emptiest: &[u16], price: Price) -> bool {
    let excess = draft.excess(owner, price);
    let lacks = |node: &u16| {
        let excess = draft.excess(*node, price);
        excess.held < 0 || excess.owned < 0
    };
    draft.leaves(owner)
        || excess.held > 0
        || excess.owned > 0
        || excess.shards > 0
        || price.held > UNIT && emptiest.iter().take(OFFERS).any(lacks)
}

/// A cheap pre-filter for moves. True if moving a vnode from `owner` to `heir` may improve the balance enough to
/// justify its cost. A move costs at least one copy transfer, unless only the ownership changes.
fn may_pay(draft: &Draft, owner: u16, heir: u16, price: Price) -> bool {
    let (owner_excess, heir_excess) = (draft.excess(owner, price), draft.excess(heir, price));
    let held = owner_excess.held.max(0) - heir_excess.held.min(0);
    let owned = owner_excess.owned.max(0) - heir_excess.owned.min(0);
    draft.leaves(owner) || held * price.held >= UNIT * UNIT || owned >= UNIT
}

/// True if `owner` can give up a vnode. A node that stays in the ring must keep at least one.
fn can_spare(draft: &Draft, owner: u16) -> bool {
    draft.leaves(owner) || draft.owned(owner) > 1
}

/// Yields every vnode once, in a pseudo-random order. This spreads the vnodes that a node gains over the ring.
fn around(vnodes: usize) -> impl Iterator<Item = usize> {
    // A linear congruential generator with a full period when `vnodes` is a power of two, so it yields each vnode once.
    core::iter::successors(Some(0), move |vnode| Some((vnode * 12_829 + 4_001) % vnodes)).take(vnodes)
}

fn uneven_racks(nodes: &[RingNode], shares: &[PlannedShare]) -> Vec<UnevenRack> {
    let mut racks: Vec<UnevenRack> = Vec::new();
    for (node, share) in nodes.iter().zip(shares) {
        let rack = UnevenRack { rack: node.rack.clone(), held_wanted: 0, held_possible: 0 };
        let place = racks.binary_search_by(|listed| listed.rack.cmp(&node.rack));
        let place = place.unwrap_or_else(|place| {
            racks.insert(place, rack);
            place
        });
        racks[place].held_wanted += share.held_wanted;
        racks[place].held_possible += share.held_possible;
    }
    racks.retain(|rack| rack.held_wanted.abs_diff(rack.held_possible) * 20 > rack.held_wanted);
    racks
}

#[cfg(test)]
pub(super) mod tests;
