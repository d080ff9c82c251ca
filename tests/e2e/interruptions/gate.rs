//! A relay in front of a node's client port that closes after a chosen number of bytes.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;

pub(super) struct Gate {
    pub(super) address: SocketAddr,
    /// The bytes that may still pass, in both directions together.
    left: Arc<AtomicI64>,
}

impl Gate {
    pub(super) fn before(node: SocketAddr) -> Gate {
        let listener = TcpListener::bind((node.ip(), 0)).expect("a free port");
        let gate = Gate { address: listener.local_addr().expect("it is bound"), left: Arc::new(i64::MAX.into()) };
        let left = Arc::downgrade(&gate.left);
        thread::spawn(move || {
            for (near, left) in listener.incoming().flatten().map_while(|near| Some((near, left.upgrade()?))) {
                // The client notices a failure as a closed connection.
                let _ =
                    TcpStream::connect(node).and_then(|far| relay(&near, &far, &left).and(relay(&far, &near, &left)));
            }
        });
        gate
    }

    pub(super) fn close_after(&self, bytes: u64) {
        self.left.store(bytes as i64, SeqCst);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.left.load(SeqCst) < 0
    }

    pub(super) fn open(&self) {
        self.left.store(i64::MAX, SeqCst);
    }
}

fn relay(from: &TcpStream, to: &TcpStream, left: &Arc<AtomicI64>) -> io::Result<()> {
    let (mut from, mut to, left) = (from.try_clone()?, to.try_clone()?, Arc::clone(left));
    to.set_nodelay(true)?;
    thread::spawn(move || {
        let mut piece = [0; 8192];
        while let Ok(bytes @ 1..) = from.read(&mut piece) {
            if left.fetch_sub(bytes as i64, SeqCst) < bytes as i64 || to.write_all(&piece[..bytes]).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both)
    });
    Ok(())
}
