//! Checks the addresses at which a node listens, and those that it advertises and joins.

use std::net::{Ipv4Addr, SocketAddr};

use super::keys::Keys;
use super::names::{ADDRESS_FORM, ListenAt, check_address, is_host_name, look_up_listener};
use super::problem::Problems;
use crate::limits::JOIN_MAX;

/// Checks and resolves the listen address of the setting `key`.
pub(super) fn resolve_listener(key: &str, said: &str, problems: &mut Problems) -> ListenAt {
    let nowhere = ListenAt { first: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), beside: Vec::new() };
    if problems.take(key, check_address(said)).is_none() {
        return nowhere;
    }
    look_up_listener(said).unwrap_or_else(|| {
        let what = format!("the host name in {said:?} does not resolve");
        problems.add_transient(key, what, format!("correct the name, or {ADDRESS_FORM}"));
        nowhere
    })
}

/// Checks that no two listeners share an address. Also checks that non-loopback addresses are used only with a cluster
/// key or `--insecure-no-auth`.
pub(super) fn check_listeners(keys: &Keys, places: &[(&str, &ListenAt)], problems: &mut Problems) {
    let has_cluster_key = keys.cluster_key_file.as_ref().is_some_and(|file| !file.is_empty());
    for (index, (key, ListenAt { first: address, .. })) in places.iter().enumerate() {
        // Checking the first address is enough, because a listener's other addresses are always loopback.
        if !address.ip().is_loopback() && !keys.insecure_no_auth && !has_cluster_key {
            let what = format!("{address} is reachable from other machines, and no cluster-key-file is set");
            problems.add(
                key,
                what,
                "pass --cluster-key-file FILE, or listen on 127.0.0.1, or pass --insecure-no-auth, which lets anyone \
                 read and write everything",
            );
        }
        if address.port() != 0 && places[..index].iter().any(|(_, place)| place.first == *address) {
            let what = format!("{address} is used for two purposes: two listeners cannot share one address");
            problems.add(key, what, "use a separate port for clients, peers, admin, HTTP and Redis");
        }
    }
}

/// Checks the addresses in `join`. They may include this node, so that all nodes can share one list.
pub(super) fn check_join(keys: &Keys, problems: &mut Problems) {
    for (index, address) in keys.join.iter().enumerate() {
        problems.take(&format!("join.{index}"), check_address(address));
    }
    if JOIN_MAX < keys.join.len() {
        let what = format!("`join` lists too many nodes ({})", keys.join.len());
        problems.add("join", what, format!("list at most {JOIN_MAX} addresses: one reachable node is enough"));
    }
}

/// Checks that the advertised addresses are ones that clients and peers can connect to.
pub(super) fn check_advertised(keys: &Keys, listen: SocketAddr, peer_listen: SocketAddr, problems: &mut Problems) {
    for (who, key, said, listen_key, listen) in [
        ("clients", "advertise", &keys.advertise, "listen", listen),
        ("other nodes", "peer-advertise", &keys.peer_advertise, "peer-listen", peer_listen),
    ] {
        let (at, told) = match said {
            Some(said) => (key, problems.take(key, check_address(said)).and_then(|()| said.parse().ok())),
            None => (listen_key, Some(listen)),
        };
        if let Some(told) = told.filter(|told: &SocketAddr| told.ip().is_unspecified()) {
            let what = format!("{who} would be told to connect to {told}, which is not an address that they can reach");
            problems.add(
                at,
                what,
                format!("pass --{key} ADDR:PORT with an address of this machine that {who} can reach"),
            );
        }
    }
}

pub(super) fn check_http_hosts(keys: &Keys, problems: &mut Problems) {
    for name in keys.http_hosts.iter().filter(|name| !is_host_name(name)) {
        let remedy = "use host names without a port; IP addresses and localhost are always accepted";
        problems.add("http-hosts", format!("{name:?} is not a valid host name"), remedy);
    }
}
