//! Merges two objects of a key.
//!
//! A version that is in both objects stays. A version that is in only one object is checked against the other object's
//! version vector. If that vector covers the version, a later write has replaced the version, and it is dropped.
//! Otherwise it stays.
//!
//! Merge is commutative, associative and idempotent. So replicas can merge in any order, and repeatedly.

use bytes::BytesMut;
use core::iter::Peekable;

use super::layout::{Draft, Siblings};
use super::{ConflictPolicy, EncodedObject, Sibling};
use crate::causality::encoded_vector::{EncodedVector, join};
use crate::planted::{Planted, is_planted};
use crate::register::RegisterRecord;

impl EncodedObject {
    /// Merges two objects of the same key. If the result equals one of the inputs, that input is cloned, which is
    /// cheap. Under last-write-wins this is always the case. Call [`EncodedObject::check_limits`] before storing the
    /// result.
    pub fn merge(&self, other: &EncodedObject, policy: ConflictPolicy, arena: &mut BytesMut) -> EncodedObject {
        match policy {
            ConflictPolicy::Lww => self.later_of(other).clone(),
            ConflictPolicy::Siblings => self.merge_siblings(other, arena),
            ConflictPolicy::Register => match (RegisterRecord::of(self), RegisterRecord::of(other)) {
                (Some(one), Some(two)) if one.accepted < two.accepted => other.clone(),
                _ => self.clone(),
            },
        }
    }

    /// Returns the last-write-wins winner: the object with the highest dot. Dots are unique; if two were ever equal,
    /// the bytes decide, so that all replicas still agree.
    #[inline]
    fn later_of<'a>(&'a self, other: &'a EncodedObject) -> &'a EncodedObject {
        let rank = |object: &'a EncodedObject| (object.newest(), object.bytes());
        if rank(self) < rank(other) { other } else { self }
    }

    fn merge_siblings(&self, other: &EncodedObject, arena: &mut BytesMut) -> EncodedObject {
        if self == other {
            return self.clone();
        }
        let vector = join(self.vector().entries(), other.vector().entries());
        let draft = Draft { vector, siblings: Survivors::new(self, other) };
        for object in [self, other] {
            let is_whole =
                draft.vector.clone().eq(object.vector().entries()) && draft.siblings.clone().eq(object.siblings());
            if is_whole {
                return object.clone();
            }
        }
        if is_planted(Planted::MergeNotCommutative) {
            return self.clone();
        }
        let size = draft.measure();
        EncodedObject(draft.write(size, arena))
    }
}

/// An iterator over the siblings that survive a merge of two objects, because neither object has superseded them.
/// Yields them in dot order.
#[derive(Clone)]
struct Survivors<'a> {
    left: Peekable<Siblings<'a>>,
    left_seen: EncodedVector<'a>,
    right: Peekable<Siblings<'a>>,
    right_seen: EncodedVector<'a>,
}

impl<'a> Survivors<'a> {
    fn new(left: &'a EncodedObject, right: &'a EncodedObject) -> Survivors<'a> {
        Survivors {
            left: left.walk().peekable(),
            left_seen: left.vector(),
            right: right.walk().peekable(),
            right_seen: right.vector(),
        }
    }
}

impl<'a> Iterator for Survivors<'a> {
    type Item = Sibling<'a>;

    fn next(&mut self) -> Option<Sibling<'a>> {
        loop {
            let (left, right) = (self.left.peek().copied(), self.right.peek().copied());
            match (left, right) {
                (Some(left), Some(right)) if left.dot == right.dot => {
                    self.left.next();
                    self.right.next();
                    // Both objects have this version. Choose deterministically, so that all replicas agree even if its
                    // bytes ever differed.
                    return Some(if left.kind < right.kind { right } else { left });
                }
                (Some(left), right) if right.is_none_or(|right| left.dot < right.dot) => {
                    self.left.next();
                    if !self.right_seen.covers(left.dot) {
                        return Some(left);
                    }
                }
                (_, Some(right)) => {
                    self.right.next();
                    if !self.left_seen.covers(right.dot) {
                        return Some(right);
                    }
                }
                (_, None) => return None,
            }
        }
    }
}
