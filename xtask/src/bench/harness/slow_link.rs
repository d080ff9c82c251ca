//! A TCP proxy on loopback that delays all bytes, counts them, and can be cut.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Half of the round trip between the sites.
const ONE_WAY: Duration = Duration::from_millis(40);

/// The state that all connections between two sites share.
#[derive(Default)]
pub struct SlowLink {
    /// In both directions.
    pub bytes: AtomicU64,
    pub is_cut: AtomicBool,
}

impl SlowLink {
    /// Listens for connections to `target` until the process ends, and returns the address.
    pub fn lead_to(self: &Arc<Self>, target: SocketAddr) -> io::Result<SocketAddr> {
        let (listener, link) = (TcpListener::bind("127.0.0.1:0")?, Arc::clone(self));
        let address = listener.local_addr()?;
        // A connection that fails is closed, and its client tries again.
        thread::spawn(move || listener.incoming().flatten().for_each(|near| drop(link.connect(near, target))));
        Ok(address)
    }

    fn connect(self: &Arc<Self>, near: TcpStream, target: SocketAddr) -> io::Result<()> {
        let far = TcpStream::connect(target)?;
        self.carry(near.try_clone()?, far.try_clone()?)?;
        self.carry(far, near)
    }

    fn carry(self: &Arc<Self>, mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        // The peers have one request on a connection at a time, which bounds the queue.
        let ((sender, delayed), link) = (mpsc::channel::<(Instant, Vec<u8>)>(), Arc::clone(self));
        thread::spawn(move || {
            let mut piece = vec![0; 256 * 1024];
            while let Ok(read @ 1..) = from.read(&mut piece) {
                if link.is_cut.load(Ordering::Relaxed)
                    || sender.send((Instant::now() + ONE_WAY, piece[..read].to_vec())).is_err()
                {
                    break;
                }
                link.bytes.fetch_add(read as u64, Ordering::Relaxed);
            }
        });
        thread::spawn(move || {
            let sent = delayed.into_iter().try_for_each(|(due, piece)| {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&piece)
            });
            sent.and(to.shutdown(Shutdown::Both))
        });
        Ok(())
    }
}
