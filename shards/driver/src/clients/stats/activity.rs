//! The requests of a shard's clients in each of the last seconds, and the open connections.

use std::collections::VecDeque;
use std::sync::Arc;

use rondo_protocol::now::Instant;
use rondo_protocol::trouble::{Trouble, Troubles};

use super::answers::{KeyspaceAnswers, ReplyCounters};
use super::slow::SlowRequests;
use super::usage::{Meter, Usage};
use crate::clients::label::ClientLabel;
use crate::clients::limits::{FAILURE_TROUBLE_SECONDS, QUOTA_TROUBLE_SECONDS, SECONDS_KEPT, UNSUPPORTED_TROUBLE_FOR};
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
    pub setbacks: Setbacks,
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
    /// The failed requests up to then, and the refusals of each full keyspace.
    failed: u64,
    full_refusals: Vec<u64>,
    /// When a Redis command was last refused as unsupported.
    pub(in crate::clients) unsupported_at: Option<Instant>,
}

/// The requests of a second that were not served, or not at once.
#[derive(Clone, Debug, Default)]
pub struct Setbacks {
    /// Refused for the state of the cluster, or with an unknown outcome.
    pub failed: u64,
    /// The keyspace whose quota has refused most writes, and their number.
    pub full_keyspace: Option<(Arc<str>, u64)>,
    /// The user whose rate or suspension has refused or delayed most requests, and their number.
    pub throttled_user: Option<(Arc<str>, u64)>,
}

impl Activity {
    /// Returns the setbacks since the last call. `users` are their requests in that time.
    pub(in crate::clients) fn take_setbacks(
        &mut self,
        answers: &ReplyCounters,
        standby_refusals: u64,
        users: &[(Arc<str>, Usage)],
    ) -> Setbacks {
        let failed = standby_refusals + answers.keyspaces().iter().map(KeyspaceAnswers::failed).sum::<u64>();
        self.full_refusals.resize(answers.keyspaces().len(), 0);
        let gained = |(answers, before): (&'_ KeyspaceAnswers, &mut u64)| {
            let count = answers.full_refusals - core::mem::replace(before, answers.full_refusals);
            (count != 0).then(|| (Arc::clone(&answers.name), count))
        };
        let full: Vec<_> = answers.keyspaces().iter().zip(&mut self.full_refusals).filter_map(gained).collect();
        // A user's refusals include those of full keyspaces.
        let of_keyspaces: u64 = full.iter().map(|(_, count)| count).sum();
        let is_throttled = of_keyspaces < users.iter().map(|(_, usage)| usage.held_back()).sum();
        let user = users.iter().max_by_key(|(_, usage)| usage.held_back()).filter(|_| is_throttled);
        Setbacks {
            failed: failed - core::mem::replace(&mut self.failed, failed),
            full_keyspace: full.into_iter().max_by_key(|(_, count)| *count),
            throttled_user: user.map(|(name, usage)| (Arc::clone(name), usage.held_back())),
        }
    }

    /// The troubles that the clients have met in the last seconds.
    pub(in crate::clients) fn troubles(&self) -> Troubles {
        let recent = || self.latest_first().take(QUOTA_TROUBLE_SECONDS).map(|second| &second.setbacks);
        let latest = || self.latest_first().take(FAILURE_TROUBLE_SECONDS);
        let (failed, all) = latest()
            .fold((0, 0), |(failed, all), second| (failed + second.setbacks.failed, all + second.usage.admitted()));
        let is_recent = |at: Instant| self.seconds.back().is_some_and(|last| last.ended < at + UNSUPPORTED_TROUBLE_FOR);
        let troubles = [
            recent().any(|setbacks| setbacks.full_keyspace.is_some()).then_some(Trouble::KeyspaceFull),
            // A single failure is no pattern.
            (1 < failed && all < 100 * failed).then_some(Trouble::RequestsFail),
            recent().any(|setbacks| setbacks.throttled_user.is_some()).then_some(Trouble::Throttled),
            self.unsupported_at.is_some_and(is_recent).then_some(Trouble::RedisRefused),
        ];
        troubles.into_iter().flatten().collect()
    }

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
