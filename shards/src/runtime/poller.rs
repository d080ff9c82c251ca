//! An executor's epoll instance, through which it waits for all its file descriptors.
//!
//! The kernel reports events in the order of their arrival. An answer of a replica would then wait behind the new requests of
//! thousands of connections, on each of its hops. So each poll takes all events from the kernel, and announces only some
//! of those that belong to clients. In a crowd they are few: refusing a request costs a third of serving it, so reading every
//! connection would leave no CPU for the started requests.

use core::cell::{Cell, RefCell};
use core::mem::MaybeUninit;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;
use std::time::{Duration, Instant};

use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;

use super::readiness::Readiness;
use crate::limits::{CLIENT_EVENTS_LATE, CROWD_EVENTS_AT_ONCE, OLDEST_CLIENT_EVERY};

/// Maximum number of events fetched by one `epoll_wait`. Any further events are returned by the next call.
const EVENTS_MAX: usize = 256;
const NO_TIME: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

#[derive(Debug)]
pub(super) struct Poller {
    epoll: OwnedFd,
    sources: RefCell<Slab<Rc<Readiness>>>,
    /// The sources of clients with events that are not announced yet, oldest first. Each occurs once.
    deferred: RefCell<VecDeque<Deferred>>,
    /// True while a crowd of clients waits for admission.
    pub(super) is_crowded: Cell<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wait {
    /// Return the pending events without blocking.
    No,
    UntilEvent,
}

impl Poller {
    pub(super) fn new() -> io::Result<Poller> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        Ok(Poller { epoll, sources: RefCell::default(), deferred: RefCell::default(), is_crowded: Cell::new(false) })
    }

    /// Fetches events from epoll and updates the readiness of the affected file descriptors.
    pub(super) fn poll(&self, wait: Wait) {
        let is_late = CLIENT_EVENTS_LATE < self.deferred_for();
        let mut deferred = self.deferred.borrow_mut();
        let has_deferred = !deferred.is_empty();
        let count = if is_late || self.is_crowded.get() { CROWD_EVENTS_AT_ONCE } else { EVENTS_MAX };
        let (mut wait, mut room) = if has_deferred { (Wait::No, 0) } else { (wait, count) };
        let (sources, mut memory) = (self.sources.borrow(), [const { MaybeUninit::<Event>::uninit() }; EVENTS_MAX]);
        // The bound holds even if new events arrive as fast as they are taken.
        for _ in 0..=sources.len() / EVENTS_MAX {
            let events = self.take_events(&mut memory, core::mem::replace(&mut wait, Wait::No));
            for event in events {
                let Some(readiness) = sources.get(Ticket::from_u64(event.data.u64())) else { continue };
                if !readiness.is_of_client() {
                    readiness.update(event.flags);
                } else if 0 < room {
                    room -= 1;
                    readiness.update(event.flags);
                } else if readiness.defer(event.flags) {
                    deferred.push_back((Instant::now(), Rc::clone(readiness)));
                }
            }
            if events.len() < EVENTS_MAX {
                break;
            }
        }
        if has_deferred {
            announce_some(&mut deferred, count, is_late);
        }
    }

    /// The age of the oldest event that is not announced.
    pub(super) fn deferred_for(&self) -> Duration {
        self.deferred.borrow().front().map_or(Duration::ZERO, |(since, _)| since.elapsed())
    }

    fn take_events<'a>(&self, memory: &'a mut [MaybeUninit<Event>; EVENTS_MAX], wait: Wait) -> &'a [Event] {
        match epoll::wait(&self.epoll, memory, (wait == Wait::No).then_some(&NO_TIME)) {
            Ok((events, _)) => events,
            // `EINTR` is normal, because most io_uring completions interrupt `epoll_wait`. The caller checks for
            // completions and polls again.
            Err(Errno::INTR) => &[],
            Err(error) => panic!("epoll failed in an executor: {error}"),
        }
    }

    fn add(&self, descriptor: BorrowedFd<'_>, events: EventFlags) -> io::Result<(Ticket, Rc<Readiness>)> {
        let readiness = Rc::new(Readiness::default());
        let source = self.sources.borrow_mut().insert(Rc::clone(&readiness));
        match epoll::add(&self.epoll, descriptor, EventData::new_u64(source.to_u64()), events | EventFlags::ET) {
            Ok(()) => Ok((source, readiness)),
            Err(error) => {
                self.sources.borrow_mut().remove(source);
                Err(error.into())
            }
        }
    }
}

/// A client's source, and the time of its first event that is not announced.
type Deferred = (Instant, Rc<Readiness>);

/// Announces the events of `count` clients. A queue that is already late would make every request late, so then most of them
/// are the newest ones.
fn announce_some(deferred: &mut VecDeque<Deferred>, count: usize, is_late: bool) {
    for index in 0..count {
        let is_of_oldest = !is_late || index % OLDEST_CLIENT_EVERY == 0;
        let next = if is_of_oldest { deferred.pop_front() } else { deferred.pop_back() };
        let Some((since, readiness)) = next else { return };
        readiness.announce_deferred(is_late && CLIENT_EVENTS_LATE < since.elapsed());
    }
}

/// A file descriptor registered with an executor's epoll.
#[derive(Debug)]
pub(super) struct Polled<T: AsFd> {
    io: T,
    pub(super) readiness: Rc<Readiness>,
    source: Ticket,
    poller: Rc<Poller>,
}

impl<T: AsFd> Polled<T> {
    /// Registers `io` with `poller` for read and write readiness.
    ///
    /// # Errors
    /// The kernel has no memory for the registration, or the user has reached `/proc/sys/fs/epoll/max_user_watches`.
    pub(super) fn new(poller: &Rc<Poller>, io: T) -> io::Result<Polled<T>> {
        Polled::with_events(poller, io, EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP)
    }

    /// Like [`Polled::new`], but registers only for read readiness. Use it for a descriptor that is always writable,
    /// which would otherwise wake the executor needlessly.
    pub(super) fn for_reading(poller: &Rc<Poller>, io: T) -> io::Result<Polled<T>> {
        Polled::with_events(poller, io, EventFlags::IN)
    }

    fn with_events(poller: &Rc<Poller>, io: T, events: EventFlags) -> io::Result<Polled<T>> {
        let (source, readiness) = poller.add(io.as_fd(), events)?;
        Ok(Polled { io, readiness, source, poller: Rc::clone(poller) })
    }
}

impl<T: AsFd> AsFd for Polled<T> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.io.as_fd()
    }
}

impl<T: AsFd> Drop for Polled<T> {
    fn drop(&mut self) {
        // Deregister explicitly, because the kernel only does so when the last duplicate of the descriptor is closed,
        // and that one may belong to another executor.
        let _ = epoll::delete(&self.poller.epoll, self.io.as_fd());
        self.poller.sources.borrow_mut().remove(self.source);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_link_is_announced_at_once_behind_a_crowd_and_no_client_is_forgotten() -> io::Result<()> {
        let poller = Rc::new(Poller::new()?);
        poller.is_crowded.set(true);
        let connect = |is_of_client| {
            let (own, mut other) = UnixStream::pair()?;
            let polled = Polled::for_reading(&poller, own)?;
            if is_of_client {
                polled.readiness.set_of_client();
            }
            other.write_all(b"x")?;
            io::Result::Ok((polled, other))
        };
        let clients = (0..=EVENTS_MAX).map(|_| connect(true)).collect::<io::Result<Vec<_>>>()?;
        let (link, _peer) = connect(false)?;
        for polls in 1..=clients.len().div_ceil(CROWD_EVENTS_AT_ONCE) {
            poller.poll(Wait::UntilEvent);
            assert!(link.readiness.is_readable());
            let announced = clients.iter().filter(|(client, _)| client.readiness.is_readable()).count();
            assert_eq!(announced, clients.len().min(polls * CROWD_EVENTS_AT_ONCE));
        }
        Ok(())
    }

    #[test]
    fn only_a_client_that_has_closed_during_a_long_wait_counts_as_departed() {
        let (old, closed) = (Instant::now() - 2 * CLIENT_EVENTS_LATE, EventFlags::IN | EventFlags::RDHUP);
        let fresh = Instant::now() + Duration::from_secs(3600);
        let clients = [(old, closed), (old, EventFlags::IN), (fresh, closed)].map(|(since, events)| {
            let readiness = Rc::<Readiness>::default();
            readiness.defer(events);
            (since, readiness)
        });
        announce_some(&mut clients.clone().into(), 3, true);
        assert_eq!(clients.map(|(_, readiness)| readiness.has_departed()), [true, false, false]);
    }

    #[test]
    fn a_late_queue_serves_the_newest_clients_and_a_few_of_the_oldest() {
        let left = |is_late| {
            let clients: Vec<Rc<Readiness>> = (0..100).map(|_| Rc::default()).collect();
            assert!(clients.iter().all(|client| client.defer(EventFlags::IN)));
            let mut deferred = clients.iter().map(|client| (Instant::now(), Rc::clone(client))).collect();
            announce_some(&mut deferred, 32, is_late);
            (0..100).filter(|index| !clients[*index].is_readable()).collect::<Vec<_>>()
        };
        assert_eq!(left(false), Vec::from_iter(32..100));
        assert_eq!(left(true), Vec::from_iter(2..70));
    }
}
