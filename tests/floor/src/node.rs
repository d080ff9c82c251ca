//! One node: a loop that coordinates the requests of its clients, and serves those of its two peers.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use rustix::thread::{CpuSet, sched_setaffinity};

use crate::connection::{Connection, Kind, Message, Poller};
use crate::log::Log;
use crate::reads::Reads;

/// The tokens of the files that are not connections. A connection's token is its index.
const LISTENER: usize = usize::MAX;
const READS: usize = usize::MAX - 1;
const LOG: usize = usize::MAX - 2;
/// The answers that a get or a put waits for.
const QUORUM: u8 = 2;

#[derive(Clone, Copy)]
struct Request {
    client: usize,
    reply: Message,
    awaited: u8,
}

struct Node {
    poller: Poller,
    connections: Vec<Connection>,
    peers: Vec<usize>,
    unflushed: Vec<usize>,
    /// By their number, which wraps around.
    requests: Vec<Request>,
    last_request: u16,
    reads: Reads,
    /// A record is awaited by a request of this node, or of the peer on a connection.
    log: Log<(Option<usize>, u16)>,
}

/// Prints the node's address, and serves until the process is ended.
pub fn serve(directory: &Path, core: usize, earlier: &[String]) -> io::Result<()> {
    let mut node = Node {
        poller: Poller::new()?,
        connections: Vec::new(),
        peers: Vec::new(),
        unflushed: Vec::new(),
        requests: vec![Request { client: 0, reply: (Kind::Found, 0), awaited: 0 }; 1 << u16::BITS],
        last_request: 0,
        reads: Reads::open(&directory.join("data"))?,
        log: Log::open(&directory.join(format!("log-{}", earlier.len())))?,
    };
    // As in rondo, the loop is pinned and the log's thread is not.
    let mut cores = CpuSet::new();
    cores.set(core);
    sched_setaffinity(None, &cores)?;
    for address in earlier {
        let peer = node.add(TcpStream::connect(address)?)?;
        node.peers.push(peer);
        node.send(peer, (Kind::Greeting, 0));
    }
    node.end_turn()?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    node.poller.watch(&listener, LISTENER)?;
    node.poller.watch_edges(node.reads.signal(), READS)?;
    node.poller.watch_edges(&node.log.signal, LOG)?;
    println!("{}", listener.local_addr()?);
    let (mut ready, mut messages) = (Vec::new(), Vec::new());
    loop {
        node.poller.wait(None, &mut ready)?;
        for token in ready.drain(..) {
            match token {
                LISTENER => node.add(listener.accept()?.0).map(drop)?,
                READS => {}
                LOG => node.on_durable(),
                from => node.on_input(from, &mut messages)?,
            }
        }
        node.end_turn()?;
    }
}

impl Node {
    fn add(&mut self, stream: TcpStream) -> io::Result<usize> {
        self.poller.watch(&stream, self.connections.len())?;
        self.connections.push(Connection::new(stream)?);
        Ok(self.connections.len() - 1)
    }

    fn on_input(&mut self, from: usize, messages: &mut Vec<Message>) -> io::Result<()> {
        if !self.connections[from].receive(messages)? {
            self.poller.forget(self.connections[from].stream())?;
        }
        messages.drain(..).try_for_each(|message| self.on_message(from, message))
    }

    fn on_message(&mut self, from: usize, (kind, request): Message) -> io::Result<()> {
        match (kind, &self.peers[..]) {
            (Kind::Greeting, _) => self.peers.push(from),
            (Kind::Get, &[one, other]) => {
                let request = self.begin(from, (Kind::Found, request));
                self.reads.queue(request)?;
                self.send(if request.is_multiple_of(2) { one } else { other }, (Kind::Fetch, request));
            }
            (Kind::Put, &[one, other]) => {
                let request = self.begin(from, (Kind::Stored, request));
                self.log.append((None, request));
                self.send(one, (Kind::Copy, request));
                self.send(other, (Kind::Copy, request));
            }
            (Kind::Fetch, _) => self.send(from, (Kind::Covered, request)),
            (Kind::Copy, _) => self.log.append((Some(from), request)),
            (Kind::Covered | Kind::Synced, _) => self.count_answer(request),
            (Kind::Get | Kind::Put, _) => return Err(io::Error::other("a request has arrived before both peers")),
            (Kind::Found | Kind::Stored, _) => return Err(io::ErrorKind::InvalidData.into()),
        }
        Ok(())
    }

    fn on_durable(&mut self) {
        while let Some((peer, request)) = self.log.next_durable() {
            match peer {
                Some(peer) => self.send(peer, (Kind::Synced, request)),
                None => self.count_answer(request),
            }
        }
    }

    fn begin(&mut self, client: usize, reply: Message) -> u16 {
        self.last_request = self.last_request.wrapping_add(1);
        self.requests[usize::from(self.last_request)] = Request { client, reply, awaited: QUORUM };
        self.last_request
    }

    fn count_answer(&mut self, number: u16) {
        let request = &mut self.requests[usize::from(number)];
        let Request { client, reply, awaited } = *request;
        request.awaited = awaited.saturating_sub(1);
        if awaited == 1 {
            self.send(client, reply);
        }
    }

    fn send(&mut self, to: usize, message: Message) {
        if self.connections[to].queue(message) {
            self.unflushed.push(to);
        }
    }

    fn end_turn(&mut self) -> io::Result<()> {
        self.log.commit()?;
        self.reads.submit()?;
        while let Some(request) = self.reads.next_finished()? {
            self.count_answer(request);
        }
        self.unflushed.drain(..).try_for_each(|index| self.connections[index].flush())
    }
}
