//! The sorted store: objects by stored key, in ring order.
//!
//! [`crate::RunStore`] implements the trait on disk; tests and the simulator also use a store in memory.

mod config;
mod error;
mod interface;
mod open;
mod page;

pub use crate::keys::{split_stored_key, stored_key};
pub use config::{Engine, STORE_DIR, StoreConfig, UnknownEngine};
pub use error::SortedStoreError;
pub(crate) use error::is_damage;
pub use interface::{FlushTask, SortedStore};
pub use open::open_store;
pub use page::{PageLimits, ScanEntry, ScanPage, SortedEntry, StoreSizes, Stored};
