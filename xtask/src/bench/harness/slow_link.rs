//! A TCP proxy on loopback that delays all bytes or limits their rate, counts them, and can be cut.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The most bytes that are read at once.
const PIECE_BYTES: usize = 256 * 1024;
/// With a rate, a piece occupies the link for at most this share of a second, so that connections take turns.
const PIECES_A_SECOND: u64 = 200;

/// The state that all connections over the link share.
#[derive(Default)]
pub struct SlowLink {
    /// In both directions.
    pub bytes: AtomicU64,
    pub is_cut: AtomicBool,
    /// The longest chain of requests of which each was sent after the reply to the previous one.
    pub round_trips: AtomicU64,
    /// Half of the round trip, in microseconds.
    one_way: AtomicU64,
    /// The bytes a second of both directions together, and the time at which the link has sent all that it has read.
    rate: Option<(u64, Mutex<Instant>)>,
}

#[derive(Clone, Copy)]
enum Direction {
    Request,
    Reply,
}

impl SlowLink {
    pub fn with_round_trip(round_trip: Duration) -> SlowLink {
        let link = SlowLink::default();
        link.set_round_trip(round_trip);
        link
    }

    pub fn set_round_trip(&self, round_trip: Duration) {
        self.one_way.store(round_trip.as_micros() as u64 / 2, Ordering::Relaxed);
    }

    /// The bytes that wait for the link stay in the buffers of the sockets.
    pub fn with_rate(bytes_a_second: u64) -> SlowLink {
        SlowLink { rate: Some((bytes_a_second, Mutex::new(Instant::now()))), ..SlowLink::default() }
    }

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
        let depth = Arc::new(AtomicU64::new(0));
        self.carry(near.try_clone()?, far.try_clone()?, (Direction::Request, Arc::clone(&depth)))?;
        self.carry(far, near, (Direction::Reply, depth))
    }

    /// `depth` is the place of the connection's last request in a chain of round trips.
    fn carry(
        self: &Arc<Self>,
        mut from: TcpStream,
        mut to: TcpStream,
        (direction, depth): (Direction, Arc<AtomicU64>),
    ) -> io::Result<()> {
        to.set_nodelay(true)?;
        // The rate bounds the queue. Without one, the peers have one request on a connection at a time.
        let ((sender, delayed), link) = (mpsc::channel::<(Instant, u64, Vec<u8>)>(), Arc::clone(self));
        thread::spawn(move || {
            let bytes = link.rate.as_ref().map_or(PIECE_BYTES, |(rate, _)| rate.div_ceil(PIECES_A_SECOND) as usize);
            let mut piece = vec![0; bytes];
            while let Ok(read @ 1..) = from.read(&mut piece) {
                link.wait_for_turn(read);
                let one_way = Duration::from_micros(link.one_way.load(Ordering::Relaxed));
                let replied = match direction {
                    Direction::Request => {
                        depth.store(link.round_trips.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
                        0
                    }
                    Direction::Reply => depth.load(Ordering::Relaxed),
                };
                if link.is_cut.load(Ordering::Relaxed)
                    || sender.send((Instant::now() + one_way, replied, piece[..read].to_vec())).is_err()
                {
                    break;
                }
                link.bytes.fetch_add(read as u64, Ordering::Relaxed);
            }
        });
        let link = Arc::clone(self);
        thread::spawn(move || {
            let sent = delayed.into_iter().try_for_each(|(due, replied, piece)| {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                link.round_trips.fetch_max(replied, Ordering::Relaxed);
                to.write_all(&piece)
            });
            sent.and(to.shutdown(Shutdown::Both))
        });
        Ok(())
    }

    /// Sleeps until the link has carried `bytes` more.
    fn wait_for_turn(&self, bytes: usize) {
        let Some((rate, free_at)) = &self.rate else { return };
        let due = {
            let mut free_at = free_at.lock().expect("no thread panics with the lock");
            // A thread that has woken late does not cost the link its time.
            let earliest = Instant::now() - Duration::from_secs(1) / PIECES_A_SECOND as u32;
            *free_at = earliest.max(*free_at) + Duration::from_secs_f64(bytes as f64 / *rate as f64);
            *free_at
        };
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
}
