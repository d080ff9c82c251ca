//! Collects what a run measures, and judges it against the objectives.

pub(crate) mod clocks;
pub(crate) mod latencies;
pub(crate) mod metrics;
pub(crate) mod outages;
pub(crate) mod own_cost;
mod problems;
pub(crate) mod server_cpu;
pub(crate) mod slo;
pub(crate) mod stalls;
pub(crate) mod steal;
pub(crate) mod summary;
pub(crate) mod tally;
pub(crate) mod timeline;
