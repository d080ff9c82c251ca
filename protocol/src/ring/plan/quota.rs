//! Computes each node's target share of the ring from its weight and the sizes of the racks.

/// The fixed-point scale for numbers of copies and vnodes, so that fractional shares are integers.
pub(super) const UNIT: i64 = 1000;

/// The target shares of one node, in [`UNIT`]s. All are 0 if the node is to own nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Quota {
    /// The number of vnode copies that the node would store if only its weight counted.
    pub(super) wanted: i64,
    /// The number of vnode copies that the node should store, after applying the limits per node and per rack.
    pub(super) held: i64,
    /// The number of vnodes that the node is to own.
    pub(super) owned: i64,
}

/// Computes the quota of each node from its weight and its rack index, for a replication factor of `copies`.
///
/// The copies of a vnode are on distinct nodes, and in distinct racks if there are enough racks. So neither a node nor
/// a rack can store more copies than there are vnodes. If there are fewer racks than copies, each rack stores every
/// vnode at least once. When these limits change a node's share, the other nodes divide the difference by weight.
pub(super) fn quotas(vnodes: usize, weights: &[u16], racks: &[u16], copies: usize) -> Vec<Quota> {
    let vnodes = vnodes as f64;
    let weight_sum: f64 = weights.iter().map(|weight| f64::from(*weight)).sum();
    let members = members_by_rack(weights, racks);
    let copies = copies.min(members.iter().map(Vec::len).sum()) as f64;
    let fewer_racks = copies - members.len() as f64;
    let (least, most) = if fewer_racks > 0.0 { (vnodes, (fewer_racks + 1.0) * vnodes) } else { (0.0, vnodes) };

    let held = |node: &usize, level: f64| (f64::from(weights[*node]) * level).min(vnodes);
    let rack_held = |rack: &Vec<usize>, level: f64| rack.iter().map(|node| held(node, level)).sum::<f64>();
    let rack_share = |rack: &Vec<usize>, level: f64| rack_held(rack, level).clamp(least, most);
    let level = level_where(vnodes, copies * vnodes, |level| members.iter().map(|rack| rack_share(rack, level)).sum());

    let units = |vnodes: f64| (vnodes * UNIT as f64).round() as i64;
    let mut quotas = vec![Quota::default(); weights.len()];
    for rack in &members {
        let level = level_where(vnodes, rack_share(rack, level), |level| rack_held(rack, level));
        for node in rack {
            let part = f64::from(weights[*node]) / weight_sum;
            quotas[*node] = Quota {
                wanted: units(part * copies * vnodes),
                held: units(held(node, level)),
                owned: units(part * vnodes).max(1),
            };
        }
    }
    quotas
}

/// The indices of the nodes with a non-zero weight, grouped by rack.
fn members_by_rack(weights: &[u16], racks: &[u16]) -> Vec<Vec<usize>> {
    let mut members = vec![Vec::new(); racks.len()];
    for (node, rack) in racks.iter().enumerate().filter(|(node, _)| weights[*node] > 0) {
        members[usize::from(*rack)].push(node);
    }
    members.retain(|rack| !rack.is_empty());
    members
}

/// Solves `sum(x) = wanted` by bisection, for `x` from 0 to `most`. `x` is a number of copies per unit of weight. `sum`
/// must be non-decreasing, and reach its maximum at `most`.
fn level_where(most: f64, wanted: f64, sum: impl Fn(f64) -> f64) -> f64 {
    let (mut low, mut high) = (0.0, most);
    for _ in 0..f64::MANTISSA_DIGITS {
        let middle = (low + high) / 2.0;
        if sum(middle) < wanted { low = middle } else { high = middle }
    }
    high
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Quotas of copies in vnodes, for a ring of 100.
    fn check(racks: &[u16], weights: &[u16], copies: usize, expected: &[i64]) {
        let held: Vec<i64> = quotas(100, weights, racks, copies).iter().map(|quota| quota.held / UNIT).collect();
        assert_eq!(held, expected, "racks {racks:?}, weights {weights:?}, {copies} copies");
    }

    #[test]
    fn copies_go_by_weight() {
        check(&[0, 0, 0, 0], &[1, 1, 1, 1], 3, &[75, 75, 75, 75]);
        check(&[0, 0, 0, 0, 0], &[1, 1, 2, 2, 0], 2, &[33, 33, 66, 66, 0]);
    }

    #[test]
    fn no_node_keeps_a_vnode_twice() {
        check(&[0, 0, 0], &[1, 2, 9], 3, &[100, 100, 100]);
        check(&[0, 0, 0], &[1, 1, 9], 2, &[50, 50, 100]);
        check(&[0, 0], &[1, 1], 3, &[100, 100]);
    }

    #[test]
    fn a_rack_takes_what_racks_let_it() {
        check(&[0, 0, 1, 1, 2], &[1, 1, 1, 1, 1], 3, &[50, 50, 50, 50, 100]);
        check(&[0, 1, 1, 1, 1], &[1, 1, 1, 1, 1], 3, &[100, 50, 50, 50, 50]);
        check(&[0, 0, 0, 1], &[1, 1, 1, 1], 2, &[33, 33, 33, 100]);
    }
}
