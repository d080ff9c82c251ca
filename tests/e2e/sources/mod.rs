//! The files of the repository that are not Rust, each checked with its own tool.

mod linters;
pub mod packaging;
