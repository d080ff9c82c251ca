//! From decoded commands to requests for the cores, and from their answers to replies.

use rondo_protocol::ClientRequest;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::key_list::KeyQuery;
use rondo_protocol::limits::BUSY_RETRY_AFTER;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::DataRequest;
use rondo_protocol::wire::{BatchRequest, DecodeError, ErrorCode, ErrorReply, KEYS_SINCE_VERSION, Opcode};

use super::calls::{Batch, Call, Destination, RequestKind, found_bytes, refused};
use super::codec::{Command, Received, Reply};
use super::connection::RestOfBatch;
use super::limits::{ANSWER_BYTES_SMALL, BUFFERED_BYTES_MAX, REQUESTS_BYTES_MAX, WRITES_BYTES_MAX};
use super::{Answered, Asked, Clients, SlowRequest};

impl Clients {
    /// Handles a command. Returns what the caller has to answer.
    pub(super) fn handle(&mut self, client: Ticket, received: Received, now: Instant) -> Option<Asked> {
        let Received { request_id, bytes, command } = received;
        match command {
            Command::Request(request) => {
                let kind = RequestKind::of(&request);
                let keyspace = self.answers.place_of(request.key().keyspace());
                let (arrived, asked) = (now, kind);
                let (token, timings) = (request.key().token(), RequestTimings::at_once(now));
                let (batch, query) = (None, None);
                let call =
                    Call { client, request_id, arrived, kind, asked, keyspace, token, timings, bytes, batch, query };
                let call = self.register(call)?;
                return self.dispatch(client, call, 0, request, now);
            }
            Command::Batch(BatchRequest { kind: of, items, .. }) => {
                let first = items.iter().flatten().next();
                let keyspace = first.map(|request| self.answers.place_of(request.key().keyspace())).unwrap_or_default();
                let (arrived, kind, asked) = (now, RequestKind::Batch, of.into());
                let batch = Some(Box::new(Batch::new(items.len())));
                let (token, timings) = (first.map(|request| request.key().token()), RequestTimings::at_once(now));
                let token = token.unwrap_or_default();
                let query = None;
                let call =
                    Call { client, request_id, arrived, kind, asked, keyspace, token, timings, bytes, batch, query };
                let call = self.register(call)?;
                let rest = RestOfBatch { call, item: 0, requests: items.into_iter() };
                self.connections.get_mut(client)?.rest = Some(Box::new(rest));
            }
            Command::Keys(query) => self.begin_list(client, (request_id, bytes), query, now),
            Command::Ping { echo } => {
                self.reply(client, request_id, &Reply::Pong { clock: now, echo: &echo }, now);
            }
            Command::Topology => return Some(Asked::Topology { request_id }),
            Command::Refused(refusal) => {
                self.answers.count_refusal(refusal);
                self.reply(client, request_id, &Reply::Data(&refused(refusal)), now);
            }
            Command::Invalid(error) => self.reply(client, request_id, &Reply::Error(&error), now),
        }
        None
    }

    /// Begins a query for keys as a batch of one request to each shard.
    fn begin_list(&mut self, client: Ticket, (request_id, bytes): (u32, usize), query: KeyQuery, now: Instant) {
        let Some(connection) = self.connections.get(client) else { return };
        if connection.version < KEYS_SINCE_VERSION {
            let error = ErrorReply::of_decode(&DecodeError::UnknownOpcode { found: Opcode::Keys as u8 });
            return self.reply(client, request_id, &Reply::Error(&error), now);
        }
        let (bits, shards) = self.layout;
        let requests: Vec<_> = query.requests(bits, shards).into_iter().map(Ok).collect();
        let (kind, asked, keyspace) = (RequestKind::Batch, RequestKind::Get, self.answers.place_of(&query.keyspace));
        let (token, timings) = (query.cursor.token(), RequestTimings::at_once(now));
        let (batch, query) = (Some(Box::new(Batch::new(requests.len()))), Some(Box::new(query)));
        let arrived = now;
        let call = Call { client, request_id, arrived, kind, asked, keyspace, token, timings, bytes, batch, query };
        if let Some(call) = self.register(call)
            && let Some(connection) = self.connections.get_mut(client)
        {
            connection.rest = Some(Box::new(RestOfBatch { call, item: 0, requests: requests.into_iter() }));
        }
    }

    /// Replies to a query for keys when all shards have answered.
    fn finish_list(&mut self, call: Ticket, query: &KeyQuery, batch: &Batch, now: Instant) {
        match query.merge(batch.replies()) {
            Ok(page) => self.finish(call, &Reply::Keys(&page), now),
            Err(DataReply::PeerTooOld { name }) => {
                let message = format!("{name} cannot list keys yet: upgrade it");
                let error = ErrorReply { code: ErrorCode::PeerTooOld, ends_connection: false, message };
                self.finish(call, &Reply::Error(&error), now);
            }
            Err(reply) => self.finish(call, &Reply::Data(&reply), now),
        }
    }

    /// Begins the next item of the connection's batch.
    pub(super) fn next_item(&mut self, client: Ticket, now: Instant) -> Option<Asked> {
        let connection = self.connections.get_mut(client)?;
        let rest = connection.rest.as_mut()?;
        let (call, item, request) = (rest.call, rest.item, rest.requests.next()?);
        rest.item += 1;
        if rest.requests.len() == 0 {
            connection.rest = None;
        }
        match request {
            Ok(request) => {
                let asked = self.dispatch(client, call, item, request, now);
                if let Some(Asked::Request(request)) = &asked {
                    self.keep_item(client, call, request);
                }
                asked
            }
            Err(refusal) => {
                let origin = self.count_request(client, call, item);
                self.answer(origin, refused(refusal), RequestTimings::at_once(now), now);
                None
            }
        }
    }

    /// Registers a frame with requests, or refuses it with `Busy` if there is no room.
    pub(super) fn register(&mut self, call: Call) -> Option<Ticket> {
        let has_room = self.has_request_room(call.asked, call.bytes);
        let connection = self.connections.get_mut(call.client)?;
        if !has_room {
            let reply = busy();
            self.answers.count(call.keyspace, call.asked, &reply);
            self.reply(call.client, call.request_id, &Reply::Data(&reply), call.arrived);
            return None;
        }
        connection.request_bytes += call.bytes;
        self.request_bytes += call.bytes;
        Some(self.calls.insert(call))
    }

    /// True if there is room for requests of this kind that keep so many bytes in memory.
    pub(super) fn has_request_room(&self, asked: RequestKind, bytes: usize) -> bool {
        let bytes_max = if asked == RequestKind::Get { REQUESTS_BYTES_MAX } else { WRITES_BYTES_MAX };
        self.request_bytes + bytes <= bytes_max
    }

    /// Makes the request for the core that owns the key.
    pub(super) fn dispatch(
        &mut self,
        client: Ticket,
        call: Ticket,
        item: u16,
        request: DataRequest,
        arrived: Instant,
    ) -> Option<Asked> {
        let principal = self.connections.get(client)?.principal;
        let origin = self.count_request(client, call, item);
        Some(Asked::Request(ClientRequest { origin, principal, arrived, request }))
    }

    /// Counts a request as in progress. Returns the origin that its answer carries.
    fn count_request(&mut self, client: Ticket, call: Ticket, item: u16) -> Origin {
        if let (Some(connection), Some(call)) = (self.connections.get_mut(client), self.calls.get(call)) {
            connection.in_flight += 1;
            connection.gets += usize::from(call.asked == RequestKind::Get);
        }
        Destination { home: self.shard, call, item }.to_origin()
    }

    /// Has the processor fetch what [`Clients::answer`] needs for this origin.
    #[inline]
    pub fn expect_answer(&self, origin: Origin) {
        self.calls.prefetch(Destination::from_origin(origin).call);
    }

    /// The same for an answer of another shard, whose object is in the cache of another core.
    #[inline]
    pub fn expect_remote_answer(&self, origin: Origin, reply: &DataReply) {
        self.expect_answer(origin);
        if let DataReply::Found { object, .. } = reply {
            rondo_prefetch::for_read(&object.bytes()[..]);
        }
    }

    /// Handles the answer to a request, with the times of its stages.
    pub fn answer(&mut self, origin: Origin, reply: DataReply, timings: RequestTimings, now: Instant) {
        let Destination { call: ticket, item, .. } = Destination::from_origin(origin);
        if let DataReply::Refused { refusal: Refusal::Busy | Refusal::EpochTooOld, retry_after } = reply
            && self.repeat_later(ticket, item, retry_after, now)
        {
            return;
        }
        let bytes = found_bytes(&reply);
        // A get has no effects, so it can still be refused. An edit was made, whatever the size of its answer.
        let has_room = matches!(reply, DataReply::Edited { .. }) || bytes <= self.answer_room(ticket);
        // There is room for a small answer as soon as the client has read the earlier ones.
        if !has_room && bytes <= ANSWER_BYTES_SMALL && self.repeat_later(ticket, item, None, now) {
            return;
        }
        let Some(call) = self.calls.get_mut(ticket) else { return }; // The connection was closed in the middle of a batch.
        call.timings = timings;
        let mut connection = self.connections.get_mut(call.client);
        if let Some(connection) = &mut connection {
            connection.in_flight -= 1;
            if call.asked == RequestKind::Get {
                connection.note_found(bytes);
            }
        }
        let reply = if has_room { reply } else { busy() };
        self.answers.count(call.keyspace, call.asked, &reply);
        let Some(batch) = &mut call.batch else {
            return self.finish(ticket, &Reply::Data(&reply), now);
        };
        let kept = batch.record(item, reply);
        call.bytes += kept;
        self.request_bytes += kept;
        let (client, mut is_behind) = (call.client, false);
        if let Some(connection) = connection {
            connection.request_bytes += kept;
            is_behind = connection.is_behind;
        }
        if batch.is_complete() {
            let (batch, query) = (core::mem::take(batch), call.query.take());
            match query {
                Some(query) => self.finish_list(ticket, &query, &batch, now),
                None => self.finish(ticket, &Reply::Batch(&batch), now),
            }
        } else if is_behind {
            self.list(client); // There is nothing to send yet, but the next items may find room.
        }
    }

    /// Bytes that an answer for `call` may have.
    fn answer_room(&self, call: Ticket) -> usize {
        let Some(call) = self.calls.get(call) else { return 0 };
        let room = match call.batch {
            Some(_) => REQUESTS_BYTES_MAX.saturating_sub(self.request_bytes),
            None => BUFFERED_BYTES_MAX.saturating_sub(self.buffered),
        };
        match self.connections.get(call.client) {
            // The kernel takes it at the end of the turn.
            Some(connection) if connection.outgoing.is_empty() => room.max(ANSWER_BYTES_SMALL),
            Some(_) | None => room,
        }
    }

    /// Removes an answered call and sends its reply.
    fn finish(&mut self, call: Ticket, reply: &Reply<'_>, now: Instant) {
        let Some(Call { client, request_id, arrived, kind, keyspace, token, timings, bytes, .. }) =
            self.calls.remove(call)
        else {
            return;
        };
        if self.slow_after <= now - arrived {
            self.slow.note(SlowRequest::new(kind, token, arrived, timings, now));
        }
        self.request_bytes -= bytes;
        self.answered.push(Answered { keyspace, kind, arrived, count: 1 });
        let Some(connection) = self.connections.get_mut(client) else { return };
        connection.request_bytes -= bytes;
        match reply {
            Reply::Data(answer) if connection.redis.is_some() => self.answer_redis(client, request_id, answer, now),
            Reply::Batch(batch) if connection.redis.is_some() => {
                self.answer_redis_batch(client, request_id, batch.replies(), now);
            }
            reply => self.reply(client, request_id, reply, now),
        }
    }

    /// Ends a connection with malformed input.
    pub(super) fn end_malformed(&mut self, client: Ticket, error: &ErrorReply, now: Instant) {
        self.counters.malformed += 1;
        self.send_last(client, now, |codec, out| codec.encode(0, &Reply::Error(error), out));
    }
}

/// The reply to a request for which there is no room at present.
pub fn busy() -> DataReply {
    DataReply::Refused { refusal: Refusal::Busy, retry_after: Some(BUSY_RETRY_AFTER) }
}
