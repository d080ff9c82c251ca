//! The clients of the HTTP port, for `rondo clients` and `rondo slow`.
//!
//! The shards see one connection for each user of this port. So the port lists its own connections, and remembers the
//! senders of its slowest requests with the frames that it has sent for them.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::header::USER_AGENT;
use axum::http::request::Parts;
use rondo_client::sent_frames::{FrameId, SentFrames};
use rondo_shards::limits::SECOND;
use rondo_shards::{Meter, SECONDS_KEPT};

use crate::http_server::{Arrival, Caller, HangUp, WeakHangUp};
use crate::limits::{CLIENT_NAME_CHARACTERS_MAX, HTTP_SLOW_KEPT};

/// The low 16 bits of a connection's ID, which hold the shard for other connections.
const NO_SHARD: u64 = 0xffff;

#[derive(Debug, Default)]
pub(crate) struct HttpCallers(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// By [`HangUp::connection`].
    open: HashMap<usize, HttpConnection>,
    last_number: u64,
    /// The slowest requests of the current second, and those of earlier seconds, oldest first.
    slowest: Vec<TimedRequest>,
    earlier: VecDeque<TimedRequest>,
}

#[derive(Clone, Debug)]
pub(crate) struct HttpSender {
    pub(crate) user: Arc<str>,
    pub(crate) from: SocketAddr,
    /// `rest` or `grpc`.
    pub(crate) protocol: &'static str,
}

#[derive(Clone, Debug)]
pub(crate) struct HttpConnection {
    pub(crate) id: u64,
    /// The sender of the last request.
    pub(crate) sender: HttpSender,
    pub(crate) agent: String,
    pub(crate) since: Instant,
    /// Counts HTTP requests, and the bytes on the connection.
    pub(crate) meter: Meter,
    hang_up: WeakHangUp,
}

/// The sender of a request, which the request carries in its extensions.
#[derive(Clone, Debug)]
pub(super) struct RequestOrigin {
    callers: Arc<HttpCallers>,
    sender: HttpSender,
}

/// Measures a call to the node until it is dropped.
pub(super) struct RequestTimer<'a> {
    origin: &'a RequestOrigin,
    began: Instant,
    frames: SentFrames,
}

#[derive(Debug)]
struct TimedRequest {
    sender: HttpSender,
    ended: Instant,
    took: Duration,
    frames: SentFrames,
}

impl HttpCallers {
    /// Counts a request of `caller`, and stores its [`RequestOrigin`] in `head`.
    pub(super) fn on_request(self: &Arc<HttpCallers>, head: &mut Parts, caller: &Caller, protocol: &'static str) {
        let (Some(hang_up), Arrival::Network { from, .. }) = (head.extensions.get::<HangUp>(), caller.arrival) else {
            return;
        };
        let sender = HttpSender { user: caller.name.as_str().into(), from, protocol };
        let Known { open, last_number, .. } = &mut *self.lock();
        let connection = open.entry(hang_up.connection()).or_insert_with(|| {
            *last_number += 1;
            let agent = head.headers.get(USER_AGENT).map(|agent| String::from_utf8_lossy(agent.as_bytes()));
            HttpConnection {
                id: *last_number << 16 | NO_SHARD,
                sender: sender.clone(),
                agent: agent.unwrap_or_default().chars().take(CLIENT_NAME_CHARACTERS_MAX).collect(),
                since: Instant::now(),
                meter: Meter::default(),
                hang_up: hang_up.downgrade(),
            }
        });
        connection.meter.total.requests += 1;
        connection.sender = sender.clone();
        head.extensions.insert(RequestOrigin { callers: Arc::clone(self), sender });
    }

    /// Updates the rates, and forgets closed connections and old requests. Call it once a second.
    pub(crate) fn end_second(&self) {
        let Known { open, slowest, earlier, .. } = &mut *self.lock();
        open.retain(|_, connection| {
            let Some(hang_up) = connection.hang_up.upgrade() else { return false };
            connection.meter.total.bytes = hang_up.bytes();
            connection.meter.mark(SECOND);
            true
        });
        earlier.extend(slowest.drain(..));
        let expired = earlier.iter().take_while(|oldest| SECONDS_KEPT as u64 <= oldest.ended.elapsed().as_secs());
        earlier.drain(..expired.count());
    }

    pub(crate) fn open(&self) -> Vec<HttpConnection> {
        self.lock().open.values().filter(|connection| connection.hang_up.upgrade().is_some()).cloned().collect()
    }

    /// Closes a connection. Returns whether it was open.
    pub(crate) fn close(&self, id: u64) -> bool {
        let known = self.lock();
        let hang_up = known.open.values().find(|connection| connection.id == id).and_then(|it| it.hang_up.upgrade());
        hang_up.inspect(HangUp::now).is_some()
    }

    /// The sender of the request for which the port has sent `frame`. `None` if the port of another node has sent it, or
    /// if the request was not among the [`HTTP_SLOW_KEPT`] slowest of its second.
    ///
    /// A connection repeats a request id after two million requests at the earliest. `ago`, the time since the shard has
    /// answered, tells those apart.
    pub(crate) fn sender_of(&self, frame: FrameId, ago: Duration) -> Option<HttpSender> {
        let known = self.lock();
        let requests = known.earlier.iter().chain(&known.slowest).filter(|request| request.frames.contains(frame));
        requests.min_by_key(|request| request.ended.elapsed().abs_diff(ago)).map(|request| request.sender.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RequestOrigin {
    pub(super) fn time(&self) -> RequestTimer<'_> {
        RequestTimer { origin: self, began: Instant::now(), frames: SentFrames::default() }
    }
}

impl RequestTimer<'_> {
    /// The record that the options of the timed call must carry.
    pub(super) fn frames(&self) -> SentFrames {
        self.frames.clone()
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        let ended = Instant::now();
        let took = ended - self.began;
        let slowest = &mut self.origin.callers.lock().slowest;
        let index = slowest.partition_point(|kept| took <= kept.took);
        if index < HTTP_SLOW_KEPT {
            let sender = self.origin.sender.clone();
            slowest.insert(index, TimedRequest { sender, ended, took, frames: self.frames() });
            slowest.truncate(HTTP_SLOW_KEPT);
        }
    }
}
