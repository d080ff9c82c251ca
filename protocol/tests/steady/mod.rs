//! One core in its steady state, with a store of one key and two peers that always agree. There is as little else as
//! possible, because the core is measured: by the allocation test and by the instruction count.

use bytes::Bytes;
use core::time::Duration;
use rondo_protocol::causality::Hlc;
use rondo_protocol::effect::Effect;
use rondo_protocol::event::{Event, LoadResult};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::Boot;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage, Stamp};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};

use crate::support;
use crate::support::SmallShard;

/// A core, its store, its client and its peers.
pub(crate) struct Steady {
    shard: SmallShard,
    key: ObjectKey,
    value: Bytes,
    done: u64,
}

impl Steady {
    /// Three nodes, N = 3, values of 1 KiB.
    pub(crate) fn new() -> Steady {
        let view = support::small_view(1, &["n1", "n2", "n3"], Keyspace::new("default", 3, ConflictPolicy::Lww));
        let boot = Boot { hlc_bound: Hlc::from_millis(1_000), ..support::boot(view) };
        let now = Now { instant: Instant(1), wall: Hlc::from_millis(1_700_000_000_000) };
        let mut shard = SmallShard::new(boot, now);
        for name in ["n2", "n3"] {
            shard.handle(support::link(NodeId::of_name(name), true), |_| None);
        }
        let key = ObjectKey::new(b"default", b"user:4711:name").expect("a good key");
        Steady { shard, key, value: Bytes::from(vec![7; 1024]), done: 0 }
    }

    /// One get at R = `required`, to its reply.
    pub(crate) fn get(&mut self, required: u8) {
        let options = RequestOptions { level: Level::Count(required), ..RequestOptions::default() };
        self.request(DataRequest::Get { key: self.key.clone(), options });
    }

    /// One put at W = `required`, to its reply and the last acknowledgement.
    pub(crate) fn put(&mut self, required: u8) {
        let options = RequestOptions { level: Level::Count(required), ..RequestOptions::default() };
        let value = self.value.clone();
        self.request(DataRequest::Put { key: self.key.clone(), options, context: Bytes::new(), value });
    }

    /// The number of requests that were answered as they should be.
    pub(crate) fn done(&self) -> u64 {
        self.done
    }

    fn request(&mut self, request: DataRequest) {
        // 10,000 requests a second, so that the clock's bound is raised as often as in production.
        support::pass(&mut self.shard.now, Duration::from_micros(100));
        let (now, held, done) = (self.shard.now, self.shard.held.clone(), &mut self.done);
        let request = support::client_request(1, now.instant, request);
        self.shard.request(request, |effect| answer(effect, now, &held, done));
        self.shard.sync(|effect| answer(effect, now, &held, done));
    }
}

/// The peers accept every object, and hold what this core `held` before the request.
fn answer(effect: Effect, now: Now, held: &LoadResult, done: &mut u64) -> Option<Event> {
    let (to, epoch, message) = match effect {
        Effect::Send { to, epoch, message } => (to, epoch, message),
        Effect::Reply { reply: DataReply::Found { .. } | DataReply::Stored { .. }, .. } => {
            *done += 1;
            return None;
        }
        _ => return None,
    };
    let message = match (message, held) {
        (PeerMessage::Replicate { ticket, .. }, _) => PeerMessage::Replicated { ticket, outcome: Ok(()) },
        (PeerMessage::Fetch { ticket, .. }, LoadResult::Object { object, .. }) => {
            PeerMessage::Fetched { ticket, answer: FetchAnswer::Digest(object.digest()), doubt: None }
        }
        (PeerMessage::Fetch { ticket, .. }, _) => {
            PeerMessage::Fetched { ticket, answer: FetchAnswer::Nothing, doubt: None }
        }
        _ => return None,
    };
    Some(Event::Message { from: to, stamp: Stamp::new(epoch, now), message })
}
