//! Version vectors: the writes of a key that an object or a client has seen, by actor.
//!
//! One entry covers all writes of an actor to the key up to a time. An actor's writes to a key build on each other, so
//! each of them includes the earlier ones.

use bytes::Bytes;
use std::collections::BTreeMap;

use super::encoded_vector::{EncodedVector, encode_entry};
use super::{ActorId, Dot, Hlc};

/// A version vector: for each actor, the time of its latest seen write to a key. An entry also covers the actor's
/// earlier writes.
///
/// The entries are a slice of the object or context, never a copy.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VersionVector(Bytes);

impl VersionVector {
    /// Creates a version vector from encoded `entries`, which the caller has already validated.
    #[inline]
    pub(crate) fn from_checked(entries: Bytes) -> VersionVector {
        VersionVector(entries)
    }

    /// True if this version vector includes the write `dot`: its entry for the dot's actor is at least the dot's time.
    #[inline]
    pub fn covers(&self, dot: Dot) -> bool {
        EncodedVector::from_checked(&self.0).covers(dot)
    }

    /// The entries, ascending by actor.
    #[inline]
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (ActorId, Hlc)> + Clone {
        EncodedVector::from_checked(&self.0).entries()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The latest time of all entries; zero if there are none.
    #[inline]
    pub fn latest(&self) -> Hlc {
        self.entries().map(|(_, hlc)| hlc).max().unwrap_or_default()
    }
}

impl FromIterator<Dot> for VersionVector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> VersionVector {
        let mut latest = BTreeMap::<ActorId, Hlc>::new();
        for Dot { actor, hlc } in dots {
            let known = latest.entry(actor).or_default();
            *known = hlc.max(*known);
        }
        VersionVector(latest.into_iter().flat_map(encode_entry).collect())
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
