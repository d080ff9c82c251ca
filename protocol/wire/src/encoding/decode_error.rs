//! Errors of decoding and encoding.

/// Why a frame or body could not be decoded. `offset` counts from the start of the decoded bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The first two bytes are not those of a rondo frame.
    #[error("not a rondo frame: the magic number {found:#06x} is not that of rondo's protocol")]
    BadMagic { found: u16 },
    /// The frame has an unsupported protocol version.
    #[error("protocol version {found} is not supported (expected version 1)")]
    BadVersion { found: u8 },
    /// A length exceeds its limit.
    #[error("{what}: {found} exceeds the limit of {max}")]
    TooLong { what: &'static str, found: usize, max: usize },
    /// The checksum is wrong.
    #[error("the message is corrupt: checksum mismatch (received {found:#010x}, computed {computed:#010x})")]
    BadChecksum {
        found: u32,
        /// The checksum of the received bytes.
        computed: u32,
    },
    /// The body ends too early.
    #[error("truncated message: cannot read {what} at offset {offset}")]
    Truncated { what: &'static str, offset: usize },
    /// The body is longer than its fields.
    #[error("malformed message: {extra} unexpected bytes after the message body")]
    TrailingBytes { extra: usize },
    /// A field has an invalid value.
    #[error("invalid {what}: {found}")]
    BadValue { what: &'static str, found: u64 },
    /// No such opcode.
    #[error("unknown opcode {found:#04x}")]
    UnknownOpcode { found: u8 },
    /// A text is not UTF-8.
    #[error("{what} is not UTF-8 at offset {offset}")]
    NotText { what: &'static str, offset: usize },
    /// The bytes are not a valid object.
    #[error(transparent)]
    BadObject(#[from] ObjectDecodeError),
}

impl DecodeError {
    /// True if the rest of the stream cannot be decoded, so the connection must be closed after the error reply. This
    /// holds for all errors except an unknown opcode.
    pub fn ends_connection(&self) -> bool {
        !matches!(self, DecodeError::UnknownOpcode { .. })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid object: {what} at byte {at}")]
pub struct ObjectDecodeError {
    pub what: &'static str,
    pub at: usize,
}

/// Why a message was not encoded. The buffer is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EncodeError {
    /// A length exceeds the receiver's limit.
    #[error("{what} of {found} exceeds the limit of {max}")]
    TooLong { what: &'static str, found: usize, max: usize },
}
