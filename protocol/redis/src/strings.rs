//! The commands that modify string values.

use bytes::BytesMut;

use crate::decimal;
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::key_command::{Set, SetReply};
use crate::key_state::KeyState;
use crate::limits::VALUE_BYTES_MAX;
use crate::reply::Reply;

pub(crate) fn set(set: &Set, state: &mut KeyState, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let holds = set.condition.holds(state)?;
    match set.reply {
        SetReply::Ok if holds => reply.ok(),
        SetReply::Ok => reply.null(),
        SetReply::Flag => reply.integer(holds.into()),
        SetReply::Old => match state.text()? {
            Some(text) => reply.bulk(text),
            None => reply.null(),
        },
    }
    if holds {
        if !(set.keeps_expiry && state.value.is_some()) {
            state.expires_at = set.expires_at;
        }
        state.put_text(set.value.clone());
    }
    Ok(())
}

pub(crate) fn add(more: i64, moment: &Moment, state: &mut KeyState, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let number = match state.text()? {
        Some(text) => decimal::integer(text).ok_or(CommandError::NO_INTEGER)?,
        None => 0,
    };
    let sum = number.checked_add(more).ok_or(CommandError::OVERFLOW)?;
    prepare(moment, state);
    state.put_text(sum.to_string());
    reply.integer(sum);
    Ok(())
}

pub(crate) fn add_float(
    more: &[u8],
    moment: &Moment,
    state: &mut KeyState,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let number = state.text()?.unwrap_or(b"0");
    if decimal::float(number).is_none() || decimal::float(more).is_none() {
        return Err(CommandError::NO_FLOAT);
    }
    let sum = decimal::sum(number, more).ok_or(CommandError::INFINITE)?;
    reply.bulk(sum.as_bytes());
    prepare(moment, state);
    state.put_text(sum);
    Ok(())
}

pub(crate) fn append(
    more: &[u8],
    moment: &Moment,
    state: &mut KeyState,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let text = state.text()?.unwrap_or_default();
    let length = text.len() + more.len();
    if VALUE_BYTES_MAX < length {
        return Err(CommandError::TOO_LONG);
    }
    let mut longer = BytesMut::with_capacity(length);
    longer.extend_from_slice(text);
    longer.extend_from_slice(more);
    reply.integer(length as i64);
    prepare(moment, state);
    state.put_text(longer.freeze());
    Ok(())
}

pub(crate) fn overwrite(
    offset: usize,
    bytes: &[u8],
    moment: &Moment,
    state: &mut KeyState,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let text = state.text()?.unwrap_or_default();
    if bytes.is_empty() {
        reply.integer(text.len() as i64);
        return Ok(());
    }
    let end = offset.checked_add(bytes.len()).filter(|end| *end <= VALUE_BYTES_MAX).ok_or(CommandError::TOO_LONG)?;
    let mut longer = BytesMut::zeroed(text.len().max(end));
    longer[..text.len()].copy_from_slice(text);
    longer[offset..end].copy_from_slice(bytes);
    reply.integer(longer.len() as i64);
    prepare(moment, state);
    state.put_text(longer.freeze());
    Ok(())
}

/// Prepares a key for a write: if the key has no value yet, gives it the default expiry of its keyspace. An existing
/// value keeps its own expiry.
pub(crate) fn prepare(moment: &Moment, state: &mut KeyState) {
    if state.value.is_none() {
        state.expires_at = moment.fresh_expiry();
    }
}
