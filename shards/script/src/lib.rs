//! Runs the Lua scripts of Redis clients.
//!
//! A script reads and changes one key, by the commands of `rondo-redis`. It cannot reach anything else, and ends at its limits. The caller
//! stores what the key holds afterwards. An [`Interpreter`] belongs on a thread of its own: one library call of a script may run long.

#![forbid(unsafe_code)]

mod convert;
mod interpreter;
pub mod limits;
mod machine;
mod shebang;

pub use interpreter::Interpreter;
