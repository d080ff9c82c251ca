//! Encodes replies to clients, from the stored object directly into the connection's buffer.

use core::sync::atomic::AtomicU32;

use super::{ANSWER_BYTES_MIN, AnswerHead, HEAD_BYTES};
use crate::encoding::Field;
use crate::key_list::KeyPage;
use crate::limits;
use crate::message::reply::{DataReply, Refusal};
use crate::message::{Opcode, begin_frame};
use crate::now::Instant;
use crate::watch::StateIdentity;

/// Appends a pong frame: `u64 clock in milliseconds | echo`.
pub fn encode_pong(request_id: u32, clock: Instant, echo: &[u8], out: &mut Vec<u8>) {
    let frame = begin_frame(out, Opcode::Pong, request_id);
    out.extend_from_slice(&clock.millis().to_le_bytes());
    out.extend_from_slice(echo);
    frame.finish(out);
}

/// Appends the frame of one data reply. Allocates nothing except to grow `out`.
pub fn encode_data_reply(request_id: u32, reply: &DataReply, out: &mut Vec<u8>) {
    if let DataReply::Watched { identity, reply } = reply {
        return encode_watch_get_reply(request_id, identity, reply, out);
    }
    let frame = begin_frame(out, Opcode::DataReply, request_id);
    append_answer(reply, limits::FRAME_BODY_BYTES_MAX, out);
    frame.finish(out);
}

#[inline(never)]
fn encode_watch_get_reply(request_id: u32, identity: &StateIdentity, reply: &DataReply, out: &mut Vec<u8>) {
    let frame = begin_frame(out, Opcode::WatchGetReply, request_id);
    identity.append(out);
    append_answer(reply, limits::FRAME_BODY_BYTES_MAX - frame.body_bytes(out), out);
    frame.finish(out);
}

/// Like `encode_data_reply`, but caches the value's checksum in `cached`. Use it for objects that this shard holds
/// in memory. The caller must initialise `cached` to 0, and reset it to 0 whenever the value changes.
pub fn encode_own_copy(request_id: u32, reply: &DataReply, cached: &AtomicU32, out: &mut Vec<u8>) {
    let frame = begin_frame(out, Opcode::DataReply, request_id);
    let value_bytes = append_answer(reply, limits::FRAME_BODY_BYTES_MAX, out);
    frame.finish_with_value(out, value_bytes, cached);
}

/// Appends the frame of one page of keys.
pub fn encode_keys_reply(request_id: u32, page: &KeyPage, out: &mut Vec<u8>) {
    let frame = begin_frame(out, Opcode::KeysReply, request_id);
    page.receipt.append(out);
    page.next.append(out);
    (page.keys.len() as u32).append(out);
    for key in &page.keys {
        (key.key().len() as u32).append(out);
        out.extend_from_slice(key.key());
    }
    frame.finish(out);
}

/// Appends the frame with the replies to a batch, in the order of its items. An answer that would make the body exceed
/// [`limits::FRAME_BODY_BYTES_MAX`] is replaced by [`Refusal::ReplyFull`]. A `Stored` answer is sent without its causal
/// context instead, because a completed write cannot be refused.
pub fn encode_batch_reply<'a>(
    request_id: u32,
    replies: impl ExactSizeIterator<Item = &'a DataReply>,
    out: &mut Vec<u8>,
) {
    let mut items_left = replies.len();
    assert!(items_left <= limits::BATCH_ITEMS_MAX, "a batch of {items_left} items was taken in");
    let frame = begin_frame(out, Opcode::BatchReply, request_id);
    out.extend_from_slice(&(items_left as u32).to_le_bytes());
    for reply in replies {
        items_left -= 1;
        let reserved = items_left * ANSWER_BYTES_MIN;
        append_answer(reply, limits::FRAME_BODY_BYTES_MAX - reserved - frame.body_bytes(out), out);
    }
    frame.finish(out);
}

/// Appends one answer of at most `room` bytes, where `room` is at least [`ANSWER_BYTES_MIN`]. Returns the length in
/// bytes of the last value in the answer.
fn append_answer(reply: &DataReply, room: usize, out: &mut Vec<u8>) -> usize {
    let start = out.len();
    AnswerHead::of(reply).append(out);
    let value_bytes = append_content(reply, out);
    if out.len() - start <= room {
        return value_bytes;
    }
    if let DataReply::Stored { .. } | DataReply::Changed { .. } = reply {
        out.truncate(start + ANSWER_BYTES_MIN);
        out[start + HEAD_BYTES..].fill(0);
    } else {
        out.truncate(start);
        append_answer(&DataReply::Refused { refusal: Refusal::ReplyFull, retry_after: None }, room, out);
    }
    0
}

/// Appends the context and values of a reply: `u32 context bytes | u32 values | context | values x (u32 length |
/// bytes)`. Returns the length of the last value.
fn append_content(reply: &DataReply, out: &mut Vec<u8>) -> usize {
    let at = out.len();
    out.extend_from_slice(&[0; 8]);
    let Some((object, token_low)) = reply.object() else { return 0 };
    if let DataReply::Stored { .. } = reply {
        object.append_writer_context(token_low, out);
    } else {
        object.append_context(token_low, out);
    }
    let context_bytes = (out.len() - at - 8) as u32;
    let (mut values, mut last_bytes) = (0u32, 0);
    if let DataReply::Found { .. } | DataReply::Changed { .. } | DataReply::Conflict { .. } = reply {
        for sibling in object.siblings() {
            let Some(value) = sibling.kind.value() else { continue };
            (values, last_bytes) = (values + 1, value.len());
            out.extend_from_slice(&(value.len() as u32).to_le_bytes());
            out.extend_from_slice(value);
        }
    }
    out[at..at + 4].copy_from_slice(&context_bytes.to_le_bytes());
    out[at + 4..at + 8].copy_from_slice(&values.to_le_bytes());
    last_bytes
}
