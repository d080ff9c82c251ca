//! The commands that read and write keys as a client does.

pub(super) mod batch;
pub(super) mod keys;
pub(super) mod lines;
pub(crate) mod single_key;
pub(super) mod watch;
