//! Runs the shards of a node. This crate uses threads, sockets and files to perform the actions that `rondo-driver`
//! decides on.
//!
//! Each shard runs on one single-threaded async executor, pinned to one CPU core. It has its own slice of the ring, its
//! own log and its own store. No other crate uses glommio. All `unsafe` code of this crate is in the module `runtime`.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

// The node tests are also built as a separate test binary, where they refer to this crate by name, so make that name
// work here too.
#[cfg(test)]
extern crate self as rondo_shards;

mod clock;
pub mod config;
#[cfg(test)]
#[path = "../tests/nodes/impostors.rs"]
mod impostors;
mod interval_timer;
mod join;
pub mod limits;
mod net;
pub mod node;
mod runtime;
mod security;
mod shard;
pub mod status;

pub use config::{CacheSizing, NodeConfig, RedisPort, Tuning};
pub use interval_timer::IntervalTimer;
pub use join::{FormerClusterWatch, FoundingCommand};
pub use net::bind::bind_listener;
pub use net::{TlsSession, notice_vanished_peers};
pub use node::activity::ShardPast;
pub use node::call_queue::IncomingCall;
pub use node::control_group::cores_of_quota;
pub use node::directory::{OnStep, StartStep};
pub use node::first_uses::FirstUse;
pub use node::link_requests::SentLinkRequest;
pub use node::machine_memory::memory_of_machine;
pub use node::memory::{HTTP_BYTES_MAX, MemoryBound};
pub use node::memory_budget::MemorySettings;
pub use node::preflight::{PreflightError, preflight};
pub use node::processors::{Processor, Processors};
pub use node::repair::RepairView;
pub use node::start_error::{ShardFailure, StartError};
pub use node::start_topology::{has_left, stored_access};
pub use node::{Node, Stopped};
pub use rondo_driver::calls::{CallAnswer, CallFailure};
pub use rondo_driver::clients::limits::SECONDS_KEPT;
pub use rondo_driver::clients::{
    AnswerOutcome, KeyspaceAnswers, RedisRules, RequestKind, database_of, decode_standby_reply,
};
pub use rondo_driver::clients::{ClientLabel, ClientProtocol, Meter, SlowRequest, Usage};
pub use rondo_driver::clients::{UNSUPPORTED_LISTED_MAX, UnsupportedCount, UnsupportedCounts};
pub use rondo_driver::{Histogram, JobStart, ShardJob, SiteNotice, SweepWait};
pub use rondo_storage::DiskCondition;
pub use rondo_storage::{Engine, sorted_store::UnknownEngine};
pub use security::anonymous_clients::{AnonymousClient, AnonymousClients};
pub use security::certificate::{CertificateError, CertificateFiles, ServerCertificate, is_authority, new_authority};
pub use shard::seconds::{ShardSecond, ShardWork};
pub use shard::waiting_threads::KeyInspected;
pub use status::counters::IoCounters;
pub use status::redis::resident_bytes;
pub use status::watch::{PeerReport, ShardReport};
pub use status::{LinkStatus, MemberSaid, NodeStatus, PeerStatus, Phase, ShardStatus, StoreStatus};
