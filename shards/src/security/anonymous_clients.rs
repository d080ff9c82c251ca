//! Tracks the clients that connect without a login, so that an operator can find them before requiring logins.
//!
//! A client stays listed while it is connected, and for an hour after it disconnects or makes its last HTTP request.
//! Clients on the same machine that give the same name are listed as one.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use rondo_protocol::wire::hello::REST_CLIENT_NAME;

use crate::limits::{ANONYMOUS_CLIENTS_KEPT_FOR, ANONYMOUS_CLIENTS_MAX, ANONYMOUS_NAME_CHARACTERS_MAX};

#[derive(Debug, Default)]
pub struct AnonymousClients(Mutex<BTreeMap<Source, Presence>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Source {
    address: IpAddr,
    /// The name that the client gives itself.
    name: String,
}

#[derive(Debug)]
struct Presence {
    seen: Instant,
    /// Reference count of the client's open connections, each of which holds a clone.
    connections: Connected,
}

/// A guard that marks an anonymous client as connected, held by each of its open connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connected(Arc<()>);

/// A client without a login, as `/status` lists it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnonymousClient {
    pub address: IpAddr,
    /// The client's self-reported name: `User-Agent` in HTTP, the client name of `HELLO` in the binary protocol.
    pub name: String,
    /// Seconds since the client was last connected.
    pub seconds_ago: u64,
}

impl AnonymousClients {
    /// Records an HTTP request of an anonymous client.
    pub fn note(&self, address: IpAddr, name: &str) {
        self.enter(address, name, Instant::now());
    }

    /// Records a connection without a login, which counts as open while the returned guard lives. Returns `None` for
    /// the internal connections of a node's REST server, because that server records its HTTP clients itself.
    pub(crate) fn connect(&self, address: IpAddr, name: &str) -> Option<Connected> {
        (name != REST_CLIENT_NAME).then(|| self.enter(address, name, Instant::now()))
    }

    fn enter(&self, address: IpAddr, name: &str, now: Instant) -> Connected {
        // The name is printed in operators' terminals, also by the programs of earlier versions.
        let printable = |character: char| if character.is_control() { char::REPLACEMENT_CHARACTER } else { character };
        let name: String = name.chars().take(ANONYMOUS_NAME_CHARACTERS_MAX).map(printable).collect();
        let name = rondo_protocol::text::for_terminal(&name).into_owned();
        let source = Source { address: address.to_canonical(), name };
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if clients.len() == ANONYMOUS_CLIENTS_MAX && !clients.contains_key(&source) {
            prune(&mut clients, now);
            let longest_gone =
                clients.iter().min_by_key(|(_, presence)| presence.seen).map(|(source, _)| source.clone());
            if ANONYMOUS_CLIENTS_MAX <= clients.len()
                && let Some(longest_gone) = longest_gone
            {
                clients.remove(&longest_gone);
            }
        }
        let presence =
            clients.entry(source).or_insert_with(|| Presence { seen: now, connections: Connected::default() });
        presence.seen = now;
        presence.connections.clone()
    }

    /// Returns the number of recorded anonymous clients. At most [`ANONYMOUS_CLIENTS_MAX`] are recorded, so the true
    /// number can be higher.
    pub(crate) fn count(&self) -> u32 {
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        prune(&mut clients, Instant::now());
        clients.len() as u32
    }

    pub(crate) fn list(&self) -> Vec<AnonymousClient> {
        let (now, mut clients) = (Instant::now(), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        prune(&mut clients, now);
        let client = |(Source { address, name }, presence): (&Source, &Presence)| AnonymousClient {
            address: *address,
            name: name.clone(),
            seconds_ago: (now - presence.seen).as_secs(),
        };
        clients.iter().map(client).collect()
    }
}

/// Removes the clients that have not been seen within the retention time.
fn prune(clients: &mut BTreeMap<Source, Presence>, now: Instant) {
    clients.retain(|_, presence| {
        let is_connected = 1 < Arc::strong_count(&presence.connections.0);
        if is_connected {
            presence.seen = now;
        }
        now.duration_since(presence.seen) < ANONYMOUS_CLIENTS_KEPT_FOR
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn names(clients: &AnonymousClients, now: Instant) -> Vec<String> {
        let mut clients = clients.0.lock().expect("nobody panics");
        prune(&mut clients, now);
        clients.keys().map(|source| source.name.clone()).collect()
    }

    #[test]
    fn a_client_counts_while_it_is_connected_and_an_hour_longer() {
        let (clients, start) = (AnonymousClients::default(), Instant::now());
        let connection = clients.enter(HERE, "shop", start);
        clients.enter(HERE, "curl", start);
        clients.enter("::ffff:127.0.0.1".parse().expect("an address"), "curl", start);
        assert_eq!(names(&clients, start), ["curl", "shop"]);
        let later = start + 2 * ANONYMOUS_CLIENTS_KEPT_FOR;
        assert_eq!(names(&clients, later), ["shop"]);
        drop(connection);
        assert_eq!(names(&clients, later + ANONYMOUS_CLIENTS_KEPT_FOR / 2), ["shop"]);
        assert!(names(&clients, later + ANONYMOUS_CLIENTS_KEPT_FOR).is_empty());
    }

    #[test]
    fn the_list_is_bounded_and_keeps_the_latest() {
        let (clients, start) = (AnonymousClients::default(), Instant::now());
        for number in 0..2 * ANONYMOUS_CLIENTS_MAX {
            clients.enter(HERE, &format!("{number:04}"), start + Duration::from_secs(number as u64));
        }
        let listed = names(&clients, start + Duration::from_secs(600));
        assert_eq!((listed.len(), &*listed[0]), (ANONYMOUS_CLIENTS_MAX, &*format!("{ANONYMOUS_CLIENTS_MAX:04}")));
        clients.enter(HERE, &"x".repeat(10_000), start + Duration::from_secs(600));
        assert!(clients.list().iter().all(|client| client.name.len() <= ANONYMOUS_NAME_CHARACTERS_MAX));
    }

    #[test]
    fn a_name_cannot_steer_a_terminal() {
        let clients = AnonymousClients::default();
        clients.note(HERE, "\u{1b}[2Jshop\n");
        assert_eq!(clients.list()[0].name, "\u{fffd}[2Jshop\u{fffd}");
    }

    #[test]
    fn clients_of_a_rest_port_do_not_count_twice() {
        let clients = AnonymousClients::default();
        assert!(clients.connect(HERE, REST_CLIENT_NAME).is_none() && clients.connect(HERE, "shop").is_some());
        assert_eq!(clients.count(), 1);
    }
}
