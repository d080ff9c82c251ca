//! A deterministic simulator: a whole cluster in one thread, in simulated time, with fault injection.
//!
//! The cores, the stores with their log and recovery, the wire codecs and the client session are production code. Time,
//! the network, the disks and the clocks are simulated. All randomness comes from one seed, so every run is
//! reproducible.
//!
//! - [`profile`] and [`nemesis`] derive a run's configuration and fault script from the seed.
//! - [`world`] is the event loop; [`simulation`] runs the phases: faults, healing and checks.
//! - [`registers`] has clients of linearizable registers.
//! - [`redis`] has clients that send pipelines, transactions and scripts.
//! - [`checkers`] verify the clients' history against the guarantees.
//! - [`objective`] measures latency and failures, with the [`costs`] of cores and disks.
//! - [`availability`] counts the requests that the fault of one node fails.
//! - [`gossip`] simulates only the gossip of up to a thousand members.
//! - [`sites`] runs a primary and its standby, with switches and promotions.
//! - [`size`] runs repair on stores that take minutes to read, and over slow links.
//! - [`retiming`] runs clusters whose clocks were ahead, and whose keys are given the current time.
//! - [`search`] plays many seeds, [`shrink`] reduces a failure to a file for [`replay`], and [`strength`] measures that.
//! - [`scenario`] runs scenarios from text files; [`planted`] proves that the checkers detect bugs.
//!
//! The node's I/O layer is not simulated: an event queue replaces its sockets and I/O rings.

#![forbid(unsafe_code)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

pub mod availability;
mod catalogue;
pub mod checkers;
pub mod client;
pub mod cluster;
pub mod costs;
pub mod coverage;
mod cpu_time;
pub mod disk;
pub mod edits;
pub mod fault;
pub mod gossip;
pub mod handover;
pub mod history;
pub mod nemesis;
pub mod network;
pub mod node;
pub mod objective;
pub mod outbox;
pub mod plan;
pub mod planted;
pub mod profile;
pub mod random;
pub mod redis;
pub mod registers;
pub mod replay;
pub mod retiming;
pub mod scenario;
pub mod schedule;
pub mod search;
pub mod shard;
mod shard_event;
mod shard_life;
pub mod shrink;
pub mod simulation;
pub mod sites;
pub mod size;
pub mod store;
pub mod store_cost;
pub mod strength;
pub mod trace;
pub mod workload;
pub mod world;
