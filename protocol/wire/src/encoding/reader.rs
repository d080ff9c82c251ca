//! Reads a body field by field.
//!
//! Each call names the field, so that an error shows where the body is invalid. Byte strings are returned as slices of
//! the body, without a copy.

use bytes::Bytes;

use super::{DecodeError, Field};

/// A cursor that decodes a message body field by field.
#[derive(Clone, Debug)]
pub struct Reader {
    body: Bytes,
    offset: usize,
}

impl Reader {
    #[inline]
    pub fn new(body: Bytes) -> Reader {
        Reader { body, offset: 0 }
    }

    #[inline]
    pub fn remaining(&self) -> usize {
        self.body.len() - self.offset
    }

    #[inline]
    pub fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], DecodeError> {
        let rest = &self.body[self.offset..];
        let Some(bytes) = rest.first_chunk::<N>() else {
            return Err(DecodeError::Truncated { what, offset: self.offset });
        };
        self.offset += N;
        Ok(*bytes)
    }

    /// Reads the next field.
    #[inline]
    pub fn read<T: Field>(&mut self, what: &'static str) -> Result<T, DecodeError> {
        T::read(self, what)
    }

    /// Reads a `u32` length or count.
    #[inline]
    pub fn length(&mut self, what: &'static str) -> Result<usize, DecodeError> {
        self.read(what).map(|length: u32| length as usize)
    }

    /// Reads `length` bytes, as a slice of the body.
    #[inline]
    pub fn bytes(&mut self, length: usize, what: &'static str) -> Result<Bytes, DecodeError> {
        if length > self.remaining() {
            return Err(DecodeError::Truncated { what, offset: self.offset });
        }
        let start = self.offset;
        self.offset += length;
        Ok(self.body.slice(start..self.offset))
    }

    /// Reads a byte string that is prefixed with its `u32` length. Returns a slice of the message body, without
    /// copying.
    #[inline]
    pub fn run(&mut self, what: &'static str) -> Result<Bytes, DecodeError> {
        let length = self.length(what)?;
        self.bytes(length, what)
    }

    /// Reads a UTF-8 string of `length` bytes, which must not exceed `max`. The string is copied, because strings are
    /// few and short.
    pub fn text(&mut self, length: usize, max: usize, what: &'static str) -> Result<String, DecodeError> {
        if length > max {
            return Err(DecodeError::TooLong { what, found: length, max });
        }
        let offset = self.offset;
        let bytes = self.bytes(length, what)?;
        match core::str::from_utf8(&bytes) {
            Ok(text) => Ok(text.to_owned()),
            Err(error) => Err(DecodeError::NotText { what, offset: offset + error.valid_up_to() }),
        }
    }

    /// Skips `length` bytes, which must be zero.
    #[inline]
    pub fn zeros(&mut self, length: usize, what: &'static str) -> Result<(), DecodeError> {
        for _ in 0..length {
            let found: u8 = self.read(what)?;
            if found != 0 {
                return Err(DecodeError::BadValue { what, found: u64::from(found) });
            }
        }
        Ok(())
    }

    /// Reads a list of `count` elements. Fails if `count` exceeds `max`.
    pub fn list<T>(
        &mut self,
        count: usize,
        max: usize,
        what: &'static str,
        read: impl Fn(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        if count > max {
            return Err(DecodeError::TooLong { what, found: count, max });
        }
        // Cap the capacity at the remaining bytes, so that a bogus count cannot reserve much memory. Each element takes
        // at least one byte.
        let mut things = Vec::with_capacity(count.min(self.remaining()));
        for _ in 0..count {
            things.push(read(self)?);
        }
        Ok(things)
    }

    /// Checks that the whole body was read.
    #[inline]
    pub fn finish(self) -> Result<(), DecodeError> {
        match self.remaining() {
            0 => Ok(()),
            extra => Err(DecodeError::TrailingBytes { extra }),
        }
    }
}
