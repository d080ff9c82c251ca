//! Reports on the client connections of a shard to operators: activity, open connections, counters and gauges.

use core::cmp::Reverse;
use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use rondo_protocol::hot_keys::Hottest;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::trouble::Troubles;
use rondo_redis::{CommandStats, UnsupportedCounts};

use super::Clients;
use super::connection::{Connection, ConnectionStage};
use super::label::{ClientLabel, ClientProtocol};
use super::limits::{CONNECTIONS_LISTED_MAX, USERS_OF_SECOND_MAX};
use super::stats::activity::{ClientCensus, ClientSecond, ListedConnection};
use super::stats::answers::ReplyCounters;
use super::stats::counters::ClientCounters;
use super::stats::usage::Usage;

impl Clients {
    /// Ends the current second and returns it. Call it once a second.
    pub fn end_second(&mut self, now: Instant) -> Arc<ClientSecond> {
        let connections = &mut self.connections;
        let begun = connections.activity.latest_first().next().map_or(Instant::default(), |last| last.ended);
        let mut users: Vec<_> = connections
            .accounts
            .iter_mut()
            .map(|account| (account.meter.mark(now - begun), &account.name))
            .filter(|(usage, _)| usage.requests != 0)
            .map(|(usage, name)| (Arc::clone(name), usage))
            .collect();
        let usage = users.iter().fold(Usage::default(), |sum, (_, usage)| sum.and(*usage));
        let setbacks =
            connections.activity.take_setbacks(&connections.answers, connections.counters.standby_refusals, &users);
        users.sort_by_key(|(_, usage)| Reverse(usage.admitted()));
        users.truncate(USERS_OF_SECOND_MAX);
        users.shrink_to_fit();
        let marked =
            connections.all.iter_mut().map(|(_, connection)| (connection.meter.mark(now - begun), &*connection));
        let busiest = marked.filter(|(usage, _)| usage.admitted() != 0).max_by_key(|(usage, _)| usage.admitted());
        let busiest = busiest.map(|(usage, Connection { label, account, .. })| {
            (Arc::clone(label), Arc::clone(&connections.accounts.get(*account).name), usage)
        });
        let latency = connections.activity.take_latency(connections.answers.latency());
        let slow = core::mem::take(&mut connections.slow);
        connections.activity.push(ClientSecond { begun, ended: now, latency, slow, usage, setbacks, users, busiest })
    }

    /// The troubles that the requests of the last seconds have met.
    pub fn troubles(&self) -> Troubles {
        self.connections.activity.troubles()
    }

    /// The keys with most bytes in the requests and replies of this shard's clients.
    pub fn heaviest_keys(&self, now: Instant) -> Hottest {
        self.connections.hot_bytes.hottest(now)
    }

    /// Adds the Redis commands that were joined into other requests to the core's `hottest` keys.
    pub fn with_joined(&self, hottest: Hottest, now: Instant) -> Hottest {
        hottest.and(self.connections.hot_joined.hottest(now))
    }

    /// The totals of each user, for the metrics. Their number is bounded.
    pub fn user_totals(&self) -> Vec<(Arc<str>, Usage)> {
        self.connections.accounts.totals()
    }

    /// Counts the users and connections. `user` selects the connections of one user.
    pub fn census(&self, user: Option<&str>) -> ClientCensus {
        let accounts = &self.connections.accounts;
        let user_of = |connection: &Connection| &accounts.get(connection.account).name;
        let is_listed =
            |connection: &&Connection| connection.is_client() && connection.label.protocol != ClientProtocol::Http;
        let mut open: Vec<&Connection> = self.connections.all.iter().filter(is_listed).collect();
        let mut counts = BTreeMap::<&str, usize>::new();
        open.iter().for_each(|connection| *counts.entry(user_of(connection)).or_default() += 1);
        let users = accounts.iter().map(|account| {
            (Arc::clone(&account.name), account.meter, counts.get(&*account.name).copied().unwrap_or_default())
        });
        let users = users.filter(|(_, meter, connections)| meter.total.requests != 0 || *connections != 0).collect();
        open.retain(|connection| user.is_none_or(|user| **user_of(connection) == *user));
        if CONNECTIONS_LISTED_MAX < open.len() {
            let busier =
                |one: &&Connection, other: &&Connection| other.meter.rate.requests.total_cmp(&one.meter.rate.requests);
            open.select_nth_unstable_by(CONNECTIONS_LISTED_MAX, busier);
            open.truncate(CONNECTIONS_LISTED_MAX);
        }
        let listed = |connection: &Connection| {
            let mut label = ClientLabel::clone(&connection.label);
            if let Some(session) = self.redis.session_of(connection) {
                label.name = String::from_utf8_lossy(session.client_name()).into();
            }
            let (user, meter) = (Arc::clone(user_of(connection)), connection.meter);
            ListedConnection { label, user, meter, in_flight: connection.in_flight }
        };
        ClientCensus { users, connections: open.into_iter().map(listed).collect() }
    }

    /// The user and the address of a connection.
    pub fn sender(&self, client: Ticket) -> Option<(Arc<str>, Option<SocketAddr>)> {
        let connection = self.connections.all.get(client)?;
        Some((Arc::clone(&self.connections.accounts.get(connection.account).name), connection.label.from))
    }

    /// Closes the connection with this [`ClientLabel::id`], and returns it. The caller must close its socket.
    pub fn expel(&mut self, id: u64, now: Instant) -> Option<Ticket> {
        let open = self.connections.all.iter_mut().filter(|(_, connection)| connection.is_client());
        let client = open.filter(|(_, connection)| connection.label.id == id).map(|(client, _)| client).next()?;
        self.evict(client, now);
        Some(client)
    }
}

/// Counters and gauges.
impl Clients {
    pub fn len(&self) -> usize {
        self.connections.all.len()
    }

    pub fn is_empty(&self) -> bool {
        self.connections.all.is_empty()
    }

    /// Returns the number of client frames or Redis commands that still await a reply.
    pub fn calls(&self) -> usize {
        self.connections.calls.len().max(self.redis.unanswered())
    }

    /// True if any connection is being kept open so that its client can read the final message.
    pub fn has_ending(&self) -> bool {
        self.connections.all.iter().any(|connection| matches!(connection.stage, ConnectionStage::Ending { .. }))
    }

    pub fn counters(&self) -> &ClientCounters {
        &self.connections.counters
    }

    /// Returns the shard's counters of replies to clients, by keyspace.
    pub fn answers(&self) -> &ReplyCounters {
        &self.connections.answers
    }

    pub fn command_stats(&self) -> &CommandStats {
        self.redis.command_stats()
    }

    /// The Redis commands and scripts that were refused as unsupported.
    pub fn unsupported(&self) -> &Arc<UnsupportedCounts> {
        self.redis.unsupported()
    }
}
