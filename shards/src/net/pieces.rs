//! Copies TLS buffers in small chunks, which can be faster than one large copy.
//!
//! For copies larger than 2 KiB, the C library (glibc 2.36) uses the instruction `rep movsb`. On AMD processors it can
//! take several times as long as a loop, depending on the addresses of the two buffers.

use core::array;
use std::io::{self, IoSlice, Read};

use bytes::BytesMut;

pub(super) const PIECE_BYTES: usize = 2048;
/// Maximum number of chunks in one vectored write to rustls. It is enough to fill rustls's send buffer.
const PIECES_MAX: usize = 32;

/// Copies all of `from` to the beginning of `to`.
pub(super) fn copy(from: &[u8], to: &mut [u8]) {
    from.chunks(PIECE_BYTES)
        .zip(to.chunks_mut(PIECE_BYTES))
        .for_each(|(from, to)| to[..from.len()].copy_from_slice(from));
}

/// Appends all of `from` to `to`.
pub(super) fn append(from: &[u8], to: &mut BytesMut) {
    from.chunks(PIECE_BYTES).for_each(|piece| to.extend_from_slice(piece));
}

/// Splits up to 64 KiB from the start of `bytes` into chunks for a vectored write. Trailing chunks may be empty.
pub(super) fn pieces_of(bytes: &[u8]) -> [IoSlice<'_>; PIECES_MAX] {
    let mut pieces = bytes.chunks(PIECE_BYTES);
    array::from_fn(|_| IoSlice::new(pieces.next().unwrap_or_default()))
}

/// A `Read` adapter that copies from a slice in small chunks.
pub(super) struct Pieces<'a, 'b>(pub(super) &'a mut &'b [u8]);

impl Read for Pieces<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (now, later) = self.0.split_at(self.0.len().min(buffer.len()));
        copy(now, buffer);
        *self.0 = later;
        Ok(now.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_the_whole_in_order() {
        for length in [0, 1, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1, 5 * PIECE_BYTES / 2] {
            let bytes: Vec<u8> = (0..length).map(|place| (place % 251) as u8).collect();
            assert_eq!(pieces_of(&bytes).iter().flat_map(|piece| piece.to_vec()).collect::<Vec<_>>(), bytes);
            let (mut rest, mut read) = (&bytes[..], Vec::new());
            assert_eq!(Pieces(&mut rest).read_to_end(&mut read).expect("it is memory"), length);
            assert!(rest.is_empty() && read == bytes);
        }
        assert_eq!(pieces_of(&[1; 100_000]).iter().map(|piece| piece.len()).sum::<usize>(), PIECES_MAX * PIECE_BYTES);
    }
}
