//! The turns in which a simulated shard serves its client connections.

use rondo_driver::clients::{ClientGreeting, ClientWork};
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::now::Now;
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::wire::reply::DataReply;

use super::{Output, SimShard};

impl SimShard {
    /// Accepts a client that has sent `HELLO`. [`SimShard::go_on`] answers it.
    pub fn open_client(&mut self, now: Now, greeting: &ClientGreeting) -> Ticket {
        let hello = self.driver.server_hello(now, greeting.version);
        self.clients.open(greeting, &hello, now.instant)
    }

    /// One turn for a client that has sent bytes or can continue.
    pub fn serve_client(&mut self, now: Now, client: Ticket, bytes: &[u8], output: &mut Output) {
        self.clients.receive(client, bytes, now.instant);
        // A node postpones the gets that are not the first input of a turn.
        let is_first = now.instant.0.count_ones().is_multiple_of(2);
        if is_first || !self.clients.postpone(client, now.instant) {
            self.process_client(now, client, output);
        }
        while let Some(client) = self.clients.next_postponed(now.instant, &self.driver) {
            self.process_client(now, client, output);
        }
        self.go_on(now, output);
    }

    fn process_client(&mut self, now: Now, client: Ticket, output: &mut Output) {
        while let Some(asked) = self.clients.next_request(client, now, &mut self.driver) {
            match asked {
                ClientWork::Request(request) => output.requests.push(request),
                ClientWork::Topology { request_id } => {
                    let topology = self.driver.topology();
                    self.clients.send_topology(client, request_id, &topology, now.instant);
                }
                ClientWork::Script(call) => output.scripts.push(*call),
                ClientWork::Changes(_) => unreachable!("watchers have no connection"),
                ClientWork::Standby(..) => unreachable!("the other site has no connection"),
                ClientWork::Keyspace(_) | ClientWork::RedisLogin(_) | ClientWork::Inquiry(_) => {
                    unreachable!("no client here needs a database, a login or a list of clients")
                }
            }
        }
    }

    /// Retries the refused requests of Redis clients, and continues the commands of clients that have disconnected.
    pub fn tick_clients(&mut self, now: Now, output: &mut Output) {
        self.clients.set_congested(self.driver.is_congested());
        output.requests.extend(self.clients.take_repeated(now.instant));
        while let Some(client) = self.clients.next_postponed(now.instant, &self.driver) {
            self.process_client(now, client, output);
        }
        self.go_on(now, output);
    }

    /// Delivers a reply to a client of this shard.
    pub fn answer_client(
        &mut self,
        now: Now,
        (origin, reply, timings): (Origin, DataReply, RequestTimings),
        output: &mut Output,
    ) {
        self.clients.answer(origin, reply, timings, now.instant);
        self.go_on(now, output);
    }

    /// Tells the idle clients that the node is stopping.
    pub fn end_idle_clients(&mut self, now: Now, output: &mut Output) {
        self.clients.end_idle(now.instant);
        self.go_on(now, output);
    }

    /// The number of connections closed because a client sent malformed data or was too slow.
    pub fn clients_ended(&self) -> u64 {
        self.clients.counters().malformed + self.clients.counters().slow
    }
}
