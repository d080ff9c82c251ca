//! Compares the objects that two clusters hold of a key.

use bytes::BytesMut;

use crate::causality::Hlc;
use crate::object::{ConflictPolicy, EncodedObject, Sibling};

/// True if merging `other` into `held` would change what a client reads at the time `now`.
///
/// The clusters purge tombstones at different times, and the replicas of a register make different promises. So their
/// objects may differ although neither lacks anything.
pub fn lacks(held: Option<&EncodedObject>, other: &EncodedObject, policy: ConflictPolicy, now: Hlc) -> bool {
    let Some(held) = held else { return live_values(other, now).next().is_some() };
    !live_values(held, now).eq(live_values(&held.merge(other, policy, &mut BytesMut::new()), now))
}

/// The siblings that a client reads at the time `now`.
pub fn live_values(object: &EncodedObject, now: Hlc) -> impl Iterator<Item = Sibling<'_>> {
    let live = object.siblings().filter(|sibling| sibling.kind.value().is_some());
    live.filter(move |sibling| sibling.kind.expires_at().is_none_or(|expiry| now < expiry))
}
