//! The identity of one write.

use super::{ActorId, Hlc};
use crate::encoding::fields;

/// The unique ID of one write to a key: its time and its actor. The clock of an actor only moves forward, so each dot
/// is unique. Because it contains a time, dots also order concurrent versions for last-write-wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Dot {
    /// The time of the write. It is the first field, so that dots are ordered by time, then by actor.
    pub hlc: Hlc,
    pub actor: ActorId,
}

fields!(Dot: hlc, actor);
