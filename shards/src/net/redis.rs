//! Connections of Redis clients.
//!
//! Redis clients cannot ask for a shard, so their connections are assigned round-robin.

use bytes::BytesMut;
use rondo_driver::clients::{RedisGreeting, RedisLogin, RefusedLogin};
use rondo_protocol::access::Principal;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::{NOBODY, TopologyChange};
use rondo_protocol::view::Keyspace;

use super::bind::canonical;
use super::reader::Source;
use super::{Channel, Socket};
use crate::node::first_uses::FirstUse;
use crate::runtime::Stream;
use crate::shard::mesh::{FIRST_SHARD, FirstMessage, WaitForRoom};
use crate::shard::reactor::Reactor;

/// The name under which Redis clients appear in the list of anonymous clients.
const CLIENT_NAME: &str = "redis";

impl Reactor {
    /// Assigns a new Redis connection to a shard in round-robin order. If this shard is chosen, returns the `Source`
    /// for which the caller must spawn a read task. Otherwise hands the connection over to the chosen shard.
    pub(super) fn arrive_redis(&mut self, stream: Stream) -> Option<Source> {
        // If the socket's addresses cannot be read, the connection is already closed.
        let (from, to) = (canonical(stream.peer_addr().ok()?), canonical(stream.local_addr().ok()?));
        let greeting = RedisGreeting::new(from, to, &self.driver.view().access, self.local.is_open);
        let connected = (!greeting.needs_login).then(|| self.local.anonymous_clients.connect(from.ip(), CLIENT_NAME));
        let channel = Channel::Undecided(self.local.certificate.config_at(to.ip()));
        let socket = Socket::new(stream, channel, &self.client_sockets.traffic);
        let first = FirstMessage::Redis(Box::new(greeting), connected.flatten());
        let shard = self.arrivals.shard_for(None, self.local.shards.get());
        if shard == self.index {
            return Some(self.accept(socket, first, &[]));
        }
        self.hand_over(shard, &socket, first, BytesMut::new());
        None
    }

    /// Asks the cluster to create a keyspace. If that succeeds, the keyspace appears in a later cluster view.
    pub(super) fn create_keyspace(&self, client: Ticket, keyspace: Keyspace) {
        tracing::info!(keyspace = keyspace.name, "creating the keyspace of a Redis database on its first use");
        if let Some((user, from)) = self.clients.sender(client) {
            self.local.first_uses.note(FirstUse { keyspace: keyspace.name.clone(), user, from });
        }
        self.mesh.run(FIRST_SHARD, WaitForRoom::No, move |reactor| {
            reactor
                .drive(|driver, now, out| driver.request(now, NOBODY, TopologyChange::CreateKeyspace(keyspace), out));
        });
    }

    pub(super) fn log_in_redis(&mut self, client: Ticket, login: RedisLogin) {
        let Some(socket) = self.client_sockets.get(client) else { return };
        let (access, now) = (&self.driver.view().access, self.now.instant);
        match self.clients.log_in_redis(client, login, socket.is_encrypted(), access, now) {
            Ok(Principal::User(_)) => socket.keep(None),
            Ok(Principal::Anonymous) | Err(RefusedLogin { from: None, .. }) => {}
            Err(RefusedLogin { from: Some(from), why }) => self.arrivals.log_refused_login(from, &why, now),
        }
    }
}
