//! Counts the bytes of one HTTP connection, and limits how many it reads per poll. In this module, a *turn* is one
//! poll.
//!
//! The HTTP/2 library buffers received data, up to the flow-control window. That data does not count against the memory
//! budget until a request handler sees it. To bound this uncounted memory, a connection yields after reading
//! [`HTTP_TURN_BYTES`]. Further data stays in the kernel until the handlers have consumed or dropped the bytes already
//! read.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::limits::HTTP_TURN_BYTES;

#[derive(Debug, Default)]
pub(super) struct Traffic {
    read_in_turn: AtomicUsize,
    read: AtomicU64,
    written: AtomicU64,
}

/// A stream whose bytes are counted in `traffic`.
pub(super) struct Metered<S> {
    pub(super) stream: S,
    pub(super) traffic: Arc<Traffic>,
}

impl Traffic {
    /// Polls an HTTP connection once, after resetting its per-poll read limit to `HTTP_TURN_BYTES`.
    pub(super) fn poll_turn<F: Future>(&self, connection: Pin<&mut F>, cx: &mut Context<'_>) -> Poll<F::Output> {
        self.read_in_turn.store(0, Ordering::Relaxed);
        connection.poll(cx)
    }

    pub(super) fn read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    pub(super) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    fn count_written(&self, bytes: usize) -> usize {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
        bytes
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if HTTP_TURN_BYTES <= self.traffic.read_in_turn.load(Ordering::Relaxed) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        let bytes = buffer.filled().len() - before;
        self.traffic.read_in_turn.fetch_add(bytes, Ordering::Relaxed);
        self.traffic.read.fetch_add(bytes as u64, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes).map_ok(|bytes| self.traffic.count_written(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices).map_ok(|bytes| self.traffic.count_written(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::Waker;

    use tokio::io::AsyncReadExt;

    #[test]
    fn a_connection_with_endless_input_yields_after_each_turn() {
        let (traffic, read) = (Arc::<Traffic>::default(), AtomicUsize::new(0));
        let mut stream = Metered { stream: tokio::io::repeat(0).take(u64::MAX), traffic: Arc::clone(&traffic) };
        let mut connection = pin!(async {
            while let Ok(bytes) = stream.read(&mut [0; 1024]).await {
                read.fetch_add(bytes, Ordering::Relaxed);
            }
        });
        for turns in 1..4 {
            assert!(traffic.poll_turn(connection.as_mut(), &mut Context::from_waker(Waker::noop())).is_pending());
            assert_eq!(read.load(Ordering::Relaxed), turns * HTTP_TURN_BYTES);
        }
    }
}
