//! Checks what a watcher or the consumer of a feed receives: order (W2, F2), `Current` (W3, F3), listings (F7), and in
//! the end the replicas' state (W1, F1).
//!
//! States are compared by the objects in the nodes' replies, not by the digests on which the follower relies.

use core::ops::Range;

use bytes::{Bytes, BytesMut};
use rondo_protocol::causality::{Ballot, Hlc, VersionVector};
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::wire::DataAnswer;

use super::Violation;
use crate::history::{History, Key, Kind, Outcome};
use crate::registers::{self, RegisterOperation};

/// A watched key of the workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Watched {
    Versions(Key),
    Register(usize),
}

/// The state of one key as a watcher has seen it.
#[derive(Debug)]
pub struct KeyView {
    pub watched: Watched,
    /// The object of the last read that the follower has accepted.
    object: Option<EncodedObject>,
    /// The values of the last event; `None` before the first.
    values: Option<Vec<Bytes>>,
    /// A feed has no events for expiry.
    is_feed: bool,
    /// True from a restore until the next accepted read, which may be older than the previous one.
    pub may_go_back: bool,
}

/// The conditions under which a key may lack a version that it had.
#[derive(Clone, Copy, Debug)]
pub struct Excuses {
    /// Versions up to this time may have been purged.
    pub horizon: Hlc,
    /// Whether a majority of some key's replicas may have lost data.
    pub has_lost_majority: bool,
}

impl KeyView {
    pub fn new(watched: Watched, is_feed: bool) -> KeyView {
        KeyView { watched, object: None, values: None, is_feed, may_go_back: false }
    }

    /// Records an event.
    pub fn deliver(&mut self, answer: &DataAnswer) {
        self.values = Some(if let DataAnswer::Found { values, .. } = answer { values.clone() } else { Vec::new() });
    }

    /// Records that a listing has not named the key.
    pub fn omit(&mut self) {
        (self.object, self.values) = (None, Some(Vec::new()));
    }

    /// True if the state has the values that `copy` has at the time `wall`.
    pub fn equals(&self, copy: Option<&EncodedObject>, wall: Hlc) -> bool {
        let live = |object: Option<&EncodedObject>| match self.watched {
            Watched::Versions(_) => values_of(object.map(|object| object.at(wall, &mut BytesMut::new())).as_ref()),
            // A watcher's read deletes a register that has expired.
            Watched::Register(_) => {
                values_of(object.filter(|object| !self.is_feed || object.expires_at().is_none_or(|end| wall < end)))
            }
        };
        match self.is_feed {
            true => self.check_events().is_ok() && live(self.object.as_ref()) == live(copy),
            false => self.values == Some(live(copy)),
        }
    }

    /// Records an accepted read, and checks that it is not older than the previous one.
    pub fn accept(&mut self, object: Option<EncodedObject>, excuses: Excuses) -> Result<(), Violation> {
        let (before, may_go_back) =
            (core::mem::replace(&mut self.object, object), core::mem::take(&mut self.may_go_back));
        let Some(before) = before.filter(|_| !may_go_back) else { return Ok(()) };
        let is_in_order = match RegisterRecord::of(&before) {
            Some(record) => self.has_ballot(record.accepted, excuses),
            None => self.has_seen(&before.seen(), excuses) && (self.is_feed || !self.revives_value_of(&before)),
        };
        self.verdict(is_in_order || excuses.has_lost_majority, || format!("is older than the previous one, {before:?}"))
    }

    /// Checks that a listing may omit the key. It must name a key that is never deleted and never expires, if a strict
    /// majority has acknowledged a put within `span`, which ends when the listing begins.
    pub fn check_omitted(&self, span: Range<Instant>, history: &History, excuses: Excuses) -> Result<(), Violation> {
        let Watched::Versions(key) = self.watched else { return Ok(()) };
        let may_end = history.of_key(key).any(|(_, write)| write.kind == Kind::Delete || write.ttl.is_some());
        let is_stored = history.of_key(key).any(|(_, write)| {
            let is_within = span.start <= write.started && write.ended.is_some_and(|ended| ended < span.end);
            is_within && write.is_strict() && write.is_of_most() && matches!(write.outcome, Outcome::Written { .. })
        });
        let what = || format!("is missing from the listing that began at {:?}", span.end);
        self.verdict(may_end || !is_stored || excuses.has_lost_majority, what)
    }

    /// Checks that the last event has the values of the last accepted read.
    pub fn check_events(&self) -> Result<(), Violation> {
        let is_delivered = self.values.as_ref().is_none_or(|values| *values == values_of(self.object.as_ref()));
        self.verdict(is_delivered, || format!("was not delivered: the last event has {:?}", self.values))
    }

    /// Checks that the state covers the writes that a strict majority acknowledged within `span`.
    pub fn check_current(
        &self,
        Range { start, end: time }: Range<Instant>,
        (history, changes): (&History, &[RegisterOperation]),
        excuses: Excuses,
    ) -> Result<(), Violation> {
        self.verdict(self.values.is_some(), || format!("had no event before Current({time:?})"))?;
        let is_before = |ended: Option<Instant>| ended.is_some_and(|ended| ended < time) && !excuses.has_lost_majority;
        let missed = match self.watched {
            Watched::Versions(key) => history.of_key(key).find_map(|(id, write)| {
                let Outcome::Written { seen, .. } = &write.outcome else { return None };
                let counts =
                    write.is_strict() && write.is_of_most() && start <= write.started && is_before(write.ended);
                (counts && !self.has_seen(seen, excuses)).then(|| id.to_string())
            }),
            Watched::Register(key) => changes.iter().find_map(|told| {
                let registers::Outcome::Changed(version, _) = told.outcome else { return None };
                (told.key == key
                    && start <= told.started
                    && is_before(told.ended)
                    && !self.has_ballot(version, excuses))
                .then(|| format!("{told:?}"))
            }),
        };
        self.verdict(missed.is_none(), || format!("lacks {} at Current({time:?})", missed.unwrap_or_default()))
    }

    fn has_seen(&self, seen: &VersionVector, excuses: Excuses) -> bool {
        let own = self.object.as_ref().map(EncodedObject::seen).unwrap_or_default();
        let is_lww = matches!(self.watched, Watched::Versions(Key { lww: true, .. }));
        let covers = |(actor, hlc)| own.entries().any(|(known, upto)| (is_lww || known == actor) && hlc <= upto);
        seen.entries().all(|entry| entry.1 <= excuses.horizon || covers(entry))
    }

    fn has_ballot(&self, ballot: Ballot, excuses: Excuses) -> bool {
        let own = self.object.as_ref().and_then(RegisterRecord::of).unwrap_or_default();
        ballot <= own.accepted || ballot.dot.hlc <= excuses.horizon && own.accepted == Ballot::default()
    }

    /// True if a version has a value that was expired in `before`.
    fn revives_value_of(&self, before: &EncodedObject) -> bool {
        let was_expired = |dot| before.siblings().any(|sibling| sibling.dot == dot && sibling.kind.value().is_none());
        let mut siblings = self.object.iter().flat_map(EncodedObject::siblings);
        siblings.any(|sibling| sibling.kind.value().is_some() && was_expired(sibling.dot))
    }

    fn verdict(&self, is_kept: bool, what: impl FnOnce() -> String) -> Result<(), Violation> {
        match is_kept {
            true => Ok(()),
            false => {
                let dots: Vec<_> =
                    self.object.iter().flat_map(EncodedObject::siblings).map(|sibling| sibling.dot).collect();
                let checker = if self.is_feed { "feed" } else { "watch" };
                Err(Violation::new(checker, format!("the state {dots:?} of {:?} {}", self.watched, what())))
            }
        }
    }
}

/// The values of an object, without regard to their expiry.
fn values_of(object: Option<&EncodedObject>) -> Vec<Bytes> {
    let siblings = object.into_iter().flat_map(EncodedObject::siblings);
    siblings.filter_map(|sibling| sibling.kind.value().map(Bytes::copy_from_slice)).collect()
}
