//! The send buffer of a connection.

/// Maximum capacity, in bytes, that an emptied send buffer keeps for reuse. The excess is freed.
pub(crate) const SPARE_CAPACITY_MAX: usize = 256 * 1024;

/// A connection's send buffer, into which frames are encoded directly.
#[derive(Debug, Default)]
pub struct Outgoing {
    bytes: Vec<u8>,
    /// Bytes at the front that were sent already.
    taken: usize,
}

impl Outgoing {
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Bytes in the buffer, including sent ones that are not freed yet.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// The unsent bytes.
    pub fn rest(&self) -> &[u8] {
        &self.bytes[self.taken..]
    }

    pub fn end(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Marks the next `count` bytes as sent.
    pub fn take(&mut self, count: usize) {
        self.taken += count;
        if self.taken == self.bytes.len() {
            self.bytes.clear();
            self.bytes.shrink_to(SPARE_CAPACITY_MAX);
            self.taken = 0;
        } else if self.bytes.len() / 2 <= self.taken {
            // Move the unsent bytes to a buffer that just fits them, and free the large one.
            self.bytes = self.bytes.split_off(self.taken);
            self.taken = 0;
        }
    }

    /// Takes the allocation out of an empty buffer, for reuse.
    pub fn take_spare(&mut self) -> Option<Vec<u8>> {
        (self.bytes.is_empty() && self.bytes.capacity() != 0).then(|| core::mem::take(&mut self.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_leave_in_order_however_many_at_a_time_and_memory_follows() {
        let (mut outgoing, mut left) = (Outgoing::default(), Vec::new());
        for step in 0..=255_u8 {
            outgoing.end().extend([step; 40]);
            let count = usize::from(step) % 41;
            left.extend_from_slice(&outgoing.rest()[..count]);
            outgoing.take(count);
        }
        left.extend_from_slice(outgoing.rest());
        let rest = outgoing.rest().len();
        assert!(outgoing.len() <= 2 * rest);
        outgoing.take(rest);
        assert!(outgoing.is_empty() && left.chunks(40).zip(0..=255).all(|(piece, step)| piece == [step; 40]));
        assert!(outgoing.take_spare().is_some() && outgoing.capacity() == 0);
    }
}
