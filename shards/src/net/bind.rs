//! Binds the sockets of all listeners. `[::]` stands for all addresses of both families, on any host.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, Type};

/// The listen backlog: connections that the kernel queues until they are accepted.
pub(crate) const BACKLOG: i32 = 1024;

/// Listens on `address`, for a server outside the shards.
///
/// # Errors
/// The port is taken, or the address is not one of this machine.
pub fn bind_listener(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind_socket(address)?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

pub(crate) fn bind_socket(address: SocketAddr) -> io::Result<Socket> {
    bind_with(address, |domain| Socket::new(domain, Type::STREAM, Some(Protocol::TCP)))
}

/// The address of an IPv4 connection to a listener on `[::]`, in its usual form.
pub(super) fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

fn bind_with(address: SocketAddr, open: fn(Domain) -> io::Result<Socket>) -> io::Result<Socket> {
    let is_any = address.ip() == Ipv6Addr::UNSPECIFIED;
    let socket = match open(Domain::for_address(address)) {
        Err(error) if is_any && Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) => {
            return bind_with((Ipv4Addr::UNSPECIFIED, address.port()).into(), open);
        }
        opened => opened?,
    };
    if is_any {
        // The default follows the setting `net.ipv6.bindv6only`.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_client_reaches_all_addresses_and_keeps_its_own() {
        let listener = bind_listener((Ipv6Addr::UNSPECIFIED, 0).into()).expect("a free port");
        let port = listener.local_addr().expect("it is bound").port();
        let client = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("it listens");
        assert_eq!(canonical(listener.accept().expect("one waits").1), client.local_addr().expect("it is connected"));
    }

    #[test]
    fn all_addresses_are_those_of_ipv4_on_a_kernel_without_ipv6() {
        let open = |domain| match domain {
            Domain::IPV6 => Err(Errno::AFNOSUPPORT.into()),
            _ => Socket::new(domain, Type::STREAM, None),
        };
        let bound =
            |address: &str| bind_with(address.parse().expect("an address"), open).ok()?.local_addr().ok()?.as_socket();
        assert_eq!(bound("[::]:0").map(|address| address.ip()), Some(Ipv4Addr::UNSPECIFIED.into()));
        assert_eq!(bound("[::1]:0"), None);
    }
}
