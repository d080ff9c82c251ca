//! Version vectors: the writes of a key that an object or a client has seen, by actor.
//!
//! One entry covers all writes of an actor to the key up to a time. An actor's writes to a key build on each other, so
//! each of them includes the earlier ones.
//!
//! The vector of a client can have *exceptions*: single writes below an entry that it does not cover. An object's vector
//! has none.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

use super::encoded_vector::{ENTRY_BYTES, EncodedVector, decode_entry, encode_entry};
use super::{ActorId, Dot, Hlc};

/// A version vector: for each actor, the time of its latest seen write to a key. An entry also covers the actor's
/// earlier writes, apart from the exceptions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VersionVector {
    /// The entries, and then the exceptions in the same encoding. A slice of the object or context.
    bytes: Bytes,
    exceptions_at: usize,
}

impl VersionVector {
    /// Creates a version vector from encoded `entries`, which the caller has already validated.
    #[inline]
    pub(crate) fn from_checked(entries: Bytes) -> VersionVector {
        VersionVector { exceptions_at: entries.len(), bytes: entries }
    }

    /// Validates `entries` encoded entries that are followed by exceptions.
    #[inline]
    pub(super) fn decode(bytes: Bytes, entries: usize) -> Option<VersionVector> {
        let exceptions_at = entries * ENTRY_BYTES;
        if bytes.len() < exceptions_at || !bytes.len().is_multiple_of(ENTRY_BYTES) {
            return None;
        }
        let vector = VersionVector { bytes, exceptions_at };
        let is_valid = vector.encoded().check().is_ok()
            && vector.exceptions().is_sorted_by(|earlier, later| earlier < later)
            && vector.exceptions().all(|dot| vector.encoded().covers(dot));
        is_valid.then_some(vector)
    }

    /// Returns a vector that covers the same writes, except `dots`.
    #[must_use]
    pub fn except(&self, dots: impl IntoIterator<Item = Dot>) -> VersionVector {
        let covered = dots.into_iter().filter(|dot| self.covers(*dot));
        let exceptions: BTreeSet<Dot> = self.exceptions().chain(covered).collect();
        let exceptions = exceptions.into_iter().map(|dot| (dot.actor, dot.hlc));
        let bytes = self.entries().chain(exceptions).flat_map(encode_entry).collect();
        VersionVector { bytes, exceptions_at: self.exceptions_at }
    }

    /// True if the entry for the dot's actor is at least the dot's time, and `dot` is not an exception.
    #[inline]
    pub fn covers(&self, dot: Dot) -> bool {
        self.encoded().covers(dot) && self.encoded_exceptions().binary_search_by_key(&dot, decode_dot).is_err()
    }

    /// The entries, ascending by actor.
    #[inline]
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (ActorId, Hlc)> + Clone {
        self.encoded().entries()
    }

    /// The exceptions, in ascending order.
    #[inline]
    pub fn exceptions(&self) -> impl ExactSizeIterator<Item = Dot> + Clone {
        self.encoded_exceptions().iter().map(decode_dot)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The latest time of all entries; zero if there are none.
    #[inline]
    pub fn latest(&self) -> Hlc {
        self.entries().map(|(_, hlc)| hlc).max().unwrap_or_default()
    }

    /// The encoded entries and exceptions.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    #[inline]
    fn encoded(&self) -> EncodedVector<'_> {
        EncodedVector::from_checked(&self.bytes[..self.exceptions_at])
    }

    #[inline]
    fn encoded_exceptions(&self) -> &[[u8; ENTRY_BYTES]] {
        self.bytes[self.exceptions_at..].as_chunks().0
    }
}

#[inline]
fn decode_dot(bytes: &[u8; ENTRY_BYTES]) -> Dot {
    let (actor, hlc) = decode_entry(bytes);
    Dot { hlc, actor }
}

impl FromIterator<Dot> for VersionVector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> VersionVector {
        let mut latest = BTreeMap::<ActorId, Hlc>::new();
        for Dot { actor, hlc } in dots {
            let known = latest.entry(actor).or_default();
            *known = hlc.max(*known);
        }
        VersionVector::from_checked(latest.into_iter().flat_map(encode_entry).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::encoded_vector::join;
    use super::*;

    fn dot(actor: u64, hlc: u64) -> Dot {
        Dot { hlc: Hlc(hlc), actor: ActorId::from_u64(actor) }
    }

    #[test]
    fn seeing_one_write_is_seeing_the_earlier_ones_of_its_actor_only() {
        let seen: VersionVector = [dot(1, 5)].into_iter().collect();
        assert!(seen.covers(dot(1, 5)) && seen.covers(dot(1, 4)));
        assert!(!seen.covers(dot(1, 6)) && !seen.covers(dot(2, 1)));
        assert!(!VersionVector::default().covers(dot(1, 1)));
    }

    #[test]
    fn an_earlier_write_seen_later_takes_nothing_back() {
        let seen: VersionVector = [dot(1, 5), dot(1, 3)].into_iter().collect();
        assert!(seen.entries().eq([(ActorId::from_u64(1), Hlc(5))]));
    }

    #[test]
    fn a_vector_is_the_same_however_it_grew() {
        let dots: Vec<Dot> = (1..20).map(|actor| dot(actor, actor)).collect();
        let upwards: VersionVector = dots.iter().copied().collect();
        let downwards: VersionVector = dots.iter().rev().copied().collect();
        assert_eq!(upwards, downwards);
        let downwards: VersionVector = dots.iter().rev().copied().chain([dot(7, 100)]).collect();
        assert!(dots.iter().all(|seen| downwards.covers(*seen)) && downwards.covers(dot(7, 100)));
        assert_eq!(downwards.entries().len(), 19);
    }

    #[test]
    fn joined_vectors_have_seen_what_either_had() {
        let one: VersionVector = [dot(3, 1), dot(1, 5), dot(2, 2)].into_iter().collect();
        let two: VersionVector = [dot(2, 9), dot(4, 4), dot(1, 1)].into_iter().collect();
        let both: VersionVector = [dot(1, 5), dot(2, 9), dot(3, 1), dot(4, 4)].into_iter().collect();
        assert!(join(one.entries(), two.entries()).eq(both.entries()));
        assert_eq!(both.latest(), Hlc(9));
    }
}
