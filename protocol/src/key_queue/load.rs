//! The load of a key, with the writers that wait for it.

use crate::ring::Token;
use crate::ticket::Ticket;

/// A load of a key from the store that is in progress, and the writers that are waiting for it, in order of arrival.
#[derive(Debug)]
pub(crate) struct KeyLoad {
    pub(super) token: Token,
    pub(super) first: Ticket,
    pub(super) others: Vec<Ticket>,
}

impl KeyLoad {
    /// The writer for which the load was started.
    pub(crate) fn first(&self) -> Ticket {
        self.first
    }
}
