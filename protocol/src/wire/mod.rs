//! The encoding of messages. No other module knows the bytes on the wire.
//!
//! [`rondo_wire::message`] has the frames and the messages between clients and nodes. This module re-exports them, and
//! adds the messages between nodes, which [`peer_codec`] encodes by the same rules.

pub mod gossip;
pub mod peer;
pub mod peer_codec;
pub mod peer_hello;
mod peer_version;

pub use peer_codec::{PeerFrame, decode_message, decode_peer, encode_envelope};
pub use peer_hello::{
    PeerAdmitted, PeerGreeting, PeerHello, PeerJoin, PeerProof, PeerReject, PeerWelcome, RejectReason,
};
pub use peer_version::{NamedFeatures, PeerVersion};
pub use rondo_wire::message::{
    AdminPort, BackupAge, BatchKind, BatchRequest, ClientHello, ClientMessage, ClientReply, ClockReport, DataAnswer,
    DecodeError, Decoded, EncodeError, ErrorCode, ErrorReply, FoundValue, Frame, FrameStart, GetFrame, HEADER_BYTES,
    Header, HelloExtras, KEYS_SINCE_VERSION, KeysReply, Limits, MoveProgress, Opcode, SPLIT_SINCE_VERSION, ServerHello,
    ShardAliases, SiteSummary, SyncState, TopologyNode, TopologyReply, WATCH_SINCE_VERSION, begin_frame,
    client_message, client_reply, decode_client, decode_reply, encode_batch, encode_batch_reply, encode_data,
    encode_data_reply, encode_get, encode_keys, encode_keys_reply, encode_own_copy, encode_pong, error_reply, frame,
    hello, missing_bytes, next_frame, opcode, quota, refusal_cause, reply, request, shard_aliases, site_fields,
    take_found_value,
};
