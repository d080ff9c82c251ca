//! The queue of the clients that wait for one lock: a linked list in registers, as in a CLH lock.
//!
//! ```text
//! rondo:queue:NAME ──► rondo:waiter:C ──► rondo:waiter:B ──► rondo:waiter:A      NAME
//!     (tail)              C watches B        B watches A        A watches the lock
//! ```
//!
//! A release wakes one waiter, so its cost does not depend on the length of the queue.
//!
//! 1. The queue only orders the attempts. The lock's own key excludes, also against clients that ignore the queue.
//! 2. A waiter joins once, and only ever waits for waiters that joined earlier. So the list has no cycle.
//! 3. A waiter's key expires unless it is renewed. So a dead waiter delays the others by at most `LOCK_WAITER_TTL`.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use rondo_wire::limits::KEY_BYTES_MAX;
use rondo_wire::message::request::{Action, Condition};
use tokio::time::Instant;

use super::Lease;
use crate::client::Client;
use crate::error::{Changed, Error};
use crate::limits::{LOCK_QUEUE_TTL, LOCK_WAITER_RENEWAL_INTERVAL, LOCK_WAITER_TTL};
use crate::options::Options;

const TAIL_PREFIX: &[u8] = b"rondo:queue:";
const WAITER_PREFIX: &[u8] = b"rondo:waiter:";
/// The length of a waiter's id, in hexadecimal digits.
const ID_BYTES: usize = 32;

/// One waiter's entry in the queue of a lock.
#[derive(Debug)]
pub(super) struct QueueEntry {
    client: Client,
    options: Options,
    tail_key: Bytes,
    id: Bytes,
    /// The id of the waiter ahead. Until the entry has joined, this is the last known value of the tail.
    predecessor: Option<Bytes>,
    has_joined: bool,
    /// The predecessor that the entry's key names, and when it was written. `None` before the first write.
    written: Option<(Option<Bytes>, Instant)>,
}

impl QueueEntry {
    /// Creates an entry that has not joined yet. Returns `None` if the lock's name is too long to have a queue.
    pub(super) fn new(lease: &Lease) -> Option<QueueEntry> {
        let tail_key = Bytes::from([TAIL_PREFIX, &lease.key].concat());
        let random = || RandomState::new().hash_one(&lease.holder);
        (tail_key.len() <= KEY_BYTES_MAX).then(|| QueueEntry {
            client: lease.client.clone(),
            options: lease.options.clone().ttl(None),
            tail_key,
            id: format!("{:016x}{:016x}", random(), random()).into(),
            predecessor: None,
            has_joined: false,
            written: None,
        })
    }

    pub(super) fn has_joined(&self) -> bool {
        self.has_joined
    }

    /// Reads the tail of the queue, and returns whether the queue is empty.
    pub(super) async fn is_queue_empty(&mut self) -> Result<bool, Error> {
        self.predecessor = self.client.get(&self.tail_key, &self.options).await?.value().cloned();
        Ok(self.predecessor.is_none())
    }

    /// Tries to become the tail. The entry has not joined afterwards if other waiters were faster.
    pub(super) async fn join(&mut self) -> Result<(), Error> {
        // The key must exist before a successor can learn the id.
        self.keep_alive().await?;
        let options = self.options.clone().ttl(LOCK_QUEUE_TTL);
        // A conflict returns the current tail, so the second attempt has a better chance than the first.
        for _ in 0..2 {
            let unchanged = self.predecessor.clone().map_or(Condition::Absent, Condition::Value);
            match self.client.change(&self.tail_key, unchanged, Action::Put(self.id.clone()), &options).await {
                Ok(change) if !change.is_made => self.predecessor = change.value,
                Err(error) if error.changed() == Changed::Nothing && !super::waiter::is_forgotten(&error) => {
                    return Err(error);
                }
                // After an unknown outcome a second attempt could put the entry behind its own successor.
                Ok(_) | Err(_) => {
                    self.has_joined = true;
                    break;
                }
            }
        }
        Ok(())
    }

    /// The key of the waiter ahead, or `None` for the first waiter.
    pub(super) fn predecessor_key(&self) -> Option<Bytes> {
        let is_id = |id: &&Bytes| id.len() == ID_BYTES && **id != self.id;
        self.predecessor.as_ref().filter(is_id).map(|id| key_of(id))
    }

    /// Moves up after the predecessor's key has disappeared. `last_value` is the last value that this key was seen with.
    pub(super) fn advance(&mut self, last_value: Option<Bytes>) {
        self.predecessor = last_value;
    }

    /// When [`QueueEntry::keep_alive`] is due next.
    pub(super) fn renew_at(&self) -> Option<Instant> {
        self.written.as_ref().map(|(_, at)| *at + LOCK_WAITER_RENEWAL_INTERVAL)
    }

    /// Writes the entry's key if it is due for renewal, or names another waiter than the current predecessor.
    pub(super) async fn keep_alive(&mut self) -> Result<(), Error> {
        let named = self.predecessor_key().and(self.predecessor.clone());
        let is_outdated = |(written, _): &(Option<Bytes>, _)| self.has_joined && named.is_some() && *written != named;
        if self.renew_at().is_some_and(|at| Instant::now() < at) && !self.written.as_ref().is_some_and(is_outdated) {
            return Ok(());
        }
        self.written = Some((named.clone(), Instant::now()));
        let (put, options) = (Action::Put(named.unwrap_or_default()), self.options.clone().ttl(LOCK_WAITER_TTL));
        self.client.change(key_of(&self.id), Condition::Always, put, &options).await.map(drop)
    }

    /// Deletes the entry's key, which wakes the successor. If the entry is the tail, its predecessor becomes the tail.
    pub(super) async fn leave(self) {
        if self.written.is_none() {
            return;
        }
        let options = self.options.of_lease();
        let (tail, tail_options) = match self.predecessor_key().and(self.predecessor.clone()) {
            Some(id) => (Action::Put(id), options.clone().ttl(LOCK_QUEUE_TTL)),
            None => (Action::Delete, options.clone()),
        };
        // Errors are harmless: the key expires, and a tail without a key makes the next waiter the first.
        let _ = tokio::join!(
            self.client.change(key_of(&self.id), Condition::Always, Action::Delete, &options),
            self.client.change(&self.tail_key, Condition::Value(self.id.clone()), tail, &tail_options),
        );
    }
}

fn key_of(id: &[u8]) -> Bytes {
    [WAITER_PREFIX, id].concat().into()
}
