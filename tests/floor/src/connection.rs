//! Messages of the sizes that rondo sends for values of 1 KB, and the connections that carry them.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, OwnedFd};

use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};

const INPUT_BYTES: usize = 128 << 10;
const EVENTS_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The first message on a link between nodes.
    Greeting,
    Get,
    Fetch,
    Covered,
    Found,
    Put,
    Copy,
    Synced,
    Stored,
}

/// Each kind with its size in bytes, in the order of the variants.
const KINDS: [(Kind, usize); 9] = [
    (Kind::Greeting, 8),
    (Kind::Get, 64),
    (Kind::Fetch, 124),
    (Kind::Covered, 64),
    (Kind::Found, 1110),
    (Kind::Put, 1100),
    (Kind::Copy, 1160),
    (Kind::Synced, 56),
    (Kind::Stored, 90),
];

/// A message begins with its kind and the number of its request. The rest is filling.
pub type Message = (Kind, u16);

pub struct Connection {
    stream: TcpStream,
    input: Box<[u8]>,
    received: usize,
    output: Vec<u8>,
}

impl Connection {
    pub fn new(stream: TcpStream) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        Ok(Connection { stream, input: vec![0; INPUT_BYTES].into(), received: 0, output: Vec::new() })
    }

    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Queues a message. Returns true if it is the first one since the last flush.
    pub fn queue(&mut self, (kind, request): Message) -> bool {
        let (start, [low, high]) = (self.output.len(), request.to_le_bytes());
        self.output.extend([kind as u8, low, high]);
        self.output.resize(start + KINDS[kind as usize].1, 0);
        start == 0
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.output).map(|()| self.output.clear())
    }

    /// Reads once, and appends the whole messages. Returns false if the other side has closed the connection.
    pub fn receive(&mut self, messages: &mut Vec<Message>) -> io::Result<bool> {
        let count = self.stream.read(&mut self.input[self.received..])?;
        let (mut taken, end) = (0, self.received + count);
        while let [kind, low, high, ..] = self.input[taken..end] {
            let (kind, bytes) = *KINDS.get(usize::from(kind)).ok_or(io::ErrorKind::InvalidData)?;
            if end < taken + bytes {
                break;
            }
            messages.push((kind, u16::from_le_bytes([low, high])));
            taken += bytes;
        }
        self.input.copy_within(taken..end, 0);
        self.received = end - taken;
        Ok(0 < count)
    }
}

/// Waits for input on many files.
pub struct Poller {
    epoll: OwnedFd,
    events: Vec<epoll::Event>,
}

impl Poller {
    pub fn new() -> io::Result<Poller> {
        Ok(Poller { epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?, events: Vec::with_capacity(EVENTS_MAX) })
    }

    /// Reports `token` as long as `file` has input.
    pub fn watch(&self, file: impl AsFd, token: usize) -> io::Result<()> {
        Ok(epoll::add(&self.epoll, file, epoll::EventData::new_u64(token as u64), epoll::EventFlags::IN)?)
    }

    /// Reports `token` once for each new input, so that `file` need not be read.
    pub fn watch_edges(&self, file: impl AsFd, token: usize) -> io::Result<()> {
        let flags = epoll::EventFlags::IN | epoll::EventFlags::ET;
        Ok(epoll::add(&self.epoll, file, epoll::EventData::new_u64(token as u64), flags)?)
    }

    pub fn forget(&self, file: impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.epoll, file)?)
    }

    /// Returns the tokens that are ready. There may be none, because a finished read interrupts the wait.
    pub fn wait(&mut self, limit: Option<&Timespec>, ready: &mut Vec<usize>) -> io::Result<()> {
        match epoll::wait(&self.epoll, spare_capacity(&mut self.events), limit) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        ready.extend(self.events.drain(..).map(|event| event.data.u64() as usize));
        Ok(())
    }
}
