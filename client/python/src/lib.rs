//! The native module of the Python package: a thin layer over the Rust client.
//!
//! Each method returns a [`call::Call`], which the blocking client waits for and the asyncio client awaits. The public
//! interface, with its defaults and documentation, is in the Python files.
//!
//! This module never calls Python code. At its exit, the interpreter ends a daemon thread by unwinding its stack, which
//! aborts the process if a Rust frame is on it. So arguments and results are built-in types only.

mod asyncio;
mod call;
mod engine;
mod following;
mod handles;
mod keyspace;
mod reply;
mod wake_up;
mod warnings;

#[pyo3::pymodule]
mod _native {
    #[pymodule_export]
    use crate::{
        asyncio::{Completions, Running},
        call::Call,
        engine::Connections,
        following::Events,
        handles::{Lock, Update},
        keyspace::Keyspace,
        warnings::take_warnings,
    };

    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");
}
