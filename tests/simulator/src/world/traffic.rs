//! Carries bytes between clients and shards, split into random pieces.

use core::time::Duration;

use bytes::{Bytes, BytesMut};
use rondo_driver::clients::{Next, greet};
use rondo_protocol::access::{Access, Entrance};
use rondo_protocol::limits::HELLO_BODY_BYTES_MAX;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::next_frame;

use super::{Occurrence, ShardLife, World};
use crate::client::Target;
use crate::fault::Seat;
use crate::node::Connection;
use crate::shard::SimShard;
use crate::shard_event::ShardEvent;

/// The maximum number of pieces into which the network splits one write.
const PIECES_MAX: u64 = 3;
/// The most connections to one shard that a client has given up and that stay open, so that late requests still arrive.
const ABANDONED_MAX: usize = 8;

impl World {
    /// Connects a client to a node. Returns the connection's number and the node's life; `None` if the node is not
    /// serving.
    pub(super) fn connect(&mut self, client: usize, target: Target) -> Option<(u64, u64)> {
        let life = self.nodes[target.0.0].serving()?;
        self.close_oldest_abandoned(client, target);
        self.connections += 1;
        let connection = Connection {
            client,
            target,
            shard: ShardIndex(0),
            place: None,
            unread: BytesMut::new(),
            last_to_client: Instant(0),
        };
        self.nodes[target.0.0].connections.insert(self.connections, connection);
        Some((self.connections, life))
    }

    fn close_oldest_abandoned(&mut self, client: usize, target: Target) {
        let now = self.nodes[target.0.0].now(self.now()).instant;
        let node = &mut self.nodes[target.0.0];
        let abandoned = node.connections.iter().filter(|(_, known)| (known.client, known.target) == (client, target));
        let oldest = abandoned.map(|(number, _)| *number).rev().nth(ABANDONED_MAX);
        let Some(Connection { shard, place, .. }) = oldest.and_then(|number| node.connections.remove(&number)) else {
            return;
        };
        if let Some((shard, place)) = node.shards_mut().get_mut(usize::from(shard.0)).zip(place) {
            shard.clients.close(place, now);
        }
    }

    /// A client's bytes reach the node.
    pub(super) fn arrive_at_server(&mut self, number: u64, seat: Seat, life: u64, bytes: &[u8]) {
        let node = &mut self.nodes[seat.0];
        if node.serving() != Some(life) {
            return;
        }
        let Some(connection) = node.connections.get_mut(&number) else { return };
        connection.unread.extend_from_slice(bytes);
        let to = ShardLife { seat, life, shard: connection.shard };
        self.at_shard(to, ShardEvent::Client(number));
    }

    /// Runs a shard's turn for a connection: reads new bytes if the shard accepts input, or continues pending work.
    pub(super) fn serve(&mut self, of: ShardLife, number: u64) {
        let Some(connection) = self.nodes[of.seat.0].connections.get_mut(&number) else { return };
        let Some(client) = connection.place else { return self.greet(of, number) };
        let unread = core::mem::take(&mut connection.unread);
        let place = usize::from(of.shard.0);
        let next = self.nodes[of.seat.0].shards().get(place).map(|shard| shard.clients.next(client));
        let read = match next {
            Some(Next::Read) if unread.is_empty() => return,
            Some(Next::Read) => unread,
            Some(Next::Turn | Next::Room) => {
                // The shard does not accept input now, so put the bytes back.
                if let Some(connection) = self.nodes[of.seat.0].connections.get_mut(&number) {
                    connection.unread = unread;
                }
                if next == Some(Next::Room) {
                    return;
                }
                BytesMut::new()
            }
            Some(Next::Farewell | Next::Nothing) | None => return,
        };
        self.act(of, "client", |shard, now, output| shard.serve_client(now, client, &read, output));
        self.go_on(of, number);
    }

    /// Schedules the next turn of a connection that has work to do.
    fn go_on(&mut self, of: ShardLife, number: u64) {
        let Some(connection) = self.nodes[of.seat.0].connections.get(&number) else { return };
        let (client, has_unread) = (connection.place, !connection.unread.is_empty());
        let shard = self.nodes[of.seat.0].shards().get(usize::from(of.shard.0));
        let next = client.and_then(|client| shard.map(|shard| shard.clients.next(client)));
        if next == Some(Next::Turn) || (next == Some(Next::Read) && has_unread) {
            self.schedule.after(Duration::from_micros(1), Occurrence::Shard(of, ShardEvent::Client(number)));
        }
    }

    /// Handles the first frame, which names the client and the shard that it wants.
    fn greet(&mut self, of: ShardLife, number: u64) {
        let node = &mut self.nodes[of.seat.0];
        let Some(connection) = node.connections.get_mut(&number) else { return };
        let frame = match next_frame(&mut connection.unread, HELLO_BODY_BYTES_MAX) {
            Ok(None) => return,
            Ok(Some(frame)) => frame,
            Err(error) => return self.broken("wire", format!("{} cannot read what a client said: {error}", of.seat)),
        };
        let entrance = Entrance { is_local: true, is_encrypted: false, is_open: false };
        let greeting = match greet(frame, &Access::default(), entrance) {
            Ok(greeting) => greeting,
            Err((_, error)) => return self.broken("wire", format!("{} refuses a client: {error:?}", of.seat)),
        };
        let wanted = greeting.wanted_shard.filter(|shard| shard.0 < node.shards.get());
        let shard = wanted.unwrap_or_else(|| node.deal());
        let (to, mut place) = (ShardLife { shard, ..of }, None);
        self.act(to, "hello", |shard, now, _| place = Some(shard.open_client(now, &greeting)));
        if let Some(connection) = self.nodes[of.seat.0].connections.get_mut(&number) {
            (connection.shard, connection.place) = (shard, place);
        }
        self.act(to, "welcome", SimShard::go_on);
        self.go_on(to, number);
    }

    /// Sends a shard's bytes to a client.
    pub(super) fn send_to_client(&mut self, of: ShardLife, client: Ticket, bytes: Bytes) {
        let is_his = |connection: &Connection| connection.shard == of.shard && connection.place == Some(client);
        let found = self.nodes[of.seat.0].connections.iter().find(|(_, connection)| is_his(connection));
        let Some(number) = found.map(|(number, _)| *number) else { return };
        let pieces = self.cut(bytes);
        let now = self.now();
        for piece in pieces {
            let time = self.client_latency();
            let Some(connection) = self.nodes[of.seat.0].connections.get_mut(&number) else { return };
            connection.last_to_client = connection.last_to_client.max(now + time);
            let (client, target, arrival) = (connection.client, connection.target, connection.last_to_client);
            self.schedule.at(arrival, Occurrence::ToClient { client, target, connection: number, bytes: Some(piece) });
        }
        self.go_on(of, number);
    }

    /// Sends a client's bytes to the node. Returns the arrival time of the last piece.
    pub(super) fn send_to_server(
        &mut self,
        (number, seat, life): (u64, Seat, u64),
        bytes: Vec<u8>,
        mut last: Instant,
    ) -> Instant {
        for piece in self.cut(Bytes::from(bytes)) {
            let time = self.client_latency();
            last = last.max(self.now() + time);
            self.schedule.at(last, Occurrence::ToServer { connection: number, seat, life, bytes: piece });
        }
        last
    }

    /// Breaks all client connections of a node and returns their number.
    pub(super) fn break_connections(&mut self, seat: Seat) -> u64 {
        let broken = core::mem::take(&mut self.nodes[seat.0].connections);
        let now = self.nodes[seat.0].now(self.now()).instant;
        for (number, connection) in &broken {
            let time = self.random.time(Duration::from_micros(20), Duration::from_millis(5));
            let Connection { client, target, shard, place, .. } = *connection;
            self.schedule.after(time, Occurrence::ToClient { client, target, connection: *number, bytes: None });
            let shard = self.nodes[seat.0].shards_mut().get_mut(usize::from(shard.0));
            shard.into_iter().for_each(|shard| place.into_iter().for_each(|place| shard.clients.close(place, now)));
        }
        broken.len() as u64
    }

    fn client_latency(&mut self) -> Duration {
        match self.profile.has_costs {
            true => self.random.time(self.profile.network.latency.0, self.profile.network.latency.1),
            false => self.random.time(Duration::from_micros(20), Duration::from_millis(1)),
        }
    }

    pub(super) fn cut(&mut self, mut rest: Bytes) -> Vec<Bytes> {
        // Each piece would cost its shard a turn.
        if self.profile.has_costs {
            return vec![rest];
        }
        let mut pieces = Vec::new();
        for _ in 1..self.random.between(1, PIECES_MAX) {
            if rest.len() > 1 {
                let length = self.random.between(1, rest.len() as u64 - 1) as usize;
                pieces.push(rest.split_to(length));
            }
        }
        pieces.push(rest);
        pieces
    }
}
