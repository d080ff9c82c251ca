//! The results and the cost of repair, also with peers that send invalid messages.
//!
//! The cores of two or three nodes exchange messages, each with a map as its store. The test can also send the messages
//! of a node itself. `world.rs` connects the nodes, and the other files have the tests.

mod bad_peers;
mod cursors;
mod differences;
mod fills;
mod hints;
mod large_groups;
mod losses;
mod moves;
mod outdated_scans;
mod self_checks;
mod slow_sources;
mod sweeps;
pub(crate) mod world;
