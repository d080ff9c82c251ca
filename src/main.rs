//! The program `rondo`: the node and its command line.
//!
//! `rondo serve` runs a node: [`config`] reads its settings, [`boot`] starts and stops it, [`supervisor`] watches its shards, [`admin`]
//! serves operators, [`api`] serves keys over HTTP, and [`metrics`] serves Prometheus. `rondo dev` runs several such processes. All other
//! commands are clients ([`cli`]). The crates `rondo-shards` and `rondo-protocol` process the requests.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod admin;
mod admin_api;
mod api;
mod backups;
mod behind;
mod boot;
mod cli;
mod clock;
mod config;
mod core_dumps;
mod dev;
mod exit;
mod http_server;
mod insight;
mod jobs;
mod key_watch;
mod keyspace_sizes;
mod limits;
mod live_settings;
mod logging;
mod metrics;
mod move_progress;
mod operations;
mod page;
mod pem;
mod quorums;
mod restart;
mod service_manager;
mod signals;
mod site_connections;
mod standby;
mod summary;
mod supervisor;
mod text;
mod version;

use mimalloc::MiMalloc;
use std::process::ExitCode;

/// Use mimalloc, because a put allocates memory on one thread and frees it on another. With the system allocator, that
/// pattern takes a quarter of the node's time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    cli::run()
}
