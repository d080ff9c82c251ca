//! Transfers between the node and HTTP clients that hold memory.
//!
//! Slow transfers continue as long as there is memory. When another request needs some, the slow transfers that hold most are cancelled
//! first.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;

use crate::http_server::HangUp;

/// All that are under way.
#[derive(Clone, Default, Debug)]
pub(super) struct Transfers(Arc<Mutex<Slab<Transfer>>>);

#[derive(Debug)]
struct Transfer {
    began: Instant,
    bytes: usize,
    client: HangUp,
}

/// One of them, until this is dropped.
#[derive(Debug)]
pub(super) struct UnderWay {
    transfers: Transfers,
    ticket: Ticket,
}

impl Transfers {
    /// `client` begins to send or to take, with `bytes` in our hands.
    pub(super) fn begin(&self, client: HangUp, bytes: usize) -> UnderWay {
        let ticket = self.lock().insert(Transfer { began: Instant::now(), bytes, client });
        UnderWay { transfers: self.clone(), ticket }
    }

    /// Hangs up on clients that have been at it for `slow_after`, until `bytes` are about to come free, and says on how many.
    /// If that cannot be reached nobody has to go.
    pub(super) fn make_room(&self, bytes: usize, slow_after: Duration) -> Option<u64> {
        let mut transfers = self.lock();
        let slow = transfers.iter_mut().filter(|(_, transfer)| slow_after <= transfer.began.elapsed());
        let mut slow: Vec<(usize, Ticket)> = slow.map(|(ticket, transfer)| (transfer.bytes, ticket)).collect();
        slow.sort_unstable_by_key(|&(bytes, _)| std::cmp::Reverse(bytes));
        let mut free = 0;
        let enough = slow.iter().position(|&(bytes_held, _)| {
            free += bytes_held;
            bytes <= free
        })?;
        let gone = slow[..=enough].iter().filter_map(|&(_, ticket)| transfers.remove(ticket));
        Some(gone.map(|transfer| transfer.client.now()).count() as u64)
    }

    fn lock(&self) -> MutexGuard<'_, Slab<Transfer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl UnderWay {
    /// So many bytes more are in our hands.
    pub(super) fn grow(&self, bytes: usize) {
        if let Some(transfer) = self.transfers.lock().get_mut(self.ticket) {
            transfer.bytes += bytes;
        }
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.transfers.lock().remove(self.ticket);
    }
}
