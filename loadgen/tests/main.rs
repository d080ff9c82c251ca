//! Integration tests of the load generator's binary.

#[macro_use]
extern crate rondo_time_limit;

mod commands;
mod dashboard;
mod environment;
mod model;
mod page;
mod parts;
mod reads;
mod released;
mod support;
mod verdicts;
mod workloads;
