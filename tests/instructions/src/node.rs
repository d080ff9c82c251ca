//! A node with one shard, whose log, store and device work in the caller's thread.

use core::net::SocketAddr;
use core::time::Duration;
use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::BytesMut;
use rondo_driver::clients::{Clients, RedisGreeting, greet};
use rondo_driver::{DiskLook, Introduction, Output, Outputs, ReadId, Shard, ShardJob, ShardLog, ShardParts};
use rondo_protocol::access::{Access, Entrance};
use rondo_protocol::causality::{ActorId, Incarnation};
use rondo_protocol::cluster::LinkAction;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Now;
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::Stamp;
use rondo_protocol::wire::{ClientHello, encode_envelope, next_frame};
use rondo_storage::limits::PAGE_BYTES;
use rondo_storage::{
    Engine, Keyring, PageRead, RecoverOptions, StdDisk, StoreConfig, StoreRequest, StoreWorker, WalLimits, open_shard,
    run_ready,
};
use tempfile::TempDir;

use crate::cases::{Case, KEYSPACES};
use crate::link::Link;

const VNODE_BITS: u8 = 8;
/// The cache of a cold case: evictions are part of the work, and a hit is rare.
const COLD_CACHE_BYTES: usize = 24 * 1024;

pub struct Node {
    pub shard: Shard,
    pub clients: Clients,
    pub outputs: Outputs,
    pub links: Vec<Link>,
    /// True if the node has had an input since the end of its last turn.
    pub has_input: bool,
    /// The outputs that are being performed.
    performed: Outputs,
    /// The reads that complete in the next turn.
    reads: Vec<(ReadId, PageRead)>,
    pages: Vec<u8>,
    log: ShardLog<StdDisk>,
    store: StoreWorker,
    _directory: TempDir,
}

impl Node {
    pub fn open(index: usize, case: &Case, now: Now) -> Node {
        let directory = tempfile::tempdir().expect("a directory");
        let mut options = RecoverOptions::new(VNODE_BITS);
        if case.is_cold {
            options.store.cache_bytes_max = COLD_CACHE_BYTES;
        }
        let store =
            StoreConfig { engine: Engine::Sled, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: Keyring::PLAIN };
        let open = open_shard(directory.path(), &store, options).expect("a new shard");
        let disk = StdDisk::open(directory.path(), &Keyring::PLAIN).expect("a disk");
        let log = ShardLog::resume(disk, &open.recovered, WalLimits::default());
        let names: Vec<String> = (0..case.nodes).map(|index| format!("n{index}")).collect();
        let bits = VNodeBits::new(VNODE_BITS).expect("a size");
        let ring = Ring::lay_out(bits, names.iter().map(|name| RingNode::new(name, name)).collect()).expect("a ring");
        let me = NodeId::of_name(&names[index]);
        let policy = if case.is_redis { ConflictPolicy::Register } else { ConflictPolicy::Lww };
        let keyspace = Keyspace::new(KEYSPACES[usize::from(case.is_redis)], case.nodes as u8, policy);
        let shard = Shard::new(ShardParts {
            index: ShardIndex(0),
            introduction: Introduction::new("instructions"),
            actor: ActorId { node: me, incarnation: Incarnation(1) },
            durable_state: None,
            view: Arc::new(ClusterView::new(1, 1, me, ring, vec![keyspace])),
            recovered: open.recovered,
            directory: directory.path().to_owned(),
            repair: Default::default(),
            now: now.instant,
        });
        let mut clients = Clients::new(ShardIndex(0), 1);
        clients.set_keyspaces(&shard.view().keyspaces, now.instant);
        Node {
            shard,
            clients,
            outputs: Outputs::new(),
            links: Vec::new(),
            has_input: true,
            performed: Outputs::new(),
            reads: Vec::new(),
            pages: Vec::new(),
            log,
            store: StoreWorker::new(open.sorted),
            _directory: directory,
        }
    }

    /// Performs the handshake of a client connection.
    pub fn welcome(&mut self, now: Now) -> Ticket {
        let mut hello = Vec::new();
        ClientHello::new("instructions", None).encode(1, &mut hello);
        let frame = next_frame(&mut BytesMut::from(&hello[..]), FRAME_BODY_BYTES_MAX);
        let entrance = Entrance { is_local: true, is_encrypted: false, is_open: false };
        let greeting = greet(frame.expect("valid").expect("whole"), &Access::default(), entrance);
        let greeting = greeting.unwrap_or_else(|refusal| panic!("a local client is let in: {refusal:?}"));
        let hello = self.shard.server_hello(now, greeting.version);
        self.clients.open(&greeting, &hello, now.instant)
    }

    pub fn welcome_redis(&mut self, now: Now) -> Ticket {
        let address = SocketAddr::from(([127, 0, 0, 1], 6379));
        self.clients.open_redis(&RedisGreeting { from: address, to: address, needs_login: false }, now)
    }

    pub fn want_checkpoint(&mut self) {
        self.shard.run(ShardJob::new(Arc::default(), drop).after_checkpoint());
    }

    pub fn tick(&mut self, now: Now) {
        self.shard.tick(now, DiskLook::default(), &mut self.outputs);
        self.has_input = true;
    }

    /// Ends the turn and performs the shard's outputs. The results of the log, the store and the device are inputs of
    /// the next turn.
    pub fn end_turn(&mut self, now: Now) {
        self.has_input = false;
        while let Some((id, read)) = self.reads.pop() {
            self.shard.read_done(now, id, Ok(not_measured_read(&read, &mut self.pages)), &mut self.outputs);
        }
        self.shard.end_turn(now, &mut self.outputs);
        let mut outputs = core::mem::replace(&mut self.outputs, core::mem::take(&mut self.performed));
        outputs.drain(..).for_each(|output| self.perform(now, output));
        self.performed = outputs;
    }

    fn perform(&mut self, now: Now, output: Output) {
        match output {
            Output::Reply { origin, reply, timings } => self.clients.answer(origin, reply, timings, now.instant),
            Output::Log(task) => {
                let done = run_ready(self.log.perform(task));
                self.shard.log_done(now, done, &mut self.outputs);
                self.has_input = true;
            }
            Output::Link(LinkAction::Say { link, epoch, message }) => {
                let Some(link) = self.links.iter_mut().find(|known| known.ticket == link) else { return };
                let (links, stamp) = (self.shard.links(), Stamp::new(epoch, now));
                let clock = links.clock(link.peer.node);
                encode_envelope(links.version(link.ticket), stamp, &clock, &message, &mut link.sent);
            }
            Output::Read { id, pages } => {
                self.reads.push((id, pages));
                self.has_input = true;
            }
            Output::Store(request) => self.ask_store(now, request),
            // The measurement does not depend on the other outputs.
            Output::Link(_)
            | Output::Keep(_)
            | Output::Adopt(_)
            | Output::KeyInspected { .. }
            | Output::Changes { .. }
            | Output::Standby { .. }
            | Output::Decided { .. }
            | Output::Call { .. }
            | Output::CallEnded { .. }
            | Output::Measure => {}
        }
    }

    /// Does the work of the store thread until it would wait.
    fn ask_store(&mut self, now: Now, request: StoreRequest) {
        let time = Duration::from_nanos(now.instant.0);
        self.store.ask(request);
        while self.store.next_step(time) == Some(Duration::ZERO) {
            self.store.step(time);
            if let Some(task) = self.store.take_task() {
                self.store.task_done(task(), time);
            }
        }
        while let Some(answer) = self.store.take_answer() {
            self.shard.store_answered(now, answer, &mut self.outputs);
        }
        self.has_input = true;
    }
}

/// Reads pages into `buffer`, which is the work of the kernel in a real node. The name makes callgrind stop counting.
#[inline(never)]
fn not_measured_read<'a>(read: &PageRead, buffer: &'a mut Vec<u8>) -> &'a mut [u8] {
    // Direct I/O needs an aligned buffer.
    buffer.resize(buffer.len().max(read.bytes + PAGE_BYTES), 0);
    let start = buffer.as_ptr().align_offset(PAGE_BYTES);
    let pages = &mut buffer[start..start + read.bytes];
    let file = File::from(read.as_fd().try_clone_to_owned().expect("a descriptor is free"));
    let count = file.read_at(pages, read.offset).expect("a run is readable");
    &mut pages[..count]
}
