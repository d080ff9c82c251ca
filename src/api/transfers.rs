//! Tracks the request and response bodies in transit to or from HTTP clients, and the memory that they hold.
//!
//! A slow transfer may continue as long as memory is available. When another request lacks memory, connections with
//! slow transfers are closed, starting with the connection that holds the most memory.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;

use crate::http_server::HangUp;

/// One of the port's memory pools: see [`budget`](super::budget).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pool {
    Requests,
    Values,
    Reserve,
}

/// The registry of all request and response bodies that are being transferred to or from HTTP clients.
#[derive(Clone, Default, Debug)]
pub(super) struct Transfers(Arc<Mutex<Slab<Transfer>>>);

#[derive(Debug)]
struct Transfer {
    began: Instant,
    pool: Pool,
    bytes: usize,
    client: HangUp,
}

/// A guard that keeps an HTTP body transfer in the registry of transfers until the guard is dropped.
#[derive(Debug)]
pub(super) struct UnderWay {
    transfers: Transfers,
    ticket: Ticket,
}

impl Transfers {
    /// Registers a body transfer to or from `client`. The transfer holds `bytes` bytes of the memory pool `pool`.
    pub(super) fn begin(&self, client: HangUp, pool: Pool, bytes: usize) -> UnderWay {
        let ticket = self.lock().insert(Transfer { began: Instant::now(), pool, bytes, client });
        UnderWay { transfers: self.clone(), ticket }
    }

    /// Frees at least `bytes` bytes in `pool` by closing slow connections, and returns how many it closed. A connection
    /// is slow if its body transfer has run for `slow_after` or longer. If the slow transfers hold too little memory in
    /// total, closes nothing and returns `None`.
    pub(super) fn evict(&self, pool: Pool, bytes: usize, slow_after: Duration) -> Option<u64> {
        let (mut transfers, now) = (self.lock(), Instant::now());
        let mut connections = HashMap::<usize, (usize, Vec<Ticket>)>::new();
        for (ticket, transfer) in transfers.iter_mut() {
            if transfer.pool == pool && slow_after <= now - transfer.began {
                let (held, tickets) = connections.entry(transfer.client.connection()).or_default();
                *held += transfer.bytes;
                tickets.push(ticket);
            }
        }
        let mut connections: Vec<_> = connections.into_values().collect();
        connections.sort_unstable_by_key(|(held, _)| Reverse(*held));
        let mut freed = 0;
        let last = connections.iter().position(|(held, _)| {
            freed += held;
            bytes <= freed
        })?;
        let tickets = connections[..=last].iter().flat_map(|(_, tickets)| tickets);
        tickets.filter_map(|ticket| transfers.remove(*ticket)).for_each(|transfer| transfer.client.now());
        Some(last as u64 + 1)
    }

    fn lock(&self) -> MutexGuard<'_, Slab<Transfer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl UnderWay {
    /// Adds `bytes` to the memory that the transfer holds.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_connection_that_holds_most_is_closed_first() {
        let (transfers, [crowded, single]) = (Transfers::default(), [(); 2].map(|()| HangUp::default()));
        let _many = [(); 3].map(|()| transfers.begin(crowded.clone(), Pool::Values, 4));
        let _others =
            [(Pool::Values, 10), (Pool::Requests, 99)].map(|(pool, n)| transfers.begin(single.clone(), pool, n));
        assert_eq!(transfers.evict(Pool::Values, 1, Duration::from_secs(3600)), None, "none is slow");
        assert_eq!(transfers.evict(Pool::Values, 23, Duration::ZERO), None, "all together hold too little");
        assert_eq!(transfers.evict(Pool::Values, 12, Duration::ZERO), Some(1));
        assert!(transfers.lock().iter().all(|left| left.client.connection() == single.connection()));
    }
}
