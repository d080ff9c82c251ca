//! The operations in progress in a shard: their table (`in_flight`), and the delivery of events (`wake`) and of answers
//! (`answers`) to them. Each kind of operation is defined beside its feature. `kind` lists what the shard asks of
//! an operation, `kinds` what each kind answers, and `operation` passes the calls on.

pub(crate) mod answers;
pub(crate) mod in_flight;
mod kind;
mod kinds;
mod operation;
pub(crate) mod progress;
pub(crate) mod wake;
