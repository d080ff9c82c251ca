//! A TCP proxy that records all traffic. It is a separate file so that the tests of other crates can include it.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The bytes that the proxy has recorded, from both directions of all connections.
pub type Heard = Arc<Mutex<Vec<u8>>>;

/// Starts a proxy to `target` that records all bytes in `heard`. Returns the proxy's address.
pub fn eavesdrop(target: SocketAddr, heard: &Heard) -> SocketAddr {
    let listener = TcpListener::bind((target.ip(), 0)).expect("the address has free ports");
    let address = listener.local_addr().expect("it is bound");
    let heard = Arc::clone(heard);
    thread::spawn(move || {
        for near in listener.incoming() {
            let (Ok(near), Ok(far)) = (near, TcpStream::connect(target)) else { continue };
            let ends = [(near.try_clone(), far.try_clone()), (far.try_clone(), near.try_clone())];
            for (from, to) in ends {
                let (heard, from, to) = (Arc::clone(&heard), from.expect("a socket"), to.expect("a socket"));
                thread::spawn(move || forward(from, to, &heard));
            }
        }
    });
    address
}

fn forward(mut from: TcpStream, mut to: TcpStream, heard: &Mutex<Vec<u8>>) {
    let mut buffer = [0; 16 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        heard.lock().expect("nobody panics").extend_from_slice(&buffer[..count]);
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    // Close only this direction; the thread for the opposite direction finishes independently.
    let _ = to.shutdown(Shutdown::Write);
}
