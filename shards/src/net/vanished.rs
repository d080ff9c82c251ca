//! Closes connections whose other side has vanished without closing them, for example after a power cut or a firewall
//! restart.

use std::io;
use std::os::fd::AsFd;

use rustix::net::sockopt;

use crate::limits::{KEEPALIVE_AFTER, KEEPALIVE_INTERVAL, KEEPALIVE_PROBES, UNACKNOWLEDGED_MAX};

/// Enables TCP keepalive and a user timeout, so that the kernel closes a connection whose other side stops responding.
/// Accepted connections inherit these options from their listener.
///
/// # Errors
/// The kernel does not support an option. The socket can still be used.
pub fn notice_vanished_peers(socket: impl AsFd) -> io::Result<()> {
    let socket = socket.as_fd();
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_AFTER)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(socket, KEEPALIVE_PROBES)?;
    sockopt::set_socket_keepalive(socket, true)?;
    // Also set a user timeout, because keepalive probes are not sent while data is unacknowledged.
    sockopt::set_tcp_user_timeout(socket, UNACKNOWLEDGED_MAX.as_millis() as u32)?;
    Ok(())
}

// Check that the keepalive timeout of idle connections equals the timeout for unacknowledged data.
const _: () = assert!(
    KEEPALIVE_AFTER.as_secs() + KEEPALIVE_PROBES as u64 * KEEPALIVE_INTERVAL.as_secs() == UNACKNOWLEDGED_MAX.as_secs()
);

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn accepted_connections_are_watched_as_their_listener_is() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        notice_vanished_peers(&listener).expect("Linux can do that");
        let _client = TcpStream::connect(listener.local_addr().expect("it is bound")).expect("it listens");
        let (accepted, _) = listener.accept().expect("a connection waits");
        assert_eq!(sockopt::socket_keepalive(&accepted), Ok(true));
        assert_eq!(sockopt::tcp_keepidle(&accepted), Ok(KEEPALIVE_AFTER));
        assert_eq!(sockopt::tcp_keepintvl(&accepted), Ok(KEEPALIVE_INTERVAL));
        assert_eq!(sockopt::tcp_keepcnt(&accepted), Ok(KEEPALIVE_PROBES));
        assert_eq!(sockopt::tcp_user_timeout(&accepted), Ok(UNACKNOWLEDGED_MAX.as_millis() as u32));
    }
}
