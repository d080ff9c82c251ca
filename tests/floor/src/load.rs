//! The clients: one thread sends requests at random times, and another one counts the replies.

use std::net::TcpStream;
use std::time::{Duration, Instant};
use std::{io, thread};

use rustix::event::Timespec;

use crate::Random;
use crate::connection::{Connection, Kind, Poller};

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

impl Load {
    /// Returns the number of requests, once each has its reply.
    pub fn send_to(&self, nodes: &[String]) -> io::Result<u64> {
        let streams = nodes.iter().cycle().take(self.connections.max(1)).map(TcpStream::connect);
        let sending = streams.map(|stream| Connection::new(stream?)).collect::<io::Result<Vec<_>>>()?;
        let receiving = sending.iter().map(|connection| Connection::new(connection.stream().try_clone()?));
        let receiving = receiving.collect::<io::Result<Vec<_>>>()?;
        let requests = u64::from(self.rate) * self.duration.as_secs();
        let receiver = thread::spawn(move || receive(receiving, requests));
        self.send(sending, requests)?;
        receiver.join().expect("the receiver does not panic").map(|()| requests)
    }

    fn send(&self, mut connections: Vec<Connection>, requests: u64) -> io::Result<()> {
        let (mut random, mut due) = (Random::new(), Instant::now());
        for _ in 0..requests {
            due += Duration::from_secs_f64(-(1.0 - random.share()).ln() / f64::from(self.rate));
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let index = random.below(connections.len());
            connections[index].queue((if random.share() < self.gets { Kind::Get } else { Kind::Put }, 0));
            connections[index].flush()?;
        }
        Ok(())
    }
}

fn receive(mut connections: Vec<Connection>, requests: u64) -> io::Result<()> {
    let (mut poller, mut ready, mut replies) = (Poller::new()?, Vec::new(), Vec::new());
    (0..).zip(&connections).try_for_each(|(index, connection)| poller.watch(connection.stream(), index))?;
    let mut answered = 0;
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
        answered += replies.drain(..).count() as u64;
    }
    Ok(())
}
