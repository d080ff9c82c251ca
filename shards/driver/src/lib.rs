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

mod bulk;
pub mod calls;
mod catalogue;
mod checkpoint;
pub mod clients;
mod cold_reads;
mod compression;
mod control;
mod cursors;
mod delete_flush;
mod device_reads;
mod device_share;
mod disk;
mod histogram;
pub mod jobs;
pub mod limits;
mod link_delays;
mod log;
mod log_tasks;
mod maintenance;
mod outgoing;
mod output;
mod overwrites;
mod own_copies;
mod peer_messages;
mod peers;
mod quotas;
mod readmission;
mod receive_buffer;
mod redis_cluster;
mod scans;
mod send_delay;
mod shard;
mod shortcuts;
mod sibling_keys;
mod sweeps;
mod troubles;
mod write_throttle;

pub use device_reads::ReadId;
pub use disk::DiskLook;
pub use histogram::Histogram;
pub use jobs::{JobStart, ShardJob};
pub use log::{HousekeepingTask, LogDone, LogHousekeeper, LogTask, LogWriter, ShardLog, WriterTask};
pub use maintenance::MaintenanceReport;
pub use outgoing::Outgoing;
pub use output::{Output, Outputs};
pub use peers::{ExpectedKey, Introduction};
pub use quotas::{QuotaShares, ShardUse};
pub use receive_buffer::ReceiveBuffer;
pub use redis_cluster::{RedisReach, host_and_port};
pub use send_delay::SendDelay;
pub use shard::{Shard, ShardParts, ShardPhase, StoreCounters};
pub use shortcuts::Shortcut;
pub use sibling_keys::SiblingKey;
