//! Turns decoded client commands into requests for the shards that own their keys, and the answers into replies.

use std::sync::Arc;

use rondo_protocol::ClientRequest;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::key_list::{KeyPageBuilder, KeyQuery};
use rondo_protocol::limits::{BUSY_RETRY_AFTER, OVERLOAD_RETRY_AFTER};
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::wire::quota::QuotaRefusal;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::DataRequest;
use rondo_protocol::wire::{BatchRequest, DecodeError, ErrorReply, KEYS_SINCE_VERSION, Opcode};

use super::binary::{Command, Received, Reply};
use super::calls::{
    Batch, Call, CallAnswers, Destination, Finished, RequestKind, added_bytes, found_bytes, refused, sibling_bytes,
};
use super::codec::Codec;
use super::connection::RestOfBatch;
use super::limits::{
    ANSWER_BYTES_SMALL, BUFFERED_BYTES_MAX, LISTED_KEY_BYTES, REQUESTS_BYTES_MAX, REST_COST_MIN, WRITES_BYTES_MAX,
};
use super::{Answered, ClientWork, Connections, SlowRequest};
use crate::admission::Claim;

impl Connections {
    /// Handles a decoded command of a binary-protocol client. Returns the request that the caller must carry out, if
    /// the command yields one immediately.
    pub(super) fn handle(&mut self, client: Ticket, received: Received, now: Instant) -> Option<ClientWork> {
        let Received { request_id, bytes, command } = received;
        if let Some(error) = self.read_only_for(client).and_then(|read_only| read_only.refusal_of(&command)) {
            self.count_role_refusal(client);
            self.reply(client, request_id, &Reply::Error(&error), now);
            return None;
        }
        match command {
            Command::Request(DataRequest::WatchGet { .. }) if !self.has_watches(client) => {
                self.refuse_opcode(client, request_id, Opcode::WatchGet, now);
            }
            Command::Request(request) => {
                return self.begin_request((client, request_id, bytes), request, now).map(ClientWork::Request);
            }
            Command::Batch(BatchRequest { kind, items, .. }) => {
                let first = items.iter().flatten().next().map(DataRequest::key);
                let place = first.map(|key| (self.answers.place_of(key.keyspace()), key.token())).unwrap_or_default();
                self.begin_batch(Call::new((client, request_id), kind.into(), place, bytes, now), items);
            }
            Command::Keys(query) => self.begin_list(client, (request_id, bytes), query, now),
            Command::Changes(query) => return self.begin_changes(client, request_id, query, now),
            Command::Standby(request) => return self.begin_standby(client, request_id, request, now),
            Command::Ping { echo } => {
                self.reply(client, request_id, &Reply::Pong { clock: now, echo: &echo }, now);
            }
            Command::Topology => return Some(ClientWork::Topology { request_id }),
            Command::Refused(refusal) => {
                self.answers.count_refusal(refusal);
                self.count_unadmitted(client);
                self.reply(client, request_id, &Reply::Data(&refused(refusal)), now);
            }
            Command::Invalid(error) => self.reply(client, request_id, &Reply::Error(&error), now),
        }
        None
    }

    /// Registers the call of a frame of `bytes` bytes that holds one request, and returns the request to carry out.
    #[inline]
    pub(super) fn begin_request(
        &mut self,
        (client, request_id, bytes): (Ticket, u32, usize),
        request: DataRequest,
        now: Instant,
    ) -> Option<ClientRequest> {
        let place = (self.answers.place_of(request.key().keyspace()), request.key().token());
        let call = self.register(Call::new((client, request_id), RequestKind::of(&request), place, bytes, now))?;
        self.dispatch(client, call, 0, request, now)
    }

    /// Starts a page of a key listing. Each of its rounds is a batch with at most one request per shard.
    fn begin_list(&mut self, client: Ticket, (request_id, bytes): (u32, usize), query: KeyQuery, now: Instant) {
        let Some(connection) = self.all.get(client) else { return };
        if matches!(connection.codec, Codec::Binary { version } if version < KEYS_SINCE_VERSION) {
            return self.refuse_opcode(client, request_id, Opcode::Keys, now);
        }
        let (bits, shards) = self.layout;
        let place = (self.answers.place_of(&query.keyspace), query.cursor.token());
        let mut page = Box::new(KeyPageBuilder::new(query, now));
        let requests: Vec<_> = page.requests(bits, shards).into_iter().map(Ok).collect();
        let call = Call::new((client, request_id), RequestKind::Get, place, bytes, now);
        self.begin_batch(Call { page: Some(page), ..call }, requests);
    }

    /// Refuses a request whose opcode does not exist in the connection's protocol version.
    pub(super) fn refuse_opcode(&mut self, client: Ticket, request_id: u32, opcode: Opcode, now: Instant) {
        let error = ErrorReply::of_decode(&DecodeError::UnknownOpcode { found: opcode as u8 });
        self.reply(client, request_id, &Reply::Error(&error), now);
    }

    /// Registers a batch request. Its items are then started one at a time by [`Connections::next_item`].
    pub(super) fn begin_batch(&mut self, call: Call, items: Vec<Result<DataRequest, Refusal>>) {
        let (client, batch) = (call.client, Some(Box::new(Batch::new(items.len()))));
        if let Some(call) = self.register(Call { kind: RequestKind::Batch, batch, ..call })
            && let Some(connection) = self.all.get_mut(client)
        {
            connection.rest = Some(Box::new(RestOfBatch { call, item: 0, requests: items.into_iter(), next: None }));
        }
    }

    /// Handles the answers to a round of a key listing: replies to the client, or queues the next round.
    fn on_list_round(&mut self, call: Ticket, mut page: Box<KeyPageBuilder>, batch: &Batch, now: Instant) {
        match page.on_answers(batch.replies(), now) {
            Ok(Some(page)) => self.finish(call, &Reply::Keys(&page), now),
            Ok(None) => self.queue_list_round(call, page, now),
            Err(reply) => self.finish(call, &Reply::Data(&reply), now),
        }
    }

    /// Queues the next round of a key listing for the connection's next turn, behind a batch that is partly started.
    fn queue_list_round(&mut self, ticket: Ticket, mut page: Box<KeyPageBuilder>, now: Instant) {
        let Some(call) = self.calls.get_mut(ticket) else { return };
        let client = call.client;
        let Some(connection) = self.all.get_mut(client).filter(|connection| !connection.is_detached()) else {
            self.account_for(ticket, now);
            self.calls.remove(ticket);
            return;
        };
        let (bits, shards) = self.layout;
        let requests: Vec<_> = page.requests(bits, shards).into_iter().map(Ok).collect();
        let mut batch = Box::new(Batch::new(requests.len()));
        batch.is_continued = true;
        (call.batch, call.page) = (Some(batch), Some(page));
        let mut last = &mut connection.rest;
        while let Some(rest) = last {
            last = &mut rest.next;
        }
        *last = Some(Box::new(RestOfBatch { call: ticket, item: 0, requests: requests.into_iter(), next: None }));
        connection.is_behind = true;
        self.list(client);
    }

    /// Starts the next request of a client's batch, and returns it for the caller to execute. If the request is
    /// invalid, refuses it and returns `None`.
    pub(super) fn next_item(&mut self, client: Ticket, now: Instant) -> Option<ClientWork> {
        let connection = self.all.get_mut(client)?;
        let rest = connection.rest.as_mut()?;
        let (call, item, request) = (rest.call, rest.item, rest.requests.next()?);
        rest.item += 1;
        if rest.requests.len() == 0 {
            connection.rest = rest.next.take();
        }
        match request {
            Ok(request) if connection.codec.is_redis() => self.dispatch_with_retry(client, (call, item), request, now),
            Ok(request) => self.dispatch(client, call, item, request, now).map(ClientWork::Request),
            Err(refusal) => {
                connection.charge(&mut self.accounts, 1, 0);
                let origin = self.count_request(client, (call, item), 0);
                self.answer(origin, refused(refusal), RequestTimings::at_once(now), now);
                None
            }
        }
    }

    /// Starts tracking a client's request or batch, and returns its ID. If the shard's memory limit for requests is
    /// reached, replies with `Busy` instead and returns `None`.
    #[inline]
    pub(super) fn register(&mut self, call: Call) -> Option<Ticket> {
        let has_room = self.has_request_room(call.asked, call.bytes);
        let connection = self.all.get_mut(call.client)?;
        if !has_room {
            let reply = busy();
            self.answers.count(call.keyspace, call.asked, &reply);
            self.count_unadmitted(call.client);
            self.reply(call.client, call.request_id, &Reply::Data(&reply), call.arrived);
            return None;
        }
        connection.request_bytes += call.bytes;
        self.request_bytes += call.bytes;
        Some(self.calls.insert(call))
    }

    /// True if another request of kind `asked` and size `bytes` fits within the shard's memory limit for requests.
    pub(super) fn has_request_room(&self, asked: RequestKind, bytes: usize) -> bool {
        let bytes_max = if asked == RequestKind::Get { REQUESTS_BYTES_MAX } else { WRITES_BYTES_MAX };
        self.request_bytes + bytes <= bytes_max
    }

    /// Builds the request to send to the shard that owns the key, and counts it as in progress.
    #[inline]
    pub(super) fn dispatch(
        &mut self,
        client: Ticket,
        call: Ticket,
        item: u16,
        request: DataRequest,
        arrived: Instant,
    ) -> Option<ClientRequest> {
        let principal = self.all.get(client)?.principal;
        let bytes = match &request {
            DataRequest::ListKeys { keys_max, .. } => usize::from(*keys_max) * LISTED_KEY_BYTES,
            request => request.payload_bytes(),
        };
        let origin = self.count_request(client, (call, item), bytes);
        Some(ClientRequest { origin, principal, arrived, request })
    }

    /// Counts a client's request as in progress. Returns the `Origin`, the return address that routes the answer back
    /// to this connection.
    #[inline]
    fn count_request(&mut self, client: Ticket, (call, item): (Ticket, u16), bytes: usize) -> Origin {
        let origin = Destination { home: self.shard, call, item }.to_origin();
        let (Some(connection), Some(call)) = (self.all.get_mut(client), self.calls.get(call)) else { return origin };
        connection.in_flight += 1;
        *if call.asked == RequestKind::Get { &mut connection.gets } else { &mut connection.writes } += 1;
        let depth = connection.gets + connection.writes;
        self.fair_share.on_request(client, &mut connection.share_use, depth, call.arrived);
        connection.claim(client, bytes, call.batch.is_some(), call.arrived).added_to(origin)
    }

    /// Handles the answer to a request. `timings` holds the timestamps of the request's processing stages. Once a Redis
    /// client's request or batch is fully answered, returns all its answers so that the caller can build the replies.
    #[inline]
    pub(super) fn answer(
        &mut self,
        origin: Origin,
        reply: DataReply,
        timings: RequestTimings,
        now: Instant,
    ) -> Option<Finished> {
        let Destination { call: ticket, item, .. } = Destination::from_origin(origin);
        let is_over_quota = QuotaRefusal::in_reply(&reply).is_some();
        if let DataReply::Refused { refusal: Refusal::Busy | Refusal::EpochTooOld, retry_after } = reply
            && !is_over_quota
            && retry_after != Some(OVERLOAD_RETRY_AFTER)
            && !self.is_write_at_standby(ticket)
            && self.repeat_later(ticket, item, retry_after, now)
        {
            return None;
        }
        let bytes = found_bytes(&reply);
        // If a get's answer exceeds the memory limit, the get can still be refused, because it has no side effects. A
        // read-modify-write (edit) is already applied, so its answer is always accepted.
        let has_room = matches!(reply, DataReply::Edited { .. }) || bytes <= self.answer_room(ticket);
        // If even a small answer exceeds the memory limit, retry the request later. The answer will fit once the client
        // has read its earlier replies.
        if !has_room && bytes <= ANSWER_BYTES_SMALL && self.repeat_later(ticket, item, None, now) {
            return None;
        }
        if REST_COST_MIN <= Claim::of(origin).cost
            && let Some(&Call { client, arrived, batch: None, .. }) = self.calls.get(ticket)
        {
            self.rest_after(client, now - arrived, now);
        }
        let call = self.calls.get_mut(ticket)?; // The connection was closed in the middle of a batch.
        call.timings = timings;
        let mut connection = self.all.get_mut(call.client);
        let is_redis = connection.as_ref().is_some_and(|connection| connection.codec.is_redis());
        let reply = if has_room { reply } else { busy() };
        if let Some(connection) = &mut connection {
            connection.in_flight -= 1;
            if call.asked != RequestKind::Get {
                connection.writes -= 1;
                connection.uncharged_bytes += sibling_bytes(&reply);
                self.fair_share.on_write(&connection.share_use, timings, now);
            } else if is_over_quota {
                connection.gets -= 1;
            } else {
                connection.note_found(bytes);
                self.fair_share.on_get(&connection.share_use, timings, now);
                let limiter = self.accounts.get_mut(connection.account).limiter.as_mut();
                limiter.into_iter().for_each(|limiter| limiter.note_found(bytes as u64));
            }
            if matches!(reply, DataReply::Refused { .. }) {
                connection.count_refusal(&mut self.accounts, is_over_quota, call.prepaid.is_some());
            } else if let bytes @ 1.. = added_bytes(&reply, call.prepaid.unwrap_or(0) as usize) {
                connection.charge(&mut self.accounts, 0, bytes as u64);
                connection.uncharged_bytes += bytes;
                call.moved_bytes += bytes;
                call.key_of(item).into_iter().for_each(|key| self.hot_bytes.count_bytes(key.borrowed(), bytes, now));
            }
        }
        self.answers.count(call.keyspace, call.asked, &reply);
        let Some(batch) = &mut call.batch else {
            if is_redis {
                return self.hand_over(ticket, CallAnswers::One(reply), now);
            }
            self.finish(ticket, &Reply::Data(&reply), now);
            return None;
        };
        let answer_bytes = batch.record(item, reply);
        call.bytes += answer_bytes;
        self.request_bytes += answer_bytes;
        let (client, mut is_behind) = (call.client, false);
        if let Some(connection) = connection {
            connection.request_bytes += answer_bytes;
            is_behind = connection.is_behind || connection.rest.is_some();
        }
        if batch.is_complete() {
            let (batch, page) = (core::mem::take(batch), call.page.take());
            match page {
                Some(page) => self.on_list_round(ticket, page, &batch, now),
                None if is_redis => return self.hand_over(ticket, CallAnswers::Batch(*batch), now),
                None => self.finish(ticket, &Reply::Batch(&batch), now),
            }
        } else if is_behind {
            self.list(client); // There is nothing to send yet, but the next items may fit.
        }
        None
    }

    /// Returns the largest answer, in bytes, that the shard's memory limits allow for the request or batch `call`.
    fn answer_room(&self, call: Ticket) -> usize {
        let Some(call) = self.calls.get(call) else { return 0 };
        let room = match call.batch {
            Some(_) => REQUESTS_BYTES_MAX.saturating_sub(self.request_bytes),
            None => BUFFERED_BYTES_MAX.saturating_sub(self.buffered),
        };
        match self.all.get(call.client) {
            // Always allow a small reply if the send buffer is empty. It holds memory only briefly, because the kernel
            // accepts it at the end of this event-loop iteration.
            Some(connection) if connection.outgoing.is_empty() => room.max(ANSWER_BYTES_SMALL),
            Some(_) | None => room,
        }
    }

    /// Stops tracking the fully answered request or batch `call`, and sends `reply` to its client.
    fn finish(&mut self, call: Ticket, reply: &Reply<'_>, now: Instant) {
        let waiting = self.account_for(call, now);
        self.calls.remove(call);
        if let Some((client, request_id)) = waiting {
            self.reply(client, request_id, reply, now);
        }
    }

    /// Stops tracking a Redis client's fully answered request or batch. Returns the answers, so that the caller can
    /// build the Redis replies.
    fn hand_over(&mut self, call: Ticket, answers: CallAnswers, now: Instant) -> Option<Finished> {
        let waiting = self.account_for(call, now);
        let Call { keyspace, token, key, arrived, .. } = self.calls.remove(call)?;
        let (client, request_id) = waiting?;
        Some(Finished { client, request_id, keyspace, token, key, arrived, answers })
    }

    /// Counts a call that is about to be removed. Returns its connection and request ID, unless the connection is closed.
    /// The call stays in place, because moving it costs more than all of this.
    #[inline]
    fn account_for(&mut self, ticket: Ticket, now: Instant) -> Option<(Ticket, u32)> {
        let call = self.calls.get(ticket)?;
        let Call { client, request_id, arrived, kind, keyspace, bytes, .. } = *call;
        self.request_bytes -= bytes;
        // A flood of refusals would hide the latency of the admitted requests.
        if call.key.is_some() {
            self.answered.push(Answered { keyspace, kind, arrived, count: 1 });
            let took = now - arrived;
            self.slow.over_threshold += u64::from(self.slow_after <= took);
            if self.slow.wants(took) {
                self.note_slow(ticket, now);
            }
        }
        self.all.get_mut(client)?.request_bytes -= bytes;
        Some((client, request_id))
    }

    #[cold]
    fn note_slow(&mut self, call: Ticket, now: Instant) {
        let Some(call) = self.calls.get(call) else { return };
        // A client that has given up and closed its connection has often sent the slowest requests.
        let (label, account) = match self.all.get(call.client) {
            Some(connection) => (&connection.label, connection.account),
            None => match self.closed.iter().find(|(client, ..)| *client == call.client) {
                Some((_, label, account)) => (label, *account),
                None => return,
            },
        };
        let user = Arc::clone(&self.accounts.get(account).name);
        self.slow.note(SlowRequest::new(call, user, Arc::clone(label), now));
    }

    /// Sends `error` to a client whose input was malformed, and closes its connection.
    pub(super) fn end_malformed(&mut self, client: Ticket, error: &ErrorReply, now: Instant) {
        self.counters.malformed += 1;
        self.send_last(client, now, |out| error.encode(0, out));
    }
}

/// The `Busy` refusal for a request that exceeds the current capacity.
pub fn busy() -> DataReply {
    DataReply::Refused { refusal: Refusal::Busy, retry_after: Some(BUSY_RETRY_AFTER) }
}
