//! A relay in front of a node's client port that closes after a chosen number of bytes.
//!
//! The node sees the end of a connection as a half-close. It then answers the requests that it has received, and closes
//! its side. So the gate knows when an interrupted command cannot write any more.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use crate::support::eventually;

pub(super) struct Gate {
    pub(super) address: SocketAddr,
    state: Arc<GateState>,
}

struct GateState {
    /// The bytes that may still pass, in both directions together.
    left: AtomicI64,
    /// The connections since the last [`Gate::close_after`].
    relayed: Mutex<Vec<Relayed>>,
}

struct Relayed {
    client: TcpStream,
    /// Ends when the node has closed its side.
    replies: JoinHandle<()>,
}

impl Gate {
    pub(super) fn before(node: SocketAddr) -> Gate {
        let listener = TcpListener::bind((node.ip(), 0)).expect("a free port");
        let state = Arc::new(GateState { left: i64::MAX.into(), relayed: Mutex::default() });
        let (address, weak) = (listener.local_addr().expect("it is bound"), Arc::downgrade(&state));
        thread::spawn(move || {
            for (client, state) in listener.incoming().flatten().map_while(|client| Some((client, weak.upgrade()?))) {
                let mut relayed = state.relayed.lock().expect("no panic");
                // The client notices a failure as a closed connection.
                relayed.extend(TcpStream::connect(node).and_then(|node| relay(client, node, &state)));
            }
        });
        Gate { address, state }
    }

    pub(super) fn close_after(&self, bytes: u64) {
        self.state.relayed.lock().expect("no panic").clear();
        self.state.left.store(bytes as i64, SeqCst);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.left.load(SeqCst) < 0
    }

    /// Ends the connections since [`Gate::close_after`], and opens once the node has answered their requests.
    pub(super) fn open(&self) {
        let relayed = core::mem::take(&mut *self.state.relayed.lock().expect("no panic"));
        relayed.iter().for_each(|relayed| drop(relayed.client.shutdown(Shutdown::Both)));
        assert!(eventually(|| relayed.iter().all(|relayed| relayed.replies.is_finished())), "the node still answers");
        self.state.left.store(i64::MAX, SeqCst);
    }
}

fn relay(client: TcpStream, node: TcpStream, state: &Arc<GateState>) -> io::Result<Relayed> {
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let (from, to, shared) = (client.try_clone()?, node.try_clone()?, Arc::clone(state));
    thread::spawn(move || {
        forward(&from, &to, &shared.left);
        to.shutdown(Shutdown::Write)
    });
    let (to, shared) = (client.try_clone()?, Arc::clone(state));
    let replies = thread::spawn(move || {
        forward(&node, &to, &shared.left);
        let _ = to.shutdown(Shutdown::Both);
        let _ = io::copy(&mut &node, &mut io::sink());
    });
    Ok(Relayed { client, replies })
}

/// Returns when either side ends or the gate closes.
fn forward(mut from: &TcpStream, mut to: &TcpStream, left: &AtomicI64) {
    let mut piece = [0; 8192];
    while let Ok(bytes @ 1..) = from.read(&mut piece) {
        if left.fetch_sub(bytes as i64, SeqCst) < bytes as i64 || to.write_all(&piece[..bytes]).is_err() {
            break;
        }
    }
}
