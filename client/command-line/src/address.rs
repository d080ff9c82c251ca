//! Parses and resolves `HOST:PORT` addresses.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

/// Resolves `address` (`HOST:PORT`) to all its socket addresses, IPv4 first. `localhost` always resolves to both
/// loopback addresses, regardless of the hosts file, as in browsers and many libraries.
///
/// # Errors
/// The name does not resolve, or the port is missing.
pub fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    let local = address.rsplit_once(':').filter(|(host, _)| host.eq_ignore_ascii_case("localhost"));
    if let Some(port) = local.and_then(|(_, port)| port.parse::<u16>().ok()) {
        return Ok(vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]);
    }
    let mut addresses: Vec<_> = address.to_socket_addrs()?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup();
    if addresses.is_empty() {
        Err(io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve"))
    } else {
        Ok(addresses)
    }
}

/// Returns `typed` in a form that a message may quote: without the login and the query of a URL, which may hold a password.
pub fn without_login(typed: &str) -> String {
    match (typed.rsplit_once('@'), typed.split_once('?')) {
        (Some((login, address)), _) if login.contains(':') => format!("…@{}", without_login(address)),
        (_, Some((address, query))) if query.contains('=') => format!("{address}?…"),
        _ => typed.to_owned(),
    }
}

/// Normalises user input to `HOST:PORT`, the form that clients accept. A URL such as `http://n1:7602/` becomes
/// `n1:7602`; a missing port becomes `default_port`. Brackets around an IPv6 address are optional.
///
/// # Errors
/// A message for the user that says why `typed` is not an address.
///
/// ```
/// use rondo_command_line::host_and_port;
///
/// assert_eq!(host_and_port("localhost", 7600).as_deref(), Ok("localhost:7600"));
/// assert_eq!(host_and_port("http://n1:7602/", 7600).as_deref(), Ok("n1:7602"));
/// ```
pub fn host_and_port(typed: &str, default_port: u16) -> Result<String, String> {
    let typed = typed.trim();
    let address = match typed.split_once("://") {
        None => typed,
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => {
            rest.split(['/', '?', '#']).next().unwrap_or_default()
        }
        Some(_) => return Err("use HOST:PORT, or a URL that starts with http://".to_owned()),
    };
    // The messages below quote parts of the address.
    if address.contains(['@', '?']) || typed.contains('@') {
        return Err("an address has no login: use HOST:PORT, and set RONDO_USER and RONDO_PASSWORD".to_owned());
    }
    let colons = address.matches(':').count();
    let (host, port) = match address.rsplit_once(':') {
        // An IPv6 address without a port: all colons belong to the host.
        Some(_) if colons > 1 && (!address.starts_with('[') || address.ends_with(']')) => (address, None),
        Some((host, port)) => (host, Some(port)),
        None => (address, None),
    };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let port = match port {
        None => default_port,
        Some(port) => port
            .parse()
            .map_err(|_| format!("{port:?} is not a valid port: use HOST:PORT, with a port from 1 to 65535"))?,
    };
    if host.is_empty() || host.contains(|c: char| c.is_whitespace() || "/@[]".contains(c)) {
        return Err(format!("{host:?} is not a valid host: use HOST:PORT, such as localhost:{default_port}"));
    }
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_this_machine_in_both_versions() {
        let found = look_up("LocalHost:7600").expect("everybody knows it");
        assert_eq!(found.iter().map(SocketAddr::to_string).collect::<Vec<_>>(), ["127.0.0.1:7600", "[::1]:7600"]);
        assert_eq!(look_up("10.0.0.1:1").expect("a number"), [SocketAddr::from(([10, 0, 0, 1], 1))]);
        for wrong in ["localhost", "localhost:", "localhost:x", "localhost:70000", ""] {
            assert!(look_up(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_missing_port_is_the_default_and_urls_name_their_server() {
        for (typed, meant) in [
            ("n1:7610", "n1:7610"),
            (" n1 ", "n1:7600"),
            ("http://n1:7602/", "n1:7602"),
            ("HTTP://n1", "n1:7600"),
            ("http://n1:7603/v1/kv?x=1", "n1:7603"),
            ("::1", "[::1]:7600"),
            ("[::1]", "[::1]:7600"),
            ("[::1]:7610", "[::1]:7610"),
            ("http://[::1]:7602/", "[::1]:7602"),
        ] {
            assert_eq!(host_and_port(typed, 7600).as_deref(), Ok(meant), "{typed:?}");
        }
    }

    #[test]
    fn a_password_in_an_address_is_not_quoted() {
        for typed in ["me:secret@n1", "http://me:secret@n1:7602", "http://me:secret/x@n1", "n1:7600?password=secret"] {
            assert!(!host_and_port(typed, 7600).expect_err(typed).contains("secret"), "{typed}");
        }
    }

    #[test]
    fn what_names_no_address_is_refused_with_the_form_that_does() {
        for typed in ["", ":7600", "n1:", "n1:port", "n1:70000", "https://n1", "a b", "n1:7600/x", "http://me@n1:7602"]
        {
            let reason = host_and_port(typed, 7600).expect_err(typed);
            assert!(reason.contains("use HOST:PORT"), "{typed:?}: {reason}");
        }
    }
}
