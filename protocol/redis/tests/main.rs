//! Redis commands through the public interface of the crate.

mod commands;
mod laws;
