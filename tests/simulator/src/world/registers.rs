//! Schedules the register clients and carries their requests and replies, which may be lost or delayed.

use core::time::Duration;

use rondo_protocol::ClientRequest;
use rondo_protocol::access::Principal;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ticket::Origin;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{Action, Condition, DataRequest};

use super::{Occurrence, ShardLife, World};
use crate::fault::Seat;
use crate::random::Permille;
use crate::registers::Try;
use crate::shard_event::ShardEvent;

/// A fake shard index that marks replies to register clients, which have no connection.
const HOME: ShardIndex = ShardIndex(u16::MAX);
/// The timeout of a request in a scripted scenario.
const SCENARIO_PATIENCE: Duration = Duration::from_secs(2);

impl World {
    /// Schedules the first turn of each register client.
    pub fn begin_registers(&mut self) {
        for client in 0..self.registers.clients() {
            self.register_turn_in(client, Duration::from_millis(1), Duration::from_millis(50));
        }
    }

    fn register_turn_in(&mut self, client: usize, soonest: Duration, latest: Duration) {
        let time = self.register_random.time(soonest, latest);
        self.register_turns[client] += 1;
        let turn = self.register_turns[client];
        self.schedule.after(time, Occurrence::RegisterTurn { client, turn });
    }

    pub(super) fn take_register_turn(&mut self, client: usize, turn: u64) {
        if self.register_turns[client] != turn {
            return;
        }
        let now = self.now();
        let Some(Try { number, request, patience }) = self.registers.take_turn(client, now) else { return };
        self.trace.note(now, "register", &[number], || format!("try {number}: client {client} asks {request:?}"));
        self.register_turn_in(client, patience, patience);
        // After the faults end, clients ask only current members.
        let asked = if self.faults_on { self.cluster.seats().collect() } else { self.cluster.members() };
        // Half of the requests go to the same node, which then knows its own last write.
        let is_stray = self.register_random.happens(Permille(500));
        let seat = if is_stray { *self.register_random.pick(&asked) } else { asked[0] };
        self.send_register(number, request, seat);
    }

    /// Sends one request of a scenario. Returns the operation's index in the history.
    pub fn ask_register(&mut self, client: usize, key: usize, change: Option<(Condition, Action)>, via: Seat) -> usize {
        let (now, place) = (self.now(), self.registers.history.len());
        self.registers.request(client, key, change, None, now);
        if let Some(Try { number, request, .. }) = self.registers.take_turn(client, now) {
            self.register_turn_in(client, SCENARIO_PATIENCE, SCENARIO_PATIENCE);
            self.send_register(number, request, via);
        }
        place
    }

    fn send_register(&mut self, number: u64, request: DataRequest, seat: Seat) {
        let Some(time) = self.register_way() else { return };
        let now = self.now();
        let (life, shard) = (self.nodes[seat.0].life, self.cluster.owning_shard(seat, request.key()));
        let arrived = self.nodes[seat.0].now(now).instant + time;
        let (to, principal) = (ShardLife { seat, life, shard }, Principal::Anonymous);
        let request = ClientRequest { origin: Origin(number, u64::from(HOME.0)), principal, arrived, request };
        self.schedule.after(time, Occurrence::Shard(to, ShardEvent::Request(request)));
    }

    /// The latency of a request or reply. `None` if the message is lost.
    fn register_way(&mut self) -> Option<Duration> {
        let random = &mut self.register_random;
        if self.faults_on && random.happens(self.profile.registers.lost) {
            return None;
        }
        let is_late = self.faults_on && random.happens(self.profile.registers.late);
        let longest = if is_late { 900 } else { 2 };
        Some(random.time(Duration::from_micros(50), Duration::from_millis(longest)))
    }

    /// Takes a reply that leaves a node. Returns false if it is not for a register client.
    pub(super) fn answer_register(&mut self, origin: Origin, reply: &DataReply) -> bool {
        let is_ours = origin.1 == u64::from(HOME.0);
        if is_ours && let Some(time) = self.register_way() {
            let reply = Box::new(reply.clone());
            self.schedule.after(time, Occurrence::RegisterAnswer { number: origin.0, reply });
        }
        is_ours
    }

    pub(super) fn on_register_reply(&mut self, number: u64, reply: &DataReply) {
        let now = self.now();
        self.trace.note(now, "register", &[number], || format!("try {number}: {reply:?}"));
        match self.registers.on_reply(number, now, reply) {
            Ok(Some(client)) => self.register_turn_in(client, Duration::from_micros(10), Duration::from_millis(20)),
            Ok(None) => {}
            Err(what) => self.broken("registers", what),
        }
    }
}
