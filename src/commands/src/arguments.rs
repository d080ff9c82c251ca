//! Reads the arguments that only commands have: values from files, admin addresses and timeouts.

use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use rondo_command_line::{expand_home, host_and_port, look_up};
use rondo_common::exit::{Exit, Failure};
use rondo_common::text::parse_time;
use rondo_protocol::limits::{REQUEST_TIMEOUT_MAX, VALUE_BYTES_MAX};

use super::connection::http_client::AdminAddress;
use crate::limits::{ADDRESS_TRIED_FOR, ADMIN_PORT};

/// Resolves a value argument: `-` reads standard input, `@FILE` reads that file, and anything else is the value itself.
pub(crate) fn value_bytes(typed: &str) -> Result<Vec<u8>, Failure> {
    if typed == "-" {
        return read_bounded(std::io::stdin().lock(), "standard input");
    }
    let Some(path) = typed.strip_prefix('@') else { return Ok(typed.as_bytes().to_vec()) };
    let place = expand_home(Path::new(path)).map_err(|why| Failure::new(Exit::BadInput, why))?;
    let file = std::fs::File::open(place)
        .map_err(|error| Failure::new(Exit::BadInput, format!("cannot read {path}: {error}")))?;
    read_bounded(file, path)
}

/// Reads a value from `source`, and fails as soon as it exceeds the maximum value size.
fn read_bounded(source: impl Read, name: &str) -> Result<Vec<u8>, Failure> {
    let mut value = Vec::new();
    let read = source.take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut value);
    read.map_err(|error| Failure::new(Exit::BadInput, format!("cannot read {name}: {error}")))?;
    if value.len() > VALUE_BYTES_MAX {
        let message = format!("{name} has more than {VALUE_BYTES_MAX} bytes, the maximum value size");
        return Err(Failure::new(Exit::BadInput, message));
    }
    Ok(value)
}

/// Parses an admin port address: HOST:PORT, HOST, a URL, or the path of a socket. If a host name has several addresses,
/// uses the first that accepts a connection, trying IPv4 before IPv6.
pub(crate) fn parse_address(typed: &str) -> Result<AdminAddress, String> {
    let typed = typed.trim();
    let is_url = typed.contains("://");
    if !is_url && (typed.starts_with(['/', '~', '.']) || typed.ends_with(".sock")) {
        return expand_home(Path::new(typed)).map(AdminAddress::Socket);
    }
    let https = typed.split_at_checked(8).filter(|(scheme, _)| scheme.eq_ignore_ascii_case("https://"));
    let host_and_port =
        host_and_port(&https.map_or(typed.to_owned(), |(_, rest)| format!("http://{rest}")), ADMIN_PORT)?;
    let addresses = look_up(&host_and_port).map_err(|error| error.to_string())?;
    let is_open = |address: &&SocketAddr| TcpStream::connect_timeout(address, ADDRESS_TRIED_FOR).is_ok();
    let open = if addresses.len() > 1 { addresses.iter().find(is_open) } else { None };
    let host = host_and_port.rsplit_once(':').map_or("", |(host, _)| host);
    Ok(AdminAddress::on(host, *open.unwrap_or(&addresses[0]), https.is_some()))
}

/// Parses a command's timeout, such as `500ms`, `2s` or `1m`. A bare number means seconds.
pub(crate) fn parse_duration(typed: &str) -> Result<Duration, String> {
    let duration = parse_time(typed)?;
    if duration.is_zero() || duration > REQUEST_TIMEOUT_MAX {
        return Err(format!(
            "the timeout must be greater than 0 and at most {} s, such as 500ms or 2s",
            REQUEST_TIMEOUT_MAX.as_secs()
        ));
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_admin_port_is_an_address_a_url_or_the_path_of_a_socket() {
        let tcp = |address: &str, host: &str, needs_tls| AdminAddress::Tcp {
            address: address.parse().expect("an address"),
            host: host.to_owned(),
            needs_tls,
        };
        for (typed, meant) in [
            ("127.0.0.1:7612", tcp("127.0.0.1:7612", "127.0.0.1", false)),
            ("http://127.0.0.1:7612/", tcp("127.0.0.1:7612", "127.0.0.1", false)),
            ("HTTPS://127.0.0.1", tcp("127.0.0.1:7602", "127.0.0.1", true)),
            ("[::1]:7612", tcp("[::1]:7612", "::1", false)),
            ("/var/lib/rondo/admin.sock", AdminAddress::Socket("/var/lib/rondo/admin.sock".into())),
            ("./n1/admin.sock", AdminAddress::Socket("./n1/admin.sock".into())),
            ("n1/admin.sock", AdminAddress::Socket("n1/admin.sock".into())),
        ] {
            assert_eq!(parse_address(typed), Ok(meant), "{typed}");
        }
        assert!(parse_address("ftp://127.0.0.1").is_err());
    }

    #[test]
    fn times_carry_a_unit_and_are_bounded() {
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("2"), Ok(Duration::from_secs(2)));
        for typed in ["", "s", "0s", "250us", "2m", "1h", "-1s", "99999999999999999999s"] {
            assert!(parse_duration(typed).is_err(), "{typed}");
        }
    }
}
