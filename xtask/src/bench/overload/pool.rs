//! Offers load as application servers do: through a bounded pool of connections, each with one request or pipeline.
//!
//! A request that times out closes its connection, and a later request opens another. An arrival that finds no free
//! connection fails. Nothing is repeated. Latency counts from the arrival.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, connect, socket_with};
use rustix::time::Timespec;

use super::load::{KEYS, Load, Observed, Phase, READS, Second, TIMEOUT, WARMUP_SECONDS};
use super::protocol::Protocol;
use crate::bench::harness::interrupt::check_interrupt;
use crate::bench::harness::statistics::percentile;

/// The pool has a connection for each arrival of this many seconds at the capacity, so that its requests can time out.
const POOL_SECONDS: f64 = 2.0;
pub const CONNECTIONS_MAX: usize = 9_000;
/// The connections of a closed loop. Pipelines get a quarter of them.
const CLOSED_CONNECTIONS: usize = 192;
/// The longest wait for replies before the next arrivals are sent.
const TICK: Timespec = Timespec { tv_sec: 0, tv_nsec: 1_000_000 };
/// The pool was the limit of a phase if it sent more than 1 % of the arrivals later than this.
const LATE_AFTER: Duration = Duration::from_millis(50);

pub struct Pool {
    protocol: Protocol,
    /// The commands of a pipeline; 1 without pipelining.
    depth: u64,
    /// Slot `i` connects to server `i` modulo their number.
    servers: Vec<SocketAddr>,
    poller: OwnedFd,
    slots: Vec<Slot>,
    /// The slots without a request. The next one is at the back, and those that were closed are at the front.
    free: VecDeque<usize>,
    /// The arrival and the slot of the requests of the last [`TIMEOUT`], oldest first.
    sent: VecDeque<(Instant, usize)>,
    /// The start of the current phase, and its seconds.
    began: Instant,
    tallies: Vec<Tally>,
    read_buffer: Vec<u8>,
    random_state: u64,
}

#[derive(Default)]
struct Slot {
    stream: Option<TcpStream>,
    /// The requests that the connection has carried.
    requests: u32,
    /// The arrival of the request in progress.
    arrived: Option<Instant>,
    unsent: Vec<u8>,
    received: Vec<u8>,
    /// The replies to the request in progress, and the successes among them.
    replies: u64,
    successes: u64,
}

#[derive(Clone, Default)]
struct Tally {
    done: u64,
    failed: u64,
    latencies: Vec<Duration>,
}

impl Pool {
    pub fn new(protocol: Protocol, depth: u64, servers: &[SocketAddr]) -> Result<Pool, String> {
        Ok(Pool {
            protocol,
            depth,
            servers: servers.to_vec(),
            poller: epoll::create(CreateFlags::CLOEXEC).map_err(|error| format!("epoll: {error}"))?,
            slots: (0..CONNECTIONS_MAX).map(|_| Slot::default()).collect(),
            free: (0..CONNECTIONS_MAX).collect(),
            sent: VecDeque::new(),
            began: Instant::now(),
            tallies: Vec::new(),
            read_buffer: vec![0; 1 << 16],
            random_state: 0x9e37_79b9_7f4a_7c15,
        })
    }

    /// Runs the phases without a pause between them, and waits for the last requests.
    pub fn offer(&mut self, phases: &[Phase]) -> Result<Vec<Observed>, String> {
        let mut ran = Vec::new();
        for (number, phase) in (1..).zip(phases) {
            let generator_limit = self.run(*phase)?;
            while number == phases.len() && self.busy() != 0 {
                self.poll()?;
            }
            ran.push((*phase, std::mem::take(&mut self.tallies), generator_limit));
        }
        // Sorting the latencies between two phases would pause the load.
        Ok(ran.into_iter().map(|(phase, tallies, limit)| observed(phase, &tallies, limit)).collect())
    }

    /// Returns why the pool could not offer the whole load, if that was so.
    fn run(&mut self, phase: Phase) -> Result<Option<String>, String> {
        self.began = Instant::now();
        self.tallies = vec![Tally::default(); phase.seconds + 1];
        let ends = self.began + Duration::from_secs(phase.seconds as u64);
        let (mut next_arrival, mut arrivals, mut late) = (self.began, 0, 0);
        while Instant::now() < ends {
            self.poll()?;
            let Load::Open { capacity, factor } = phase.load else {
                let connections = if self.depth == 1 { CLOSED_CONNECTIONS } else { CLOSED_CONNECTIONS / 4 };
                (self.busy()..connections).for_each(|_| self.begin(Instant::now(), connections));
                continue;
            };
            let (now, arrivals_at_capacity) = (Instant::now(), capacity / self.depth as f64);
            while next_arrival <= now.min(ends) {
                self.begin(next_arrival, CONNECTIONS_MAX.min((POOL_SECONDS * arrivals_at_capacity) as usize));
                arrivals += 1;
                late += u64::from(LATE_AFTER < next_arrival.elapsed());
                next_arrival += Duration::from_secs_f64(-(1.0 - self.random()).ln() / (factor * arrivals_at_capacity));
            }
        }
        Ok((arrivals < 100 * late).then(|| format!("it sent {late} of {arrivals} arrivals late")))
    }

    fn begin(&mut self, arrived: Instant, connections: usize) {
        if connections <= self.busy() {
            self.tally().failed += self.depth;
            return;
        }
        let index = self.free.pop_back().expect("there are at least as many slots as connections");
        for _ in 0..self.depth {
            let (key, is_put) = ((self.random() * KEYS as f64) as u64, READS <= self.random());
            let slot = &mut self.slots[index];
            self.protocol.write_request(&mut slot.unsent, slot.requests, key, is_put);
            slot.requests += 1;
        }
        self.slots[index].arrived = Some(arrived);
        self.sent.push_back((arrived, index));
        if self.send(index).is_err() {
            self.close(index);
        }
    }

    /// Connects if necessary, and writes as much as the socket takes.
    fn send(&mut self, index: usize) -> io::Result<()> {
        let (slot, data) = (&mut self.slots[index], EventData::new_u64(index as u64));
        let stream = match &mut slot.stream {
            Some(stream) => stream,
            None => {
                let stream = begin_connect(self.servers[index % self.servers.len()])?;
                epoll::add(&self.poller, &stream, data, EventFlags::IN)?;
                slot.stream.insert(stream)
            }
        };
        let written = match stream.write(&slot.unsent) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            written => written?,
        };
        slot.unsent = slot.unsent.split_off(written);
        if !slot.unsent.is_empty() {
            epoll::modify(&self.poller, stream, data, EventFlags::IN | EventFlags::OUT)?;
        }
        Ok(())
    }

    /// Handles the sockets that are ready, and the requests that have timed out.
    fn poll(&mut self) -> Result<(), String> {
        let mut events = Vec::with_capacity(1024);
        let waited = epoll::wait(&self.poller, spare_capacity(&mut events), Some(&TICK));
        check_interrupt()?;
        waited.map_err(|error| format!("epoll: {error}"))?;
        for event in events {
            let index = event.data.u64() as usize;
            if self.advance(index).is_err() {
                self.close(index);
            }
        }
        while let Some(&(arrived, index)) = self.sent.front()
            && TIMEOUT < arrived.elapsed()
        {
            self.sent.pop_front();
            if self.slots[index].arrived == Some(arrived) {
                self.close(index);
            }
        }
        Ok(())
    }

    fn advance(&mut self, index: usize) -> io::Result<()> {
        let slot = &mut self.slots[index];
        let Some(stream) = &mut slot.stream else { return Ok(()) };
        if !slot.unsent.is_empty() {
            epoll::modify(&self.poller, stream, EventData::new_u64(index as u64), EventFlags::IN)?;
            return self.send(index);
        }
        match stream.read(&mut self.read_buffer)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            bytes => slot.received.extend_from_slice(&self.read_buffer[..bytes]),
        }
        let Some(arrived) = slot.arrived else { return Ok(()) };
        let mut rest = &slot.received[..];
        while slot.replies < self.depth
            && let Some(is_success) = self.protocol.read_reply(&mut rest)
        {
            slot.replies += 1;
            slot.successes += u64::from(is_success);
        }
        slot.received = rest.to_vec();
        if slot.replies < self.depth {
            return Ok(());
        }
        let (done, failed) = (slot.successes, self.depth - slot.successes);
        slot.arrived = None;
        slot.replies = 0;
        slot.successes = 0;
        self.free.push_back(index);
        let tally = self.tally();
        tally.done += done;
        tally.failed += failed;
        tally.latencies.extend((done != 0).then(|| arrived.elapsed()));
        Ok(())
    }

    /// Closes a connection, and fails its request.
    fn close(&mut self, index: usize) {
        if std::mem::take(&mut self.slots[index]).arrived.is_some() {
            self.tally().failed += self.depth;
            self.free.push_front(index);
        }
    }

    fn busy(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    fn tally(&mut self) -> &mut Tally {
        let second = (self.began.elapsed().as_secs() as usize).min(self.tallies.len() - 1);
        &mut self.tallies[second]
    }

    /// A uniform number from 0 to below 1, by xorshift.
    fn random(&mut self) -> f64 {
        self.random_state ^= self.random_state << 13;
        self.random_state ^= self.random_state >> 7;
        self.random_state ^= self.random_state << 17;
        (self.random_state >> 11) as f64 / (1u64 << 53) as f64
    }
}

fn begin_connect(server: SocketAddr) -> io::Result<TcpStream> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let stream = TcpStream::from(socket_with(AddressFamily::INET, SocketType::STREAM, flags, None)?);
    stream.set_nodelay(true)?;
    match connect(&stream, &server) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(stream),
        Err(error) => Err(error.into()),
    }
}

fn observed(phase: Phase, tallies: &[Tally], generator_limit: Option<String>) -> Observed {
    let second = |tally: &Tally| Second {
        done: tally.done,
        failed: tally.failed,
        p99_millis: p99_millis(std::slice::from_ref(tally)),
    };
    let seconds = tallies.iter().map(second).collect();
    Observed { phase, seconds, p99_millis: p99_millis(&tallies[WARMUP_SECONDS..]), generator_limit }
}

fn p99_millis(tallies: &[Tally]) -> f64 {
    let mut latencies: Vec<_> = tallies.iter().flat_map(|tally| &tally.latencies).collect();
    latencies.sort_unstable();
    percentile(&latencies, 99).map_or(f64::NAN, |latency| 1e3 * latency.as_secs_f64())
}
