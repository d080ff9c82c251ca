//! The client against a fake server.

#[macro_use]
extern crate rondo_time_limit;

mod fronts;
mod late_nodes;
mod login;
mod metrics;
mod released_api;
