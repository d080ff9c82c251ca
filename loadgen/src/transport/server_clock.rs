//! Reads the clocks of some servers, by which `report` checks that the parts of a run began together.

use core::time::Duration;
use std::io;
use std::time::Instant;

use bytes::BytesMut;
use rondo_client::routing::Target;
use rondo_client::{Login, Routing};
use rondo_wire::limits::FRAME_BODY_BYTES_MAX;
use rondo_wire::message::client_message::encode_ping;
use rondo_wire::message::{ClientReply, decode_reply, next_frame};
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};

use crate::limits::{CLOCK_READ_WITHIN, CLOCKS_READ, REDIS_LINE_BYTES_MAX, START_TICK};
use crate::results::clocks::{ClockReading, ServerClocks};
use crate::transport::connection::{Connection, Input, Socket};
use crate::units::wall_clock;

struct ClockProbe {
    socket: Socket,
    input: Input,
    received: BytesMut,
    until: Instant,
}

/// Asks the first nodes that are up, and leaves out those that do not answer in time. Without a login it asks Redis.
pub(crate) fn read(routing: &Routing, login: Option<&Login>) -> ServerClocks {
    let nodes = routing.nodes().iter().filter(|node| node.up || login.is_none()).take(CLOCKS_READ);
    let readings = nodes.filter_map(|node| {
        let target = Target { address: node.client_addr.clone()?, shard: None };
        Some((node.name.clone(), read_one(&target, login).ok()?))
    });
    ServerClocks(readings.collect())
}

fn read_one(target: &Target, login: Option<&Login>) -> io::Result<ClockReading> {
    let (epoll, now) = (epoll::create(epoll::CreateFlags::CLOEXEC)?, Instant::now());
    let Connection::Greeting { socket, mut hello, .. } = Connection::open(target, login, 0, &epoll, now)? else {
        unreachable!("a new connection is greeting")
    };
    let mut probe =
        ClockProbe { socket, input: Input::default(), received: BytesMut::new(), until: now + CLOCK_READ_WITHIN };
    if login.is_none() {
        hello.extend_from_slice(b"*1\r\n$4\r\nTIME\r\n");
        return probe.ask(hello, take_redis_time);
    }
    // A login may be slow, so a ping gives the better reading.
    let of_hello = probe.ask(hello, take_node_clock)?;
    let mut ping = Vec::new();
    encode_ping(1, b"", &mut ping);
    Ok(probe.ask(ping, take_node_clock).unwrap_or(of_hello))
}

impl ClockProbe {
    fn ask(
        &mut self,
        mut out: Vec<u8>,
        take: fn(&mut BytesMut) -> io::Result<Option<Duration>>,
    ) -> io::Result<ClockReading> {
        let (asked_at, tick) = (wall_clock(), Timespec { tv_sec: 0, tv_nsec: START_TICK.subsec_nanos().into() });
        while Instant::now() < self.until {
            self.socket.send(&mut out)?;
            let _ = poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&tick));
            if let Some(received) = self.socket.receive(&mut self.input)? {
                self.received.extend_from_slice(received.bytes);
            }
            if let Some(clock) = take(&mut self.received)? {
                return Ok(ClockReading::between(asked_at, clock, wall_clock()));
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

fn take_node_clock(received: &mut BytesMut) -> io::Result<Option<Duration>> {
    let Some(frame) = next_frame(received, FRAME_BODY_BYTES_MAX).map_err(io::Error::other)? else { return Ok(None) };
    match decode_reply(frame.header, frame.body).map_err(io::Error::other)? {
        ClientReply::Hello(hello) => Ok(Some(Duration::from_nanos(hello.clock.0))),
        ClientReply::Pong { clock, .. } => Ok(Some(Duration::from_nanos(clock.0))),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Parses the replies to `PING` and `TIME`.
fn take_redis_time(received: &mut BytesMut) -> io::Result<Option<Duration>> {
    let text = String::from_utf8_lossy(received);
    match Vec::from_iter(text.split("\r\n"))[..] {
        [_, "*2", _, seconds, _, micros, _] => match (seconds.parse::<u32>(), micros.parse::<u32>()) {
            (Ok(seconds), Ok(micros)) => {
                Ok(Some(Duration::from_secs(seconds.into()) + Duration::from_micros(micros.into())))
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        },
        [_] | [_, _] | [_, "*2", ..] if text.len() < REDIS_LINE_BYTES_MAX => Ok(None),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_redis_is_read_once_it_is_complete() {
        let reply = b"+PONG\r\n*2\r\n$2\r\n70\r\n$3\r\n500\r\n";
        for length in 0..=reply.len() {
            let time = take_redis_time(&mut reply[..length].into()).expect("valid");
            assert_eq!(time, (length == reply.len()).then_some(Duration::from_micros(70_000_500)));
        }
        assert!(take_redis_time(&mut b"+PONG\r\n-ERR unknown\r\n"[..].into()).is_err());
    }
}
