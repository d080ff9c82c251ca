//! A receive buffer shared by all client connections, or by all peer connections. An idle connection thus needs no
//! buffer of its own.
//!
//! Decoded messages are slices of the buffer, and keep its memory alive. While some are still in use, new bytes are
//! appended after them in the same allocation. A few long-running requests therefore pin little memory.

use bytes::BytesMut;

/// Maximum bytes received in one read.
const RECEIVED_BYTES_MAX: usize = 64 * 1024;
/// A partly received message up to this size, in bytes, is copied into the shared buffer before the next read. A longer
/// one is collected in the connection's own buffer.
const REST_BYTES_MAX: usize = 16 * 1024;

#[derive(Debug, Default)]
pub struct ReceiveBuffer {
    shared: BytesMut,
    /// True while `shared` is lent to the connection that is currently being processed.
    is_lent: bool,
}

impl ReceiveBuffer {
    /// Returns the buffer into which a connection's next bytes should be read. `rest` holds the connection's earlier,
    /// unprocessed bytes.
    pub fn room(&mut self, rest: &[u8]) -> &mut BytesMut {
        self.shared.clear();
        let wanted = REST_BYTES_MAX + RECEIVED_BYTES_MAX;
        if !self.shared.try_reclaim(wanted) && self.shared.capacity() < wanted / 2 {
            self.shared.reserve(wanted);
        }
        if rest.len() <= REST_BYTES_MAX {
            self.shared.extend_from_slice(rest);
        }
        &mut self.shared
    }

    /// Appends the newly read bytes to `rest`, a connection's unprocessed input, usually by lending it the shared
    /// buffer. Before the read, call [`ReceiveBuffer::room`] with the same `rest`. After processing `rest`, call
    /// [`ReceiveBuffer::take_back`].
    pub fn lend(&mut self, rest: &mut BytesMut) {
        self.is_lent = rest.len() <= REST_BYTES_MAX;
        if self.is_lent {
            core::mem::swap(rest, &mut self.shared);
        } else {
            rest.extend_from_slice(&self.shared);
        }
    }

    /// Reclaims the shared receive buffer after a connection has processed its input. The connection keeps its
    /// unprocessed bytes in `rest`. `has_taken` is true if it has consumed any bytes.
    pub fn take_back(&mut self, rest: &mut BytesMut, has_taken: bool) {
        if self.is_lent || has_taken {
            // Copy the remaining bytes, so that they do not pin a large buffer.
            let copy = BytesMut::from(&rest[..]);
            let buffer = core::mem::replace(rest, copy);
            if core::mem::take(&mut self.is_lent) {
                self.shared = buffer;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends messages of `lengths` in reads of `read` bytes. Each message is its length and so many bytes.
    fn heard(lengths: &[usize], read: usize) -> (Vec<usize>, ReceiveBuffer) {
        let sent: Vec<u8> = lengths
            .iter()
            .flat_map(|&length| [&(length as u32).to_le_bytes()[..], &vec![7; length]].concat())
            .collect();
        let (mut buffer, mut rest, mut heard) = (ReceiveBuffer::default(), BytesMut::new(), Vec::new());
        for fresh in sent.chunks(read) {
            buffer.room(&rest).extend_from_slice(fresh);
            buffer.lend(&mut rest);
            let before = heard.len();
            while let Some(length) = rest.first_chunk::<4>().map(|head| u32::from_le_bytes(*head) as usize)
                && 4 + length <= rest.len()
            {
                assert!(rest.split_to(4 + length)[4..].iter().all(|byte| *byte == 7));
                heard.push(length);
            }
            buffer.take_back(&mut rest, before != heard.len());
        }
        assert!(rest.is_empty() && rest.capacity() == 0, "an idle connection owns no buffer");
        (heard, buffer)
    }

    #[test]
    fn messages_arrive_whole_however_they_are_cut() {
        let lengths = [0, 1, 1000, 70_000, 15, 300_000, 16 * 1024, 16 * 1024 - 4, 3];
        for read in [1000, 1001, 4096, 16 * 1024, 64 * 1024] {
            assert_eq!(heard(&lengths, read).0, lengths, "in reads of {read} bytes");
        }
    }

    #[test]
    fn the_buffer_is_used_again_once_no_message_is() {
        let (_, mut buffer) = heard(&[1000; 20], 5000);
        let place = buffer.room(&[]).as_ptr();
        let kept = {
            let mut rest = BytesMut::new();
            buffer.room(&rest).extend_from_slice(b"a message that stays");
            buffer.lend(&mut rest);
            let kept = rest.split().freeze();
            buffer.take_back(&mut rest, true);
            kept
        };
        assert_eq!(buffer.room(&[]).as_ptr(), place.wrapping_add(kept.len()), "the next bytes come behind it");
        drop(kept);
        assert_eq!(buffer.room(&[]).as_ptr(), place);
    }
}
