//! Checks names and addresses.

use std::net::SocketAddr;

use rondo_command_line::look_up;
use rondo_protocol::limits::TEXT_BYTES_MAX;

use super::problem::Complaint;

/// Longest node, rack or cluster name, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// Checks that a node, rack or cluster name consists of 1 to 64 characters from `[A-Za-z0-9._-]`.
pub(super) fn check_name(what: &str, name: &str) -> Result<(), Complaint> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_of_name) {
        return Ok(());
    }
    let remedy = format!("use 1 to {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores");
    Err((format!("the {what} {name:?} is not allowed"), remedy))
}

fn is_of_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"._-".contains(&byte)
}

pub(super) const ADDRESS_FORM: &str = "use ADDRESS:PORT, for example 127.0.0.1:7600 or [::1]:7600";

/// Checks for `IP:PORT`, `[IPv6]:PORT` or `NAME:PORT`, short enough for the wire protocol. Does not resolve the name.
pub(super) fn check_address(address: &str) -> Result<(), Complaint> {
    let has_form = |(host, port): (&str, &str)| is_host_name(host) && port.parse::<u16>().is_ok();
    let is_name = address.len() <= TEXT_BYTES_MAX && address.rsplit_once(':').is_some_and(has_form);
    if is_name || address.parse::<SocketAddr>().is_ok() {
        return Ok(());
    }
    Err((format!("{address:?} is not an address with a port"), ADDRESS_FORM.to_owned()))
}

/// True if `name` is a valid host name. It must contain a letter, which rules out IP addresses, including malformed
/// ones.
pub(super) fn is_host_name(name: &str) -> bool {
    name.bytes().all(is_of_name) && name.bytes().any(|byte| byte.is_ascii_alphabetic())
}

/// The addresses on which a listener binds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenAt {
    pub first: SocketAddr,
    /// Additional addresses that the listener's host name resolves to. Each is bound too, if it exists on this machine.
    pub beside: Vec<SocketAddr>,
}

/// Resolves a well-formed listen address. Returns `None` if its host name does not currently resolve.
///
/// The first resolved address is always used. If it is a loopback address, the name's other loopback addresses are used
/// too. No others are used, so that the node is not exposed on addresses that the operator did not expect.
pub(super) fn look_up_listener(address: &str) -> Option<ListenAt> {
    let mut found = look_up(address).ok()?.into_iter();
    let first = found.next()?;
    // Bind the name's other addresses only if they and the first are loopback. Skip them for port 0, because each would
    // get a different port.
    let beside = found.filter(|address| address.ip().is_loopback() && first.ip().is_loopback() && first.port() != 0);
    Some(ListenAt { first, beside: beside.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_listened_on_in_both_versions() {
        let ListenAt { first, beside } = look_up_listener("localhost:7600").expect("it is known");
        assert_eq!((first.to_string(), beside.len()), ("127.0.0.1:7600".to_owned(), 1));
        assert!(look_up_listener("localhost:0").expect("it is known").beside.is_empty());
        assert!(look_up_listener("0.0.0.0:7600").expect("a number").beside.is_empty());
        assert_eq!(look_up_listener("nobody.invalid:7600"), None);
    }

    #[test]
    fn an_address_has_a_host_and_a_port() {
        for address in ["10.0.0.1:7601", "[::1]:7601", "localhost:7601", "rondo-0.rondo.invalid:7601"] {
            check_address(address).expect(address);
        }
        for address in ["", "127.0.0.1", "127.0.0.1:99999", ":7601", "10.0.0.256:7601", "::1:7601", "a b:1"] {
            let (what, remedy) = check_address(address).expect_err(address);
            assert!(!what.is_empty() && !remedy.is_empty(), "{address}");
        }
        check_address(&format!("{}:7601", "a".repeat(300))).expect_err("it is too long to be told");
    }
}
