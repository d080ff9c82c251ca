//! The logic of one shard, without I/O: takes events and the results of earlier outputs, and returns outputs for the
//! caller to perform.
//!
//! The node's executors, the simulator and the fault tests run this same code.
//!
//! ```text
//! requests, messages, links, views ─►┌─────────────────────────────────┐─► replies, messages
//!          log done, store answers ─►│ Shard: core, store, disk state, │─► tasks for the log's writer
//!                             time ─►│ checkpoints, background work    │─► requests to the store thread
//!                                    └─────────────────────────────────┘
//! ```
//! [`ShardLog`] is the only writer of a shard's log. It is `async` code over a disk, which an executor awaits or a test
//! polls.

#![forbid(unsafe_code)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

pub mod admission;
pub mod background;
mod buffers;
pub mod calls;
pub mod clients;
mod cluster;
mod counters;
mod disk;
mod histogram;
pub mod jobs;
pub mod limits;
mod log;
mod output;
mod phase;
mod shard;
mod store;
mod suspected_range;

pub use buffers::link_queue::LinkQueue;
pub use buffers::receive_buffer::ReceiveBuffer;
pub use cluster::introduction::{ExpectedKey, Introduction};
pub use cluster::node_status::SiteNotice;
pub use cluster::quotas::{QuotaShares, ShardUse};
pub use cluster::redis_cluster::{RedisReach, host_and_port};
pub use cluster::send_delay::SendDelay;
pub use cluster::sweep_blockers::{SweepWait, SweepWaitCause};
pub use counters::StoreCounters;
pub use disk::DiskLook;
pub use disk::device_reads::ReadId;
pub use histogram::Histogram;
pub use jobs::{JobStart, ShardJob};
pub use log::{HousekeepingTask, LogDone, LogHousekeeper, LogTask, LogWriter, ShardLog, WriterTask};
pub use output::{Output, Outputs};
pub use phase::ShardPhase;
pub use shard::{Shard, ShardParts};
pub use store::maintenance::MaintenanceReport;
pub use store::shortcuts::Shortcut;
pub use store::sibling_keys::SiblingKey;
