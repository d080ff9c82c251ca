//! Runs the Lua scripts of Redis clients.
//!
//! A script reads and changes one key, using the commands of `rondo-redis`. It has access to nothing else, and is
//! aborted when it reaches a resource limit. The caller stores the key's resulting content. Run an [`Interpreter`] on a
//! dedicated thread, because a script may take a tenth of a second.

#![forbid(unsafe_code)]

mod command;
mod convert;
mod failure;
mod interpreter;
mod library;
pub mod limits;
mod machine;
mod meter;
mod shebang;

pub use interpreter::Interpreter;
