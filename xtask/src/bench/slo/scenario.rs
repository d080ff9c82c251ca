//! The cluster and the load for which the objective is defined.

pub(super) const NODES: usize = 3;
/// The share of gets.
pub(super) const READS: f64 = 0.9;
