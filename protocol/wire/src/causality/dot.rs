//! The identity of one write.

use super::{ActorId, Hlc};
use crate::encoding::fields;

/// The unique ID of one write to a key: a timestamp and an actor (the writer's ID). No two dots are equal, because an
/// actor's clock only moves forward. Last-write-wins orders concurrent versions by their dots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Dot {
    /// The time of the write. It is the first field, so that dots are ordered by time, then by actor.
    pub hlc: Hlc,
    pub actor: ActorId,
}

fields!(Dot: hlc, actor);
