//! Redis commands through the public interface of the crate.

#[macro_use]
extern crate rondo_time_limit;

mod commands;
mod laws;
