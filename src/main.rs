//! The program `rondo`: the node and its command line.
//!
//! `rondo serve` runs a node: [`boot`] starts and stops it, [`supervisor`] watches its shards, [`admin`]
//! serves operators, [`api`] serves keys over HTTP, and [`metrics`] serves Prometheus. `rondo dev` runs several such processes. All other
//! commands are clients ([`cli`]). The crates `rondo-shards` and `rondo-protocol` process the requests.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod admin;
mod api;
mod backups;
mod boot;
mod cli;
mod dev;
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
mod service_manager;
mod standby;
mod supervisor;

use mimalloc::MiMalloc;
use std::process::ExitCode;

/// Use mimalloc, because a put allocates memory on one thread and frees it on another. With the system allocator, that
/// pattern takes a quarter of the node's time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    cli::run()
}
