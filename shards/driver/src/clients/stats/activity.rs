//! The requests of a shard's clients in each of the last seconds, and the open connections.

use std::collections::VecDeque;
use std::sync::Arc;

use rondo_protocol::now::Instant;

use super::slow::SlowRequests;
use super::usage::{Meter, Usage};
use crate::clients::label::ClientLabel;
use crate::clients::limits::SECONDS_KEPT;
use crate::histogram::Histogram;

/// The requests of a shard's clients in about one second.
#[derive(Clone, Debug)]
pub struct ClientSecond {
    pub begun: Instant,
    pub ended: Instant,
    /// The latencies of all frames that no quota has refused.
    pub latency: Histogram,
    pub slow: SlowRequests,
    pub usage: Usage,
    /// The users with most admitted requests.
    pub users: Vec<(Arc<str>, Usage)>,
    /// The connection with most admitted requests, and its user.
    pub busiest: Option<(Arc<ClientLabel>, Arc<str>, Usage)>,
}

#[derive(Debug, Default)]
pub(in crate::clients) struct Activity {
    /// At most [`SECONDS_KEPT`], oldest first.
    seconds: VecDeque<Arc<ClientSecond>>,
    /// The latencies up to the end of the last second.
    latency: Histogram,
}

impl Activity {
    /// Returns the latencies that `total` has gained since the last call.
    pub(in crate::clients) fn take_latency(&mut self, total: Histogram) -> Histogram {
        total.since(&core::mem::replace(&mut self.latency, total))
    }

    pub(in crate::clients) fn push(&mut self, second: ClientSecond) -> Arc<ClientSecond> {
        let second = Arc::new(second);
        if self.seconds.len() == SECONDS_KEPT {
            self.seconds.pop_front();
        }
        self.seconds.push_back(Arc::clone(&second));
        second
    }

    pub(in crate::clients) fn latest_first(&self) -> impl Iterator<Item = &Arc<ClientSecond>> {
        self.seconds.iter().rev()
    }
}

/// The users and connections of a shard.
#[derive(Clone, Debug)]
pub struct ClientCensus {
    /// Each user that has connected, with its number of connections. Those of the HTTP port do not count.
    pub users: Vec<(Arc<str>, Meter, usize)>,
    /// The [`CONNECTIONS_LISTED_MAX`](crate::clients::limits::CONNECTIONS_LISTED_MAX) connections with most requests.
    pub connections: Vec<ListedConnection>,
}

#[derive(Clone, Debug)]
pub struct ListedConnection {
    pub label: ClientLabel,
    pub user: Arc<str>,
    pub meter: Meter,
    pub in_flight: usize,
}
