//! A node's log and metrics, and its limits under load.

mod crowds;
mod logs;
mod memory;
mod metrics;
mod quotas;
