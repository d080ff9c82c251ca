//! A record of the frames that a call has sent.
//!
//! A node's HTTP port sends the requests of many programs over one connection. A shard reports a slow request by its
//! frame, and this record leads from the frame to the program.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use crate::limits::SENT_FRAMES_MAX;
use crate::mutex::lock;

/// Identifies a frame in the same way at both ends of its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrameId {
    host: IpAddr,
    port: u16,
    request_id: u32,
}

impl FrameId {
    /// `from` is the client's end of the connection.
    pub fn new(from: SocketAddr, request_id: u32) -> FrameId {
        // A listener on `[::]` sees an IPv4 client at a mapped address.
        FrameId { host: from.ip().to_canonical(), port: from.port(), request_id }
    }
}

/// The first 64 frames of the calls that have it in their options, retries included. Clones share the record.
#[derive(Clone, Debug, Default)]
pub struct SentFrames(Arc<Mutex<Vec<FrameId>>>);

impl SentFrames {
    pub(crate) fn record(&self, frame: FrameId) {
        let mut frames = lock(&self.0);
        if frames.len() < SENT_FRAMES_MAX {
            frames.push(frame);
        }
    }

    /// True if `frame` is on record.
    pub fn contains(&self, frame: FrameId) -> bool {
        lock(&self.0).contains(&frame)
    }
}

impl PartialEq for SentFrames {
    fn eq(&self, other: &SentFrames) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SentFrames {}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(from: &str, request_id: usize) -> FrameId {
        FrameId::new(from.parse().expect("an address"), request_id as u32)
    }

    #[test]
    fn the_record_is_bounded_and_tells_connections_apart() {
        let sent = SentFrames::default();
        for request_id in 0..=SENT_FRAMES_MAX {
            sent.record(frame("127.0.0.1:5000", request_id));
        }
        assert!(sent.contains(frame("[::ffff:127.0.0.1]:5000", 1)));
        assert!(!sent.contains(frame("127.0.0.1:5001", 1)));
        assert!(!sent.contains(frame("127.0.0.2:5000", 1)));
        assert!(!sent.contains(frame("127.0.0.1:5000", SENT_FRAMES_MAX)));
    }
}
