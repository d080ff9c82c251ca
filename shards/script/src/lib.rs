//! Runs the Lua scripts of Redis clients.
//!
//! A script reads and changes one key, by the commands of `rondo-redis`. It cannot reach anything else, and ends at its limits. The caller
//! stores what the key holds afterwards. An [`Interpreter`] belongs on a thread of its own: a script may run for a tenth of a second.

#![forbid(unsafe_code)]

mod command;
mod convert;
mod interpreter;
mod library;
pub mod limits;
mod machine;
mod meter;
mod shebang;

pub use interpreter::Interpreter;
