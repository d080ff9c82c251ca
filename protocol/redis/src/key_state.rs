//! The state of a key before and after a command.

use bytes::Bytes;

use crate::error::CommandError;
use crate::stored::{encode_hash, encode_string, fields_of, text_of};

/// The value and expiry of a key. The default is an absent key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyState {
    /// The value in its stored encoding.
    pub value: Option<Bytes>,
    /// When the value expires, as Unix time in milliseconds. `None` means that it never expires.
    pub expires_at: Option<u64>,
}

impl KeyState {
    /// The string value; `None` if the key is absent.
    pub(crate) fn text(&self) -> Result<Option<&[u8]>, CommandError> {
        match &self.value {
            None => Ok(None),
            Some(value) => text_of(value).map(Some).ok_or(CommandError::WRONG_TYPE),
        }
    }

    /// The type name that `TYPE` returns.
    pub fn type_name(&self) -> &'static str {
        match self.text() {
            Ok(None) => "none",
            Ok(Some(_)) => "string",
            Err(_) => "hash",
        }
    }

    /// The encoded fields of the hash; `None` if the key is absent.
    pub(crate) fn hash(&self) -> Result<Option<Bytes>, CommandError> {
        let Some(value) = &self.value else { return Ok(None) };
        let fields = fields_of(value).ok_or(CommandError::WRONG_TYPE)?;
        Ok(Some(value.slice_ref(fields)))
    }

    /// Replaces the value with a Redis hash that has these encoded fields. The expiry time is unchanged.
    pub(crate) fn put_hash(&mut self, fields: &[u8]) {
        self.value = Some(encode_hash(fields));
    }

    /// Replaces the value with a string. The expiry time is unchanged.
    pub(crate) fn put_text(&mut self, text: impl Into<Bytes>) {
        self.value = Some(encode_string(text.into()));
    }

    /// Returns a cheap snapshot for detecting writes: the value's address and length, and its expiry time. A read-only
    /// command leaves all three unchanged, so the caller compares them before and after a command.
    pub(crate) fn identity(&self) -> (Option<(*const u8, usize)>, Option<u64>) {
        (self.value.as_ref().map(|value| (value.as_ptr(), value.len())), self.expires_at)
    }

    /// Returns the time at which a command on this key is evaluated: `now`, but no later than one millisecond before
    /// the value expires. Only the replicas decide whether a value has expired. They returned this value as live, so
    /// the command must not see it as expired.
    pub fn time_of_reading(&self, now: u64) -> u64 {
        self.expires_at.map_or(now, |at| now.min(at.saturating_sub(1)))
    }

    /// Deletes the value if it has expired at `now`.
    pub(crate) fn expire(&mut self, now: u64) {
        if self.expires_at.is_some_and(|at| at <= now) {
            self.delete();
        }
    }

    pub(crate) fn delete(&mut self) {
        *self = KeyState::default();
    }
}
