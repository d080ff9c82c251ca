//! The clients for Rust, Python, Go and Java.

mod client_cache;
mod client_examples;
pub mod native_clients;
mod update_and_lock;
