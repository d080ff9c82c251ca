//! The requests of a shard's clients in each of the last seconds, and the open connections.

use core::cmp::Reverse;
use core::net::SocketAddr;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rondo_protocol::hot_keys::Hottest;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;

use super::slow::SlowRequests;
use super::usage::{Meter, Usage};
use crate::clients::label::{ClientLabel, ClientProtocol};
use crate::clients::limits::{CONNECTIONS_LISTED_MAX, SECONDS_KEPT, USERS_OF_SECOND_MAX};
use crate::clients::{Clients, Connection};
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
    pub(in crate::clients) seconds: VecDeque<Arc<ClientSecond>>,
    /// The latencies up to the end of the last second.
    latency: Histogram,
}

/// The users and connections of a shard.
#[derive(Clone, Debug)]
pub struct ClientCensus {
    /// Each user that has connected, with its number of connections. Those of the HTTP port do not count.
    pub users: Vec<(Arc<str>, Meter, usize)>,
    /// The [`CONNECTIONS_LISTED_MAX`] connections with most requests.
    pub connections: Vec<ListedConnection>,
}

#[derive(Clone, Debug)]
pub struct ListedConnection {
    pub label: ClientLabel,
    pub user: Arc<str>,
    pub meter: Meter,
    pub in_flight: usize,
}

impl Clients {
    /// Ends the current second and returns it. Call it once a second.
    pub fn end_second(&mut self, now: Instant) -> Arc<ClientSecond> {
        let connections = &mut self.connections;
        let begun = connections.activity.seconds.back().map_or(Instant::default(), |last| last.ended);
        let mut users: Vec<_> = connections
            .accounts
            .iter_mut()
            .map(|account| (account.meter.mark(now - begun), &account.name))
            .filter(|(usage, _)| usage.requests != 0)
            .map(|(usage, name)| (Arc::clone(name), usage))
            .collect();
        let usage = users.iter().fold(Usage::default(), |sum, (_, usage)| sum.and(*usage));
        users.sort_by_key(|(_, usage)| Reverse(usage.admitted()));
        users.truncate(USERS_OF_SECOND_MAX);
        users.shrink_to_fit();
        let marked =
            connections.all.iter_mut().map(|(_, connection)| (connection.meter.mark(now - begun), &*connection));
        let busiest = marked.filter(|(usage, _)| usage.admitted() != 0).max_by_key(|(usage, _)| usage.admitted());
        let busiest = busiest.map(|(usage, Connection { label, account, .. })| {
            (Arc::clone(label), Arc::clone(&connections.accounts.get(*account).name), usage)
        });
        let (total, activity) = (connections.answers.latency(), &mut connections.activity);
        let latency = total.since(&core::mem::replace(&mut activity.latency, total));
        let slow = core::mem::take(&mut connections.slow);
        let second = Arc::new(ClientSecond { begun, ended: now, latency, slow, usage, users, busiest });
        if activity.seconds.len() == SECONDS_KEPT {
            activity.seconds.pop_front();
        }
        activity.seconds.push_back(Arc::clone(&second));
        second
    }

    /// The keys with most bytes in the requests and replies of this shard's clients.
    pub fn heaviest_keys(&self, now: Instant) -> Hottest {
        self.connections.hot_bytes.hottest(now)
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
