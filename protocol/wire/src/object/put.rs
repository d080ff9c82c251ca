//! Applies a put or delete to an object. Versions that the writing client has not seen stay as siblings.

use bytes::BytesMut;

use super::layout::Draft;
use super::{ConflictPolicy, EncodedObject, ObjectTooLarge, Sibling, SiblingKind};
use crate::causality::encoded_vector::join;
use crate::causality::{Dot, Hlc, VersionVector};
use crate::limits::{ACTORS_MAX, CLOCK_SKEW_MAX, OBJECT_PUT_BYTES_MAX, SIBLINGS_MAX};
use crate::planted::{Planted, is_planted};

/// The result of a put or delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutOutcome {
    /// The new object of the key.
    pub object: EncodedObject,
    /// The number of concurrent versions that last-write-wins has discarded.
    pub discarded: usize,
}

impl EncodedObject {
    /// Returns the object that results from writing a new version with `dot` on top of `current`, for a client that has
    /// seen `context`. The object is encoded once, into a slice of `arena`. The caller owns and reuses the arena, so
    /// that most writes do not allocate.
    ///
    /// `dot` must come from a clock that has observed [`EncodedObject::latest`] of `current` and
    /// [`VersionVector::latest`] of `context`. The context may cover versions on other replicas that `current` has not
    /// seen. Those versions are also replaced when they are merged with the result, unless `current` has not seen an
    /// exception of the context either.
    ///
    /// An object that already exceeds the limits still accepts puts that increase neither its sibling count nor its
    /// size.
    pub fn put(
        current: Option<&EncodedObject>,
        policy: ConflictPolicy,
        dot: Dot,
        context: &VersionVector,
        kind: SiblingKind<'_>,
        arena: &mut BytesMut,
    ) -> Result<PutOutcome, ObjectTooLarge> {
        let nothing_seen = VersionVector::default();
        let context = if is_planted(Planted::ContextIgnored) { &nothing_seen } else { context };
        let sibling = Sibling { dot, kind };
        match policy {
            // Registers never reach this code: they have their own record format and are not written by puts.
            ConflictPolicy::Lww | ConflictPolicy::Register => Ok(put_lww(current, sibling, context, arena)),
            ConflictPolicy::Siblings => {
                let object = put_siblings(current, sibling, context, arena)?;
                Ok(PutOutcome { object, discarded: 0 })
            }
        }
    }
}

/// Applies a put under last-write-wins. The new version vector holds only the winning write. That is enough, because
/// the timestamps already order all other writes before it.
fn put_lww(
    current: Option<&EncodedObject>,
    sibling: Sibling<'_>,
    context: &VersionVector,
    arena: &mut BytesMut,
) -> PutOutcome {
    if let Some(winner) = current.filter(|current| sibling.dot <= current.newest()) {
        return PutOutcome { object: winner.clone(), discarded: 1 };
    }
    let is_unseen = |lost: &Sibling<'_>| !context.covers(lost.dot);
    let discarded = current.map_or(0, |current| current.siblings().filter(is_unseen).count());
    let vector = core::iter::once((sibling.dot.actor, sibling.dot.hlc));
    let draft = Draft { vector, siblings: core::iter::once(sibling) };
    let size = draft.measure();
    PutOutcome { object: EncodedObject(draft.write(size, arena)), discarded }
}

/// Applies a put as in a dotted version vector set: the versions that the writer has not seen stay as siblings.
fn put_siblings(
    current: Option<&EncodedObject>,
    sibling: Sibling<'_>,
    context: &VersionVector,
    arena: &mut BytesMut,
) -> Result<EncodedObject, ObjectTooLarge> {
    let own = core::iter::once((sibling.dot.actor, sibling.dot.hlc));
    // Drop siblings that have expired on every node's clock, allowing for skew. Otherwise writes without a causal
    // context would pile them up.
    let long_ago = Hlc::from_millis(sibling.dot.hlc.millis().saturating_sub(CLOCK_SKEW_MAX.as_millis() as u64));
    let is_over = move |kept: &Sibling<'_>| kept.kind.expires_at().is_some_and(|expiry| expiry < long_ago);
    // An object's vector has no exceptions, so it would cover an excepted version that has not arrived yet, and a merge
    // would drop that version. In that case the write replaces only versions that `current` holds.
    let knows_exceptions = context.exceptions().all(|dot| current.is_some_and(|held| held.vector().covers(dot)));
    let seen = join(context.entries().take(if knows_exceptions { usize::MAX } else { 0 }), own);
    let held = current.into_iter().flat_map(|current| current.vector().entries());
    let kept = current
        .into_iter()
        .flat_map(|current| current.siblings())
        .filter(move |kept| !context.covers(kept.dot) && kept.dot != sibling.dot && !is_over(kept));
    // Insert the new sibling so that the siblings stay sorted by dot (timestamp and writer). It sorts last unless the
    // clock has misbehaved.
    let earlier = kept.clone().take_while(move |kept| kept.dot < sibling.dot);
    let later = kept.skip_while(move |kept| kept.dot < sibling.dot);
    let siblings = earlier.chain(core::iter::once(sibling)).chain(later);
    let draft = Draft { vector: join(held, seen), siblings };
    let (counts, bytes) = draft.measure();

    let (siblings_before, bytes_before) = current.map_or((0, 0), |held| (held.sibling_count(), held.bytes().len()));
    if counts.siblings > SIBLINGS_MAX.max(siblings_before) {
        return Err(ObjectTooLarge::Siblings);
    }
    if bytes > OBJECT_PUT_BYTES_MAX.max(bytes_before) || counts.actors > ACTORS_MAX {
        return Err(ObjectTooLarge::Bytes);
    }
    Ok(EncodedObject(draft.write((counts, bytes), arena)))
}

#[cfg(test)]
mod tests;
