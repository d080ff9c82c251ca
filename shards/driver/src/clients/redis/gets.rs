//! Answers `GET` from this shard's memory, many at a time, as `clients/gets.rs` does for the binary protocol.

use core::ops::Range;

use bytes::Buf;
use rondo_protocol::limits::KEY_BYTES_MAX;
use rondo_protocol::now::Now;
use rondo_protocol::ring::{KeyRef, Token};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::reply::DataReply;
use rondo_redis::{Reply, read_get};
use rondo_storage::FETCHED_TOGETHER_MAX;

use super::RedisConnection;
use super::begin::read_options;
use super::keyspaces::keyspace_of;
use super::replies::{Work, append_text};
use crate::clients::calls::found_bytes;
use crate::clients::limits::{ANSWER_BYTES_SMALL, BUFFERED_BYTES_MAX, TURN_REQUESTS_MAX};
use crate::clients::{Clients, OwnCopies};

impl Clients {
    /// Takes gets from the front of the receive buffer that need nothing but this shard's memory. Returns their number.
    pub(super) fn take_redis_gets(
        &mut self,
        client: Ticket,
        redis: &mut RedisConnection,
        now: Now,
        own: &mut impl OwnCopies,
    ) -> usize {
        let (session, is_under_pressure) = (&redis.session, self.is_under_pressure());
        let Some(keyspace) = keyspace_of(own.view(), session.keyspace()) else { return 0 };
        let options = read_options(session, keyspace);
        let needs_majority = keyspace.policy != ConflictPolicy::Lww && !options.takes_any_copy;
        let Some(connection) = self.connections.get_mut(client) else { return 0 };
        if needs_majority
            || session.needs_login()
            || session.is_in_transaction()
            || read_get(&connection.incoming).is_none()
        {
            return 0;
        }
        let name = session.keyspace().as_bytes();
        let place = self.answers.place_of(name);
        let mut routed = core::mem::take(&mut self.routed_keys);
        let (mut places, mut tokens) =
            ([const { (0..0, 0) }; FETCHED_TOGETHER_MAX], [Token::default(); FETCHED_TOGETHER_MAX]);
        let (mut count, mut end) = (0, 0);
        while count < self.turn.lookahead.gets().min(TURN_REQUESTS_MAX - self.turn.begun)
            && let Some((key, length)) = read_get(&connection.incoming[end..])
            && (1..=KEY_BYTES_MAX).contains(&key.len())
        {
            let start = routed.len();
            routed.extend_from_slice(&(name.len() as u16).to_le_bytes());
            routed.extend_from_slice(name);
            routed.extend_from_slice(key);
            let Some(key) = KeyRef::from_routed(&routed[start..]) else { break };
            (places[count], tokens[count]) = ((start..routed.len(), length), key.token());
            (count, end) = (count + 1, end + length);
        }
        if 1 < count {
            own.fetch_ahead(&tokens[..count]);
        }
        let (mut taken, mut taken_bytes, before) = (0, 0, connection.outgoing.len());
        for ((range, length), token) in places[..count].iter().zip(&tokens) {
            let range: &Range<usize> = range;
            let mut room = BUFFERED_BYTES_MAX.saturating_sub(self.buffered);
            if connection.outgoing.is_empty() {
                room = room.max(ANSWER_BYTES_SMALL);
            }
            if !connection.has_room(is_under_pressure) || redis.replies.conflicts(&[*token], Work::Read) {
                break;
            }
            let Some(key) = KeyRef::with_token(*token, &routed[range.clone()]) else { break };
            let Some(answer) = own.answer_get(now, connection.principal, key, options) else { break };
            if room < found_bytes(&answer.reply) {
                break;
            }
            (taken, taken_bytes) = (taken + 1, taken_bytes + length);
            if !redis.replies.is_empty() {
                redis.replies.push_answered(*token, answer.reply, now.wall.millis());
                continue;
            }
            if connection.outgoing.capacity() == 0 {
                *connection.outgoing.end() = self.spare.pop().unwrap_or_default();
            }
            let mut reply = Reply::new(connection.outgoing.end(), redis.session.protocol());
            match &answer.reply {
                DataReply::Found { object, .. } => append_text(object, &mut reply),
                _ => reply.null(),
            }
        }
        routed.clear();
        self.routed_keys = routed;
        connection.incoming.advance(taken_bytes);
        let encoded = connection.outgoing.len() - before;
        self.turn.begun += taken;
        self.turn.lookahead.note_batch(taken, taken < count);
        self.note_gets(place, taken as u32, now);
        if encoded != 0 {
            self.unflushed += encoded;
            self.list(client);
            self.count(client, now.instant);
        }
        taken
    }
}
