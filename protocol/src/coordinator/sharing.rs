//! Coalesces gets of the same key that begin in the same iteration of the shard's event loop, so that they share one
//! answer.
//!
//! A get must see each write that was acknowledged before it began. A get from an earlier iteration may have read older
//! data, so later gets cannot join it. Within one iteration, joining is safe:
//! - Requests to other replicas are sent at the end of the iteration, so their answers are newer than all its gets.
//! - The local lookup may have happened earlier in the iteration. It sees every write appended before it. A write
//!   appended after it cannot become durable within the iteration, so it is not acknowledged yet.
//!
//! Clients pipeline their requests, so gets of a hot key often arrive in the same iteration.

use crate::ring::ObjectKey;
use crate::ticket::Ticket;

/// The number of slots in the hash table that maps a key to its latest get. It is chosen to exceed the number of hot
/// keys. A collision is harmless: it only keeps gets of one key from sharing an answer.
const PLACES: usize = 64;

/// A hash table from a key to the operation ID of the latest get of that key. Entries are not removed, so most refer to
/// gets that have ended.
#[derive(Debug)]
pub(crate) struct Sharing(Vec<Option<Ticket>>);

impl Default for Sharing {
    fn default() -> Sharing {
        Sharing(vec![None; PLACES])
    }
}

impl Sharing {
    /// The latest get of `key`, or of another key with the same slot. It may have ended.
    pub(super) fn latest(&self, key: &ObjectKey) -> Option<Ticket> {
        self.0[place(key)]
    }

    /// Records `ticket` as the latest get of `key`, so that other gets can share its answer.
    pub(super) fn note(&mut self, key: &ObjectKey, ticket: Ticket) {
        self.0[place(key)] = Some(ticket);
    }
}

fn place(key: &ObjectKey) -> usize {
    key.token().0 as usize % PLACES
}
