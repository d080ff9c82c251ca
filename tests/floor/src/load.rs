//! The clients: one thread sends requests at random times, and another one times the replies.

use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use rand::RngExt;
use rustix::event::Timespec;

use crate::connection::{Connection, Kind, Poller};
use crate::random_of_process;

/// The load fails if no reply arrives for this long.
const REPLY_WITHIN: Timespec = Timespec { tv_sec: 5, tv_nsec: 0 };

pub struct Load {
    /// Requests a second.
    pub rate: u32,
    pub duration: Duration,
    /// The share of gets; the other requests are puts.
    pub gets: f64,
    pub connections: usize,
}

/// When each request was due, by its number, which wraps around.
struct DueTimes {
    start: Instant,
    micros: Vec<AtomicU64>,
}

impl Load {
    /// Returns the number of requests and the P99 of gets and puts as JSON, once each has its reply.
    pub fn send_to(&self, nodes: &[String]) -> io::Result<String> {
        let streams = nodes.iter().cycle().take(self.connections.max(1)).map(TcpStream::connect);
        let sending = streams.map(|stream| Connection::new(stream?)).collect::<io::Result<Vec<_>>>()?;
        let receiving = sending.iter().map(|connection| Connection::new(connection.stream().try_clone()?));
        let receiving = receiving.collect::<io::Result<Vec<_>>>()?;
        let requests = u64::from(self.rate) * self.duration.as_secs();
        let micros = (0..=u16::MAX).map(|_| AtomicU64::new(0)).collect();
        let due_times = Arc::new(DueTimes { start: Instant::now(), micros });
        let shared = Arc::clone(&due_times);
        let receiver = thread::spawn(move || receive(receiving, requests, &shared));
        self.send(sending, requests, &due_times)?;
        let [get, put] = receiver.join().expect("the receiver does not panic")?.map(p99);
        Ok(format!(r#"{{"done": {requests}, "get": {{"p99_micros": {get}}}, "put": {{"p99_micros": {put}}}}}"#))
    }

    fn send(&self, mut connections: Vec<Connection>, requests: u64, due_times: &DueTimes) -> io::Result<()> {
        let (mut random, mut due) = (random_of_process(), Instant::now());
        for number in (0..requests).map(|request| request as u16) {
            due += Duration::from_secs_f64(-(1.0 - random.random::<f64>()).ln() / f64::from(self.rate));
            thread::sleep(due.saturating_duration_since(Instant::now()));
            due_times.micros[usize::from(number)].store((due - due_times.start).as_micros() as u64, Ordering::Release);
            let index = random.random_range(..connections.len());
            connections[index].queue((if random.random::<f64>() < self.gets { Kind::Get } else { Kind::Put }, number));
            connections[index].flush()?;
        }
        Ok(())
    }
}

/// Returns the latencies of the gets and of the puts, in microseconds since they were due.
fn receive(mut connections: Vec<Connection>, requests: u64, due_times: &DueTimes) -> io::Result<[Vec<u64>; 2]> {
    let (mut poller, mut ready, mut replies) = (Poller::new()?, Vec::new(), Vec::new());
    (0..).zip(&connections).try_for_each(|(index, connection)| poller.watch(connection.stream(), index))?;
    let (mut answered, mut latencies) = (0, [Vec::new(), Vec::new()]);
    while answered < requests {
        poller.wait(Some(&REPLY_WITHIN), &mut ready)?;
        if ready.is_empty() {
            return Err(io::Error::other(format!("only {answered} of {requests} requests were answered")));
        }
        for index in ready.drain(..) {
            if !connections[index].receive(&mut replies)? {
                return Err(io::Error::other("a node has ended"));
            }
        }
        let now = due_times.start.elapsed().as_micros() as u64;
        for (kind, number) in replies.drain(..) {
            let due = due_times.micros[usize::from(number)].load(Ordering::Acquire);
            latencies[usize::from(kind == Kind::Stored)].push(now.saturating_sub(due));
            answered += 1;
        }
    }
    Ok(latencies)
}

/// A JSON number, or `null` without latencies.
fn p99(mut latencies: Vec<u64>) -> String {
    latencies.sort_unstable();
    latencies.get(latencies.len() * 99 / 100).map_or("null".to_owned(), u64::to_string)
}
