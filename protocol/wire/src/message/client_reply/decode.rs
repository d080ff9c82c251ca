//! Decodes the replies of nodes, for clients. Contexts and values are slices of the frame.

use bytes::Bytes;

use super::{AnswerHead, ClientReply, DataAnswer, Status};
use crate::encoding::{Reader, read_body};
use crate::limits;
use crate::message::reply::Receipt;
use crate::message::{DecodeError, Header, Opcode, ServerHello};
use crate::now::Instant;
use crate::watch::WatchedAnswer;

/// Decodes a node's frame, without copying contexts or values.
///
/// # Errors
/// The body is invalid, or nodes do not send this opcode to clients.
pub fn decode_reply(header: Header, body: Bytes) -> Result<ClientReply, DecodeError> {
    match header.known_opcode()? {
        Opcode::HelloReply => Ok(ClientReply::Hello(Box::new(ServerHello::decode(body)?))),
        Opcode::Pong => decode_pong(body),
        Opcode::TopologyReply => Ok(ClientReply::Topology(Box::new(read_body(body, "topology")?))),
        Opcode::DataReply => decode_data_reply(body),
        Opcode::BatchReply => decode_batch_reply(body),
        Opcode::KeysReply => Ok(ClientReply::Keys(read_body(body, "keys")?)),
        Opcode::KeyChangesReply => Ok(ClientReply::Changes(read_body(body, "changes")?)),
        Opcode::WatchGetReply => decode_watch_get_reply(body),
        Opcode::Error => Ok(ClientReply::Error(read_body(body, "error")?)),
        _ => Err(DecodeError::UnknownOpcode { found: header.opcode }),
    }
}

fn decode_pong(body: Bytes) -> Result<ClientReply, DecodeError> {
    let mut reader = Reader::new(body);
    let clock = Instant::from_millis(reader.read("clock")?);
    let (found, max) = (reader.remaining(), limits::PING_BYTES_MAX);
    if max < found {
        return Err(DecodeError::TooLong { what: "pong", found, max });
    }
    Ok(ClientReply::Pong { clock, echo: reader.bytes(found, "echo")? })
}

fn decode_data_reply(body: Bytes) -> Result<ClientReply, DecodeError> {
    let mut reader = Reader::new(body);
    let answer = read_answer(&mut reader)?;
    reader.finish()?;
    Ok(ClientReply::Data(answer))
}

fn decode_watch_get_reply(body: Bytes) -> Result<ClientReply, DecodeError> {
    let mut reader = Reader::new(body);
    let (identity, answer) = (reader.read("identity")?, read_answer(&mut reader)?);
    reader.finish()?;
    if !matches!(answer, DataAnswer::Found { .. } | DataAnswer::NotFound { .. }) {
        return Err(DecodeError::BadValue { what: "status in a watch reply", found: 0 });
    }
    Ok(ClientReply::Watched(Box::new(WatchedAnswer { identity, answer })))
}

fn decode_batch_reply(body: Bytes) -> Result<ClientReply, DecodeError> {
    let mut reader = Reader::new(body);
    let count = reader.length("batch reply count")?;
    let answers = reader.list(count, limits::BATCH_ITEMS_MAX, "batch replies", read_answer)?;
    reader.finish()?;
    Ok(ClientReply::Batch(answers))
}

/// Reads the answer for one key, and rejects fields that its status does not allow.
fn read_answer(reader: &mut Reader) -> Result<DataAnswer, DecodeError> {
    let head: AnswerHead = reader.read("answer")?;
    let context_bytes = reader.length("context length")?;
    let value_count = reader.length("value count")?;
    let context = reader.bytes(context_bytes, "context")?;
    let mut values = reader.list(value_count, limits::SIBLINGS_STORED_MAX, "values", |reader| reader.run("value"))?;
    let AnswerHead { status, detail, more, receipt } = head;
    let has_detail = (detail, more) != (0, 0);
    match (status, values.is_empty(), context.is_empty()) {
        (Status::Found, false, _) => Ok(DataAnswer::Found { receipt, context, values, expires_at: head.expires_at() }),
        (Status::NotFound, true, _) if !has_detail => Ok(DataAnswer::NotFound { receipt, context }),
        (Status::Stored, true, _) if more == 0 => Ok(DataAnswer::Stored { receipt, context, versions: detail }),
        (Status::Refused, true, true) if receipt == Receipt::default() => {
            let (refusal, retry_after) = head.refusal()?;
            Ok(DataAnswer::Refused { refusal, retry_after })
        }
        (Status::Unknown, true, true) if !has_detail => Ok(DataAnswer::Unknown { receipt }),
        (Status::Changed, _, _) if !has_detail && values.len() <= 1 => {
            Ok(DataAnswer::Changed { receipt, context, sum: values.pop() })
        }
        (Status::Conflict, _, _) if !has_detail && values.len() <= 1 => {
            Ok(DataAnswer::Conflict { receipt, context, value: values.pop() })
        }
        _ => Err(head.makes_no_sense()),
    }
}
