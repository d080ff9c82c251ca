//! Integration tests of the load generator's binary.

#[macro_use]
extern crate rondo_time_limit;

mod commands;
mod dashboard;
mod environment;
mod page;
mod parts;
mod released;
mod support;
mod verdicts;
mod workloads;
