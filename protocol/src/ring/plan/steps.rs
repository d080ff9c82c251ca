//! Divides one step of a ring change into small ones, which together move the same copies.
//!
//! The owner of a vnode also decides the replicas of some vnodes before it. So the changes of owners are applied backwards
//! around the ring, and a small step ends only where each vnode has either its former or its final replicas. Any other
//! cut would send copies to nodes that do not keep them.

use super::draft::{Draft, Row};
use crate::ring::{RingNode, rack_indexes};

/// How many changes of owners are tried as the first one, and how many may follow before a step can end.
const TRIALS_MAX: usize = 64;

/// Returns the owners after each small step from `before` to `after`, ending with `after`. `factors` are the replication
/// factors in use. A step ends when a node has received its `budget` of copies.
pub fn small_steps(
    nodes: &[RingNode],
    before: &[u16],
    after: &[u16],
    factors: &[u8],
    budget: &[usize],
) -> Vec<Vec<u16>> {
    let racks = rack_indexes(nodes);
    let mut walks: Vec<Walk> = factors.iter().map(|copies| Walk::new(&racks, before, after, *copies)).collect();
    let mut changed: Vec<usize> = (0..before.len()).rev().filter(|vnode| before[*vnode] != after[*vnode]).collect();
    let start = (0..changed.len().min(TRIALS_MAX)).find(|start| can_end(&mut walks, &changed[*start..], before, after));
    let (Some(start), false) = (start, walks.is_empty()) else { return vec![after.to_vec()] };
    changed.rotate_left(start);
    let mut steps = Vec::new();
    for vnode in changed {
        walks.iter_mut().for_each(|walk| walk.give(vnode, after[vnode]));
        let is_full =
            walks.iter().any(|walk| walk.step.iter().zip(budget).any(|(step, most)| *most as i64 <= step.received));
        if is_full && walks.iter().all(Walk::may_end) && walks.iter().any(Walk::has_rest) {
            walks.iter_mut().for_each(Walk::end_step);
            steps.push(walks[0].draft.owners().to_vec());
        }
    }
    steps.push(after.to_vec());
    steps
}

/// True if a step that begins with the changes `order` can end soon. Leaves `walks` as they are.
fn can_end(walks: &mut [Walk], order: &[usize], before: &[u16], after: &[u16]) -> bool {
    let mut made = 0;
    let can_end = order.iter().take(TRIALS_MAX).any(|vnode| {
        made += 1;
        walks.iter_mut().for_each(|walk| walk.give(*vnode, after[*vnode]));
        walks.iter().all(|walk| walk.mixed == 0)
    });
    for vnode in order[..made].iter().rev() {
        walks.iter_mut().for_each(|walk| walk.give(*vnode, before[*vnode]));
    }
    can_end
}

/// The copies that one node receives and releases.
#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    received: i64,
    released: i64,
}

impl Traffic {
    fn is_relief(self) -> bool {
        self.received < self.released
    }
}

/// The progress of the change for one replication factor.
struct Walk {
    draft: Draft,
    /// The replicas of each vnode at the start of the small step, and after the last one.
    begun: Vec<Row>,
    last: Vec<Row>,
    /// The number of vnodes that have neither.
    mixed: i64,
    /// For each node, the traffic of the small step so far, and of that step together with all later ones.
    step: Vec<Traffic>,
    left: Vec<Traffic>,
}

impl Walk {
    fn new(racks: &[u16], before: &[u16], after: &[u16], copies: u8) -> Walk {
        let [draft, end] =
            [before, after].map(|owners| Draft::without_quotas(owners.to_vec(), racks.to_vec(), copies.into()));
        let [begun, last] =
            [&draft, &end].map(|draft| (0..before.len()).map(|vnode| draft.replica_set(vnode)).collect::<Vec<_>>());
        let mut left = vec![Traffic::default(); racks.len()];
        begun.iter().zip(&last).for_each(|(from, to)| add_traffic(&mut left, from, to, 1));
        Walk { draft, begun, last, mixed: 0, step: vec![Traffic::default(); racks.len()], left }
    }

    fn give(&mut self, vnode: usize, owner: u16) {
        let affected = self.draft.affected_by(vnode, owner);
        affected.iter().for_each(|vnode| self.count(*vnode, -1));
        self.draft.give(vnode, owner);
        affected.iter().for_each(|vnode| self.count(*vnode, 1));
    }

    /// Adds the state of `vnode` to the counts, or removes it if `sign` is -1.
    fn count(&mut self, vnode: usize, sign: i64) {
        let current = self.draft.replica_set(vnode);
        add_traffic(&mut self.step, &self.begun[vnode], &current, sign);
        self.mixed += sign * i64::from(current != self.begun[vnode] && current != self.last[vnode]);
    }

    /// A node with a full disk accepts copies only in a step that relieves it. So if the whole change relieves a node,
    /// each step must in which it receives anything.
    fn may_end(&self) -> bool {
        let keeps_relief = |(step, left): (&Traffic, &Traffic)| {
            let rest = Traffic { received: left.received - step.received, released: left.released - step.released };
            !left.is_relief() || [*step, rest].iter().all(|part| part.received == 0 || part.is_relief())
        };
        self.mixed == 0 && self.step.iter().zip(&self.left).all(keeps_relief)
    }

    fn has_rest(&self) -> bool {
        self.step.iter().zip(&self.left).any(|(step, left)| step.received < left.received)
    }

    fn end_step(&mut self) {
        for (step, left) in self.step.iter_mut().zip(&mut self.left) {
            let Traffic { received, released } = core::mem::take(step);
            *left = Traffic { received: left.received - received, released: left.released - released };
        }
        self.begun = (0..self.begun.len()).map(|vnode| self.draft.replica_set(vnode)).collect();
    }
}

fn add_traffic(traffic: &mut [Traffic], from: &Row, to: &Row, sign: i64) {
    super::draft::without(to, from).for_each(|node| traffic[usize::from(node)].received += sign);
    super::draft::without(from, to).for_each(|node| traffic[usize::from(node)].released += sign);
}
