//! Support that the tests of several crates share. The fault lab and the benchmarks use [`launcher`] and [`node`] too.
//! The clusters of the end-to-end tests are in `tests/e2e/support`.

mod ask;
mod background_reads;
pub mod eavesdrop;
pub mod launcher;
pub mod node;
pub mod prometheus;
pub mod question;
pub mod raw;
mod skip;

pub use ask::{SOON, eventually, http, http_get, http_within};
pub use background_reads::background_read_bytes;
pub use skip::{repeat_on_failure, skip};
