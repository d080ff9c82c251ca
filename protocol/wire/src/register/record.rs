//! The record that a replica stores for a register: value, Paxos promise, and the outcomes of recent changes.
//!
//! It is stored as an ordinary object, so the log, the store and repair treat it like any other. Merkle tree
//! fingerprints therefore cover the promise too. Repair may copy a higher promise from another replica, which is
//! harmless.

use core::cmp::Ordering;

use bytes::Bytes;

use super::OlderOutcomes;
use crate::causality::Hlc;
use crate::causality::ballot::Ballot;
use crate::causality::context::{self, ContextError};
use crate::encoding::{DecodeError, Field, ObjectDecodeError, Reader, fields, numbered};
use crate::limits::{OBJECT_BYTES_MAX, REGISTER_CLIENTS_MAX, VALUE_BYTES_MAX};
use crate::message::request::{Action, Change, Condition};
use crate::object::layout::{KIND_EXPIRING, KIND_TOMBSTONE, KIND_VALUE};
use crate::planted::{Planted, is_planted};
use crate::ring::Token;

/// The first byte of an object that holds a register.
pub(crate) const LAYOUT: u8 = 2;

/// A register as one replica knows it. The default is a key that was never written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RegisterRecord {
    pub promised: Ballot,
    /// The ballot under which this record was accepted.
    pub accepted: Ballot,
    /// The value's version: the ballot under which the value was last changed. If there is no value, it is the default
    /// ballot.
    pub written: Ballot,
    pub value: Option<Bytes>,
    /// When the value expires.
    pub expires_at: Option<Hlc>,
    /// The outcome of each recent client's last change, oldest first. Used to recognize retries.
    pub remembered: Vec<Remembered>,
    /// The highest ballot among the write outcomes evicted from `remembered`, the list that detects retries.
    pub forgotten: Ballot,
}

/// The outcome of a client's last change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Remembered {
    pub client: u64,
    /// The sequence number that the client gave the change.
    pub number: u64,
    /// The ballot under which the change took effect or failed.
    pub ballot: Ballot,
    pub verdict: Verdict,
    /// The register's new value after a successful increment; 0 for other client changes.
    ///
    /// Entries for a coordinator's read-modify-write operations reuse this field for the time of their last write. See
    /// [`RegisterRecord::write_trace`].
    pub sum: i64,
}

numbered! {
    /// The outcome of a change.
    Verdict: u8 {
        /// The put or delete succeeded.
        Done = 1,
        /// The increment succeeded, and the key holds the new total.
        Added = 2,
        /// The change failed because its condition does not hold. An increment also fails if the value is not a number
        /// or would overflow.
        Conflict = 3,
    }
}

fields!(Remembered: client, number, ballot, verdict + 7, sum);

/// The version of a register that a client has seen. Clients receive it as the key's context and send it back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Version {
    /// The version of the value.
    pub written: Ballot,
    /// The register's accepted ballot at the time when the client received this version.
    ///
    /// It helps to detect retries when the register stores no outcome for the client. The client's next change can only
    /// take effect under a higher ballot. If no outcome with a higher ballot was evicted, that change has not been
    /// applied yet.
    pub seen: Ballot,
}

fields!(Version: written, seen);

/// The reason why a change is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// The client has already sent a later change, so this change is obsolete.
    GoneOn,
    /// The change may have been applied already, but its outcome was evicted from the record.
    NotRemembered,
    /// The new value exceeds the size limit.
    TooLong,
}

impl Version {
    /// Appends this version to `out`, encoded as the causal context that is sent to clients.
    pub(crate) fn append_context(&self, token_low: u32, out: &mut Vec<u8>) {
        let mut seen = Vec::with_capacity(48);
        self.append(&mut seen);
        context::append_register(token_low, &seen, out);
    }

    /// Decodes a register version from the causal context that a client has sent. `token` identifies the key that the
    /// context must belong to.
    pub fn of_context(bytes: &Bytes, token: Token) -> Result<Version, ContextError> {
        let Some(body) = context::open_register(bytes, token)? else { return Ok(Version::default()) };
        let mut reader = Reader::new(body);
        let version = reader.read("version").map_err(|_| ContextError::Garbage)?;
        reader.finish().map_err(|_| ContextError::Garbage).map(|()| version)
    }
}

impl RegisterRecord {
    #[inline]
    pub fn has_expired(&self, now: Hlc) -> bool {
        self.expires_at.is_some_and(|expiry| expiry <= now)
    }

    /// Deletes the value if it has expired by `now`. The coordinator includes this deletion in the record that it
    /// proposes. Once the replicas agree on that record, the value is gone even for nodes whose clocks are behind.
    #[inline]
    pub fn expire(&mut self, now: Hlc) {
        if self.has_expired(now) {
            self.value = None;
            self.expires_at = None;
            self.written = Ballot::default();
        }
    }

    /// Applies `change` under `ballot` unless it was applied before, and returns its outcome. A new value expires at
    /// `expiry`. An increment of an existing value keeps that value's expiry.
    pub fn make(
        &mut self,
        ballot: Ballot,
        known: Version,
        change: &Change,
        expiry: Option<Hlc>,
    ) -> Result<Remembered, Rejection> {
        let mut older = OlderOutcomes::since(self.forgotten);
        self.make_knowing(&mut older, (ballot, known), change, expiry)
    }

    /// Applies `change` unless it was applied before, like `make`. To recognize a retry, it also searches `older`, the
    /// outcomes that were evicted from the record.
    pub fn make_knowing(
        &mut self,
        older: &mut OlderOutcomes,
        (ballot, known): (Ballot, Version),
        change: &Change,
        expiry: Option<Hlc>,
    ) -> Result<Remembered, Rejection> {
        let last = self.remembered.iter().find(|outcome| outcome.client == change.client).copied();
        let mut last = last.or_else(|| older.find(change.client));
        if is_planted(Planted::RetryIsNew) {
            last = None;
        }
        match last.map(|last| (last, last.number.cmp(&change.number))) {
            Some((last, Ordering::Equal)) => return Ok(last),
            Some((_, Ordering::Greater)) => return Err(Rejection::GoneOn),
            Some((_, Ordering::Less)) => {}
            None if older.reach(known.seen) => {}
            None => return Err(Rejection::NotRemembered),
        }
        let (verdict, sum) = self.apply(ballot, known, change, expiry);
        let outcome = Remembered { client: change.client, number: change.number, ballot, verdict, sum };
        self.remember(outcome, older);
        Ok(outcome)
    }

    /// Stores `outcome` as the last one of its client. If the client is new and the list is full, the oldest outcome is
    /// evicted to `older`.
    pub(super) fn remember(&mut self, outcome: Remembered, older: &mut OlderOutcomes) {
        if let Some(place) = self.remembered.iter().position(|known| known.client == outcome.client) {
            self.remembered.remove(place);
        } else if self.remembered.len() == REGISTER_CLIENTS_MAX {
            let oldest = self.remembered.remove(0);
            self.forgotten = self.forgotten.max(oldest.ballot);
            older.add(oldest);
        }
        self.remembered.push(outcome);
    }

    /// Overwrites the ballot stored with the outcome of `client`'s last change. If the client retries that change, it
    /// receives this ballot as the version.
    pub fn replace_ballot(&mut self, client: u64, ballot: Ballot) {
        if let Some(outcome) = self.remembered.iter_mut().find(|outcome| outcome.client == client) {
            outcome.ballot = ballot;
        }
    }

    fn apply(&mut self, ballot: Ballot, known: Version, change: &Change, expiry: Option<Hlc>) -> (Verdict, i64) {
        let holds = match &change.condition {
            Condition::Always => true,
            Condition::Absent => self.value.is_none(),
            Condition::Unchanged => self.written == known.written,
            Condition::Value(value) => self.value.as_ref() == Some(value),
        };
        let (verdict, sum, value) = match &change.action {
            _ if !holds => return (Verdict::Conflict, 0),
            Action::Put(value) => (Verdict::Done, 0, Some(value.clone())),
            Action::Delete => (Verdict::Done, 0, None),
            Action::Add(more) => match self.number().and_then(|number| number.checked_add(*more)) {
                Some(sum) => (Verdict::Added, sum, Some(sum.to_string().into())),
                None => return (Verdict::Conflict, 0),
            },
        };
        self.expires_at = match &change.action {
            Action::Add(_) if self.value.is_some() => self.expires_at,
            Action::Put(_) | Action::Add(_) => expiry,
            Action::Delete => None,
        };
        // An absent value always has the default version. So a deleted value looks the same as one that never existed.
        self.written = if value.is_some() { ballot } else { Ballot::default() };
        self.value = value;
        (verdict, sum)
    }

    /// The value as a number. An absent value is 0.
    fn number(&self) -> Option<i64> {
        let Some(value) = &self.value else { return Some(0) };
        core::str::from_utf8(value).ok()?.parse().ok()
    }

    /// Merges this record with the copy that another replica has `offered`, keeping the newer value and the higher
    /// Paxos promise.
    ///
    /// Returns `None` if the offered value is newer, but its ballot is lower than this replica has promised. Taking the
    /// value would break the promise, so the replicas must run a new Paxos round instead. The check is skipped if
    /// `votes` is false, which means that this replica does not vote in Paxos rounds.
    #[inline]
    pub fn meet(&self, offered: &RegisterRecord, votes: bool) -> Option<RegisterRecord> {
        let promised = self.promised.max(offered.promised);
        let newer = if self.accepted < offered.accepted { offered } else { self };
        let breaks_promise = self.accepted < offered.accepted && offered.accepted < self.promised;
        if votes && breaks_promise {
            return None;
        }
        Some(RegisterRecord { promised, ..newer.clone() })
    }

    /// Encodes the record as an object. It starts like any other object, with one entry of the version vector and one
    /// version:
    ///
    /// ```text
    /// u8 layout = 2 | u8 zero | u16 entries (0 or 1) | u16 versions (the same) | u16 remembered
    /// if versions is 1: u64 actor | u64 hlc | u64 hlc | u64 actor | u8 kind | 3 zero bytes | u32 length
    ///                   | u64 expiry in ms (only if the kind expires) | bytes
    /// u64 epoch of the version | promised | accepted | forgotten | remembered
    /// ```
    /// The kinds are those of [`crate::object::EncodedObject`].
    pub(crate) fn to_bytes(&self) -> Bytes {
        let mut out = Vec::with_capacity(128 + self.value.as_ref().map_or(0, Bytes::len) + 56 * self.remembered.len());
        let versions = u16::from(self.written != Ballot::default());
        out.extend_from_slice(&[LAYOUT, 0]);
        versions.append(&mut out);
        versions.append(&mut out);
        (self.remembered.len() as u16).append(&mut out);
        if versions != 0 {
            let dot = self.written.dot;
            dot.actor.append(&mut out);
            dot.hlc.append(&mut out);
            dot.append(&mut out);
            let kind = match (&self.value, self.expires_at) {
                (Some(_), Some(_)) => KIND_EXPIRING,
                (Some(_), None) => KIND_VALUE,
                (None, _) => KIND_TOMBSTONE,
            };
            out.extend_from_slice(&[kind, 0, 0, 0]);
            let value = self.value.as_deref().unwrap_or_default();
            (value.len() as u32).append(&mut out);
            self.expires_at.iter().for_each(|expiry| expiry.millis().append(&mut out));
            out.extend_from_slice(value);
        }
        self.written.epoch.append(&mut out);
        [self.promised, self.accepted, self.forgotten].iter().for_each(|ballot| ballot.append(&mut out));
        self.remembered.iter().for_each(|outcome| outcome.append(&mut out));
        out.into()
    }

    /// Decodes the register in the bytes of an object; `None` if it holds none.
    #[inline]
    pub(crate) fn of_bytes(object: &Bytes) -> Option<RegisterRecord> {
        if object.first() != Some(&LAYOUT) {
            return None;
        }
        RegisterRecord::read(object.clone()).ok()
    }

    /// Checks that untrusted bytes are a register in canonical encoding and within the limits.
    pub(crate) fn check(bytes: &Bytes) -> Result<(), ObjectDecodeError> {
        let wrong = |what| ObjectDecodeError { what, at: 0 };
        if OBJECT_BYTES_MAX < bytes.len() {
            return Err(wrong("the register is larger than the maximum object size"));
        }
        let record =
            RegisterRecord::read(bytes.clone()).map_err(|_| wrong("the stored register value cannot be decoded"))?;
        let is_small = record.value.as_ref().is_none_or(|value| value.len() <= VALUE_BYTES_MAX);
        let is_ours =
            is_small && record.expires_at.is_none_or(|expiry| expiry.millis() != 0) && record.to_bytes() == *bytes;
        if is_ours { Ok(()) } else { Err(wrong("the register's value is too long or is incorrectly encoded")) }
    }

    pub(crate) fn read(bytes: Bytes) -> Result<RegisterRecord, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.read::<u16>("layout")?;
        let (versions, _, outcomes): (u16, u16, u16) =
            (reader.read("entries")?, reader.read("versions")?, reader.read("remembered")?);
        let mut record = RegisterRecord::default();
        if versions != 0 {
            reader.read::<[u64; 2]>("entry")?;
            record.written.dot = reader.read("dot")?;
            let (kind, length): (u32, usize) = (reader.read("kind")?, reader.length("value length")?);
            if kind == u32::from(KIND_EXPIRING) {
                record.expires_at = Some(Hlc::from_millis(reader.read("expiry")?));
            }
            let value = reader.bytes(length, "value")?;
            record.value = if kind == u32::from(KIND_TOMBSTONE) { None } else { Some(value) };
        }
        record.written.epoch = reader.read("epoch")?;
        record.promised = reader.read("promised")?;
        record.accepted = reader.read("accepted")?;
        record.forgotten = reader.read("forgotten")?;
        let outcomes =
            reader.list(outcomes.into(), REGISTER_CLIENTS_MAX, "remembered", |reader| reader.read("outcome"));
        record.remembered = outcomes?;
        reader.finish().map(|()| record)
    }

    /// Returns the register's version for a client. It consists of the ballot that last changed the value, and the last
    /// accepted ballot.
    #[inline]
    pub(crate) fn version(&self) -> Version {
        Version { written: self.written, seen: self.accepted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{ActorId, Dot, Hlc};
    use crate::object::EncodedObject;

    fn ballot(round: u64) -> Ballot {
        Ballot { epoch: 1, dot: Dot { hlc: Hlc(round), actor: ActorId::from_u64(7) } }
    }

    fn change(client: u64, number: u64, condition: Condition, action: Action) -> Change {
        Change { client, number, since: 0, context: Bytes::new(), condition, action }
    }

    fn make(record: &mut RegisterRecord, round: u64, change: &Change) -> Result<(Verdict, i64), Rejection> {
        let known = record.version();
        record.make(ballot(round), known, change, Some(Hlc::from_millis(round))).map(|made| (made.verdict, made.sum))
    }

    #[test]
    fn a_change_is_made_once_and_each_try_is_told_the_same() {
        let mut record = RegisterRecord::default();
        let add = change(1, 1, Condition::Always, Action::Add(5));
        assert_eq!(make(&mut record, 1, &add), Ok((Verdict::Added, 5)));
        assert_eq!(make(&mut record, 2, &change(2, 1, Condition::Always, Action::Add(1))), Ok((Verdict::Added, 6)));
        assert_eq!(make(&mut record, 3, &add), Ok((Verdict::Added, 5)), "it is told what it was told before");
        assert_eq!(record.value.as_deref(), Some(&b"6"[..]));
        assert_eq!(make(&mut record, 4, &change(1, 2, Condition::Absent, Action::Delete)), Ok((Verdict::Conflict, 0)));
        assert_eq!(make(&mut record, 5, &add), Err(Rejection::GoneOn));
    }

    #[test]
    fn a_change_that_may_be_forgotten_is_not_applied_as_a_new_one() {
        let (mut record, first) = (RegisterRecord::default(), change(0, 1, Condition::Always, Action::Add(1)));
        let before = record.version();
        for client in 0..=REGISTER_CLIENTS_MAX as u64 {
            let add = change(client, 1, Condition::Always, Action::Add(1));
            assert!(record.make(ballot(client + 1), before, &add, None).is_ok());
        }
        assert_eq!(record.make(ballot(99), before, &first, None), Err(Rejection::NotRemembered));
        record.accepted = ballot(65);
        assert!(make(&mut record, 99, &change(0, 2, Condition::Always, Action::Add(1))).is_ok(), "it has looked since");
    }

    #[test]
    fn what_is_no_number_is_not_added_to() {
        for (value, more) in [("few", 1), ("", 1), ("9223372036854775807", 1), ("-9223372036854775808", -1)] {
            let mut record = RegisterRecord { value: Some(value.into()), ..RegisterRecord::default() };
            let add = change(1, 1, Condition::Always, Action::Add(more));
            assert_eq!(make(&mut record, 1, &add), Ok((Verdict::Conflict, 0)), "{value:?}");
            assert_eq!(record.value.as_deref(), Some(value.as_bytes()));
        }
    }

    #[test]
    fn a_record_survives_its_way_through_an_object_which_reads_like_any_other() {
        let mut record = RegisterRecord { promised: ballot(9), accepted: ballot(8), ..RegisterRecord::default() };
        let empty = EncodedObject::decode(record.encode().bytes().clone()).expect("one of ours");
        assert!(RegisterRecord::of(&empty) == Some(record.clone()) && empty.is_deleted());
        assert_eq!(empty.purge_at(), Some(ballot(9).dot.hlc), "what was promised last");
        assert!(make(&mut record, 8, &change(1, 1, Condition::Always, Action::Put("plum".into()))).is_ok());
        let object = EncodedObject::decode(record.encode().bytes().clone()).expect("one of ours");
        let values: Vec<_> = object.siblings().filter_map(|sibling| sibling.kind.value()).collect();
        assert_eq!((RegisterRecord::of(&object), values), (Some(record.clone()), vec![&b"plum"[..]]));
        for place in 0..object.bytes().len() {
            let mut damaged = object.bytes().to_vec();
            damaged.truncate(place);
            assert!(EncodedObject::decode(damaged.into()).is_err(), "cut at {place}");
        }
    }

    #[test]
    fn an_addition_does_not_prolong_what_it_adds_to_and_what_is_over_is_deleted_like_by_a_change() {
        let mut record = RegisterRecord::default();
        // Each change names another expiry for a new value.
        for round in 1..4 {
            let add = change(1, round, Condition::Always, Action::Add(5));
            assert_eq!(make(&mut record, round, &add), Ok((Verdict::Added, 5 * round as i64)));
            assert_eq!(record.expires_at, Some(Hlc::from_millis(1)));
        }
        assert_eq!(
            EncodedObject::decode(record.encode().bytes().clone()).ok().and_then(|it| RegisterRecord::of(&it)),
            Some(record.clone())
        );
        record.expire(Hlc(Hlc::from_millis(1).0 - 1));
        assert_eq!((record.value.as_deref(), record.written), (Some(&b"15"[..]), ballot(3)));
        record.expire(Hlc::from_millis(1));
        assert_eq!((record.value.as_deref(), record.expires_at, record.written), (None, None, Ballot::default()));
        assert_eq!(
            make(&mut record, 5, &change(1, 4, Condition::Absent, Action::Put("plum".into()))),
            Ok((Verdict::Done, 0))
        );
        assert_eq!(make(&mut record, 6, &change(1, 5, Condition::Always, Action::Delete)), Ok((Verdict::Done, 0)));
        assert_eq!(record.expires_at, None);
    }

    #[test]
    fn a_pulled_copy_does_not_break_a_promise() {
        let own = RegisterRecord { promised: ballot(9), accepted: ballot(3), ..RegisterRecord::default() };
        let offered = RegisterRecord { promised: ballot(6), accepted: ballot(5), ..RegisterRecord::default() };
        assert_eq!(own.meet(&offered, true), None);
        let taken = own.meet(&offered, false).expect("whoever does not vote has promised nothing");
        assert_eq!((taken.accepted, taken.promised), (ballot(5), ballot(9)));
        assert_eq!(offered.meet(&own, true).map(|met| (met.accepted, met.promised)), Some((ballot(5), ballot(9))));
    }
}
