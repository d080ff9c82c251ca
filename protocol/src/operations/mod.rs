//! The operations in progress in a shard: their table (`in_flight`), and the delivery of events (`wake`) and of answers
//! (`answers`) to them. Each kind of operation is defined beside its feature.

pub(crate) mod answers;
pub(crate) mod in_flight;
pub(crate) mod progress;
pub(crate) mod wake;
