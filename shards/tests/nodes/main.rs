//! Whole nodes in one process, spoken to over real sockets on loopback.
//!
//! Everything waits for a condition, with a bound far above what it takes; nothing waits for time to pass.

#[macro_use]
extern crate rondo_time_limit;

mod access;
mod bad_input;
mod churn;
mod cluster;
#[path = "../../../tests/support/eavesdrop.rs"]
mod eavesdrop;
mod jobs;
#[path = "../../../tests/support/raw.rs"]
mod raw;
mod rights;
mod single;
mod tls;
mod world;
