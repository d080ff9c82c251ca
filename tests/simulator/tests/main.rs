//! Seeds and scripted scenarios of the simulator.

#[macro_use]
extern crate rondo_time_limit;

mod failures;
mod objective;
mod scenarios;
mod seeds;
