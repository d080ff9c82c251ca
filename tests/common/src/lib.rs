//! Support that the tests of several crates share. Code that starts the `rondo` binary is in `tests/support`.

mod ask;
pub mod eavesdrop;
pub mod prometheus;
pub mod question;
pub mod raw;
mod skip;

pub use ask::{SOON, eventually, http, http_get, http_within};
pub use skip::skip;
