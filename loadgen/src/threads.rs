//! The worker threads of the load generator. Each has its own connections and event loop; they share no mutable state.
//!
//! Each loop iteration sends the requests whose scheduled time has come. It then waits on the sockets until the next
//! scheduled time, and processes the replies. All replies from one socket read are processed together, and the requests
//! that they trigger are sent with one write.

use core::num::NonZeroU64;
use core::time::Duration;
use std::io;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use core_affinity::CoreId;
use rondo_client::Routing;
use rondo_protocol::now;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::fd::OwnedFd;

use crate::connection::{Connection, Input, greet};
use crate::limits::{EVENTS_MAX, REPORTS_MAX, START_TICK, TICK};
use crate::own_cost::{OwnCost, ThreadClock};
use crate::plan::Plan;
use crate::tally::Tally;
use crate::worker::{Recent, Worker};

/// A message from a worker thread to the main thread, where [`Watch`](crate::watch::Watch) collects the results.
#[derive(Debug)]
pub(crate) enum Report {
    /// The thread has opened its first connection and is ready to start the run.
    Ready,
    /// The thread's results since its previous report, sent about once a second.
    Recent(Box<Recent>),
    /// The last message of a thread, with its final results. `after` is the time since the start of the run.
    Finished {
        measured: Box<Tally>,
        own_cost: OwnCost,
        after: Duration,
    },
    Failed(io::Error),
}

/// The common start time of all threads, set once all are ready.
pub(crate) type Start = Arc<OnceLock<Instant>>;

#[derive(Debug)]
pub(crate) struct Threads {
    pub(crate) reports: flume::Receiver<Report>,
    pub(crate) start: Start,
}

impl Threads {
    /// Spawns the threads of the plan.
    pub(crate) fn start(plan: &Arc<Plan>, routing: &Arc<Routing>) -> io::Result<Threads> {
        let (reports, received) = flume::bounded(REPORTS_MAX);
        let start = Start::default();
        for number in 0..plan.threads() {
            let (plan, routing, reports, start) = (plan.clone(), routing.clone(), reports.clone(), start.clone());
            thread::Builder::new().name(format!("load-{number}")).spawn(move || {
                let ended = Thread::new(plan, number, routing).and_then(|thread| thread.run(&reports, &start));
                // A send error can be ignored: the receiver is dropped only when the process exits.
                let _ = reports.send(ended.unwrap_or_else(Report::Failed));
            })?;
        }
        Ok(Threads { reports: received, start })
    }
}

#[derive(Debug)]
struct Thread {
    plan: Arc<Plan>,
    worker: Worker,
    /// This thread's connections. An index into this list is called a lane.
    connections: Vec<Connection>,
    epoll: OwnedFd,
    input: Input,
    clock: ThreadClock,
    /// The zero point of the clock that this thread's connections use. Times are passed to their protocol state
    /// relative to this instant.
    began_at: Instant,
    /// The start of the run, once all threads are ready.
    started_at: Option<Instant>,
    connections_looked_at: Instant,
}

impl Thread {
    fn new(plan: Arc<Plan>, number: usize, routing: Arc<Routing>) -> io::Result<Thread> {
        if let Some(&id) = plan.common.cpus.get(number)
            && !core_affinity::set_for_current(CoreId { id })
        {
            return Err(io::Error::other(format!("cannot pin a thread to processor {id}")));
        }
        // Minimise the timer slack, because the default can delay a wake-up by 50 us.
        rustix::thread::set_current_timer_slack(NonZeroU64::new(1))?;
        let now = Instant::now();
        Ok(Thread {
            worker: Worker::new(plan.clone(), number, routing),
            plan,
            connections: Vec::new(),
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            input: Input::default(),
            clock: ThreadClock::default(),
            began_at: now,
            started_at: None,
            connections_looked_at: now,
        })
    }

    /// Connects, waits for the common start, and runs the event loop until the last operation has ended.
    fn run(mut self, reports: &flume::Sender<Report>, start: &Start) -> io::Result<Report> {
        self.open_connections(self.began_at);
        // Wait for all handshakes before starting. Otherwise the connections that opened first would get more than
        // their share of the requests.
        while !self.worker.is_connected() || self.connections.iter().any(Connection::is_greeting) {
            self.turn()?;
        }
        let _ = reports.send(Report::Ready);
        while self.started_at.is_none() {
            self.turn()?;
            self.started_at = start.get().copied();
        }
        let wall_clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let wall_clock = (wall_clock.as_nanos() as u64).saturating_sub(self.now());
        self.worker.start(self.session_clock(self.started_at.unwrap_or(self.began_at)), wall_clock);
        let mut reported_at = 0;
        self.clock.busy_share_since_last(0);
        while !self.worker.is_finished() {
            self.turn()?;
            let now = self.now();
            self.clock.look(self.plan.window(), now);
            if now - reported_at >= 1_000_000_000 {
                reported_at = now;
                self.worker.read_clocks(now);
                self.report_recent(reports, now);
            }
        }
        let now = self.now();
        self.report_recent(reports, now);
        let own_cost = self.clock.finish(self.plan.window(), now);
        let measured = Box::new(self.worker.sum_up(now));
        Ok(Report::Finished { measured, own_cost, after: Duration::from_nanos(now) })
    }

    fn report_recent(&mut self, reports: &flume::Sender<Report>, now: u64) {
        let recent = self.worker.recent(now, self.clock.busy_share_since_last(now));
        let _ = reports.send(Report::Recent(Box::new(recent)));
    }

    /// Returns the nanoseconds since the start of the run, or 0 if the run has not started.
    fn now(&self) -> u64 {
        self.started_at.map_or(0, |started_at| started_at.elapsed().as_nanos() as u64)
    }

    /// Converts `moment` to the time scale of the protocol sessions, which counts from `began_at`.
    fn session_clock(&self, moment: Instant) -> now::Instant {
        now::Instant::default() + moment.saturating_duration_since(self.began_at)
    }

    fn turn(&mut self) -> io::Result<()> {
        self.look_at_connections();
        let now = self.now();
        if self.started_at.is_some() {
            self.worker.turn(now);
            self.send_all();
        }
        let tick = if self.started_at.is_some() { TICK } else { START_TICK };
        let due = self.worker.next_due().map_or(tick, |due| Duration::from_nanos(due.saturating_sub(now)));
        let mut events =
            [epoll::Event { flags: epoll::EventFlags::empty(), data: epoll::EventData::new_u64(0) }; EVENTS_MAX];
        let count = self.wait(&mut events, due.min(tick))?;
        for event in &events[..count] {
            let lane = event.data.u64() as usize;
            if self.serve(lane).is_err() {
                self.lose(lane);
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

    /// Handles a readiness event for the socket of the connection at index `lane`.
    fn serve(&mut self, lane: usize) -> io::Result<()> {
        match &mut self.connections[lane] {
            Connection::Apart { .. } => return Ok(()),
            Connection::Greeting { socket, dialogue, hello, .. } => {
                socket.send(hello)?;
                while let Some(received) = socket.receive(&mut self.input)? {
                    let clock = now::Instant::default() + self.began_at.elapsed();
                    if greet(dialogue, received.bytes, clock)? {
                        self.welcome(lane);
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
                socket.send(&mut self.worker.lanes[lane].out)?;
                while let Some(received) = socket.receive(&mut self.input)? {
                    let moment = Instant::now();
                    let now = self.started_at.map_or(0, |start| (moment - start).as_nanos() as u64);
                    let clock = now::Instant::default() + (moment - self.began_at);
                    self.worker.receive(lane, received.bytes, now, clock)?;
                    socket.send(&mut self.worker.lanes[lane].out)?;
                    if received.is_all {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Marks the connection at index `lane` as open after its handshake, and passes its protocol state to this thread's
    /// `Worker`.
    fn welcome(&mut self, lane: usize) {
        let connection = core::mem::replace(&mut self.connections[lane], Connection::apart(self.began_at));
        let Connection::Greeting { socket, dialogue, .. } = connection else { return };
        self.connections[lane] = Connection::Open { socket };
        self.worker.opened(lane, *dialogue);
        self.open_connections(Instant::now());
    }

    fn lose(&mut self, lane: usize) {
        self.connections[lane] = Connection::apart(Instant::now());
        let now = self.now();
        self.worker.closed(lane, now);
    }

    /// Opens the connections that this thread's `Worker` needs and that do not exist yet.
    fn open_connections(&mut self, now: Instant) {
        for lane in self.connections.len()..self.worker.lanes.len() {
            self.connections.push(Connection::apart(now));
            self.open(lane, now);
        }
    }

    fn open(&mut self, lane: usize, now: Instant) {
        let target = self.worker.target(lane);
        self.connections[lane] = Connection::open(&target, self.plan.login.as_ref(), lane, &self.epoll, now)
            .unwrap_or_else(|_| Connection::apart(now));
    }

    /// Reconnects lost connections after a delay, and aborts handshakes that have timed out.
    fn look_at_connections(&mut self) {
        let now = Instant::now();
        if now.duration_since(self.connections_looked_at) < TICK {
            return;
        }
        self.connections_looked_at = now;
        for lane in 0..self.connections.len() {
            match &self.connections[lane] {
                Connection::Apart { again_at } if *again_at <= now => self.open(lane, now),
                Connection::Greeting { until, .. } if *until <= now => self.lose(lane),
                Connection::Apart { .. } | Connection::Greeting { .. } | Connection::Open { .. } => {}
            }
        }
    }

    /// Sends all queued requests, with one write for each connection.
    fn send_all(&mut self) {
        while let Some(lane) = self.worker.to_send.pop() {
            if let Connection::Open { socket } = &mut self.connections[lane]
                && socket.send(&mut self.worker.lanes[lane].out).is_err()
            {
                self.lose(lane);
            }
        }
    }
}
