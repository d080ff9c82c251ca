//! The arguments of one command.

use core::ops::{Index, Range};

use bytes::Bytes;

/// The arguments of one command, the first of which is its name. They refer to the received bytes.
#[derive(Clone, Debug, Default)]
pub struct Arguments {
    pub(crate) bytes: Bytes,
    pub(crate) places: Vec<Range<u32>>,
}

impl Arguments {
    /// The number of arguments, including the command name.
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// True for an empty line, which is not a command.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The size of the command, in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the argument at `index` without copying it. The result keeps the buffer of the whole command alive.
    pub fn shared(&self, index: usize) -> Bytes {
        let Range { start, end } = self.places[index];
        self.bytes.slice(start as usize..end as usize)
    }

    /// A copy of the argument at `index`, which does not keep the command's buffer alive.
    pub fn copied(&self, index: usize) -> Bytes {
        Bytes::copy_from_slice(&self[index])
    }

    /// Iterates over the arguments, starting at index `first`.
    pub fn from(&self, first: usize) -> impl ExactSizeIterator<Item = &[u8]> {
        self.places[first.min(self.places.len())..]
            .iter()
            .map(|place| &self.bytes[place.start as usize..place.end as usize])
    }

    /// True if the argument equals `word`, ignoring case.
    #[inline]
    pub fn is(&self, index: usize, word: &str) -> bool {
        self[index].eq_ignore_ascii_case(word.as_bytes())
    }
}

impl Index<usize> for Arguments {
    type Output = [u8];

    fn index(&self, index: usize) -> &[u8] {
        let Range { start, end } = self.places[index];
        &self.bytes[start as usize..end as usize]
    }
}

impl<'a> FromIterator<&'a [u8]> for Arguments {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(words: I) -> Arguments {
        let (mut bytes, mut places) = (Vec::new(), Vec::new());
        for word in words {
            let start = bytes.len() as u32;
            bytes.extend_from_slice(word);
            places.push(start..bytes.len() as u32);
        }
        Arguments { bytes: bytes.into(), places }
    }
}
