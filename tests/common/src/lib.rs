//! Support that the tests of several crates share. The fault lab and the benchmarks use [`launcher`] too. Code that
//! starts the `rondo` binary for a test is in `tests/e2e/support`.

mod ask;
mod background_reads;
pub mod eavesdrop;
pub mod launcher;
pub mod prometheus;
pub mod question;
pub mod raw;
mod skip;

pub use ask::{SOON, eventually, http, http_get, http_within};
pub use background_reads::background_read_bytes;
pub use skip::{repeat_on_failure, skip};
