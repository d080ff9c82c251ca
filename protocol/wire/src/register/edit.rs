//! Edits: read-modify-write operations on a register.
//!
//! Only the coordinator runs an edit. The other replicas receive the resulting state, so a new kind of edit needs no
//! message format.
//!
//! A retried edit must not be applied twice. So for each coordinator, the register stores the ballot under which its
//! latest edits were applied. The coordinator keeps the edits' answers for each ballot that it has tried. It replies
//! with the answers of the ballot that took effect.

use core::cmp::Ordering;
use core::fmt::Debug;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::OlderOutcomes;
use super::record::{RegisterRecord, Rejection, Remembered, Verdict};
use crate::causality::{Ballot, Hlc};
use crate::limits::VALUE_BYTES_MAX;

/// The sentinel for "this coordinator has never written the register". It is stored in `Remembered::sum`, which
/// otherwise holds the time of the coordinator's last read-modify-write update. Zero is unavailable as a sentinel,
/// because coordinators that do not track write times store zero.
const NEVER_WRITTEN: i64 = -1;

/// The content of a register, as an edit receives and returns it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Held {
    /// The register's value, of at most [`VALUE_BYTES_MAX`] bytes; `None` if it has none.
    pub value: Option<Bytes>,
    /// When the value expires, in whole milliseconds. `None` means that it never expires.
    pub expires_at: Option<Hlc>,
    /// The version of the value, or the default ballot if there is no value. Read-only: changes that an edit makes to
    /// this field are ignored.
    ///
    /// An edit may compare this version with one that a get has returned, but must not include it in its answer. If the
    /// value is overwritten within the same Paxos round, clients are given a different version for it.
    pub version: Ballot,
    /// A number that changes with each write of the register; see [`RegisterRecord::write_trace`]. It reveals that an
    /// absent value was set and deleted again (the ABA problem). While the register has a value, this field is 0; use
    /// the more precise `version` then. Read-only for edits.
    pub write_trace: u64,
    /// Set this flag to make an edit count as a write even if the register's content is unchanged. For example, an edit
    /// may set a value and then delete it.
    pub is_written: bool,
}

/// An atomic read-modify-write operation on a register.
pub trait Edit: Debug + Send + Sync {
    /// Applies the edit to the content `held`. Returns the register's new content and the answer for the requester.
    /// `now` is the coordinator's wall clock; `held` has not expired at that time.
    ///
    /// Returning the same buffer with the same expiry counts as no change and keeps the version, unless
    /// [`Held::is_written`] is set. An expiry that is not later than `now` deletes the value. A value that is too long
    /// is refused, and changes nothing.
    ///
    /// The edit may be applied again to another state, so it must not keep anything between calls.
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes);

    /// Like [`Edit::apply`], for an edit that must know its own version: a value that it writes gets `ballot`. A later
    /// write in the same Paxos round gets that version too, so only version and content together identify the write.
    fn apply_under(&self, _ballot: &Ballot, now: Hlc, held: Held) -> (Held, Bytes) {
        self.apply(now, held)
    }

    /// Bytes that the edit holds in memory, such as new values.
    fn bytes(&self) -> usize;

    /// False if the edit cannot make the content larger, so that a full keyspace accepts it.
    fn may_add(&self) -> bool {
        true
    }
}

/// Compares edits by address.
impl PartialEq for dyn Edit {
    fn eq(&self, other: &dyn Edit) -> bool {
        core::ptr::addr_eq(self, other)
    }
}

impl Eq for dyn Edit {}

/// The result of applying an edit to a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Edited {
    pub answer: Bytes,
    /// True if the edit counts as a write, which gives the register a new version.
    pub is_written: bool,
}

/// The ID of a batch of read-modify-write operations on a register. It is the Paxos ballot of the first attempt, and
/// stays the same across retries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EditId(pub Ballot);

impl EditId {
    /// Returns a pseudo client ID for this batch's coordinator. A register detects retries per client ID, so the
    /// coordinator needs one too. The ID is a hash of the coordinator's actor ID, and so is distributed like the random
    /// IDs of real clients.
    fn editor(self) -> u64 {
        xxh3_64_with_seed(b"edits", self.0.dot.actor.to_u64())
    }

    /// The sequence number of this batch of read-modify-write operations. It increases with each batch from the same
    /// coordinator.
    fn number(self) -> u64 {
        self.0.dot.hlc.0
    }
}

impl RegisterRecord {
    /// Checks whether the read-modify-write batch `id` was already applied to the register. Returns the ballot under
    /// which it was applied, or `None` if it was not.
    pub fn find_edit(&self, id: EditId) -> Result<Option<Ballot>, Rejection> {
        let Some(last) = self.remembered.iter().find(|outcome| outcome.client == id.editor()) else {
            // No outcome is stored for this coordinator: either the batch was never applied, or its outcome was
            // evicted. That outcome's ballot would be at least `id.0`, so eviction is ruled out if all evicted ballots
            // are lower.
            return if self.forgotten < id.0 { Ok(None) } else { Err(Rejection::NotRemembered) };
        };
        match last.number.cmp(&id.number()) {
            Ordering::Less => Ok(None),
            Ordering::Equal => Ok(Some(last.ballot)),
            Ordering::Greater => Err(Rejection::GoneOn),
        }
    }

    /// Applies `edit` to the record under `ballot`. Fails without a change if the new value is too long.
    pub fn edit(&mut self, ballot: Ballot, now: Hlc, edit: &dyn Edit) -> Result<Edited, Rejection> {
        let held = Held {
            value: self.value.clone(),
            expires_at: self.expires_at,
            version: self.written,
            write_trace: if self.value.is_none() { self.write_trace() } else { 0 },
            is_written: false,
        };
        let (Held { value, expires_at, is_written, .. }, answer) = edit.apply_under(&ballot, now, held);
        if value.as_ref().is_some_and(|value| VALUE_BYTES_MAX < value.len()) {
            return Err(Rejection::TooLong);
        }
        // Truncate the expiry time, because records store it in whole milliseconds.
        let expires_at =
            if value.is_some() { expires_at.map(|expiry| Hlc::from_millis(expiry.millis())) } else { None };
        let place = |value: &Option<Bytes>| value.as_ref().map(|value| (value.as_ptr(), value.len()));
        let is_written = is_written || place(&value) != place(&self.value) || expires_at != self.expires_at;
        if is_written {
            self.written = if value.is_some() { ballot } else { Ballot::default() };
            self.value = value;
            self.expires_at = expires_at;
            self.expire(now);
        }
        Ok(Edited { answer, is_written })
    }

    /// Records that the read-modify-write batch `id` was applied under `ballot`, so that a retry does not apply it
    /// again.
    ///
    /// The entry is a `Remembered` whose client is the coordinator. Its otherwise unused `sum` field holds the time at
    /// which this coordinator's batches last wrote a value.
    pub fn remember_edits(&mut self, id: EditId, ballot: Ballot, is_written: bool, older: &mut OlderOutcomes) {
        let (client, number) = (id.editor(), id.number());
        let sum = match self.remembered.iter().find(|outcome| outcome.client == client) {
            _ if is_written => ballot.dot.hlc.0 as i64,
            Some(last) => last.written_at().map_or(NEVER_WRITTEN, |time| time as i64),
            None => NEVER_WRITTEN,
        };
        self.remember(Remembered { client, number, ballot, verdict: Verdict::Done, sum }, older);
    }

    /// Returns a number that changes with each write of the register. Unlike the version, it also reveals that an
    /// absent value was set and deleted again. The number is 0 for a register that was never written, or whose record
    /// was purged after a deletion.
    ///
    /// Reads and read-only edits do not change the number. It may change without a write: when a client's change fails,
    /// or when the outcome of an old change is evicted from the record.
    pub fn write_trace(&self) -> u64 {
        let traces = self.remembered.iter().filter_map(|outcome| {
            outcome.written_at().map(|time| xxh3_64_with_seed(&time.to_le_bytes(), outcome.client))
        });
        traces.fold(self.forgotten.dot.hlc.0, u64::wrapping_add)
    }
}

impl Remembered {
    /// Returns the ballot timestamp of this client's last possible write to the register, or `None` if the client has
    /// never written it.
    fn written_at(&self) -> Option<u64> {
        match (self.verdict, self.sum) {
            (Verdict::Done, NEVER_WRITTEN) => None,
            (Verdict::Done, 0) | (Verdict::Added | Verdict::Conflict, _) => Some(self.ballot.dot.hlc.0),
            (Verdict::Done, time) => Some(time as u64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{ActorId, Dot};
    use crate::limits::REGISTER_CLIENTS_MAX;

    fn ballot(round: u64, actor: u64) -> Ballot {
        Ballot { epoch: 1, dot: Dot { hlc: Hlc(round), actor: ActorId::from_u64(actor) } }
    }

    /// Replaces the content and answers with the old value.
    #[derive(Debug)]
    struct Replace(Option<Bytes>, Option<Hlc>);

    impl Edit for Replace {
        fn apply(&self, _: Hlc, held: Held) -> (Held, Bytes) {
            let answer = held.value.clone().unwrap_or_default();
            (Held { value: self.0.clone(), expires_at: self.1, ..held }, answer)
        }

        fn bytes(&self) -> usize {
            self.0.as_ref().map_or(0, Bytes::len)
        }
    }

    /// Changes nothing.
    #[derive(Debug)]
    struct Look;

    impl Edit for Look {
        fn apply(&self, _: Hlc, held: Held) -> (Held, Bytes) {
            let answer = held.value.clone().unwrap_or_default();
            (held, answer)
        }

        fn bytes(&self) -> usize {
            0
        }
    }

    fn edit(record: &mut RegisterRecord, round: u64, edit: &dyn Edit) -> Result<Bytes, Rejection> {
        let edited = record.edit(ballot(round, 1), Hlc(round), edit)?;
        record.remember_edits(
            EditId(ballot(round, 1)),
            ballot(round, 1),
            edited.is_written,
            &mut OlderOutcomes::since(Ballot::default()),
        );
        Ok(edited.answer)
    }

    #[test]
    fn an_edit_answers_from_what_was_held_and_gives_a_new_version_only_to_a_change() {
        let mut record = RegisterRecord::default();
        let put = |text: &'static str| Replace(Some(text.into()), None);
        assert_eq!(edit(&mut record, 1, &put("plum")), Ok(Bytes::new()));
        assert_eq!(edit(&mut record, 2, &put("pear")), Ok("plum".into()));
        assert_eq!(edit(&mut record, 3, &Look), Ok("pear".into()));
        assert_eq!((record.value.as_deref(), record.written), (Some(&b"pear"[..]), ballot(2, 1)));
        assert_eq!(edit(&mut record, 4, &Replace(None, Some(Hlc::from_millis(9)))), Ok("pear".into()));
        assert_eq!((record.value.clone(), record.expires_at, record.written), (None, None, Ballot::default()));
        assert_eq!(
            edit(&mut record, 5, &Replace(Some(vec![0; VALUE_BYTES_MAX + 1].into()), None)),
            Err(Rejection::TooLong)
        );
        assert_eq!(record.value, None);
    }

    #[test]
    fn a_value_that_was_set_and_deleted_leaves_a_trace_and_a_look_leaves_none() {
        let mut record = RegisterRecord::default();
        assert!(edit(&mut record, 1, &Look).is_ok());
        assert_eq!(record.write_trace(), 0);
        let mut traces = vec![0];
        for round in [2, 5] {
            assert!(edit(&mut record, round, &Replace(Some("plum".into()), None)).is_ok());
            assert!(edit(&mut record, round + 1, &Replace(None, None)).is_ok());
            let trace = record.write_trace();
            assert!(!traces.contains(&trace));
            assert!(edit(&mut record, round + 2, &Look).is_ok());
            assert_eq!(RegisterRecord::of(&record.encode()).map(|stored| stored.write_trace()), Some(trace));
            traces.push(trace);
        }
    }

    #[test]
    fn an_expiry_has_whole_milliseconds_and_one_in_the_past_deletes() {
        let mut record = RegisterRecord::default();
        let fraction = Hlc(Hlc::from_millis(7).0 + 5);
        assert!(edit(&mut record, 1, &Replace(Some("plum".into()), Some(fraction))).is_ok());
        assert_eq!(record.expires_at, Some(Hlc::from_millis(7)));
        let past = Replace(Some("plum".into()), Some(Hlc(3)));
        assert!(edit(&mut record, 4, &past).is_ok());
        assert_eq!((record.value, record.expires_at, record.written), (None, None, Ballot::default()));
    }

    #[test]
    fn a_later_attempt_finds_under_which_ballot_the_edit_was_made() {
        let (mut record, first) = (RegisterRecord::default(), EditId(ballot(1, 1)));
        assert_eq!(record.find_edit(first), Ok(None));
        record.remember_edits(first, ballot(5, 1), true, &mut OlderOutcomes::since(Ballot::default()));
        assert_eq!(record.find_edit(first), Ok(Some(ballot(5, 1))));
        assert_eq!(record.find_edit(EditId(ballot(1, 2))), Ok(None), "the edit of another coordinator");
        assert_eq!(record.find_edit(EditId(ballot(6, 1))), Ok(None));
        record.remember_edits(EditId(ballot(6, 1)), ballot(6, 1), true, &mut OlderOutcomes::since(Ballot::default()));
        assert_eq!(record.find_edit(first), Err(Rejection::GoneOn));
        for other in 2..2 + REGISTER_CLIENTS_MAX as u64 {
            record.remember_edits(
                EditId(ballot(7, other)),
                ballot(7, other),
                true,
                &mut OlderOutcomes::since(Ballot::default()),
            );
        }
        assert_eq!(record.find_edit(EditId(ballot(6, 1))), Err(Rejection::NotRemembered));
        assert_eq!(record.find_edit(EditId(ballot(9, 1))), Ok(None), "it is later than all that was forgotten");
    }
}
