//! The queries and pages of a key listing, and the cursor with which a client continues it.

pub mod cursor;
pub mod page;

pub use cursor::KeyCursor;
pub use page::{KeyPage, KeyQuery};
