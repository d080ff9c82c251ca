//! The server: all of a node that is outside its shards.
//!
//! `boot` starts and stops a node, `supervisor` watches its shards, `admin` serves operators, `api` serves keys over
//! HTTP, and `metrics` serves Prometheus. The crates `rondo-shards` and `rondo-protocol` process the requests.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod admin;
mod allocator;
mod api;
mod backups;
mod boot;
mod calls;
mod http_server;
mod insight;
mod jobs;
mod key_watch;
mod keyspace_sizes;
mod limits;
mod live_settings;
mod metrics;
mod move_progress;
mod page;
mod restart;
#[cfg(test)]
mod seeded;
mod service_manager;
mod standby;
mod supervisor;

pub use allocator::refuse_huge_pages_at_start;
pub use boot::serve;
pub use metrics::page as metrics_page;
