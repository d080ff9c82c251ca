//! Handles `CHANGES` requests, with which clients wait for keys to change. Passes each request to the protocol core of
//! the connection's shard, and encodes the reply.
//!
//! Such a request is a long poll that waits for seconds, so it is not tracked like other requests. It is excluded from
//! latency metrics and from the request memory limit; the protocol core bounds its memory instead. It only counts
//! towards its connection's requests in flight.

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::watch::feed::FeedStatus;
use rondo_protocol::watch::{ChangesFilter, ChangesOutcome, ChangesQuery, ChangesRequest};
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::{ErrorCode, ErrorReply, Opcode, ShardAliases, WATCH_SINCE_VERSION};

use super::binary::Reply;
use super::calls::refused;
use super::codec::Codec;
use super::{ClientWork, Connections};

impl Connections {
    /// True if the connection's protocol version supports watching keys for changes.
    pub(super) fn has_watches(&self, client: Ticket) -> bool {
        let codec = self.all.get(client).map(|connection| connection.codec);
        matches!(codec, Some(Codec::Binary { version }) if WATCH_SINCE_VERSION <= version)
    }

    /// The aliases under which `client` knows the shards of a ring with `bits`, if it needs any.
    pub(super) fn aliases(&self, client: Ticket, bits: VNodeBits) -> Option<ShardAliases> {
        let Codec::Binary { version } = self.all.get(client)?.codec else { return None };
        ShardAliases::of(version, bits)
    }

    /// Resolves the aliases in the request of an old client. Returns false if the request is for another shard, because
    /// the connection was opened before a split.
    fn resolve_aliases(&self, client: Ticket, query: &mut ChangesQuery) -> bool {
        let (bits, shards) = self.layout;
        let Some(aliases) = self.aliases(client, bits) else { return true };
        match &mut query.filter {
            ChangesFilter::Keys(keys) => keys.iter().all(|key| !self.is_elsewhere(key.token())),
            ChangesFilter::Feed(filter) => !aliases.resolve(filter, shards) || filter.shard == self.shard.0,
        }
    }

    pub(super) fn begin_changes(
        &mut self,
        client: Ticket,
        request_id: u32,
        mut query: ChangesQuery,
        now: Instant,
    ) -> Option<ClientWork> {
        if !self.has_watches(client) {
            self.refuse_opcode(client, request_id, Opcode::KeyChanges, now);
            return None;
        }
        if !self.resolve_aliases(client, &mut query) {
            // Released clients end a watch at any error frame. After this refusal they fetch the topology and try again.
            self.reply(client, request_id, &Reply::Data(&refused(Refusal::EpochTooOld)), now);
            self.send_last(client, now, |_| {});
            self.list(client);
            return None;
        }
        if let Err(refusal) = self.admit_other(client, now) {
            self.reply(client, request_id, &Reply::Data(&refusal.reply()), now);
            return None;
        }
        let connection = self.all.get_mut(client)?;
        connection.in_flight += 1;
        let origin = Origin(client.to_u64(), request_id.into());
        Some(ClientWork::Changes(Box::new(ChangesRequest { origin, principal: connection.principal, query })))
    }

    pub(super) fn answer_changes(&mut self, origin: Origin, outcome: &ChangesOutcome, now: Instant) {
        let (client, request_id) = (Ticket::from_u64(origin.0), origin.1 as u32);
        let Some(connection) = self.all.get_mut(client) else { return };
        connection.in_flight -= 1;
        // The client asks for the next page at once, and a page costs as much as a large request.
        if let ChangesOutcome::Reply(reply) = outcome
            && reply.feed.is_some_and(|feed| feed.status == FeedStatus::Partial)
        {
            self.fair_share.on_active(client, now);
            self.rest_after(client, Duration::ZERO, now);
        }
        match outcome {
            ChangesOutcome::Reply(reply) => self.send(client, now, |out| reply.encode(request_id, out)),
            ChangesOutcome::Refused(refusal) => self.reply(client, request_id, &Reply::Data(&refused(*refusal)), now),
            ChangesOutcome::TooManyWatches => {
                let message = format!(
                    "shard {} has too many watches: close some, or watch fewer keys and prefixes",
                    self.shard.0
                );
                let error = ErrorReply { code: ErrorCode::TooManyConnections, ends_connection: false, message };
                self.reply(client, request_id, &Reply::Error(&error), now);
            }
        }
    }
}
