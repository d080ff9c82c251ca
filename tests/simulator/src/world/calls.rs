//! Connections between nodes: dialling, message delivery and closing.

use core::time::Duration;

use bytes::Bytes;
use rondo_driver::ExpectedKey;
use rondo_protocol::cluster::links::{Caller, DialFailure};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::{PeerHello, PeerVersion};

use super::{Occurrence, ShardLife, World};
use crate::cluster;
use crate::fault::{FaultKind, Seat};
use crate::network::End;
use crate::shard::{LinkCommand, SimShard};
use crate::shard_event::{Heard, ShardEvent};

/// The timeout of a dial.
pub(crate) const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

/// The maximum number of characters of a message in the trace.
const BRIEF_CHARS: usize = 300;

impl World {
    /// Executes a shard's link command.
    pub(super) fn call(&mut self, of: ShardLife, word: LinkCommand) {
        match word {
            LinkCommand::Dial(address, hello, expected) => self.dial(of, &address, hello, expected),
            LinkCommand::Message { link, bytes, message, may_come_twice } => {
                let Some(end) = self.network.end_of(of, link).map(End::other) else { return };
                if let Some((to, _)) = self.network.holder(end) {
                    self.note_fill(of, to, &message);
                }
                let now = self.now();
                let (sent, parts) = self.network.enqueue(now, end, bytes.len());
                parts.into_iter().for_each(|part| self.deliver_at(part, end, Heard::Message(Bytes::new())));
                self.coverage.size.count_message(&message, sent - now);
                let arrivals = self.network.send(sent, end, may_come_twice, &mut self.coverage);
                self.coverage.forwards += u64::from(!may_come_twice);
                let numbers = [of.seat.0 as u64, u64::from(of.shard.0), bytes.len() as u64, arrivals.len() as u64];
                self.trace.note(now, "send", &numbers, || {
                    format!("{}/{} on {}: {} x{}", of.seat, of.shard.0, end.line.index, brief(&message), numbers[3])
                });
                if arrivals.is_empty() {
                    let node = &mut self.nodes[of.seat.0];
                    let clock = node.now(now);
                    let shard = node.shards_mut().get_mut(usize::from(of.shard.0));
                    shard.into_iter().for_each(|shard| shard.driver.message_lost(clock, link, &message));
                }
                for arrival in arrivals {
                    self.deliver_at(arrival, end, Heard::Message(bytes.clone()));
                }
            }
            LinkCommand::Drain(link) => self.signal(of, link, Heard::Farewell),
            LinkCommand::Break(link) => {
                self.signal(of, link, Heard::Gone);
                let end = self.network.end_of(of, link);
                end.into_iter().for_each(|end| self.network.hang_up(end));
            }
        }
    }

    fn dial(&mut self, of: ShardLife, address: &str, hello: Box<PeerHello>, expected: ExpectedKey) {
        let (now, to) = (self.now(), hello.target);
        self.trace.note(now, "dial", &[], || {
            format!("{}/{} dials {} of {to:?} at {address}", of.seat, of.shard.0, self.cluster.seat(to.node))
        });
        let found = self.nodes.iter().position(|node| node.address == address);
        // A dial to an unused address gets no response.
        let seat = found.map_or_else(|| self.cluster.seat(to.node), Seat);
        let node = &self.nodes[seat.0];
        // If the node has fewer shards than the caller assumes, another shard answers.
        let shard = ShardIndex(to.shard.0 % node.shards);
        let called = ShardLife { seat, life: node.life, shard };
        let serves = found.is_some() && node.serving().is_some();
        let caller = self.network.dial(of, called);
        self.dials.insert(caller.line.to_u64());
        // TCP's handshake needs both directions. Runs without costs let one suffice, as if the other had closed since.
        let is_one_way = self.profile.has_costs && self.network.is_closed(seat, of.seat);
        let arrival = self.network.signal(now, caller.other()).filter(|_| !is_one_way);
        // A reachable machine without a listener refuses the connection at once.
        let vain_after =
            if serves || found.is_none() || arrival.is_none() { CONNECT_TIME_MAX } else { Duration::from_millis(1) };
        self.deliver_at(now + vain_after, caller, Heard::Nothing { to, failure: DialFailure::Unanswered });
        if let Some(arrival) = arrival.filter(|_| serves) {
            self.deliver_at(arrival, caller.other(), Heard::Hello(hello, expected));
        }
    }

    /// Sends a control message to the other end of a shard's link.
    fn signal(&mut self, of: ShardLife, link: Ticket, heard: Heard) {
        let end = self.network.end_of(of, link).map(End::other);
        if let Some(end) = end {
            self.signal_at(end, heard);
        }
    }

    /// Sends a control message to this end of a connection.
    fn signal_at(&mut self, end: End, heard: Heard) {
        let now = self.now();
        if let Some(arrival) = self.network.signal(now, end) {
            self.deliver_at(arrival, end, heard);
        }
    }

    fn deliver_at(&mut self, arrival: rondo_protocol::now::Instant, end: End, word: Heard) {
        if let Some((to, _)) = self.network.holder(end) {
            self.schedule.at(arrival, Occurrence::Shard(to, ShardEvent::Call(end, word)));
        }
    }

    /// Handles an event that arrives at one end of a connection.
    pub(super) fn on_message(&mut self, of: ShardLife, end: End, heard: Heard) {
        let link = self.network.holder(end).and_then(|(_, link)| link);
        match (heard, link) {
            (Heard::Hello(hello, expected), None) => self.take_call(of, end, *hello, expected),
            (Heard::Welcome(greeting), None) if self.dials.remove(&end.line.to_u64()) => {
                self.end_dial(of, end, *greeting);
            }
            (Heard::Nothing { to, failure }, None) if self.dials.remove(&end.line.to_u64()) => {
                self.drive(of, "in vain", |driver, now, _| driver.dial_failed(now, to, failure));
                self.network.hang_up(end);
            }
            (Heard::Message(bytes), Some(link)) => {
                self.coverage.messages += u64::from(!bytes.is_empty());
                let from = self.network.holder(end.other()).map(|(from, _)| self.place(from));
                let Some(from) = from else { return };
                self.act(of, "message", |shard, now, output| shard.on_message(now, link, from, &bytes, output));
            }
            (Heard::Farewell, Some(link)) => {
                self.act(of, "farewell", |shard, now, output| shard.on_farewell(now, link, output));
                self.network.hang_up(end);
            }
            (Heard::Gone, Some(link)) => {
                self.network.hang_up(end);
                self.drive(of, "gone", |driver, now, _| driver.link_closed(now, link));
            }
            // This end is already closed or was not yet accepted.
            (Heard::Message(_) | Heard::Farewell | Heard::Gone, None) => {}
            (Heard::Hello(..), Some(_)) | (Heard::Welcome(_) | Heard::Nothing { .. }, _) => {}
        }
    }

    fn take_call(&mut self, of: ShardLife, end: End, mut hello: PeerHello, expected: ExpectedKey) {
        let seats = self.network.holder(end.other()).map(|(caller, _)| caller.seat).into_iter().chain([of.seat]);
        hello.version_max = seats.map(|seat| self.nodes[seat.0].peer_version as u8).fold(hello.version_max, u8::min);
        let (mut answer, mut farewell, to) = (Err(DialFailure::Refused), None, hello.target);
        let key_of = |seat: Seat| cluster::node_key(self.nodes[seat.0].disk);
        if matches!(expected, ExpectedKey::Known(key) if key != key_of(of.seat)) {
            return self.signal_at(end.other(), Heard::Nothing { to, failure: DialFailure::Unanswered });
        }
        let caller = self.network.holder(end.other()).filter(|_| expected != ExpectedKey::NoTls);
        let credentials = cluster::credentials(caller.map(|(caller, _)| key_of(caller.seat)), true);
        self.act(of, "call", |shard, now, _| {
            farewell = shard.driver.farewell(&hello);
            answer = shard.accept(now, hello, &credentials);
        });
        if let (Some(told), Some((caller, _))) = (farewell, self.network.holder(end.other())) {
            let from = self.cluster.id(of.seat);
            return self.at_shard(caller, ShardEvent::PeerAdmitted(from, Box::new(told)));
        }
        let (link, welcome) = match answer {
            Ok(accepted) => accepted,
            Err(failure) => return self.signal_at(end.other(), Heard::Nothing { to, failure }),
        };
        if self.network.name(end, link) {
            self.coverage.met_times(FaultKind::OldPeer, u64::from(welcome.1 < PeerVersion::HIGHEST));
            self.signal_at(end.other(), Heard::Welcome(Box::new(welcome)));
        }
        self.act(of, "link", SimShard::go_on);
    }

    fn end_dial(&mut self, of: ShardLife, end: End, answer: Caller) {
        let mut link = None;
        self.act(of, "dialled", |shard, now, _| link = Some(shard.driver.dial_succeeded(now, answer.0.from, answer)));
        if let Some(link) = link
            && !self.network.name(end, link)
        {
            // The other side has closed the connection in the meantime.
            self.drive(of, "gone", |driver, now, _| driver.link_closed(now, link));
        }
        self.act(of, "link", SimShard::go_on);
    }

    /// Drops a node's connections after a power cut. Each peer has a 50 % chance of being notified.
    pub(super) fn drop_lines(&mut self, seat: Seat) {
        for end in self.network.cut_off(seat) {
            if self.random.happens(crate::random::Permille(500)) {
                self.signal_at(end, Heard::Gone);
            }
        }
    }
}

/// Formats a message, truncated to fit a trace line.
fn brief(message: &PeerMessage) -> String {
    format!("{message:?}").chars().take(BRIEF_CHARS).collect()
}
