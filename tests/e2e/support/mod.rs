//! Runs real nodes for tests. Each node is a separate process with its own directory, and each cluster has its own
//! loopback address.
//!
//! A test owns its cluster: when the test ends for any reason, the cluster's processes are killed by their process ids.

pub mod account;
mod addresses;
pub mod archive;
pub mod backup;
pub mod browser;
pub mod certificates;
mod cluster;
mod command;
pub mod dev;
pub mod faulty_s3;
pub mod follower;
mod frozen_thread;
pub mod grpc;
pub mod http;
mod mount;
mod node;
pub mod python;
pub mod redis;
pub mod s3;
mod scrape;
pub mod shell;
mod signals;
pub mod switch;
pub mod users;
pub mod watched_cluster;

pub use addresses::{connect_from, free_ports};
pub use cluster::{REGISTERS, SMALL, TestCluster, VNODES};
pub use command::{json_of, rondo, rondo_json, spawn};
pub use frozen_thread::FrozenThread;
pub use mount::Mount;
pub use node::TestNode;
pub use rondo_test_common::{SOON, eavesdrop, eventually, http, http_get, prometheus, raw, skip};
pub use scrape::{http_json, metric, metric_in};
pub use signals::{end_of, send};

/// The library that gives a process another wall clock.
pub const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
