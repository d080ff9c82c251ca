//! Checks rondo's protocols of atomics with loom, which tries the interleavings of threads and the stale values that
//! their orderings allow. `build.rs` describes the models.

#![cfg(test)]

mod coverage;
mod sequential;
mod support;

#[allow(dead_code, unused, reason = "a model takes a part of a type, and a planted bug removes uses")]
#[allow(clippy::all, reason = "the excerpts are linted in their own crates, and planted bugs are wrong on purpose")]
mod models {
    include!(concat!(env!("OUT_DIR"), "/models.rs"));
}
