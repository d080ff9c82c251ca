//! The progress of a move, which nodes report to operators and clients.

use crate::encoding::{fields, optional};

/// How far a move has come, as one member has observed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MoveProgress {
    pub done_permille: u16,
    /// The time that the rest takes at the rate so far; 0 while that is unknown.
    pub seconds_left: u32,
}

fields!(MoveProgress: done_permille, seconds_left);
optional!(MoveProgress);
