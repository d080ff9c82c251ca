//! Retries refused requests on behalf of Redis clients. A request is retried if the key's shard is busy, or if other
//! nodes do not know the current topology version yet.
//!
//! A refused request has had no effect. Binary-protocol clients retry it themselves. Redis clients do not expect a
//! refusal, so they see it only when the command times out. No later command on the same key can overtake the retry,
//! because a [lane](super::redis) has only one request in progress.

use core::time::Duration;

use rondo_protocol::ClientRequest;
use rondo_protocol::limits::{BUSY_RETRY_AFTER, REQUEST_TIMEOUT_DEFAULT};
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::request::DataRequest;

use super::calls::RequestKind;
use super::limits::REDIS_REPEAT_AFTER_MAX;
use super::{ClientWork, Connections};

/// A refused request, and the time at which to retry it.
#[derive(Debug)]
pub(super) struct Repeated {
    at: Instant,
    request: ClientRequest,
}

impl Connections {
    /// Builds the request to send to the shard that owns the key, and keeps a copy for retries.
    pub(super) fn dispatch_with_retry(
        &mut self,
        client: Ticket,
        (call, item): (Ticket, u16),
        request: DataRequest,
        arrived: Instant,
    ) -> Option<ClientWork> {
        let request = self.dispatch(client, call, item, request, arrived)?;
        let retry_copies = &mut self.calls.get_mut(call)?.retry_copies;
        retry_copies.reserve_exact(usize::from(item == 0));
        retry_copies.push(request.clone());
        Some(ClientWork::Request(request))
    }

    /// Schedules a retry of a refused request, number `item` in the batch `call`. Returns true on success; the caller
    /// must then discard the refusal. Returns false if no copy of the request was kept, or if it would time out before
    /// the retry.
    pub(super) fn repeat_later(&mut self, call: Ticket, item: u16, after: Option<Duration>, now: Instant) -> bool {
        let Some(request) = self.calls.get(call).and_then(|call| call.retry_copies.get(usize::from(item))) else {
            return false;
        };
        // Back off in proportion to the time already waited, so that frequent retries do not take CPU time from
        // admitted requests.
        let waited = (now - request.arrived).min(2 * REDIS_REPEAT_AFTER_MAX);
        let at = now + after.unwrap_or(BUSY_RETRY_AFTER).max(waited / 2);
        if request.arrived + REQUEST_TIMEOUT_DEFAULT <= at {
            return false;
        }
        self.repeated.push(Repeated { at, request: request.clone() });
        true
    }

    /// True if `call` has waited through the pause of a switch, and no retry can succeed at this site.
    pub(super) fn is_write_at_standby(&self, call: Ticket) -> bool {
        self.read_only.is_some() && self.calls.get(call).is_some_and(|call| call.asked != RequestKind::Get)
    }

    /// Returns the requests that are due for a retry, in the order in which they were refused.
    pub(super) fn take_repeated(&mut self, now: Instant) -> Vec<ClientRequest> {
        self.repeated.extract_if(.., |repeated| repeated.at <= now).map(|repeated| repeated.request).collect()
    }
}
