//! The event loop of a thread that sends over connections of its own.
//!
//! Each turn sends the requests whose scheduled time has come. It then waits on the sockets until the next scheduled
//! time, and processes the replies. All replies from one socket read are processed together, and the requests that they
//! trigger are sent with one write.

use core::time::Duration;
use std::io;
use std::sync::Arc;
use std::time::Instant;

use rondo_wire::now;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::fd::OwnedFd;

use crate::limits::{EVENTS_MAX, START_TICK, TICK};
use crate::plan::Plan;
use crate::run::threads::{EventLoop, nanos_since};
use crate::transport::connection::{Connection, Input, greet};
use crate::worker::Worker;

#[derive(Debug)]
pub(crate) struct SocketLoop {
    plan: Arc<Plan>,
    worker: Worker,
    /// This thread's connections. An index into this list is called a slot.
    connections: Vec<Connection>,
    epoll: OwnedFd,
    input: Input,
    /// The zero point of the clock that this thread's connections use. Times are passed to their protocol state
    /// relative to this instant.
    began_at: Instant,
    /// The start of the run, once all threads are ready.
    started_at: Option<Instant>,
    connections_looked_at: Instant,
}

impl EventLoop for SocketLoop {
    fn worker(&mut self) -> &mut Worker {
        &mut self.worker
    }

    /// All handshakes must have ended. Otherwise the connections that opened first would get more than their share of
    /// the requests.
    fn is_ready(&self) -> bool {
        self.worker.is_connected() && !self.connections.iter().any(Connection::is_greeting)
    }

    fn start(&mut self, at: Instant) {
        self.started_at = Some(at);
        self.worker.set_clock_at_start(now::Instant::default() + at.saturating_duration_since(self.began_at));
    }

    fn connections(&self) -> usize {
        self.worker.slots.iter().filter(|slot| slot.dialogue.is_some()).count()
    }

    fn turn(&mut self) -> io::Result<()> {
        self.look_at_connections();
        let now = nanos_since(self.started_at);
        if self.started_at.is_some() {
            self.worker.turn(now);
            self.send_all();
        }
        let tick = if self.started_at.is_some() { TICK } else { START_TICK };
        let due = self
            .started_at
            .and(self.worker.next_due())
            .map_or(tick, |due| Duration::from_nanos(due.saturating_sub(now)));
        let mut events =
            [epoll::Event { flags: epoll::EventFlags::empty(), data: epoll::EventData::new_u64(0) }; EVENTS_MAX];
        let count = self.wait(&mut events, due.min(tick))?;
        for event in &events[..count] {
            let slot = event.data.u64() as usize;
            if let Err(error) = self.serve(slot) {
                self.lose(slot, &error);
            }
            // At a fixed rate (open loop), send after each event to stay on schedule. Otherwise, batch the socket
            // writes until all events are handled.
            if self.worker.is_open_loop() {
                self.send_all();
            }
        }
        self.send_all();
        Ok(())
    }
}

impl SocketLoop {
    /// Begins to open the connections.
    pub(crate) fn connect(plan: Arc<Plan>, worker: Worker) -> io::Result<SocketLoop> {
        let now = Instant::now();
        let mut sockets = SocketLoop {
            plan,
            worker,
            connections: Vec::new(),
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            input: Input::default(),
            began_at: now,
            started_at: None,
            connections_looked_at: now,
        };
        sockets.open_connections(now);
        Ok(sockets)
    }

    /// Waits at most `timeout` for socket events. Short waits use `poll`, because the millisecond resolution of
    /// `epoll_wait` is too coarse to send requests on schedule.
    fn wait(&self, events: &mut [epoll::Event], timeout: Duration) -> io::Result<usize> {
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        if timeout == TICK {
            let tick = Timespec { tv_nsec: TICK.subsec_nanos().into(), ..zero };
            return match epoll::wait(&self.epoll, events, Some(&tick)) {
                Err(rustix::io::Errno::INTR) => Ok(0),
                count => Ok(count?),
            };
        }
        let count = epoll::wait(&self.epoll, &mut *events, Some(&zero))?;
        if count != 0 || timeout.is_zero() {
            return Ok(count);
        }
        let timeout = Timespec { tv_sec: 0, tv_nsec: timeout.subsec_nanos().into() };
        match poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], Some(&timeout)) {
            Ok(0) | Err(rustix::io::Errno::INTR) => Ok(0),
            Ok(_) => Ok(epoll::wait(&self.epoll, events, Some(&zero))?),
            Err(error) => Err(error.into()),
        }
    }

    /// Handles a readiness event for the socket of the connection at index `slot`.
    fn serve(&mut self, slot: usize) -> io::Result<()> {
        match &mut self.connections[slot] {
            Connection::Apart { .. } => return Ok(()),
            Connection::Greeting { socket, dialogue, hello, .. } => {
                socket.send(hello)?;
                while let Some(received) = socket.receive(&mut self.input)? {
                    let clock = now::Instant::default() + self.began_at.elapsed();
                    if greet(dialogue, received.bytes, clock)? {
                        self.welcome(slot);
                        break;
                    }
                    // With TLS, `HELLO` can be sent only after the TLS handshake.
                    socket.send(hello)?;
                    if received.is_all {
                        break;
                    }
                }
            }
            Connection::Open { socket } => {
                // Flush pending output first, because this event may mean that the socket has become writable.
                socket.send(&mut self.worker.slots[slot].out)?;
                while let Some(received) = socket.receive(&mut self.input)? {
                    let moment = Instant::now();
                    let now = self.started_at.map_or(0, |start| (moment - start).as_nanos() as u64);
                    let clock = now::Instant::default() + (moment - self.began_at);
                    self.worker.receive(slot, received.bytes, now, clock)?;
                    socket.send(&mut self.worker.slots[slot].out)?;
                    if received.is_all {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Marks the connection at index `slot` as open after its handshake, and passes its protocol state to this thread's
    /// `Worker`.
    fn welcome(&mut self, slot: usize) {
        let connection = core::mem::replace(&mut self.connections[slot], Connection::apart(self.began_at));
        let Connection::Greeting { socket, dialogue, .. } = connection else { return };
        self.connections[slot] = Connection::Open { socket };
        self.worker.opened(slot, *dialogue);
        self.open_connections(Instant::now());
    }

    fn lose(&mut self, slot: usize, error: &io::Error) {
        self.connections[slot] = Connection::apart(Instant::now());
        let now = nanos_since(self.started_at);
        self.worker.closed(slot, error, now);
    }

    /// Opens the connections that this thread's `Worker` needs and that do not exist yet.
    fn open_connections(&mut self, now: Instant) {
        for slot in self.connections.len()..self.worker.slots.len() {
            self.connections.push(Connection::apart(now));
            self.open(slot, now);
        }
    }

    fn open(&mut self, slot: usize, now: Instant) {
        let target = self.worker.target(slot);
        match Connection::open(&target, self.plan.login.as_ref(), slot, &self.epoll, now) {
            Ok(connection) => self.connections[slot] = connection,
            Err(error) => self.lose(slot, &error),
        }
    }

    /// Reconnects lost connections after a delay, and aborts handshakes that have timed out.
    fn look_at_connections(&mut self) {
        let now = Instant::now();
        if now.duration_since(self.connections_looked_at) < TICK {
            return;
        }
        self.connections_looked_at = now;
        for slot in 0..self.connections.len() {
            match &self.connections[slot] {
                Connection::Apart { again_at } if *again_at <= now => self.open(slot, now),
                Connection::Greeting { until, .. } if *until <= now => self.lose(slot, &io::ErrorKind::TimedOut.into()),
                Connection::Apart { .. } | Connection::Greeting { .. } | Connection::Open { .. } => {}
            }
        }
    }

    /// Sends all queued requests, with one write for each connection.
    fn send_all(&mut self) {
        while let Some(slot) = self.worker.to_send.pop() {
            if let Connection::Open { socket } = &mut self.connections[slot]
                && let Err(error) = socket.send(&mut self.worker.slots[slot].out)
            {
                self.lose(slot, &error);
            }
        }
    }
}
