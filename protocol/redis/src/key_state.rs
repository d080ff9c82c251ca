//! What a key holds, as a command finds and leaves it.

use bytes::Bytes;

use crate::commands::CommandError;
use crate::stored::{fields_of, seal_fields, seal_text, text_of};

/// What a key holds. The default: nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyState {
    /// As it is stored.
    pub value: Option<Bytes>,
    /// When the value expires, in milliseconds of Unix time; `None`: never.
    pub expires_at: Option<u64>,
}

impl KeyState {
    /// The string; `None` if the key holds nothing.
    pub(crate) fn text(&self) -> Result<Option<&[u8]>, CommandError> {
        match &self.value {
            None => Ok(None),
            Some(value) => text_of(value).map(Some).ok_or(CommandError::WRONG_TYPE),
        }
    }

    /// The type of the value as `TYPE` tells it.
    pub fn type_name(&self) -> &'static str {
        match self.text() {
            Ok(None) => "none",
            Ok(Some(_)) => "string",
            Err(_) => "hash",
        }
    }

    /// The fields of the hash; `None` if the key holds nothing.
    pub(crate) fn hash(&self) -> Result<Option<Bytes>, CommandError> {
        let Some(value) = &self.value else { return Ok(None) };
        let fields = fields_of(value).ok_or(CommandError::WRONG_TYPE)?;
        Ok(Some(value.slice_ref(fields)))
    }

    /// Replaces the hash. The expiry stays.
    pub(crate) fn put_hash(&mut self, fields: &[u8]) {
        self.value = Some(seal_fields(fields));
    }

    /// Replaces the string. The expiry stays.
    pub(crate) fn put_text(&mut self, text: impl Into<Bytes>) {
        self.value = Some(seal_text(text.into()));
    }

    pub(crate) fn delete(&mut self) {
        *self = KeyState::default();
    }
}
