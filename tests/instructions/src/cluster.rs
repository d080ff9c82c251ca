//! A cluster of single-shard nodes linked in memory, and a client of the first node.

use core::time::Duration;

use rondo_driver::clients::ClientWork;
use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::CURSOR_INTERVAL;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::PeerVersion;
use rondo_shards::TlsSession;

use crate::cases::Case;
use crate::link::{Link, Wire};
use crate::node::Node;

/// Time between two arrivals of requests.
const INTERVAL: Duration = Duration::from_millis(1);
/// Time between two ticks while the cluster settles.
const TICK_INTERVAL: Duration = Duration::from_millis(50);

pub struct Cluster {
    nodes: Vec<Node>,
    wire: Wire,
    client: Ticket,
    now: Now,
}

impl Cluster {
    pub fn new(case: &Case) -> Cluster {
        let now = Now { instant: Instant(1_000_000_000), wall: Hlc::from_millis(1_790_000_000_000) };
        let mut nodes: Vec<Node> = (0..case.nodes).map(|index| Node::open(index, case, now)).collect();
        for dialled in 0..case.nodes {
            for dialling in 0..dialled {
                link(&mut nodes, [dialling, dialled], case.is_lone, now);
            }
        }
        let client = if case.is_redis { nodes[0].welcome_redis(now) } else { nodes[0].welcome(now) };
        let mut cluster = Cluster { nodes, wire: Wire::default(), client, now };
        cluster.run(|_| {});
        cluster
    }

    /// Writes all objects to runs, and lets repair advance its cursors past them.
    pub fn checkpoint(&mut self) {
        self.nodes.iter_mut().for_each(Node::want_checkpoint);
        for _ in 0..CURSOR_INTERVAL.as_millis() * 5 / 4 / TICK_INTERVAL.as_millis() {
            self.pass(TICK_INTERVAL);
            self.nodes.iter_mut().for_each(|node| node.tick(self.now));
            self.run(|_| {});
        }
    }

    /// Sends the requests and passes the bytes of the replies to `take`. Nothing is copied, because a copy would add to
    /// the instruction count.
    pub fn ask(&mut self, requests: &[u8], take: impl FnMut(&[u8])) {
        self.pass(INTERVAL);
        self.nodes[0].clients.receive(self.client, requests, self.now.instant);
        self.start_requests();
        self.run(take);
    }

    /// The reads of runs by all nodes.
    pub fn device_reads(&self) -> u64 {
        self.nodes.iter().map(|node| node.shard.store().stats().device_reads_total).sum()
    }

    fn pass(&mut self, time: Duration) {
        let wall = Hlc(self.now.wall.0 + Hlc::from_millis(time.as_millis() as u64).0);
        self.now = Now { instant: self.now.instant + time, wall };
    }

    fn start_requests(&mut self) {
        let Node { shard, clients, outputs, .. } = &mut self.nodes[0];
        while let Some(asked) = clients.next_request(self.client, self.now, shard) {
            match asked {
                ClientWork::Request(request) => shard.handle_request(self.now, request, outputs),
                ClientWork::Changes(_)
                | ClientWork::Standby(..)
                | ClientWork::Topology { .. }
                | ClientWork::Keyspace(_)
                | ClientWork::RedisLogin(_)
                | ClientWork::Script(_)
                | ClientWork::Inquiry(_) => unreachable!("the client only gets and puts"),
            }
        }
        self.nodes[0].has_input = true;
    }

    /// Runs all nodes until they are idle, then passes the replies to `take`.
    fn run(&mut self, mut take: impl FnMut(&[u8])) {
        while self.nodes.iter().any(|node| node.has_input) {
            for index in 0..self.nodes.len() {
                if self.nodes[index].has_input {
                    self.nodes[index].end_turn(self.now);
                    (0..self.nodes[index].links.len()).for_each(|link| self.deliver(index, link));
                }
            }
        }
        let Node { clients, .. } = &mut self.nodes[0];
        while let Some(client) = clients.next_listed(self.now.instant) {
            take(clients.outgoing(client));
            let sent = clients.outgoing(client).len();
            clients.sent(client, sent, self.now.instant);
        }
        clients.measure(self.now.instant);
    }

    /// Delivers the bytes that a node has sent on a link.
    fn deliver(&mut self, from: usize, link: usize) {
        let (to, peer_link) = self.nodes[from].links[link].other_end;
        let [sender, receiver] = self.nodes.get_disjoint_mut([from, to]).expect("a link has two nodes");
        if sender.links[link].sent.is_empty() {
            return;
        }
        let end = &mut receiver.links[peer_link];
        let mut received = self.wire.carry(&mut sender.links[link], end);
        let handled = receiver.shard.on_message(self.now, (end.ticket, end.peer), &mut received, &mut receiver.outputs);
        handled.expect("a peer makes sense");
        self.wire.take_back(received);
        receiver.has_input = true;
    }
}

/// Links two nodes, of which the first one dials.
fn link(nodes: &mut [Node], ends: [usize; 2], is_encrypted: bool, now: Now) {
    let [caller, callee] = ends.map(|index| (nodes[index].shard.greeting(now), PeerVersion::HIGHEST));
    let peers = [callee.0.from, caller.0.from];
    let accepted = nodes[ends[1]].shard.accept_link(now, caller);
    let tickets = [nodes[ends[0]].shard.dial_succeeded(now, peers[0], callee), accepted];
    let places = ends.map(|index| nodes[index].links.len());
    let mut sessions = is_encrypted.then(|| TlsSession::linked_pair().expect("a handshake")).into_iter().flatten();
    for (end, other) in [(0, 1), (1, 0)] {
        let (ticket, peer, other_end) = (tickets[end], peers[end], (ends[other], places[other]));
        nodes[ends[end]].links.push(Link { ticket, peer, other_end, sent: Vec::new(), tls: sessions.next() });
    }
}
