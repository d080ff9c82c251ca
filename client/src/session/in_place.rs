//! Zero-copy decoding of replies in the caller's own receive buffer. It is an alternative to [`Session::receive`] and
//! [`Session::next_completed`] for callers that inspect values without keeping them.

use rondo_wire::message::{FoundValue, missing_bytes, take_found_value};
use rondo_wire::now::Instant;

use super::unanswered::{Asked, Expected};
use super::{Completed, RequestId, Session, SessionError};

impl<T> Session<T> {
    /// Fast path: decodes the next reply in `input` if it is a get result with exactly one value. Advances `input` past
    /// the reply; the value borrows from it. On `None`, continue with [`Session::next_completed_in`].
    ///
    /// # Errors
    /// As [`Session::next_completed`].
    pub fn next_found<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<(T, FoundValue<'a>)>, SessionError> {
        while self.buffer.is_empty()
            && let Some(found) = take_found_value(input)
        {
            let id = found.request_id;
            match self.unanswered.remove(RequestId(id)) {
                Some(Asked { requester: Some(tag), expected: Expected::Data }) => return Ok(Some((tag, found))),
                Some(Asked { requester: None, .. }) => self.late_answers += 1,
                Some(_) => return Err(self.fail(SessionError::OtherKind { id })),
                None => return Err(self.fail(SessionError::Unasked { id })),
            }
        }
        Ok(None)
    }

    /// Decodes the next reply of any kind and advances `input` past it. On `None`, all of `input` is consumed: read
    /// more. `now` must be taken after the bytes arrived.
    ///
    /// # Errors
    /// As [`Session::next_completed`].
    pub fn next_completed_in(&mut self, input: &mut &[u8], now: Instant) -> Result<Option<Completed<T>>, SessionError> {
        loop {
            // Copies only up to the end of the next frame, so that later frames can be decoded in place.
            let (next, rest) = input.split_at(missing_bytes(&self.buffer).min(input.len()));
            self.buffer.extend_from_slice(next);
            *input = rest;
            let completed = self.next_completed(now)?;
            if completed.is_some() || input.is_empty() {
                return Ok(completed);
            }
        }
    }
}
