//! Records the slowest requests of a second, with what each has waited for.
//!
//! It needs no threshold: a request is kept if it is slower than one of the few that are kept already.

use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::Token;

use crate::clients::calls::{Call, RequestKind};
use crate::clients::label::ClientLabel;
use crate::clients::limits::{SLOW_KEY_BYTES_MAX, SLOW_REQUESTS_KEPT};

/// A slow request. The durations `queue`, `disk`, `replicas` and `reply` are consecutive stages of the request, and add
/// up to `took`. For a batch they describe the item that was answered last.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlowRequest {
    pub kind: RequestKind,
    pub user: Arc<str>,
    pub client: Arc<ClientLabel>,
    pub request_id: u32,
    pub keyspace: Box<[u8]>,
    /// The first [`SLOW_KEY_BYTES_MAX`] bytes of the request's first key.
    pub key: Box<[u8]>,
    pub is_key_cut: bool,
    pub token: Token,
    /// Bytes of the keys and values in the request and its reply.
    pub bytes: usize,
    pub ended: Instant,
    /// Total time from reading the request to encoding the reply.
    pub took: Duration,
    /// Time before the request began to execute. It was waiting for the shard that owns the key, for other writers of
    /// the key, or for the stored object to be loaded.
    pub queue: Duration,
    /// Time spent waiting for this node's disk: the log for a write, the store for a read.
    pub disk: Duration,
    /// Time spent waiting for other replicas after the local disk was done.
    pub replicas: Duration,
    /// Time that the finished answer waited for the shard that owns the client's connection.
    pub reply: Duration,
}

/// The slowest requests of one second.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlowRequests {
    pub slowest: Vec<SlowRequest>,
    /// The number of requests that have reached the threshold for the log, whether they are in `slowest` or not.
    pub over_threshold: u64,
    /// The time that a request must exceed to enter `slowest`.
    floor: Duration,
}

impl SlowRequest {
    pub(in crate::clients) fn new(call: &Call, user: Arc<str>, client: Arc<ClientLabel>, now: Instant) -> SlowRequest {
        let Call { kind, request_id, token, arrived, moved_bytes: bytes, .. } = *call;
        let RequestTimings { begun, own_copy, answered } = call.timings;
        let (keyspace, key) = call.key.as_ref().map(|key| (key.keyspace(), key.key())).unwrap_or_default();
        SlowRequest {
            kind,
            user,
            client,
            request_id,
            keyspace: keyspace.into(),
            key: key[..key.len().min(SLOW_KEY_BYTES_MAX)].into(),
            is_key_cut: SLOW_KEY_BYTES_MAX < key.len(),
            token,
            bytes,
            ended: now,
            took: now - arrived,
            queue: begun - arrived,
            disk: own_copy - begun,
            replicas: answered - own_copy,
            reply: now - answered,
        }
    }
}

impl SlowRequests {
    /// True if a request that took this long belongs among the slowest.
    #[inline]
    pub(in crate::clients) fn wants(&self, took: Duration) -> bool {
        self.floor < took
    }

    pub(in crate::clients) fn note(&mut self, request: SlowRequest) {
        let index = self.slowest.partition_point(|known| request.took <= known.took);
        if self.slowest.len() == SLOW_REQUESTS_KEPT {
            self.slowest.pop();
        }
        self.slowest.reserve_exact(1);
        self.slowest.insert(index.min(self.slowest.len()), request);
        self.floor = self.slowest.get(SLOW_REQUESTS_KEPT - 1).map_or(Duration::ZERO, |last| last.took);
    }
}

#[cfg(test)]
mod tests {
    use rondo_protocol::ring::ObjectKey;
    use rondo_protocol::ticket::Ticket;

    use super::*;
    use crate::clients::ClientProtocol;

    fn slow(millis: u64) -> SlowRequest {
        let (at, key) = (Instant::from_millis, ObjectKey::new(b"shop", &[7; 4000]).expect("a key"));
        let mut call = Call::new((Ticket::from_u64(1), 1), RequestKind::Put, Default::default(), 0, at(1));
        call.note_request(0, &key, 9);
        call.timings = RequestTimings { begun: at(2), own_copy: at(5), answered: at(6) };
        let label = ClientLabel { id: 1, protocol: ClientProtocol::Binary, from: None, name: "".into(), since: at(0) };
        SlowRequest::new(&call, "user".into(), label.into(), at(1 + millis))
    }

    #[test]
    fn the_waits_of_a_request_are_all_of_its_time_and_a_long_key_is_cut() {
        let SlowRequest { took, queue, disk, replicas, reply, key, is_key_cut, .. } = slow(100);
        assert_eq!([queue, disk, replicas, reply].map(|wait| wait.as_millis()), [1, 3, 1, 95]);
        assert_eq!(queue + disk + replicas + reply, took);
        assert_eq!((key.len(), is_key_cut), (SLOW_KEY_BYTES_MAX, true));
    }

    #[test]
    fn of_a_flood_the_slowest_are_kept() {
        let mut requests = SlowRequests::default();
        for request in (0..1000).map(|number| slow(100 + number * 7 % 1000)) {
            if requests.wants(request.took) {
                requests.note(request);
            }
        }
        let kept: Vec<_> = requests.slowest.iter().map(|slow| slow.took.as_millis()).collect();
        assert_eq!(kept, [1099, 1098, 1097, 1096, 1095]);
    }
}
