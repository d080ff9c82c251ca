//! An executor's epoll instance, through which it waits for all its file descriptors.

use core::cell::RefCell;
use core::mem::MaybeUninit;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;

use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;

use super::readiness::Readiness;

/// Maximum number of events fetched by one `epoll_wait`. Any further events are returned by the next call.
const EVENTS_MAX: usize = 256;
const NO_TIME: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

#[derive(Debug)]
pub(super) struct Poller {
    epoll: OwnedFd,
    sources: RefCell<Slab<Rc<Readiness>>>,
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
        Ok(Poller { epoll, sources: RefCell::default() })
    }

    /// Fetches events from epoll and updates the readiness of the affected file descriptors.
    pub(super) fn poll(&self, wait: Wait) {
        let mut memory = [const { MaybeUninit::<Event>::uninit() }; EVENTS_MAX];
        let limit = (wait == Wait::No).then_some(&NO_TIME);
        let events = match epoll::wait(&self.epoll, &mut memory, limit) {
            Ok((events, _)) => events,
            // `EINTR` is normal, because most io_uring completions interrupt `epoll_wait`. The caller checks for
            // completions and polls again.
            Err(Errno::INTR) => return,
            Err(error) => panic!("epoll failed in an executor: {error}"),
        };
        let sources = self.sources.borrow();
        for event in events {
            let (flags, source) = (event.flags, Ticket::from_u64(event.data.u64()));
            sources.get(source).into_iter().for_each(|readiness| readiness.update(flags));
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
