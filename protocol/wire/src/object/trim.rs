//! *Trims* an object whose values have all expired: drops the values, and keeps what hides older versions.
//!
//! The result gets one more entry in its version vector, with the object's purge time. That entry has two effects:
//!
//! 1. The purge time stays. A plain tombstone has the time of its write, which may be behind the horizon. It would count
//!    as absent, and repair would bring the value back from another replica.
//! 2. The result wins every merge with the original, in all released versions. Under last-write-wins equal dots are
//!    ordered by the objects' bytes, which begin with the number of entries.
//!
//! No dot is added, so the result hides no write that the original does not hide. All replicas compute the same bytes.

use bytes::BytesMut;

use super::layout::Draft;
use super::{ConflictPolicy, EncodedObject, Sibling};
use crate::causality::encoded_vector::join;
use crate::causality::{ActorId, Hlc};

/// The packed actor of the added entry. No version has it.
pub(super) const TRIM_ACTOR: u64 = u64::MAX;

impl EncodedObject {
    /// Returns the object without its values, if it has any, and its purge time is at most `upto`. A register is never
    /// trimmed, because its replicas must agree on an expiry.
    pub fn trimmed(&self, policy: ConflictPolicy, upto: Hlc, arena: &mut BytesMut) -> Option<EncodedObject> {
        let purge_at = self.purge_at().filter(|purge_at| *purge_at <= upto && !self.is_deleted())?;
        // Concurrent tombstones would pile up under puts without a context, and the vector hides as much as they do.
        let needs_dots = match policy {
            ConflictPolicy::Lww => true,
            ConflictPolicy::Siblings => false,
            ConflictPolicy::Register => return None,
        };
        let is_kept = move |sibling: &Sibling<'_>| needs_dots || sibling.kind.value().is_none();
        let draft = Draft {
            vector: join(self.vector().entries(), core::iter::once((ActorId::from_u64(TRIM_ACTOR), purge_at))),
            siblings: self.siblings().filter(is_kept).map(move |sibling| sibling.at(purge_at)),
        };
        let size = draft.measure();
        Some(EncodedObject(draft.write(size, arena))).filter(|trimmed| trimmed.check_limits().is_ok())
    }

    /// The purge time of the values that [`EncodedObject::trimmed`] has last dropped from this object.
    pub fn trimmed_at(&self) -> Option<Hlc> {
        self.vector().entries().find(|(actor, _)| actor.to_u64() == TRIM_ACTOR).map(|(_, time)| time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Dot, VersionVector};
    use crate::object::SiblingKind;

    const POLICIES: [ConflictPolicy; 2] = [ConflictPolicy::Lww, ConflictPolicy::Siblings];
    const LASTING: SiblingKind<'static> = SiblingKind::Value(b"lasting");

    fn second(number: u64) -> Hlc {
        Hlc::from_millis(number * 1000)
    }

    /// The object after a put by a writer of its own, which has seen `before`.
    fn put(before: Option<&EncodedObject>, policy: ConflictPolicy, at: u64, kind: SiblingKind<'_>) -> EncodedObject {
        let dot = Dot { hlc: second(at), actor: ActorId::from_u64(at) };
        let seen = before.map_or_else(VersionVector::default, EncodedObject::seen);
        EncodedObject::put(before, policy, dot, &seen, kind, &mut BytesMut::new()).expect("it is small").object
    }

    #[test]
    fn a_trimmed_object_hides_the_same_versions_and_keeps_its_purge_time() {
        for policy in POLICIES {
            let arena = &mut BytesMut::new();
            let replaced = put(None, policy, 1, LASTING);
            let expired = put(Some(&replaced), policy, 2, SiblingKind::Expiring(&[7; 1000], second(10)));
            let trimmed = expired.trimmed(policy, second(20), arena).expect("it has expired");
            assert_eq!(EncodedObject::check(trimmed.bytes()), Ok(()));
            assert!(trimmed.is_deleted() && trimmed.bytes().len() <= 64);
            assert_eq!([trimmed.purge_at(), trimmed.trimmed_at()], [expired.purge_at(); 2]);
            assert_eq!(trimmed.trimmed(policy, second(30), arena), None);
            for older in [&replaced, &expired] {
                assert_eq!(older.merge(&trimmed, policy, arena), trimmed);
                assert_eq!(trimmed.merge(older, policy, arena), trimmed);
            }
            // This write is older than the expiry, and arrives after the trim.
            let late = put(None, policy, 3, LASTING);
            assert!(trimmed.merge(&late, policy, arena).siblings().eq(late.siblings()));
        }
    }

    #[test]
    fn an_object_that_some_clock_may_still_show_is_not_trimmed() {
        for policy in POLICIES {
            let arena = &mut BytesMut::new();
            let expiring = put(None, policy, 2, SiblingKind::Expiring(b"session", second(10)));
            assert_eq!(expiring.trimmed(policy, second(10), arena), None);
            let both = expiring.merge(&put(None, policy, 3, LASTING), policy, arena);
            assert_eq!(both.trimmed(policy, second(20), arena), None);
        }
    }
}
