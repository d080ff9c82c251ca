//! Schedules the background work of a shard, so that it takes only what requests leave.
//!
//! Requests come first, as far as admission control starts them. All other work proceeds in small pieces. After each
//! piece its worker charges two limiters ([`limiters`]), and pauses for as long as they say:
//!
//! - [`cpu_budget`], one for each shard, follows the time that work waits for the shard.
//! - [`pace`], one for each device, follows the latency of reads and syncs, which [`device_load`] measures.
//!
//! | Work | Is charged | Pauses |
//! |---|---|---|
//! | checkpoint, merge | by its thread's CPU clock, where it exceeds its own rate | on its thread |
//! | backup, scrub | by its thread's CPU clock | on its thread |
//! | repair: fills, hints, catching up, sweeps, a standby's first copy | by the clocks of store and flush thread, and by the shard's turns | in the shard, before its next step, at the source and at the receiver |
//! | catalogue, search for large keys | by the store thread's clock | before its next step |
//!
//! The store thread never pauses, because gets and listings wait for it. The operator's ceilings apply on top.
//! [`throttle`] shares the limiters between threads.

mod bucket;
pub(super) mod cpu_budget;
pub(super) mod device_load;
pub(super) mod limiters;
pub(super) mod pace;
pub(super) mod throttle;
