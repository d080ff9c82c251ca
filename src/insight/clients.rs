//! The report of users and connections, and closing a connection.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use rondo_common::admin_api::insight::{ClientsReport, ConnectionLoad, UnsupportedCalls, UserLoad, rounded};
use rondo_shards::{Meter, Node, UNSUPPORTED_LISTED_MAX, UnsupportedCount};
use serde::{Deserialize, Serialize};

use super::Insight;
use super::questions::Answers;
use super::slow::protocol_word;
use crate::calls::Question;
use crate::limits::{CLIENT_NAME_CHARACTERS_MAX, CONNECTIONS_LISTED_MAX, USERS_LISTED_MAX};

#[derive(Serialize, Deserialize, Default, Debug)]
pub(super) struct NodeClients {
    users: Vec<UserLoad>,
    connections: Vec<ConnectionLoad>,
    unsupported: Vec<UnsupportedCalls>,
}

/// Why a connection was not closed.
#[derive(Debug)]
pub(crate) enum NotClosed {
    /// There is no such connection.
    Unknown,
    Unanswered(String),
}

pub(crate) fn report(insight: &Insight, node: &Node, user: Option<String>) -> ClientsReport {
    let Answers { of, unanswered } = insight.ask_all::<NodeClients>(node, &Question::Clients { user });
    let mut all = NodeClients::default();
    for (_, one) in of {
        all.users.extend(one.users);
        all.connections.extend(one.connections);
        all.unsupported.extend(one.unsupported);
    }
    let NodeClients { users, connections, unsupported } = merged(all);
    ClientsReport { users, connections, unsupported, unanswered }
}

/// Closes the connection with the number `connection` on the member `name`.
pub(crate) fn close(insight: &Insight, node: &Node, (name, connection): (&str, u64)) -> Result<(), NotClosed> {
    let mut answers = insight.ask::<bool>(node, &Question::Close { connection }, |member| member == name);
    match (answers.of.pop(), answers.unanswered.pop()) {
        (Some((_, true)), _) => Ok(()),
        (_, Some(unanswered)) => Err(NotClosed::Unanswered(unanswered.why)),
        (Some((_, false)) | None, None) => Err(NotClosed::Unknown),
    }
}

pub(super) fn close_here(insight: &Insight, node: &Node, connection: u64) -> Option<bool> {
    if insight.rest.callers.close(connection) { Some(true) } else { node.close_connection(connection) }
}

pub(super) fn of_node(insight: &Insight, node: &Node, user: Option<&str>) -> Option<NodeClients> {
    let (shards, now, status) = (node.census(user.map(str::to_owned))?, node.now(), node.status());
    let name = &status.name;
    let (mut users, mut connections) = (Vec::new(), Vec::new());
    let mut list = |id, user: &str, meter: Meter, (protocol, address, client, age): (&str, _, &str, u64)| {
        connections.push(ConnectionLoad {
            id: format!("{name}/{id}"),
            user: user.to_owned(),
            address: Option::as_ref(&address).map(std::net::SocketAddr::to_string),
            protocol: protocol.to_owned(),
            name: client.chars().take(CLIENT_NAME_CHARACTERS_MAX).collect(),
            age_seconds: age,
            requests_per_second: rounded(meter.rate.requests.into()),
            bytes_per_second: rounded(meter.rate.bytes.into()),
            requests: meter.total.requests,
            bytes: meter.total.bytes,
        });
    };
    for shard in &shards {
        users.extend(shard.users.iter().map(|(name, meter, open)| user_load(name, *meter, *open)));
        for open in &shard.connections {
            let label = &open.label;
            let about = (protocol_word(label.protocol), label.from, &*label.name, (now - label.since).as_secs());
            list(label.id, &open.user, open.meter, about);
        }
    }
    // The shards have counted the requests of the HTTP port for their users already.
    for open in insight.rest.callers.open().iter().filter(|open| user.is_none_or(|user| *open.sender.user == *user)) {
        let sender = &open.sender;
        users.push(user_load(&sender.user, Meter::default(), 1));
        list(
            open.id,
            &sender.user,
            open.meter,
            (sender.protocol, Some(sender.from), &open.agent, open.since.elapsed().as_secs()),
        );
    }
    users.retain(|known| user.is_none_or(|user| known.name == user));
    let counts = status.shards.iter().flat_map(|shard| shard.report.unsupported.iter());
    let unsupported =
        counts.filter(|count| user.is_none_or(|user| count.user == user)).map(unsupported_calls).collect();
    Some(merged(NodeClients { users, connections, unsupported }))
}

fn unsupported_calls(UnsupportedCount { name, user, reason, calls }: UnsupportedCount<'_>) -> UnsupportedCalls {
    UnsupportedCalls { command: name.to_owned(), user: user.to_owned(), reason: reason.to_owned(), calls }
}

fn user_load(name: &str, Meter { total, rate, .. }: Meter, connections: usize) -> UserLoad {
    UserLoad {
        name: name.to_owned(),
        connections: connections as u64,
        requests_per_second: rate.requests.into(),
        bytes_per_second: rate.bytes.into(),
        refused_per_second: rate.refused.into(),
        requests: total.requests,
        bytes: total.bytes,
        refused: total.refused,
    }
}

/// Adds up the entries of each user, and keeps the busiest users and connections.
fn merged(NodeClients { users: parts, mut connections, unsupported }: NodeClients) -> NodeClients {
    let mut users = BTreeMap::<String, UserLoad>::new();
    for part in parts {
        let sum = users.remove(&part.name).unwrap_or_default();
        let sum = UserLoad {
            connections: sum.connections + part.connections,
            requests_per_second: rounded(sum.requests_per_second + part.requests_per_second),
            bytes_per_second: rounded(sum.bytes_per_second + part.bytes_per_second),
            refused_per_second: rounded(sum.refused_per_second + part.refused_per_second),
            requests: sum.requests + part.requests,
            bytes: sum.bytes + part.bytes,
            refused: sum.refused + part.refused,
            name: part.name,
        };
        users.insert(sum.name.clone(), sum);
    }
    let mut users: Vec<UserLoad> = users.into_values().collect();
    users.sort_by(|one, other| {
        other.requests_per_second.total_cmp(&one.requests_per_second).then(other.requests.cmp(&one.requests))
    });
    users.truncate(USERS_LISTED_MAX);
    connections.sort_by(|one, other| {
        other.requests_per_second.total_cmp(&one.requests_per_second).then(other.requests.cmp(&one.requests))
    });
    connections.truncate(CONNECTIONS_LISTED_MAX);
    NodeClients { users, connections, unsupported: most_called(unsupported) }
}

/// Adds up the entries of each command and user, and keeps those with most calls.
fn most_called(parts: Vec<UnsupportedCalls>) -> Vec<UnsupportedCalls> {
    let mut sums = BTreeMap::<_, UnsupportedCalls>::new();
    for part in parts {
        let kind = (part.command.clone(), part.user.clone());
        sums.entry(kind).and_modify(|sum| sum.calls += part.calls).or_insert(part);
    }
    let mut sums: Vec<_> = sums.into_values().collect();
    sums.sort_by_key(|sum| Reverse(sum.calls));
    sums.truncate(UNSUPPORTED_LISTED_MAX);
    sums
}
