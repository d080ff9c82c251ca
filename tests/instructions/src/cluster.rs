//! A cluster of single-shard nodes linked in memory, and a client of the first node.

use core::time::Duration;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rondo_driver::clients::{ClientWork, Clients, greet};
use rondo_driver::{Introduction, Output, Outputs, Shard, ShardLog, ShardParts};
use rondo_protocol::access::{Access, Entrance};
use rondo_protocol::causality::{ActorId, Hlc, Incarnation};
use rondo_protocol::cluster::LinkAction;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::Stamp;
use rondo_protocol::wire::{ClientHello, PeerVersion, encode_envelope, next_frame};
use rondo_storage::{Engine, Keyring, RecoverOptions, StdDisk, StoreConfig, WalLimits, open_shard, run_ready};
use tempfile::TempDir;

const VNODE_BITS: u8 = 8;
/// Time between two arrivals of requests.
const INTERVAL: Duration = Duration::from_millis(1);

pub struct Cluster {
    nodes: Vec<Node>,
    client: Ticket,
    now: Now,
}

struct Node {
    shard: Shard,
    log: ShardLog<StdDisk>,
    clients: Clients,
    outputs: Outputs,
    links: Vec<Link>,
    _directory: TempDir,
}

/// One side of a link.
struct Link {
    ticket: Ticket,
    /// The index of the peer node. `peer_link` is the index of the peer's link to this node.
    peer: usize,
    peer_link: usize,
    /// Bytes sent but not yet delivered to the peer.
    sent: Vec<u8>,
}

impl Cluster {
    /// Creates a cluster of `count` nodes, each a replica of all keys.
    pub fn new(count: usize) -> Cluster {
        let now = Now { instant: Instant(1_000_000_000), wall: Hlc::from_millis(1_790_000_000_000) };
        let mut nodes: Vec<Node> = (0..count).map(|index| Node::open(index, count, now)).collect();
        for dialled in 0..count {
            for dialling in 0..dialled {
                link(&mut nodes, dialling, dialled, now);
            }
        }
        let client = nodes[0].welcome(now);
        let mut cluster = Cluster { nodes, client, now };
        cluster.run(|_| {});
        cluster
    }

    /// Sends the requests and passes the bytes of the replies to `take`. Nothing is copied, because a copy would add to
    /// the instruction count.
    pub fn ask(&mut self, requests: &[u8], take: impl FnMut(&[u8])) {
        self.now = Now { instant: self.now.instant + INTERVAL, wall: Hlc(self.now.wall.0 + Hlc::from_millis(1).0) };
        let Node { shard, clients, outputs, .. } = &mut self.nodes[0];
        clients.receive(self.client, requests, self.now.instant);
        while let Some(asked) = clients.next_request(self.client, self.now, shard) {
            match asked {
                ClientWork::Request(request) => shard.handle_request(self.now, request, outputs),
                ClientWork::Changes(_) => unreachable!("no key is watched"),
                ClientWork::Topology { .. } => unreachable!("no topology is asked for"),
                ClientWork::Keyspace(_)
                | ClientWork::RedisLogin(_)
                | ClientWork::Script(_)
                | ClientWork::Inquiry(_) => {
                    unreachable!("the client speaks the binary protocol")
                }
            }
        }
        self.run(take);
    }

    /// Runs all nodes until they are idle, then passes the replies to `take`.
    fn run(&mut self, mut take: impl FnMut(&[u8])) {
        let mut is_busy = true;
        while core::mem::take(&mut is_busy) {
            for index in 0..self.nodes.len() {
                self.nodes[index].end_turn(self.now);
                for link in 0..self.nodes[index].links.len() {
                    is_busy |= self.deliver(index, link);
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

    /// Delivers the bytes that a node has sent on a link. Returns false if there were none.
    fn deliver(&mut self, from: usize, link: usize) -> bool {
        let Link { peer, peer_link, .. } = self.nodes[from].links[link];
        let sent = core::mem::take(&mut self.nodes[from].links[link].sent);
        if sent.is_empty() {
            return false;
        }
        let from = PeerShard { node: self.nodes[from].shard.view().me, shard: ShardIndex(0) };
        let Node { shard, outputs, links, .. } = &mut self.nodes[peer];
        let mut received = BytesMut::from(Bytes::from(sent));
        shard
            .on_message(self.now, (links[peer_link].ticket, from), &mut received, outputs)
            .expect("a peer makes sense");
        assert!(received.is_empty(), "all messages are complete");
        true
    }
}

impl Node {
    fn open(index: usize, count: usize, now: Now) -> Node {
        let directory = tempfile::tempdir().expect("a directory");
        let wal = WalLimits::default();
        let options = RecoverOptions::new(VNODE_BITS);
        let store =
            StoreConfig { engine: Engine::Sled, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: Keyring::PLAIN };
        let recovered = open_shard(directory.path(), &store, options).expect("a new shard").recovered;
        let log = ShardLog::resume(StdDisk::open(directory.path(), &Keyring::PLAIN).expect("a disk"), &recovered, wal);
        let names: Vec<String> = (0..count).map(|index| format!("n{index}")).collect();
        let bits = VNodeBits::new(VNODE_BITS).expect("a size");
        let ring = Ring::lay_out(bits, names.iter().map(|name| RingNode::new(name, name)).collect()).expect("a ring");
        let me = NodeId::of_name(&names[index]);
        let keyspace = Keyspace::new("default", count as u8, ConflictPolicy::Lww);
        let shard = Shard::new(ShardParts {
            index: ShardIndex(0),
            introduction: Introduction::new("instructions"),
            actor: ActorId { node: me, incarnation: Incarnation(1) },
            durable_state: None,
            view: Arc::new(ClusterView::new(1, 1, me, ring, vec![keyspace])),
            recovered,
            directory: directory.path().to_owned(),
            repair: Default::default(),
            now: now.instant,
        });
        let mut clients = Clients::new(ShardIndex(0), 1);
        clients.set_keyspaces(&shard.view().keyspaces, now.instant);
        Node { shard, log, clients, outputs: Outputs::new(), links: Vec::new(), _directory: directory }
    }

    /// Performs the handshake of a client connection.
    fn welcome(&mut self, now: Now) -> Ticket {
        let mut hello = Vec::new();
        ClientHello::new("instructions", None).encode(1, &mut hello);
        let frame = next_frame(&mut BytesMut::from(&hello[..]), FRAME_BODY_BYTES_MAX);
        let entrance = Entrance { is_local: true, is_encrypted: false, is_open: false };
        let greeting = greet(frame.expect("valid").expect("whole"), &Access::default(), entrance);
        let greeting = greeting.unwrap_or_else(|refusal| panic!("a local client is let in: {refusal:?}"));
        let hello = self.shard.server_hello(now, greeting.version);
        self.clients.open(&greeting, &hello, now.instant)
    }

    /// Ends the turn and performs the shard's outputs until there are no more.
    fn end_turn(&mut self, now: Now) {
        loop {
            self.shard.end_turn(now, &mut self.outputs);
            if self.outputs.is_empty() {
                return;
            }
            for output in core::mem::take(&mut self.outputs) {
                self.perform(now, output);
            }
        }
    }

    fn perform(&mut self, now: Now, output: Output) {
        match output {
            Output::Reply { origin, reply, timings } => self.clients.answer(origin, reply, timings, now.instant),
            Output::Log(task) => {
                let done = run_ready(self.log.perform(task));
                self.shard.log_done(now, done, &mut self.outputs);
            }
            Output::Link(LinkAction::Say { link, epoch, message }) => {
                let Some(link) = self.links.iter_mut().find(|known| known.ticket == link) else { return };
                let (links, stamp) = (self.shard.links(), Stamp::new(epoch, now));
                let peer = links.states().find(|state| state.link == Some(link.ticket)).expect("it is open").peer;
                encode_envelope(links.version(link.ticket), stamp, &links.clock(peer.node), &message, &mut link.sent);
            }
            // The measurement does not depend on the other outputs.
            Output::Link(_)
            | Output::Read { .. }
            | Output::Store(_)
            | Output::Keep(_)
            | Output::Adopt(_)
            | Output::KeyInspected { .. }
            | Output::Changes { .. }
            | Output::Decided { .. }
            | Output::Call { .. }
            | Output::CallEnded { .. }
            | Output::Measure => {}
        }
    }
}

fn link(nodes: &mut [Node], dialling: usize, dialled: usize, now: Now) {
    let [caller, callee] = [dialling, dialled].map(|index| (nodes[index].shard.greeting(now), PeerVersion::HIGHEST));
    let to = callee.0.from;
    let accepted = nodes[dialled].shard.accept_link(now, caller);
    let opened = nodes[dialling].shard.dial_succeeded(now, to, callee);
    let places = [dialling, dialled].map(|index| nodes[index].links.len());
    for (index, ticket, peer, peer_link) in
        [(dialling, opened, dialled, places[1]), (dialled, accepted, dialling, places[0])]
    {
        nodes[index].links.push(Link { ticket, peer, peer_link, sent: Vec::new() });
    }
}
