//! Lets gets of one key share one answer if they begin in the same pass of the shard's event loop.
//!
//! A get must see each write that was acknowledged before it began. A get that is already in progress may have read
//! older data, so later gets cannot join it. Within one pass joining is safe:
//! - Requests to other replicas are sent at the end of the pass, so their answers are newer than all gets of the pass.
//! - The local lookup may have happened earlier in the pass. A write appended before it is in its result. A write
//!   appended after it is not durable before the pass ends, so it is not acknowledged yet.
//!
//! Clients pipeline their requests, so gets of a hot key often arrive in the same pass.

use super::get::Get;
use super::in_flight::{InFlight, Operation};
use super::plan::Plan;
use crate::now::Instant;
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
    /// A get in progress whose answer is also valid for a get of `key` that begins `now`.
    pub(super) fn find<'a>(
        &self,
        key: &ObjectKey,
        plan: &Plan,
        now: Instant,
        operations: &'a mut InFlight,
    ) -> Option<&'a mut Get> {
        match operations.get_mut(self.0[place(key)]?) {
            Some(Operation::Get(get)) if get.takes_along(key, plan, now) => Some(get),
            Some(_) | None => None,
        }
    }

    /// Records `ticket` as the latest get of `key`, so that other gets can share its answer.
    pub(super) fn note(&mut self, key: &ObjectKey, ticket: Ticket) {
        self.0[place(key)] = Some(ticket);
    }
}

fn place(key: &ObjectKey) -> usize {
    key.token().0 as usize % PLACES
}
