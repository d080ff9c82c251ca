//! The fast path for gets, in both client protocols: decodes them in batches at the front of a receive buffer.
//!
//! Most gets can be answered immediately from the objects that this shard holds in memory. Such gets are neither split
//! off the buffer nor tracked as requests in progress. The other gets become regular requests.

use core::sync::atomic::AtomicU32;

use bytes::{Buf, BytesMut};
use rondo_protocol::access::Principal;
use rondo_protocol::now::Now;
use rondo_protocol::ring::{KeyRef, Token};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_protocol::wire::{GetFrame, HEADER_BYTES};
use rondo_storage::FETCHED_TOGETHER_MAX;

use super::calls::{RequestKind, found_bytes};
use super::limits::{ANSWER_BYTES_SMALL, BUFFERED_BYTES_MAX, KEY_ARENA_BYTES, TURN_REQUESTS_MAX};
use super::stats::answers::KeyspacePlace;
use super::{Answered, Connections};

/// Read access to the objects that a shard holds in memory.
pub trait LocalReads {
    /// The cluster as this shard sees it.
    fn view(&self) -> &ClusterView;

    /// Prefetches the objects with these tokens into the CPU cache.
    fn prefetch(&self, tokens: &[Token]);

    /// True if gets of this keyspace and level usually wait for another replica. It is a hint: such gets become regular
    /// requests without a look into memory.
    fn needs_peers(&self, _keyspace: &[u8], _level: Level) -> bool {
        false
    }

    /// Answers a get that needs no other replica. Returns `None` if the get must be submitted as a regular request.
    fn answer_get(
        &mut self,
        now: Now,
        principal: Principal,
        key: KeyRef<'_>,
        options: RequestOptions,
    ) -> Option<OwnAnswer<'_>>;
}

/// The answer to a get, from memory.
#[derive(Debug)]
pub struct OwnAnswer<'a> {
    pub reply: DataReply,
    /// A cache for the checksum of the returned value; see [`encode_own_copy`](rondo_protocol::wire::encode_own_copy).
    pub kept: Option<&'a AtomicU32>,
}

/// The protocol-specific part of [`Connections::take_gets`].
pub(super) trait GetCodec {
    /// Selects how a get is handled if it cannot be answered from memory. If true, it is submitted as a regular request
    /// right away. If false, it stays in the receive buffer, and the fast path stops there.
    const BEGINS_REQUESTS: bool;

    /// Decodes the gets at the front of `input` into `gets`, and returns their count. `keys` is scratch space for
    /// prefixing each key with its keyspace, if the protocol does not send keys in that form.
    fn decode<'a>(&self, input: &'a [u8], keys: &'a mut Vec<u8>, gets: &mut [Option<GetFrame<'a>>]) -> usize;

    /// True if a get of the key with this token can be answered now. False if the get must wait for earlier commands of
    /// its connection.
    fn may_answer(&self, token: Token) -> bool;

    fn reply(&mut self, request_id: u32, answer: &OwnAnswer<'_>, out: &mut Vec<u8>);
}

impl Connections {
    /// Runs the fast path for the gets at the front of the receive buffer of `client`. Returns how many it has
    /// consumed. If a consumed get cannot be answered from memory, it is queued in `self.begun` as a regular request.
    pub(super) fn take_gets<C: GetCodec>(
        &mut self,
        client: Ticket,
        codec: &mut C,
        now: Now,
        own: &mut impl LocalReads,
    ) -> usize {
        let Some(connection) = self.all.get_mut(client) else { return 0 };
        let mut incoming = core::mem::take(&mut connection.incoming);
        let (principal, had_replies) = (connection.principal, !connection.outgoing.is_empty());
        let (mut gets, mut keys) = ([None; FETCHED_TOGETHER_MAX], core::mem::take(&mut self.routed_keys));
        let mut count_max = self.turn.lookahead.gets().min(TURN_REQUESTS_MAX - self.turn.begun);
        if self.accounts.has_quotas() {
            // The ordinary path refuses the gets beyond a quota.
            let allowance = self.accounts.get_mut(connection.account).allowance(connection.gets, now.instant);
            count_max = count_max.min(allowance.unwrap_or(0));
        }
        let count = codec.decode(&incoming, &mut keys, &mut gets[..count_max]);
        if 1 < count {
            let mut tokens = [Token::default(); FETCHED_TOGETHER_MAX];
            tokens.iter_mut().zip(gets[..count].iter().flatten()).for_each(|(token, get)| *token = get.key.token());
            own.prefetch(&tokens[..count]);
        }
        let (mut taken, mut taken_bytes, mut answered, mut encoded) = (0, 0, 0, 0);
        let (mut charged, mut charged_bytes) = (0, 0);
        let (mut keyspace, mut place): (&[u8], _) = (&[], KeyspacePlace::default());
        let (admission, mut awaits_other_shard, mut is_cut) = (self.admission(), false, false);
        // The keyspace and level of the last get that needs other replicas.
        let mut with_peers = None;
        for get in gets[..count].iter().flatten() {
            let Some(connection) = self.all.get_mut(client) else { break };
            if !connection.has_room(admission) || !codec.may_answer(get.key.token()) {
                break;
            }
            let mut room = BUFFERED_BYTES_MAX.saturating_sub(self.buffered);
            if connection.outgoing.is_empty() {
                room = room.max(ANSWER_BYTES_SMALL);
            }
            let kind = (get.key.keyspace(), get.options.level);
            let needs_peers = C::BEGINS_REQUESTS && with_peers == Some(kind);
            let answer = if needs_peers { None } else { own.answer_get(now, principal, get.key, get.options) };
            let Some(answer) = answer.as_ref().filter(|answer| found_bytes(&answer.reply) <= room) else {
                if !C::BEGINS_REQUESTS {
                    is_cut = true;
                    break;
                }
                (taken, taken_bytes) = (taken + 1, taken_bytes + get.bytes);
                if self.key_arena.capacity() < get.key.routed().len() {
                    self.key_arena = BytesMut::with_capacity(KEY_ARENA_BYTES);
                }
                let request = DataRequest::Get { key: get.key.copied_to(&mut self.key_arena), options: get.options };
                let frame = (client, get.request_id, get.bytes - HEADER_BYTES);
                if let Some(request) = self.begin_request(frame, request, now.instant) {
                    awaits_other_shard |= self.is_elsewhere(get.key.token());
                    self.begun.push_back(request);
                }
                if needs_peers || own.needs_peers(kind.0, kind.1) {
                    with_peers = Some(kind);
                } else if !self.is_elsewhere(get.key.token()) {
                    // This shard may answer the get at once, with a large value. The next get must wait for that.
                    is_cut = true;
                    break;
                }
                continue;
            };
            if connection.outgoing.capacity() == 0 {
                *connection.outgoing.end() = self.spare.pop().unwrap_or_default();
            }
            (taken, taken_bytes) = (taken + 1, taken_bytes + get.bytes);
            let before = connection.outgoing.len();
            codec.reply(get.request_id, answer, connection.outgoing.end());
            encoded += connection.outgoing.len() - before;
            let bytes = get.key.routed().len() + found_bytes(&answer.reply);
            self.hot_bytes.count_bytes(get.key, bytes, now.instant);
            charged_bytes += bytes;
            if get.key.keyspace() != keyspace {
                self.note_gets(place, answered, now);
                charged += answered;
                (keyspace, place, answered) = (get.key.keyspace(), self.answers.place_of(get.key.keyspace()), 0);
            }
            answered += 1;
        }
        self.note_gets(place, answered, now);
        self.turn.lookahead.note_batch(taken - usize::from(is_cut && C::BEGINS_REQUESTS), is_cut);
        self.turn.begun += taken;
        keys.clear();
        self.routed_keys = keys;
        incoming.advance(taken_bytes);
        let Some(connection) = self.all.get_mut(client) else { return taken };
        connection.incoming = incoming;
        connection.charge(&mut self.accounts, (charged + answered).into(), charged_bytes as u64);
        if encoded != 0 {
            if let Some(limiter) = &mut self.accounts.get_mut(connection.account).limiter {
                limiter.note_found(charged_bytes as u64 / u64::from(charged + answered));
            }
            self.unflushed += encoded;
            if awaits_other_shard && !had_replies {
                self.hold_replies(client);
            } else {
                self.list(client);
            }
            self.count(client, now.instant);
        }
        taken
    }

    /// Records `count` gets of one keyspace that have found a value, for the reply counters and the latency metrics.
    fn note_gets(&mut self, keyspace: KeyspacePlace, count: u32, now: Now) {
        if count != 0 {
            self.answers.count_found(keyspace, count);
            self.answered.push(Answered { keyspace, kind: RequestKind::Get, arrived: now.instant, count });
        }
    }
}
