//! The fast path for Redis `GET`: lets [`Connections::take_gets`](crate::clients::Connections::take_gets) answer it
//! from this shard's memory.

use rondo_protocol::limits::KEY_BYTES_MAX;
use rondo_protocol::now::Now;
use rondo_protocol::ring::{KeyRef, Token};
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::GetFrame;
use rondo_protocol::wire::request::RequestOptions;
use rondo_redis::{CommandIndex, KeyCommand, Reply, read_get};
use rondo_storage::FETCHED_TOGETHER_MAX;

use super::keys::read_options;
use super::keyspaces::keyspace_of;
use super::replies::append_read;
use super::{RedisClient, RedisConnection};
use crate::clients::gets::GetCodec;
use crate::clients::limits::CONNECTION_BYTES_MAX;
use crate::clients::{LocalReads, OwnAnswer};

#[derive(Debug)]
struct RedisGets<'a> {
    state: &'a mut RedisConnection,
    options: RequestOptions,
}

impl RedisClient<'_> {
    /// Answers the gets at the front of the receive buffer that this shard can serve from memory. Returns their count.
    pub(super) fn take_gets(&mut self, now: Now, own: &mut impl LocalReads) -> usize {
        if read_get(&self.connection().incoming).is_none() || !self.state.session.takes_plain_reads() {
            return 0;
        }
        let Some(keyspace) = keyspace_of(own.view(), self.state.session.keyspace()) else { return 0 };
        let options = read_options(&self.state.session, keyspace);
        let has_one_replica = keyspace.replicas == 1 || own.view().ring.nodes().len() == 1;
        match keyspace.policy {
            ConflictPolicy::Lww => {}
            ConflictPolicy::Register if options.takes_any_copy || has_one_replica => {}
            ConflictPolicy::Register | ConflictPolicy::Siblings => return 0,
        }
        let client = self.state.client;
        let taken = self.connections.take_gets(client, &mut RedisGets { state: self.state, options }, now, own);
        if taken != 0 {
            // Reset the parser, which may already have scanned the start of the first consumed `GET`.
            self.state.input.parser.restart();
            self.connections.counters.redis_commands += taken as u64;
            CommandIndex::of(b"get")
                .into_iter()
                .for_each(|get| self.shared.command_stats.count_calls(get, taken as u64));
        }
        taken
    }
}

impl GetCodec for RedisGets<'_> {
    const BEGINS_REQUESTS: bool = false;

    #[inline]
    fn decode<'a>(&self, input: &'a [u8], keys: &'a mut Vec<u8>, gets: &mut [Option<GetFrame<'a>>]) -> usize {
        let name = self.state.session.keyspace().as_bytes();
        // `lengths` holds two byte lengths per get: that of the key with its keyspace prefix, and that of the whole
        // command.
        let (mut lengths, mut count, mut end) = ([(0, 0); FETCHED_TOGETHER_MAX], 0, 0);
        while count < gets.len()
            && let Some((key, length)) = read_get(&input[end..])
            && (1..=KEY_BYTES_MAX).contains(&key.len())
        {
            keys.extend_from_slice(&(name.len() as u16).to_le_bytes());
            keys.extend_from_slice(name);
            keys.extend_from_slice(key);
            lengths[count] = (2 + name.len() + key.len(), length);
            (count, end) = (count + 1, end + length);
        }
        let mut rest: &'a [u8] = keys;
        for (index, (key_bytes, bytes)) in lengths[..count].iter().copied().enumerate() {
            let Some(key) = rest.split_off(..key_bytes).and_then(KeyRef::from_routed) else { return index };
            gets[index] = Some(GetFrame { request_id: 0, key, options: self.options, bytes });
        }
        count
    }

    #[inline]
    fn may_answer(&self, token: Token) -> bool {
        !self.state.lanes.has(token) && self.state.replies.bytes() < CONNECTION_BYTES_MAX
    }

    #[inline]
    fn reply(&mut self, _: u32, answer: &OwnAnswer<'_>, out: &mut Vec<u8>) {
        let protocol = self.state.session.protocol();
        // Pass 0 as the current time. The time does not matter, because values with an expiry never take this fast
        // path.
        self.state
            .replies
            .push_complete(out, |out| append_read(&KeyCommand::Get, &answer.reply, 0, &mut Reply::new(out, protocol)));
    }
}
