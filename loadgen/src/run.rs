//! Runs loads: one measurement on worker threads, or a series of measurements at different rates.

pub(crate) mod find_peak;
pub(crate) mod measure;
mod node_pings;
pub(crate) mod open_files;
mod progress;
pub(crate) mod series;
pub(crate) mod step;
pub(crate) mod threads;
pub(crate) mod watch;
