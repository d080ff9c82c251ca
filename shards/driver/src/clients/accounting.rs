//! Charges each request to its connection and its user, and refuses it if a quota says so.
//!
//! One operation on one key is one request. Its bytes are those of its key and value, of its reply, and of the value that
//! its change writes again. A rate admits or refuses a frame as a whole. Redis clients wait instead, and are charged
//! before their commands are joined into requests (`redis::quota`).

use rondo_protocol::ClientRequest;
use rondo_protocol::access::Principal;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::quota::QuotaRefusal;

use super::Connections;
use super::accounts::Accounts;
use super::calls::{Destination, RequestKind};
use super::connection::Connection;

impl Connection {
    /// Counts admitted requests and bytes.
    #[inline]
    pub(super) fn charge(&mut self, accounts: &mut Accounts, requests: u64, bytes: u64) {
        let account = accounts.get_mut(self.account);
        for total in [&mut self.meter.total, &mut account.meter.total] {
            (total.requests, total.bytes) = (total.requests + requests, total.bytes + bytes);
        }
        if let Some(limiter) = &mut account.limiter {
            limiter.charge(requests, bytes);
        }
    }

    /// Counts a refusal. A request that a quota refuses is counted here too, unless it `is_charged` already.
    #[cold]
    pub(super) fn count_refusal(&mut self, accounts: &mut Accounts, is_over_quota: bool, is_charged: bool) {
        for total in [&mut self.meter.total, &mut accounts.get_mut(self.account).meter.total] {
            total.refused += 1;
            total.requests += u64::from(is_over_quota && !is_charged);
            total.over_quota += u64::from(is_over_quota);
        }
    }

    /// Counts a command that begins to wait for a quota.
    pub(super) fn count_delay(&mut self, accounts: &mut Accounts) {
        self.meter.total.delayed += 1;
        accounts.get_mut(self.account).meter.total.delayed += 1;
    }
}

impl Connections {
    /// Sets the user of a connection.
    pub(super) fn set_principal(&mut self, client: Ticket, principal: Principal) {
        let Some(connection) = self.all.get_mut(client) else { return };
        (connection.principal, connection.account) = (principal, self.accounts.index_of(principal));
    }

    /// Admits and charges a request that is about to start. After an error the caller must answer with that refusal.
    #[inline]
    pub(super) fn admit_request(&mut self, request: &ClientRequest, now: Instant) -> Result<(), QuotaRefusal> {
        let (Destination { call, item, .. }, data) = (Destination::from_origin(request.origin), &request.request);
        let Some(call) = self.calls.get_mut(call) else { return Ok(()) };
        let Some(connection) = self.all.get_mut(call.client) else { return Ok(()) };
        if self.accounts.has_quotas() {
            self.accounts.check(connection.account, data)?;
            let limiter = self.accounts.get_mut(connection.account).limiter.as_mut();
            if let Some(limiter) = limiter.filter(|_| !connection.codec.is_redis()) {
                // This request is among the connection's gets already.
                let gets = if call.asked == RequestKind::Get { connection.gets - 1 } else { 0 };
                match &mut call.batch {
                    Some(batch) if batch.is_continued => {}
                    Some(batch) => {
                        let items = batch.len();
                        (*batch.admission.get_or_insert_with(|| limiter.admit_batch(items, gets, now)))?;
                        limiter.refund_item();
                    }
                    None => _ = limiter.allowance(gets, now)?,
                }
            }
        }
        let bytes = match call.prepaid {
            Some(bytes) => bytes as usize,
            None => {
                let bytes = data.key().routed().len() + data.payload_bytes();
                connection.charge(&mut self.accounts, 1, bytes as u64);
                bytes
            }
        };
        self.hot_bytes.count_bytes(data.key().borrowed(), bytes, now);
        call.note_request(item, data.key(), bytes);
        Ok(())
    }

    /// Counts a request that is refused before it can start: it is invalid or forbidden, or there is no memory for it.
    pub(super) fn count_unadmitted(&mut self, client: Ticket) {
        let Some(connection) = self.all.get_mut(client) else { return };
        connection.charge(&mut self.accounts, 1, 0);
        connection.count_refusal(&mut self.accounts, false, true);
    }

    /// Admits and charges a request that names no key and has no call: a long poll.
    pub(super) fn admit_other(&mut self, client: Ticket, now: Instant) -> Result<(), QuotaRefusal> {
        let Some(connection) = self.all.get_mut(client) else { return Ok(()) };
        let allowance = self.accounts.get_mut(connection.account).allowance(0, now);
        match allowance {
            Ok(_) => connection.charge(&mut self.accounts, 1, 0),
            Err(_) => connection.count_refusal(&mut self.accounts, true, false),
        }
        allowance.map(drop)
    }
}
