//! Checks the keys, certificate and addresses of new settings against the running node.
//!
//! The installed program has validated each setting on its own. It cannot try the data directory or the ports, because
//! the running node holds them. The settings are read by name, because a later version may have further ones.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use rondo_command_line::{expand_home, look_up};
use rondo_common::clock::unix_millis;
use rondo_common::limits::{REDIS_PORT, REST_PORT};
use rondo_shards::{CertificateFiles, Node, NodeStatus, ServerCertificate};
use rondo_storage::{ClusterKeys, Keyring, read_topology};
use toml::{Table, Value};
use xxhash_rust::xxh3::Xxh3;

/// The settings of the listeners, each with the local port that a start may find taken without failing.
const LISTENERS: [(&str, Option<u16>); 5] = [
    ("listen", None),
    ("peer-listen", None),
    ("admin-listen", None),
    ("http-listen", Some(REST_PORT)),
    ("redis-listen", Some(REDIS_PORT)),
];

/// Returns why the node would not start with the settings `next`, or why a reload would refuse them. `current` are those
/// with which it has started.
pub(super) fn check(node: &Node, current: &Table, next: &Table) -> Result<(), String> {
    let status = node.status();
    check_keys(node, next)?;
    check_certificate(&status, next)?;
    check_listeners(current, next)?;
    check_peer_addresses(node, current, next)
}

/// A hash of the cluster keys and the certificate that `settings` name. It reveals nothing about the keys.
pub(super) fn hash_of_secrets(settings: &Table) -> u64 {
    let mut hash = Xxh3::new();
    // Reading a pipe would block, or take its content from the start.
    let file = |name| path_of(settings, name).filter(|path| path.is_file());
    let keys = file("cluster-key-file").and_then(|path| ClusterKeys::read(&path).ok());
    keys.iter().flat_map(ClusterKeys::all).for_each(|key| hash.update(&key.derive("rondo installation")));
    hash.update(&file("tls-cert").and_then(|path| std::fs::read(path).ok()).unwrap_or_default());
    hash.digest()
}

fn check_keys(node: &Node, next: &Table) -> Result<(), String> {
    let path = path_of(next, "cluster-key-file");
    if let Some(path) = path.as_ref().filter(|path| !path.is_file()) {
        return Err(format!("its cluster key in {} cannot be read again: restart it by hand", path.display()));
    }
    let keys = path.map(|path| ClusterKeys::read(&path)).transpose().map_err(|error| error.to_string())?;
    read_topology(node.data(), &Keyring::new(keys)).map(drop).map_err(|error| format!("it would not start: {error}"))
}

fn check_certificate(status: &NodeStatus, next: &Table) -> Result<(), String> {
    let Some((certificate, key)) = path_of(next, "tls-cert").zip(path_of(next, "tls-key")) else { return Ok(()) };
    let (loaded, shown) =
        (ServerCertificate::new([]).map_err(|error| error.to_string())?, certificate.display().to_string());
    loaded.use_files(CertificateFiles { certificate, key }).map_err(|error| error.to_string())?;
    let has_expired = |expires_at: Option<u64>| expires_at.is_some_and(|at| at < unix_millis() / 1000);
    if has_expired(loaded.expires_at()) && !has_expired(status.certificate_expires_at) {
        return Err(format!("the certificate in {shown} has expired, while the one in use is valid: renew it"));
    }
    Ok(())
}

fn check_listeners(current: &Table, next: &Table) -> Result<(), String> {
    let own: Vec<SocketAddr> = LISTENERS.iter().filter_map(|(name, _)| addresses_of(current, name)).flatten().collect();
    for (name, optional_port) in LISTENERS {
        let Some(&address) = addresses_of(next, name).unwrap_or_default().first() else { continue };
        if optional_port.is_some_and(|port| address == SocketAddr::from((Ipv4Addr::LOCALHOST, port))) {
            continue;
        }
        match rondo_shards::bind_listener(address) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse && own.iter().any(|own| overlap(*own, address)) => {}
            Err(error) => return Err(format!("it could not listen on {address}: {error}; correct `{name}`")),
        }
    }
    Ok(())
}

fn check_peer_addresses(node: &Node, current: &Table, next: &Table) -> Result<(), String> {
    let advertised = text_of(next, "peer-advertise").filter(|text| Some(*text) != text_of(current, "peer-advertise"));
    if let Some((text, Err(error))) = advertised.map(|text| (text, look_up(text))) {
        return Err(format!("the other members could not find it at {text}: {error}; correct `peer-advertise`"));
    }
    let first = addresses_of(next, "peer-listen").and_then(|addresses| addresses.first().copied());
    let is_open = next.get("insecure-no-auth").and_then(Value::as_bool) == Some(true);
    let needs_tls = !is_open && first.is_some_and(|address| !address.ip().is_loopback());
    if needs_tls && node.topology().is_some_and(|topology| !topology.has_keys()) {
        return Err("it would not start, because the members do not use TLS between them yet: set `insecure-no-auth` \
                    until `rondo user create` has turned TLS on"
            .to_owned());
    }
    Ok(())
}

/// True if two listeners cannot have these addresses at the same time.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    one.port() == other.port() && (one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified())
}

fn addresses_of(settings: &Table, name: &str) -> Option<Vec<SocketAddr>> {
    look_up(text_of(settings, name)?).ok()
}

fn path_of(settings: &Table, name: &str) -> Option<PathBuf> {
    text_of(settings, name).map(|text| expand_home(Path::new(text)).unwrap_or_else(|_| text.into()))
}

fn text_of<'a>(settings: &'a Table, name: &str) -> Option<&'a str> {
    settings.get(name)?.as_str().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_must_be_free_unless_this_node_has_it() {
        let [own, foreign] = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("a port"));
        let [own, foreign] = [&own, &foreign].map(|listener| listener.local_addr().expect("it is bound"));
        let settings = |name: &str, address: &str| format!("{name} = '{address}'").parse::<Table>().expect("valid");
        let check =
            |name, address: String| check_listeners(&settings("listen", &own.to_string()), &settings(name, &address));
        for (name, _) in LISTENERS {
            assert_eq!(check(name, own.to_string()), Ok(()));
            assert_eq!(check(name, format!("0.0.0.0:{}", own.port())), Ok(()));
            assert!(check(name, foreign.to_string()).is_err_and(|error| error.contains(name)));
        }
        assert_eq!(check("redis-listen", String::new()), Ok(()));
    }
}
