//! *Retimes* objects: gives the current time to the versions that a wrong clock has put into the future.
//!
//! A [`TimeCorrection`] is a pure function on objects, so each replica computes the same bytes by itself, also one that
//! was down. The time alone cannot tell which versions it concerns, because real time reaches the wrong times later. So
//! each object that is written or retimed after a correction has its *mark*, one more entry in the version vector. A
//! correction changes the objects that are later than its time and lack its mark.
//!
//! | Policy | A later version | Because |
//! |---|---|---|
//! | last-write-wins | moves into the millisecond after the correction's time; its old time becomes its actor | all dots keep their order, and new writes win |
//! | siblings | moves back by a fixed shift, to an actor of its own | only the order of one actor's dots matters |
//! | register | gets a `written` like under last-write-wins | ballots are ordered by epoch first, which also serves as the mark |
//!
//! Invariants:
//!
//! 1. Retiming and merging commute, so replicas agree whichever they do first.
//! 2. A retimed object is not retimed again by the same correction.
//! 3. The result is an ordinary object for all released versions.
//!
//! A value keeps its time to live, counted from the correction.

use bytes::BytesMut;
use core::time::Duration;

use super::layout::Draft;
use super::trim::TRIM_ACTOR;
use super::{ConflictPolicy, EncodedObject, Sibling, SiblingKind};
use crate::causality::{ActorId, Ballot, Dot, Hlc, VersionVector};
use crate::encoding::fields;
use crate::planted::{Planted, is_planted};
use crate::register::RegisterRecord;

/// The packed actor of the mark. No version has it.
const MARK_ACTOR: u64 = TRIM_ACTOR - 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeCorrection {
    /// A whole millisecond. The versions that exist at the correction and are later get this time.
    pub time: Hlc,
    /// The latest time of a version that was known then.
    pub latest: Hlc,
    /// All ballots before the correction have a lower epoch.
    pub ballot_epoch: u64,
}

fields!(TimeCorrection: time, latest, ballot_epoch);

impl TimeCorrection {
    /// The time in the mark. No retimed version is later, and all new ones must be.
    pub fn mark(self) -> Hlc {
        self.time.plus(Duration::from_millis(1))
    }

    /// Returns the retimed `object`, which must lack the mark. `None` if it has no later version.
    pub fn apply(self, object: &EncodedObject, policy: ConflictPolicy) -> Option<EncodedObject> {
        if object.latest() <= self.time {
            return None;
        }
        let (vector, mut siblings): (VersionVector, Vec<Sibling<'_>>) = match policy {
            ConflictPolicy::Register => return self.apply_to_register(object),
            ConflictPolicy::Siblings => (
                self.vector(&object.seen()),
                object.siblings().map(|old| self.sibling(old, self.shifted(old.dot))).collect(),
            ),
            ConflictPolicy::Lww => {
                let siblings: Vec<_> = object.siblings().map(|old| self.sibling(old, self.squeezed(old.dot))).collect();
                let trim = object.trimmed_at().map(|time| entry(TRIM_ACTOR, time.min(self.time)));
                let dots = siblings.iter().map(|sibling| sibling.dot);
                (dots.chain(trim).chain([entry(MARK_ACTOR, self.mark())]).collect(), siblings)
            }
        };
        siblings.sort_by_key(|sibling| sibling.dot);
        Some(encode(&vector, siblings.iter().copied()))
    }

    /// Retimes the version vector of siblings, or a causal context, and gives it the mark.
    pub fn vector(self, vector: &VersionVector) -> VersionVector {
        let entries = vector.entries().filter(|(actor, _)| actor.to_u64() != MARK_ACTOR).flat_map(|(actor, hlc)| {
            // The actor's earlier dots stay covered.
            let earlier = Dot { hlc: hlc.min(self.time), actor };
            [earlier, if actor.to_u64() == TRIM_ACTOR { earlier } else { self.shifted(Dot { hlc, actor }) }]
        });
        let retimed: VersionVector = entries.chain([entry(MARK_ACTOR, self.mark())]).collect();
        retimed.except(vector.exceptions().map(|dot| self.shifted(dot)))
    }

    /// Retimes the version of a register.
    pub fn ballot(self, written: Ballot) -> Ballot {
        if written.epoch < self.ballot_epoch { Ballot { dot: self.squeezed(written.dot), ..written } } else { written }
    }

    fn apply_to_register(self, object: &EncodedObject) -> Option<EncodedObject> {
        let record = RegisterRecord::of(object)?;
        let written = Some(self.ballot(record.written)).filter(|written| *written != record.written)?;
        let expires_at = record.expires_at.map(|expiry| self.expiry(expiry, record.written.dot));
        Some(RegisterRecord { written, expires_at, ..record }.encode())
    }

    fn sibling(self, old: Sibling<'_>, dot: Dot) -> Sibling<'_> {
        match old.kind {
            SiblingKind::Expiring(value, expiry) if dot != old.dot => {
                Sibling { dot, kind: SiblingKind::Expiring(value, self.expiry(expiry, old.dot)) }
            }
            SiblingKind::Expiring(..) | SiblingKind::Value(_) | SiblingKind::Tombstone => Sibling { dot, ..old },
        }
    }

    fn expiry(self, expiry: Hlc, written: Dot) -> Hlc {
        Hlc::from_millis(self.time.millis() + expiry.millis().saturating_sub(written.hlc.millis()))
    }

    /// Keeps the order of all dots. Only the low 48 bits of the actor are lost, which decide between equal times.
    fn squeezed(self, dot: Dot) -> Dot {
        if dot.hlc <= self.time {
            return dot;
        }
        let time = if is_planted(Planted::RetimeForgetsOrder) { 0 } else { dot.hlc.0 };
        let actor = (time << 16 | dot.actor.to_u64() >> 48).min(MARK_ACTOR - 1);
        Dot { hlc: Hlc(self.time.0 + 1 + (time >> 48)), actor: ActorId::from_u64(actor) }
    }

    /// Keeps the order of each actor's dots. The shift leaves no time at 0, so a version that is further ahead than the
    /// time since 1970 needs a second correction.
    fn shifted(self, dot: Dot) -> Dot {
        if dot.hlc <= self.time {
            return dot;
        }
        let shift = self.latest.0.saturating_sub(self.time.0).min(self.time.0);
        let mask = xxhash_rust::xxh3::xxh3_64(&self.time.0.to_le_bytes()) as u32 | 1;
        Dot { hlc: Hlc(dot.hlc.0 - shift), actor: ActorId::from_u64(dot.actor.to_u64() ^ u64::from(mask)) }
    }
}

impl EncodedObject {
    /// The mark of the last correction after which the object was written or retimed.
    pub fn correction_mark(&self) -> Option<Hlc> {
        mark_among(self.vector().entries())
    }

    /// Returns the object with `mark` in the place of any other.
    #[must_use]
    pub fn marked(&self, mark: Hlc) -> EncodedObject {
        let entries = self.vector().entries().filter(|(actor, _)| actor.to_u64() != MARK_ACTOR);
        let vector = entries.map(|(actor, hlc)| Dot { hlc, actor }).chain([entry(MARK_ACTOR, mark)]).collect();
        encode(&vector, self.siblings())
    }
}

impl VersionVector {
    /// See [`EncodedObject::correction_mark`].
    pub fn correction_mark(&self) -> Option<Hlc> {
        mark_among(self.entries())
    }
}

fn mark_among(mut entries: impl Iterator<Item = (ActorId, Hlc)>) -> Option<Hlc> {
    entries.find(|(actor, _)| actor.to_u64() == MARK_ACTOR).map(|(_, time)| time)
}

fn entry(actor: u64, hlc: Hlc) -> Dot {
    Dot { hlc, actor: ActorId::from_u64(actor) }
}

fn encode<'a>(vector: &VersionVector, siblings: impl Iterator<Item = Sibling<'a>> + Clone) -> EncodedObject {
    let draft = Draft { vector: vector.entries(), siblings };
    let size = draft.measure();
    EncodedObject(draft.write(size, &mut BytesMut::with_capacity(size.1)))
}
