//! The client against a fake server.

#[macro_use]
extern crate rondo_time_limit;

mod absent_keys;
mod fronts;
mod late_nodes;
mod locks;
mod login;
mod metrics;
mod quota;
mod released_api;
