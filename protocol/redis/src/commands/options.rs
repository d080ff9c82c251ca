//! The options of `SET` and `GETEX`.

use bytes::Bytes;

use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::expiry::{Moment, TimeUnit};
use crate::key_command::{Set, SetCondition, SetReply};

/// Parses `SET key value` and its options, which start at the fourth argument.
pub(super) fn set_of(arguments: &Arguments, moment: &Moment) -> Result<Set, CommandError> {
    let (mut condition, mut expiry, mut keeps_expiry, mut reply) = (None, None, false, SetReply::Ok);
    let mut at = 3;
    while at < arguments.len() {
        let (word, has_next) = (&arguments[at], at + 1 < arguments.len());
        let new_condition = match &word.to_ascii_uppercase()[..] {
            b"NX" => Some(SetCondition::Absent),
            b"XX" => Some(SetCondition::Present),
            b"IFEQ" if has_next => Some(SetCondition::Equal(arguments.shared(at + 1))),
            b"IFNE" if has_next => Some(SetCondition::Different(arguments.shared(at + 1))),
            _ => None,
        };
        match (new_condition, TimeUnit::of(word)) {
            (Some(new), _) if condition.is_none() => {
                at += usize::from(!matches!(new, SetCondition::Absent | SetCondition::Present));
                condition = Some(new);
            }
            (None, Some(unit)) if has_next && expiry.is_none() && !keeps_expiry => {
                expiry = Some(moment.expiry(arguments, at + 1, unit)?);
                at += 1;
            }
            (None, None) if word.eq_ignore_ascii_case(b"KEEPTTL") && expiry.is_none() => keeps_expiry = true,
            (None, None) if word.eq_ignore_ascii_case(b"GET") => reply = SetReply::Old,
            _ => return Err(CommandError::SYNTAX),
        }
        at += 1;
    }
    Ok(Set {
        value: value_of(arguments, 2)?,
        expires_at: expiry.unwrap_or_else(|| moment.fresh_expiry()),
        keeps_expiry,
        condition: condition.unwrap_or(SetCondition::Always),
        reply,
    })
}

/// A `SET` without options.
pub(super) fn plain_set(value: Bytes, expires_at: Option<u64>) -> Set {
    Set { value, expires_at, keeps_expiry: false, condition: SetCondition::Always, reply: SetReply::Ok }
}

/// Parses the options of `GETEX` into the new expiry time. Returns `None` if there are no options, and `Some(None)` for
/// `PERSIST`.
pub(super) fn getex_expiry(arguments: &Arguments, moment: &Moment) -> Result<Option<Option<u64>>, CommandError> {
    match arguments.len() {
        2 => Ok(None),
        3 if arguments.is(2, "PERSIST") && moment.lifetimes.longest.is_some() => {
            Err(CommandError::no_eternity(moment.lifetimes.longest))
        }
        3 if arguments.is(2, "PERSIST") => Ok(Some(None)),
        4 => {
            let unit = TimeUnit::of(&arguments[2]).ok_or(CommandError::SYNTAX)?;
            moment.expiry(arguments, 3, unit).map(Some)
        }
        _ => Err(CommandError::SYNTAX),
    }
}

/// Returns the argument at `index` as a value, or an error if it is too long.
pub(super) fn value_of(arguments: &Arguments, index: usize) -> Result<Bytes, CommandError> {
    let value = arguments.shared(index);
    if crate::limits::VALUE_BYTES_MAX < value.len() { Err(CommandError::TOO_LONG.into_aborting()) } else { Ok(value) }
}
