//! Loopback addresses and ports that no other test uses.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};

use rustix::net::{AddressFamily, SocketType};

/// Connects to `server` from the given local source address instead of the default one.
pub fn connect_from(source: Ipv4Addr, server: SocketAddr) -> TcpStream {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).expect("a socket");
    rustix::net::bind(&socket, &SocketAddr::from((source, 0))).expect("all of 127.0.0.0/8 is ours");
    rustix::net::connect(&socket, &server).expect("the node accepts");
    TcpStream::from(socket)
}

/// Returns an address in 127.0.0.0/8 that no other test uses, so that ports never clash. It is derived from the process
/// id and a counter.
pub(super) fn own_loopback_address() -> Ipv4Addr {
    static COUNT: AtomicU32 = AtomicU32::new(1);
    let pid = std::process::id();
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    Ipv4Addr::new(127, 1 + (pid % 250) as u8, 1 + (pid / 250 % 250) as u8, 1 + (count % 250) as u8)
}

/// Returns a base port for five nodes whose ports are currently free, and are not given to any other test in this
/// process. If another process takes one of them first, the test fails with a message saying so.
pub fn free_ports() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let start = 20_000 + (std::process::id() % 200) as u16 * 60;
    let candidates = std::iter::repeat_with(|| start + 60 * NEXT.fetch_add(1, Ordering::Relaxed)).take(100);
    let is_free = |base: &u16| (0..5).all(|node| (0..5).all(|port| bind(base + 10 * node + port).is_ok()));
    candidates.into_iter().find(is_free).expect("twenty free ports")
}
