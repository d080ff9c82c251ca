//! Counts replies as clients see them: by keyspace, kind of request and outcome.
//!
//! Only keyspaces of the cluster have counters of their own, up to [`KEYSPACES_COUNTED_MAX`]. All other names share one entry, so that
//! clients cannot make the counters grow without bound.

use core::time::Duration;
use std::sync::Arc;

use ahash::AHashMap;
use rondo_protocol::wire::quota::QuotaRefusal;
use rondo_protocol::wire::reply::{DataReply, Refusal};

use crate::clients::calls::RequestKind;
use crate::clients::limits::KEYSPACES_COUNTED_MAX;
use crate::histogram::Histogram;

/// The outcome of a request for its client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AnswerOutcome {
    /// The request succeeded: the key was found, not found, or stored.
    Done,
    /// The request had no effect and is invalid: for example, its key is too long, its keyspace unknown,
    /// or a quota has refused it.
    Invalid,
    /// The request had no effect because of the cluster's state. A retry may succeed.
    Refused,
    /// The request may have taken effect.
    Unknown,
}

impl AnswerOutcome {
    /// All outcomes, in the order of their discriminants.
    pub const ALL: [AnswerOutcome; 4] =
        [AnswerOutcome::Done, AnswerOutcome::Invalid, AnswerOutcome::Refused, AnswerOutcome::Unknown];

    fn of(reply: &DataReply) -> AnswerOutcome {
        match reply {
            DataReply::Found { .. }
            | DataReply::NotFound { .. }
            | DataReply::Stored { .. }
            | DataReply::Changed { .. }
            | DataReply::Conflict { .. }
            | DataReply::Edited { .. }
            | DataReply::Watched { .. }
            | DataReply::Keys { .. } => AnswerOutcome::Done,
            DataReply::Refused { .. } if QuotaRefusal::in_reply(reply).is_some() => AnswerOutcome::Invalid,
            DataReply::Refused { refusal, .. } if refusal.is_retryable() => AnswerOutcome::Refused,
            DataReply::Refused { .. } => AnswerOutcome::Invalid,
            DataReply::Unknown { .. } => AnswerOutcome::Unknown,
        }
    }
}

/// Identifies a keyspace by its index in the shard's list of per-keyspace reply counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyspacePlace(u8);

const _: () = assert!(KEYSPACES_COUNTED_MAX < u8::MAX as usize);

/// The reply counters of a shard since its start, by keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplyCounters {
    keyspaces: Vec<KeyspaceAnswers>,
    /// The index of each keyspace's counters, by keyspace name.
    places: AHashMap<Box<[u8]>, KeyspacePlace>,
    /// Refused and invalid requests, by the refusal's index in [`Refusal::ALL`].
    pub refusals: [u64; Refusal::ALL.len()],
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyspaceAnswers {
    /// The keyspace's name. The entry shared by all keyspaces without their own counters is called `(other)`, which is
    /// not a valid keyspace name.
    pub name: Arc<str>,
    /// Requests for single keys, by [`RequestKind`] and [`AnswerOutcome`].
    pub requests: [[u64; AnswerOutcome::ALL.len()]; RequestKind::ALL.len()],
    /// Requests that did not reach their quorum.
    pub quorum_failures: u64,
    /// Writes that were refused because the keyspace had reached its quota.
    pub full_refusals: u64,
    /// Time from reading a frame to sending its reply, by [`RequestKind`]. A batch counts for the keyspace of its first key.
    pub latency: [Histogram; RequestKind::ALL.len()],
}

impl KeyspaceAnswers {
    fn new(name: &str) -> KeyspaceAnswers {
        KeyspaceAnswers {
            name: name.into(),
            requests: Default::default(),
            quorum_failures: 0,
            full_refusals: 0,
            latency: Default::default(),
        }
    }

    /// The requests that the cluster has refused for its state, or whose outcome is unknown.
    pub(in crate::clients) fn failed(&self) -> u64 {
        let of = |counts: &[u64; 4]| counts[AnswerOutcome::Refused as usize] + counts[AnswerOutcome::Unknown as usize];
        self.requests.iter().map(of).sum()
    }
}

impl Default for ReplyCounters {
    fn default() -> ReplyCounters {
        let keyspaces = vec![KeyspaceAnswers::new("(other)")];
        ReplyCounters { keyspaces, places: AHashMap::default(), refusals: [0; Refusal::ALL.len()] }
    }
}

impl ReplyCounters {
    /// Returns the counters of all keyspaces: first the shared `(other)` entry, then each keyspace that has its own
    /// counters.
    pub fn keyspaces(&self) -> &[KeyspaceAnswers] {
        &self.keyspaces
    }

    /// Gives each named keyspace its own counters, up to the limit. Counters are never removed, so that no metric
    /// decreases.
    pub fn add_keyspaces<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        for name in names {
            let place = self.keyspaces.len();
            if place <= KEYSPACES_COUNTED_MAX && !self.places.contains_key(name.as_bytes()) {
                self.places.insert(name.as_bytes().into(), KeyspacePlace(place as u8));
                self.keyspaces.push(KeyspaceAnswers::new(name));
            }
        }
    }

    pub fn place_of(&self, name: &[u8]) -> KeyspacePlace {
        self.places.get(name).copied().unwrap_or_default()
    }

    /// Records in the keyspace's latency histogram that `count` request frames each took `time`.
    pub fn record(&mut self, keyspace: KeyspacePlace, kind: RequestKind, time: Duration, count: u32) {
        self.keyspaces[usize::from(keyspace.0)].latency[kind as usize].record_many(time, count);
    }

    /// The latencies of all keyspaces and kinds of request.
    pub(in crate::clients) fn latency(&self) -> Histogram {
        let mut all = Histogram::default();
        self.keyspaces.iter().flat_map(|keyspace| &keyspace.latency).for_each(|latency| all.add(latency));
        all
    }

    /// Counts gets that have found a value.
    pub(in crate::clients) fn count_found(&mut self, keyspace: KeyspacePlace, count: u32) {
        let gets = &mut self.keyspaces[usize::from(keyspace.0)].requests[RequestKind::Get as usize];
        gets[AnswerOutcome::Done as usize] += u64::from(count);
    }

    /// Counts the answer to one request.
    pub fn count(&mut self, keyspace: KeyspacePlace, asked: RequestKind, reply: &DataReply) {
        let answers = &mut self.keyspaces[usize::from(keyspace.0)];
        let outcome = AnswerOutcome::of(reply);
        answers.requests[asked as usize][outcome as usize] += 1;
        answers.quorum_failures += u64::from(outcome == AnswerOutcome::Unknown);
        let over_quota = QuotaRefusal::in_reply(reply);
        answers.full_refusals += u64::from(over_quota == Some(QuotaRefusal::KeyspaceFull));
        if let (DataReply::Refused { refusal, .. }, None) = (reply, over_quota) {
            answers.quorum_failures += u64::from(*refusal == Refusal::NotEnoughReplicas);
            self.count_refusal(*refusal);
        }
    }

    /// Counts a refusal by its reason only, not by keyspace. This also works for commands without a valid key.
    pub(in crate::clients) fn count_refusal(&mut self, refusal: Refusal) {
        self.refusals[refusal as usize - 1] += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::calls::refused;

    #[test]
    fn keyspaces_that_clients_make_up_share_one_place() {
        let mut answers = ReplyCounters::default();
        answers.add_keyspaces(["carts", "default"].into_iter());
        answers.add_keyspaces(["carts", "new"].into_iter());
        assert_eq!(answers.keyspaces().len(), 4);
        assert_eq!(answers.place_of(b"default"), KeyspacePlace(2));
        assert_eq!(answers.place_of(b"made-up"), answers.place_of(b"(other)"));
    }

    #[test]
    fn no_more_keyspaces_are_counted_apart_than_there_are_places() {
        let names: Vec<_> = (0..2 * KEYSPACES_COUNTED_MAX).map(|number| number.to_string()).collect();
        let mut answers = ReplyCounters::default();
        answers.add_keyspaces(names.iter().map(String::as_str));
        assert_eq!(answers.keyspaces().len(), 1 + KEYSPACES_COUNTED_MAX);
        assert_eq!(answers.place_of(names[2 * KEYSPACES_COUNTED_MAX - 1].as_bytes()), KeyspacePlace(0));
    }

    #[test]
    fn every_refusal_has_a_place_and_says_whether_the_request_or_the_cluster_is_to_blame() {
        let mut answers = ReplyCounters::default();
        for refusal in Refusal::ALL {
            answers.count(KeyspacePlace(0), RequestKind::Put, &refused(refusal));
        }
        assert_eq!(answers.refusals, [1; Refusal::ALL.len()]);
        let [done, invalid, refused, unknown] = answers.keyspaces()[0].requests[RequestKind::Put as usize];
        assert_eq!((done, unknown), (0, 0));
        assert_eq!((invalid, refused), (11, 11));
        assert_eq!(answers.keyspaces()[0].quorum_failures, 1);
    }
}
