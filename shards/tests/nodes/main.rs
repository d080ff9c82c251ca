//! Whole nodes in one process, accessed over real sockets on loopback.
//!
//! Tests wait for conditions, with generous timeouts; they never sleep for a fixed time.

#[macro_use]
extern crate rondo_time_limit;

mod access;
mod bad_input;
mod churn;
mod cluster;
mod jobs;
mod lost_files;
mod rights;
mod single;
mod tls;
mod world;
