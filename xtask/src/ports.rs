//! Loopback ports for the servers that a benchmark starts.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// The port range, below Linux's ephemeral ports and below those of the tests. A kernel-chosen port could be assigned
/// again, to the next server or to a connection, before its server binds it.
const PORTS: Range<u16> = 10_000..20_000;

/// An address that is free, and that this process has not handed out among its last 10,000.
pub fn free_address() -> Result<SocketAddr, String> {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    // Benchmarks that run at the same time begin at different ports.
    let first = std::process::id() % 100 * 100;
    let next = || {
        let offset = (first + TAKEN.fetch_add(1, Ordering::Relaxed)) % PORTS.len() as u32;
        SocketAddr::from((Ipv4Addr::LOCALHOST, PORTS.start + offset as u16))
    };
    let free = std::iter::repeat_with(next).take(PORTS.len()).find(|address| TcpListener::bind(address).is_ok());
    free.ok_or_else(|| format!("no port from {} to {} is free", PORTS.start, PORTS.end))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_address_is_handed_out_twice() {
        let addresses: BTreeSet<_> = (0..2000).map(|_| free_address().expect("a free port")).collect();
        assert_eq!(addresses.len(), 2000);
    }
}
