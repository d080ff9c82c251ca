//! The file of one run: its [`mod@format`] and that of a [`record`], its [`writer`], and its reader [`run`].

pub(super) mod format;
pub(super) mod handle;
mod marks;
pub(super) mod read_ahead;
pub(super) mod record;
pub(super) mod run;
pub(super) mod writer;
