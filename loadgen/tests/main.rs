//! Integration tests of the load generator's binary.

#[macro_use]
extern crate rondo_time_limit;

mod commands;
mod dashboard;
#[path = "../../tests/grafana/question.rs"]
mod question;

/// The part of the node's test support that these tests use.
#[path = "../../tests/support"]
mod support {
    mod ask;
    pub mod prometheus;
    pub mod skip;

    pub use ask::{eventually, http_get};
}
