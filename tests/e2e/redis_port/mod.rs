//! The port for Redis clients. `programs` has the clients that are not Rust, and their data.

mod redis;
mod redis_differential;
mod redis_programs;
mod redis_suites;
mod scripts;
mod sentinel_sites;
