//! The encoding of frames, and of the messages between clients and nodes.
//!
//! [`frame`] has the header and the checksum of every message. [`client_message`] and [`client_reply`] encode the
//! bodies. `docs/spec/wire.md` describes the same bytes in tables, and golden files check both.
//!
//! Decoders trust no input: lengths are checked before memory is reserved, bytes are sliced instead of copied, and
//! bytes left over at the end of a body are an error.

pub mod client_message;
pub mod client_reply;
mod data_body;
pub mod error_reply;
mod forwarded;
pub mod frame;
mod get_frame;
pub mod hello;
mod move_progress;
pub mod opcode;
pub mod quota;
pub mod refusal_cause;
pub mod reply;
pub mod request;
pub mod shard_aliases;
pub mod site_fields;
mod topology_reply;
mod watch;

pub use crate::encoding::{DecodeError, EncodeError};
pub use client_message::{
    BatchKind, BatchRequest, ClientMessage, Decoded, KEYS_SINCE_VERSION, decode_client, encode_batch, encode_data,
    encode_get, encode_keys,
};
pub use client_reply::{
    ClientReply, DataAnswer, FoundValue, KeysReply, decode_reply, encode_batch_reply, encode_data_reply,
    encode_keys_reply, encode_own_copy, encode_pong, take_found_value,
};
pub use error_reply::{ErrorCode, ErrorReply};
pub use frame::{Frame, FrameStart, HEADER_BYTES, Header, begin_frame, missing_bytes, next_frame};
pub use get_frame::GetFrame;
pub use hello::{AdminPort, BackupAge, ClientHello, ClockReport, HelloExtras, Limits, ServerHello, SiteSummary};
pub use move_progress::MoveProgress;
pub use opcode::Opcode;
pub use shard_aliases::{SPLIT_SINCE_VERSION, ShardAliases};
pub use topology_reply::{SyncState, TopologyNode, TopologyReply};
pub use watch::WATCH_SINCE_VERSION;
