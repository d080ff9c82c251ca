//! The crate's `unsafe` code: some system calls, and the submission of reads to io_uring.
//!
//! Each function is safe to call; the reason is stated at each `unsafe` block.

#![expect(unsafe_code, reason = "the only module of the crate that may; see the argument beside each block")]

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::Duration;

use bytes::BytesMut;
use io_uring::{IoUring, opcode, squeue, types};
use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;
use rustix::io::Errno;
use rustix::net::RecvFlags;

use super::device_reader::Transfer;

/// Asks the Linux scheduler to give the current thread time slices of length `slice`. A thread with shorter slices is
/// scheduled sooner than others of the same priority. Linux supports this since 6.12.
///
/// # Errors
/// The kernel is older, or forbids the call. Nothing has changed then.
pub(super) fn run_in_slices(slice: Duration) -> io::Result<()> {
    const SIZE: u32 = size_of::<libc::sched_attr>() as u32;
    // SAFETY: `struct sched_attr` consists of integers only, all of which may be zero.
    let mut attributes: libc::sched_attr = unsafe { core::mem::zeroed() };
    // SAFETY: `sched_getattr(pid_t, struct sched_attr *, unsigned size, unsigned
    // flags)` writes at most `size` bytes through its pointer argument, and `attributes` is that large. Thread ID 0
    // means the calling thread.
    if unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, SIZE, 0) } < 0 {
        return Err(io::Error::last_os_error());
    }
    attributes.sched_runtime = slice.as_nanos() as u64;
    // SAFETY: sched_setattr(pid_t, struct sched_attr *, unsigned flags) reads as many bytes as the field `size` says. The kernel has just
    // set it to at most the size of `attributes`.
    if unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw mut attributes, 0) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Reads from `socket` without blocking, and appends the bytes to `buffer` up to its capacity. Returns the number of
/// bytes appended.
pub(super) fn receive_behind(socket: impl AsFd, buffer: &mut BytesMut) -> Result<usize, Errno> {
    let ((received, _), _) = rustix::net::recv(socket, buffer.spare_capacity_mut(), RecvFlags::DONTWAIT)?;
    let count = received.len();
    let length = buffer.len() + count;
    // SAFETY: the kernel has just initialised the `count` bytes after the current length, and they lie within the
    // capacity.
    unsafe { buffer.set_len(length) };
    Ok(count)
}

/// Selects which thread starts an io_uring read inside the kernel.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Issuer {
    /// The submitting thread starts the read. The kernel passes it to a worker thread if it expects to block.
    Submitter,
    /// A kernel worker thread starts the read, and may block. This costs about twice the CPU.
    Worker,
}

/// An io_uring that owns the buffer and the file of each read until the read's completion.
pub(super) struct ReadRing {
    uring: IoUring,
    /// The reads in flight. An entry is neither changed nor dropped while it is stored here, because the kernel uses
    /// its buffer and file.
    in_flight: Slab<Transfer>,
}

impl ReadRing {
    /// Creates an io_uring for up to `depth` concurrent reads.
    pub(super) fn new(depth: u32) -> io::Result<ReadRing> {
        // With `COOP_TASKRUN` (Linux 5.19 and later), completions wait for the thread's next system call instead of
        // interrupting it.
        let uring = IoUring::builder().setup_coop_taskrun().build(depth).or_else(|_| IoUring::new(depth))?;
        Ok(ReadRing { uring, in_flight: Slab::default() })
    }

    /// Queues a read of the bytes that `transfer` has not read yet. The next submission passes it to the kernel.
    ///
    /// # Panics
    /// The ring already holds `depth` reads that are not submitted.
    pub(super) fn push(&mut self, transfer: Transfer, issuer: Issuer) {
        let ticket = self.in_flight.insert(transfer);
        let (file, offset, target) = self.in_flight.get_mut(ticket).expect("it was just inserted").missing();
        let bytes = u32::try_from(target.len()).unwrap_or(1 << 31);
        let flags = match issuer {
            Issuer::Submitter => squeue::Flags::empty(),
            Issuer::Worker => squeue::Flags::ASYNC,
        };
        let read = opcode::Read::new(types::Fd(file.as_raw_fd()), target.as_mut_ptr(), bytes).offset(offset);
        let entry = read.build().flags(flags).user_data(ticket.to_u64());
        // SAFETY: the kernel writes at most `bytes` bytes to `target`. That buffer is on the heap, so moving the
        // `Transfer` does not move it. The `Transfer` owns the buffer and the file descriptor, and stays in `in_flight`
        // until `pop` sees the completion. If the ring is dropped earlier, the buffer is leaked.
        unsafe { self.uring.submission().push(&entry) }.expect("the caller keeps to the ring's depth");
    }

    pub(super) fn has_unsubmitted(&mut self) -> bool {
        !self.uring.submission().is_empty()
    }

    /// Submits the queued reads to the kernel without waiting for them. Reads that the kernel does not accept stay
    /// queued for the next call.
    pub(super) fn submit(&mut self) -> io::Result<()> {
        self.uring.submit().map(drop)
    }

    /// True if a completed read is available. Needs no system call.
    pub(super) fn has_completed(&mut self) -> bool {
        !self.uring.completion().is_empty()
    }

    /// Removes a completed read from the ring, and returns it with its byte count or error.
    pub(super) fn pop(&mut self) -> Option<(Transfer, Result<usize, Errno>)> {
        let entry = self.uring.completion().next()?;
        let transfer = self.in_flight.remove(Ticket::from_u64(entry.user_data())).expect("each read completes once");
        Some((transfer, usize::try_from(entry.result()).map_err(|_| Errno::from_raw_os_error(-entry.result()))))
    }
}

impl AsFd for ReadRing {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: `uring` keeps the descriptor open for as long as it lives, which is at least this borrow.
        unsafe { BorrowedFd::borrow_raw(self.uring.as_raw_fd()) }
    }
}

impl Drop for ReadRing {
    /// Leaks the buffers of unfinished reads, because the device may still write to them. Waiting for them instead
    /// would block forever on a hung disk.
    fn drop(&mut self) {
        while self.pop().is_some() {}
        self.in_flight.iter_mut().for_each(|(_, transfer)| transfer.leak_buffer());
    }
}
