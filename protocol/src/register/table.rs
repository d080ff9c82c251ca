//! The coordinator's state for registers between requests: a queue of waiting changes for each key, and a cache of the
//! most recently written records.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::record::Remembered;
use super::vote::Vote;
use super::{OlderOutcomes, RegisterRecord};
use crate::limits::{REGISTER_LEAD_BYTES_MAX, REGISTER_LEADS_BYTES_MAX, REGISTER_LEADS_MAX, REGISTER_QUEUE_MAX};
use crate::now::Instant;
use crate::ring::{ObjectKey, Token};
use crate::ticket::Ticket;

/// The coordinator's state for the registers of one shard. Queues are indexed by token, so two keys with the same token
/// merely share a queue.
#[derive(Debug, Default)]
pub(crate) struct Registers {
    /// The queue of waiting changes for each key that has an active change.
    lines: BTreeMap<Token, VecDeque<Ticket>>,
    leads: Leads,
    /// This shard's Paxos votes on its own requests, each with the request's ID and topology epoch. They are delivered
    /// once the current event has been handled.
    votes: Vec<(Ticket, u64, Vote)>,
    /// The keys whose active request has ended, so that the next queued request can start.
    free: Vec<ObjectKey>,
    /// The registers that need a new Paxos round, because another replica's copy could not be merged. If repair fetched
    /// that copy, the `Ticket` identifies the repair operation to notify afterwards.
    unsettled: Vec<(Option<Ticket>, ObjectKey)>,
    /// The time up to which votes have used the rate limit of a full disk.
    pub(super) copied_until: Instant,
}

/// Work on registers that runs at the end of the current event.
#[derive(Debug)]
pub(crate) enum RegisterWork {
    /// Count this shard's vote on its own request.
    CountVote { ticket: Ticket, epoch: u64, vote: Vote },
    /// Start the next queued operation of the key.
    NextTurn(ObjectKey),
    /// Run a no-op Paxos round, and report its outcome to `pull`.
    Settle { pull: Option<Ticket>, key: ObjectKey },
}

impl Registers {
    pub(crate) fn queue_own_vote(&mut self, ticket: Ticket, epoch: u64, vote: Vote) {
        self.votes.push((ticket, epoch, vote));
    }

    pub(crate) fn queue_next_turn(&mut self, key: ObjectKey) {
        self.free.push(key);
    }

    pub(crate) fn queue_settling(&mut self, pull: Option<Ticket>, key: ObjectKey) {
        self.unsettled.push((pull, key));
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        !(self.votes.is_empty() && self.free.is_empty() && self.unsettled.is_empty())
    }

    /// Removes and returns the next piece of queued work. Votes come first, and no-op rounds last.
    pub(crate) fn take_work(&mut self) -> Option<RegisterWork> {
        let vote = self.votes.pop().map(|(ticket, epoch, vote)| RegisterWork::CountVote { ticket, epoch, vote });
        vote.or_else(|| self.free.pop().map(RegisterWork::NextTurn))
            .or_else(|| self.unsettled.pop().map(|(pull, key)| RegisterWork::Settle { pull, key }))
    }

    /// Queues the change request with the ID `ticket` behind the other changes of `key`. Returns `Some(true)` if the
    /// request can start immediately, `Some(false)` if it must wait, and `None` if the queue is full.
    pub(crate) fn enter(&mut self, key: &ObjectKey, ticket: Ticket) -> Option<bool> {
        let Some(line) = self.lines.get_mut(&key.token()) else {
            self.lines.insert(key.token(), VecDeque::new());
            return Some(true);
        };
        (line.len() < REGISTER_QUEUE_MAX).then(|| line.push_back(ticket)).map(|()| false)
    }

    /// True if a change of the register `key` is in progress, so that further changes must queue.
    pub(crate) fn is_active(&self, key: &ObjectKey) -> bool {
        self.lines.contains_key(&key.token())
    }

    /// Returns the ID of the next request waiting to change the register `key`, without dequeuing it.
    pub(crate) fn next(&self, key: &ObjectKey) -> Option<Ticket> {
        self.lines.get(&key.token())?.front().copied()
    }

    /// Removes and returns the next request in the queue of `key`. If the queue is empty, marks the key as free.
    pub(crate) fn leave(&mut self, key: &ObjectKey) -> Option<Ticket> {
        let next = self.lines.get_mut(&key.token())?.pop_front();
        if next.is_none() {
            self.lines.remove(&key.token());
        }
        next
    }

    /// Caches `record`, so that the next change of `key` can skip the Paxos prepare phase. Precondition: a majority has
    /// accepted `record` under this shard's last ballot.
    pub(crate) fn lead(&mut self, key: &ObjectKey, record: &RegisterRecord, older: OlderOutcomes) {
        self.leads.put(key, record, older);
    }

    /// True if this shard has cached the record that it last wrote to `key`, so that the next change can skip the Paxos
    /// prepare phase.
    pub(crate) fn has_lead(&self, key: &ObjectKey) -> bool {
        self.leads.places.get(place(key)).and_then(Option::as_ref).is_some_and(|lead| lead.key == *key)
    }

    /// Removes and returns the cached record of `key`, with which the next change can skip the Paxos prepare phase. It
    /// is removed because it may be used only once.
    pub(crate) fn take_lead(&mut self, key: &ObjectKey) -> Option<(RegisterRecord, OlderOutcomes)> {
        self.leads.take(place(key), |lead| lead.key == *key).map(|lead| (lead.record, lead.older))
    }
}

/// A direct-mapped cache that lets the next change of a register skip the Paxos prepare phase. Each entry is the state
/// that this shard last wrote to a register, as accepted by a majority.
#[derive(Debug, Default)]
struct Leads {
    places: Vec<Option<Box<Lead>>>,
    bytes: usize,
    /// The clock hand for eviction: the next slot to evict when the cache exceeds its memory limit.
    hand: usize,
}

#[derive(Debug)]
struct Lead {
    key: ObjectKey,
    record: RegisterRecord,
    older: OlderOutcomes,
}

impl Leads {
    fn put(&mut self, key: &ObjectKey, record: &RegisterRecord, older: OlderOutcomes) {
        self.take(place(key), |_| true);
        let mut lead = Box::new(Lead { key: key.clone(), record: record.clone(), older });
        if REGISTER_LEAD_BYTES_MAX < lead.record_bytes() {
            return;
        }
        // Copy the key and the value. Slices would keep whole request buffers in memory, which the cache's size limit
        // does not count.
        lead.key = key.borrowed().to_owned();
        lead.record.value = record.value.as_deref().map(Bytes::copy_from_slice);
        self.bytes += lead.bytes();
        self.places.resize_with(REGISTER_LEADS_MAX, || None);
        self.places[place(key)] = Some(lead);
        while REGISTER_LEADS_BYTES_MAX < self.bytes {
            self.hand = (self.hand + 1) % REGISTER_LEADS_MAX;
            self.take(self.hand, |_| true);
        }
    }

    fn take(&mut self, place: usize, is_meant: impl Fn(&Lead) -> bool) -> Option<Box<Lead>> {
        let lead = self.places.get_mut(place)?.take_if(|lead| is_meant(lead))?;
        self.bytes -= lead.bytes();
        Some(lead)
    }
}

impl Lead {
    fn bytes(&self) -> usize {
        self.record_bytes() + self.older.bytes()
    }

    fn record_bytes(&self) -> usize {
        let RegisterRecord { value, remembered, .. } = &self.record;
        let value = value.as_ref().map_or(0, |value| value.len());
        size_of::<Lead>() + self.key.routed().len() + value + size_of_val::<[Remembered]>(remembered)
    }
}

fn place(key: &ObjectKey) -> usize {
    key.token().0 as usize % REGISTER_LEADS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_written_last_is_remembered_as_long_as_there_is_room() {
        let mut registers = Registers::default();
        let older = || OlderOutcomes::since(Default::default());
        let key = |number: usize| ObjectKey::new(b"registers", number.to_string().as_bytes()).expect("a short key");
        let record = |bytes| RegisterRecord { value: Some(vec![0; bytes].into()), ..RegisterRecord::default() };
        registers.lead(&key(1), &record(100), older());
        assert_eq!(registers.take_lead(&key(2)), None);
        assert_eq!(registers.take_lead(&key(1)), Some((record(100), older())));
        assert_eq!((registers.take_lead(&key(1)), registers.leads.bytes), (None, 0));
        registers.lead(&key(1), &record(REGISTER_LEAD_BYTES_MAX), older());
        assert_eq!(registers.leads.bytes, 0, "it is too large");
        for number in 0..2 * REGISTER_LEADS_BYTES_MAX / 10_000 {
            registers.lead(&key(number), &record(10_000), older());
            assert!(registers.leads.bytes <= REGISTER_LEADS_BYTES_MAX);
            assert_eq!(registers.leads.bytes, registers.leads.places.iter().flatten().map(|lead| lead.bytes()).sum());
        }
        assert!(REGISTER_LEADS_BYTES_MAX / 2 < registers.leads.bytes);
    }

    #[test]
    fn a_remembered_record_keeps_no_buffer_of_its_request() {
        let routed = ObjectKey::new(b"registers", b"key").expect("a short key").routed().clone();
        let received = Bytes::from([&routed[..], b"value"].concat());
        let key = ObjectKey::from_routed(received.slice(..routed.len())).expect("the same key");
        let record = RegisterRecord { value: Some(received.slice(routed.len()..)), ..RegisterRecord::default() };
        let mut registers = Registers::default();
        registers.lead(&key, &record, OlderOutcomes::since(Default::default()));
        drop((key, record));
        assert!(received.is_unique());
    }
}
