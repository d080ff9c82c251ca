//! A version vector in the bytes of an object or a context, read in place.
//!
//! Entries are `u64-LE actor | u64-LE hlc`, strictly ascending by actor. An entry with time 0 is not canonical.

use super::{ActorId, Dot, Hlc};

/// Size of one encoded version vector entry, in bytes.
pub(crate) const ENTRY_BYTES: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(crate) struct EncodedVector<'a>(&'a [[u8; ENTRY_BYTES]]);

impl<'a> EncodedVector<'a> {
    /// Wraps already validated entries. An incomplete entry at the end is ignored.
    #[inline]
    pub(crate) fn from_checked(bytes: &'a [u8]) -> EncodedVector<'a> {
        EncodedVector(bytes.as_chunks().0)
    }

    /// Checks that the entries are sorted by actor and have no time of 0. `Err` has the index of the first invalid
    /// entry.
    pub(crate) fn check(&self) -> Result<(), usize> {
        let mut before = None;
        for (place, (actor, hlc)) in self.entries().enumerate() {
            if before >= Some(actor) || hlc == Hlc::default() {
                return Err(place);
            }
            before = Some(actor);
        }
        Ok(())
    }

    /// The entries, ascending by actor.
    #[inline]
    pub(crate) fn entries(&self) -> impl ExactSizeIterator<Item = (ActorId, Hlc)> + Clone + use<'a> {
        self.0.iter().map(decode_entry)
    }

    /// True if this version vector includes the write `dot`: its entry for the dot's actor is at least the dot's time.
    #[inline]
    pub(crate) fn covers(&self, dot: Dot) -> bool {
        let place = self.0.binary_search_by_key(&dot.actor, |bytes| decode_entry(bytes).0);
        place.is_ok_and(|place| dot.hlc <= decode_entry(&self.0[place]).1)
    }
}

#[inline]
pub(super) fn decode_entry(bytes: &[u8; ENTRY_BYTES]) -> (ActorId, Hlc) {
    let both = u128::from_le_bytes(*bytes);
    (ActorId::from_u64(both as u64), Hlc((both >> 64) as u64))
}

/// Encodes one version vector entry.
#[inline]
pub(crate) fn encode_entry((actor, hlc): (ActorId, Hlc)) -> [u8; ENTRY_BYTES] {
    (u128::from(actor.to_u64()) | (u128::from(hlc.0) << 64)).to_le_bytes()
}

/// Merges the entries of two version vectors, keeping the later time of each actor. Both must be sorted by actor.
#[inline]
pub(crate) fn join<A, B>(left: A, right: B) -> impl Iterator<Item = (ActorId, Hlc)> + Clone
where
    A: Iterator<Item = (ActorId, Hlc)> + Clone,
    B: Iterator<Item = (ActorId, Hlc)> + Clone,
{
    let (mut left, mut right) = (left.peekable(), right.peekable());
    core::iter::from_fn(move || match (left.peek().copied(), right.peek().copied()) {
        (Some((actor, left_hlc)), Some((right_actor, right_hlc))) if actor == right_actor => {
            left.next();
            right.next();
            Some((actor, left_hlc.max(right_hlc)))
        }
        (Some((actor, _)), Some((right_actor, _))) if actor < right_actor => left.next(),
        (Some(_), None) => left.next(),
        (_, Some(_)) => right.next(),
        (None, None) => None,
    })
}
