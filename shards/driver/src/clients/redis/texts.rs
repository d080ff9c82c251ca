//! The errors that Redis clients receive for the outcomes of requests. Clients tell them apart by the first word.

use rondo_protocol::limits::OVERLOAD_RETRY_AFTER;
use rondo_protocol::wire::quota::QuotaRefusal;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_redis::{CommandError, Protocol, Reply};

pub(super) const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                                      configuration is correct?";

/// The error for the remaining commands of a multi-key transaction or `MSET` after one of them has failed or has an
/// unknown outcome.
pub(super) const SEQUENCE_FAILED: &str = "TRYAGAIN not executed, because an earlier command of the transaction failed";

/// The error for all but the first of a transaction's consecutive commands on a key, if their outcome is unknown.
pub(super) const RUN_UNKNOWN: &str = "UNKNOWN it takes effect together with the previous command, or not at all";

/// The error for a read that was combined into one request with a write whose outcome is unknown. The read is not
/// retried, because it could then see the writes of later commands.
pub(super) const READ_IN_DOUBT: &str = "TRYAGAIN the read failed: too few replicas have answered in time";

/// The error of an overloaded shard. No library knows the word, so none repeats the command or its pipeline.
const OVERLOADED: &str = "OVERLOADED not executed: the node has more requests than it can serve; try again later";

pub(super) const NO_RIGHT_FOR_SCRIPTS: &str =
    "NOPERM this user has no permission to run scripts: they require read access to the keyspace";

pub(super) const REPLY_TOO_LONG: &str = "ERR the reply would be larger than 8388608 bytes; ask for fewer keys";

/// Appends an error, which has the same form in both versions of the protocol.
pub(super) fn append_error(text: &str, out: &mut Vec<u8>) {
    Reply::new(out, Protocol::Resp2).error(text);
}

/// The error for a read-modify-write command in a last-write-wins keyspace.
pub(super) fn needs_register(command: &str, keyspace: &str) -> String {
    format!(
        "ERR '{command}' reads before it writes, which last-write-wins keyspace {keyspace} does not support; use a \
         database with the register policy"
    )
}

/// The error for a request that has failed or has an unknown outcome. `None` if it has succeeded.
pub(super) fn error_of(reply: &DataReply, is_read: bool) -> Option<String> {
    let (refusal, retry_after) = match reply {
        DataReply::Refused { refusal, retry_after } => (*refusal, *retry_after),
        DataReply::Unknown { receipt } => {
            let (answered, required) = (receipt.answered, receipt.required);
            return Some(format!(
                "UNKNOWN {answered} of {required} replicas acknowledged in time; the write may still appear"
            ));
        }
        DataReply::Found { .. }
        | DataReply::NotFound { .. }
        | DataReply::Stored { .. }
        | DataReply::Changed { .. }
        | DataReply::Conflict { .. }
        | DataReply::Edited { .. }
        | DataReply::Watched { .. }
        | DataReply::Keys { .. } => return None,
    };
    if let Some(refusal) = QuotaRefusal::of(refusal, retry_after) {
        return Some(match refusal {
            QuotaRefusal::Rate { after } => {
                format!("TRYAGAIN this user has exceeded its quota, try again after {} ms", after.as_millis())
            }
            QuotaRefusal::Suspended => format!("NOPERM {}", refusal.message()),
            QuotaRefusal::KeyspaceFull => format!("OOM {}", refusal.message()),
        });
    }
    let text = match refusal {
        Refusal::Busy if retry_after == Some(OVERLOAD_RETRY_AFTER) => OVERLOADED,
        Refusal::Busy | Refusal::EpochTooOld | Refusal::DeadlinePassed => {
            let millis = retry_after.map_or(20, |after| after.as_millis().max(1));
            return Some(format!("TRYAGAIN busy, try again after {millis} ms"));
        }
        Refusal::NotEnoughReplicas | Refusal::HintsFull if is_read => "NOREPLICAS Not enough good replicas to read.",
        Refusal::NotEnoughReplicas | Refusal::HintsFull => "NOREPLICAS Not enough good replicas to write.",
        // `UnknownKeyspace` can only mean a missing permission here, because the request was started only after its
        // keyspace was found.
        Refusal::UnknownKeyspace if is_read => "NOPERM this user has no permission to read this keyspace",
        Refusal::UnknownKeyspace => "NOPERM this user has no permission to write to this keyspace",
        Refusal::ClockSkew => "READONLY this node's clock differs too much from the other nodes; try another node",
        Refusal::DiskFailed => "READONLY this node's disk is failing",
        Refusal::Unreadable => "READONLY this node cannot read its stored data",
        Refusal::Stopping => "READONLY this node is stopping; try another node",
        Refusal::DiskFull => "OOM this node's disk is full: it accepts only deletes",
        Refusal::ValueTooLarge => return Some(CommandError::TOO_LONG.to_string()),
        Refusal::ReplyFull => REPLY_TOO_LONG,
        Refusal::NotRemembered => "UNKNOWN the command may have been executed; read the key to check",
        Refusal::OtherPolicy => "ERR the keyspace's conflict policy does not support this command",
        Refusal::BadTtl => "ERR invalid expire time",
        Refusal::BadKey
        | Refusal::BadContext
        | Refusal::ContextFromFuture
        | Refusal::BadQuorum
        | Refusal::TooManySiblings
        | Refusal::BadRequest => "ERR the request is not valid for this keyspace",
    };
    Some(text.to_owned())
}
