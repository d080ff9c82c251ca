//! A model test of one shard's whole store: memtables, cache, log, store worker, catalogue, runs and compaction.
//!
//! A [`History`] is a setup and a list of operations. No thread is used. The executor, the log's writer and housekeeper,
//! the store thread, the flush thread and compaction are *actors*, which the operations step. A flush or a merge can
//! pause at one of its reads or writes while other operations run.
//!
//! ```text
//! seed ──draw──► history ──play──► after each operation: get, scan, listing, export and backup against the model
//!                   ▲                      │ a fault
//!                   ╰─────── shrink ───────╯ ──► a file in `histories`
//! ```
//! The rules that order checkpoints, fills, drops, merges and the repair of damage are those of `rondo-storage`. This
//! crate only carries their messages, and stands in for the protocol core. An answer may differ from the model only if
//! it says that it cannot know.

mod dice;
mod disk;
mod draw;
mod history;
mod model;
mod planted;
mod play;
mod search;
mod shrink;
mod world;

pub use history::History;
pub use planted::{KNOWN_FAULTS, OTHER_BUGS};
pub use play::{play, trace};
pub use search::{Failure, Search, Searched};
pub use shrink::shrink;
