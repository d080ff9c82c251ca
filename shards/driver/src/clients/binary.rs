//! The binary protocol of `docs/spec/wire.md`: decodes commands and encodes replies, which may come in any order.

use bytes::{Bytes, BytesMut};
use rondo_protocol::key_list::{KeyPage, KeyQuery};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::Token;
use rondo_protocol::standby::StandbyRequest;
use rondo_protocol::watch::ChangesQuery;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::DataRequest;
use rondo_protocol::wire::{
    BatchRequest, ClientMessage, Decoded, ErrorCode, ErrorReply, Frame, GetFrame, TopologyReply, decode_client,
    encode_batch_reply, encode_data_reply, encode_keys_reply, encode_own_copy, encode_pong, next_frame,
};

use super::calls::Batch;
use super::gets::{GetCodec, OwnAnswer};

/// A decoded command.
#[derive(Debug)]
pub(super) struct Received {
    /// The client's id for the command, echoed in the reply.
    pub(super) request_id: u32,
    /// Bytes that the command keeps in memory until it is answered.
    pub(super) bytes: usize,
    pub(super) command: Command,
}

#[derive(Debug)]
pub(super) enum Command {
    Request(DataRequest),
    Batch(BatchRequest),
    Keys(KeyQuery),
    Changes(ChangesQuery),
    Standby(StandbyRequest),
    Ping {
        echo: Bytes,
    },
    Topology,
    /// A well-formed command that is not allowed, such as one with an empty key or an oversized value.
    Refused(Refusal),
    /// A malformed command, after which the next one can still be read.
    Invalid(ErrorReply),
}

#[derive(Debug)]
pub(super) enum Reply<'a> {
    Data(&'a DataReply),
    OwnCopy(&'a OwnAnswer<'a>),
    Batch(&'a Batch),
    Keys(&'a KeyPage),
    Pong { clock: Instant, echo: &'a [u8] },
    Topology(&'a TopologyReply),
    Error(&'a ErrorReply),
}

/// Removes the next command from `incoming`; `None` if it is incomplete.
///
/// # Errors
/// The bytes are malformed. The error is the last reply on the connection.
pub(super) fn next_command(incoming: &mut BytesMut) -> Result<Option<Received>, ErrorReply> {
    let frame = next_frame(incoming, FRAME_BODY_BYTES_MAX).map_err(|error| ErrorReply::of_decode(&error))?;
    let Some(Frame { header, body }) = frame else { return Ok(None) };
    let (request_id, bytes) = (header.request_id, body.len());
    let command = match decode_client(header, body) {
        Ok(Decoded::Message(ClientMessage::Data(request))) => Command::Request(request),
        Ok(Decoded::Message(ClientMessage::Batch(batch))) => Command::Batch(batch),
        Ok(Decoded::Message(ClientMessage::Keys(query))) => Command::Keys(query),
        Ok(Decoded::Message(ClientMessage::Changes(query))) => Command::Changes(query),
        Ok(Decoded::Message(ClientMessage::Standby(body))) => {
            Command::Standby(StandbyRequest::decode(body).map_err(|error| ErrorReply::of_decode(&error))?)
        }
        Ok(Decoded::Message(ClientMessage::Ping { echo })) => Command::Ping { echo },
        Ok(Decoded::Message(ClientMessage::Topology)) => Command::Topology,
        Ok(Decoded::Message(ClientMessage::Hello(_))) => {
            let message = "HELLO may only be sent once".to_owned();
            return Err(ErrorReply { code: ErrorCode::HelloExpected, ends_connection: true, message });
        }
        Ok(Decoded::Refused(refusal)) => Command::Refused(refusal),
        Err(error) if error.ends_connection() => return Err(ErrorReply::of_decode(&error)),
        Err(error) => Command::Invalid(ErrorReply::of_decode(&error)),
    };
    Ok(Some(Received { request_id, bytes, command }))
}

impl Reply<'_> {
    /// Appends the encoded reply to `out`. `request_id` identifies the command; it is 0 for an error that belongs to no
    /// command.
    pub(super) fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        match self {
            Reply::Data(reply) => encode_data_reply(request_id, reply, out),
            Reply::OwnCopy(OwnAnswer { reply, kept: Some(sum) }) => encode_own_copy(request_id, reply, sum, out),
            Reply::OwnCopy(OwnAnswer { reply, kept: None }) => encode_data_reply(request_id, reply, out),
            Reply::Batch(batch) => encode_batch_reply(request_id, batch.replies(), out),
            Reply::Keys(page) => encode_keys_reply(request_id, page, out),
            Reply::Pong { clock, echo } => encode_pong(request_id, *clock, echo, out),
            Reply::Topology(topology) => topology.encode(request_id, out),
            Reply::Error(error) => error.encode(request_id, out),
        }
    }
}

/// Decodes gets and encodes their replies in the binary protocol.
#[derive(Debug)]
pub(super) struct BinaryGets;

impl GetCodec for BinaryGets {
    const BEGINS_REQUESTS: bool = true;

    #[inline]
    fn decode<'a>(&self, input: &'a [u8], _: &'a mut Vec<u8>, gets: &mut [Option<GetFrame<'a>>]) -> usize {
        let (mut count, mut end) = (0, 0);
        while count < gets.len()
            && let Some(get) = GetFrame::read(&input[end..])
        {
            gets[count] = Some(get);
            (count, end) = (count + 1, end + get.bytes);
        }
        count
    }

    #[inline]
    fn may_answer(&self, _: Token) -> bool {
        true
    }

    #[inline]
    fn reply(&mut self, request_id: u32, answer: &OwnAnswer<'_>, out: &mut Vec<u8>) {
        Reply::OwnCopy(answer).encode(request_id, out);
    }
}
