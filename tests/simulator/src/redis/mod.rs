//! Simulated Redis clients: their commands and the history of their outcomes.
//!
//! Each key is a log. A write appends its own number, so a key's final value gives the order of all writes, and each
//! read shows which of them it has seen. One more key, the flag, is only set and deleted, to test `WATCH`.

mod pipeline;
mod reply;

use rondo_protocol::now::Instant;

pub use pipeline::{Expectation, Pipeline};
pub use reply::Reply;

/// The number of keys that all clients use. `MSET` adds new ones.
pub const SHARED_KEYS: usize = 3;
/// The key that is set and deleted.
pub const FLAG: usize = usize::MAX;

/// The operations of all Redis clients. Those of one connection are in the order in which they were sent.
#[derive(Clone, Debug, Default)]
pub struct RedisHistory {
    pub operations: Vec<RedisOperation>,
    /// The number of keys created in addition to the shared ones.
    pub fresh_keys: usize,
}

/// One command's operation on one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedisOperation {
    pub connection: u64,
    pub key: usize,
    pub action: RedisAction,
    /// The first operation of its transaction or `MSET`.
    pub sequence: Option<usize>,
    pub sent: Instant,
    pub outcome: RedisOutcome,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RedisAction {
    Append,
    /// Appends in a transaction that began to watch the key before the operation `read`.
    AppendIfUnchanged {
        read: usize,
    },
    Read,
    /// Sets the flag, which the next command deletes.
    Touch,
    Watch,
    /// A transaction that depends on this `WATCH` of the flag.
    Confirm {
        watch: usize,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RedisOutcome {
    /// No reply has arrived, or the reply says that the outcome is unknown.
    Unknown,
    /// The reply says that the command had no effect.
    Refused,
    /// The command succeeded. For a read, `log` is the result.
    Done { at: Instant, log: Vec<usize> },
}

impl RedisOperation {
    pub fn appends(&self) -> bool {
        matches!(self.action, RedisAction::Append | RedisAction::AppendIfUnchanged { .. })
    }

    /// The time of the reply and the log that was read, if the operation succeeded.
    pub fn done(&self) -> Option<(Instant, &[usize])> {
        if let RedisOutcome::Done { at, log } = &self.outcome { Some((*at, log)) } else { None }
    }
}

impl RedisHistory {
    pub fn keys(&self) -> usize {
        SHARED_KEYS + self.fresh_keys
    }

    /// Records the outcomes that a reply gives for the operations of its command.
    ///
    /// # Errors
    /// The reply is not valid for this command.
    pub fn note(&mut self, expectation: &Expectation, reply: &Reply, at: Instant) -> Result<(), String> {
        let done = |log| RedisOutcome::Done { at, log };
        match (expectation, reply) {
            (Expectation::Any, _) => {}
            (Expectation::Status(expected), Reply::Status(status)) if status == expected => {}
            (Expectation::Exec(operations), Reply::Array(replies)) if operations.len() == replies.len() => {
                let mut items = operations.clone().zip(replies);
                items.try_for_each(|(operation, reply)| self.note(&Expectation::One(operation), reply, at))?;
            }
            (Expectation::Exec(operations), Reply::Null) => self.set(operations.clone(), &RedisOutcome::Refused),
            (Expectation::Exec(operations), Reply::Error(error)) => self.set(operations.clone(), &failure(error)?),
            (Expectation::All(operations), Reply::Status(_)) => self.set(operations.clone(), &done(Vec::new())),
            // A failed `MSET` may have written some of its keys, so the outcomes stay unknown.
            (Expectation::All(_), Reply::Error(error)) => drop(failure(error)?),
            (Expectation::One(index), reply) => {
                let operation = &mut self.operations[*index];
                operation.outcome = match (operation.action, reply) {
                    (_, Reply::Error(error)) => failure(error)?,
                    (RedisAction::Read, Reply::Null) => done(Vec::new()),
                    (RedisAction::Read, Reply::Text(text)) => {
                        let log = text.split_terminator(',').map(str::parse).collect::<Result<_, _>>();
                        done(log.map_err(|_| format!("{operation:?} has found {text:?}, which no client has written"))?)
                    }
                    (
                        RedisAction::Append | RedisAction::AppendIfUnchanged { .. } | RedisAction::Confirm { .. },
                        Reply::Integer(_),
                    )
                    | (RedisAction::Touch | RedisAction::Watch, Reply::Status(_)) => done(Vec::new()),
                    _ => return Err(format!("{operation:?} is answered with {reply:?}")),
                };
            }
            _ => return Err(format!("{expectation:?} is answered with {reply:?}")),
        }
        Ok(())
    }

    fn set(&mut self, operations: core::ops::Range<usize>, outcome: &RedisOutcome) {
        self.operations[operations].iter_mut().for_each(|operation| operation.outcome = outcome.clone());
    }
}

/// Maps an error reply to an outcome by its first word.
fn failure(error: &str) -> Result<RedisOutcome, String> {
    match error.split(' ').next() {
        Some("UNKNOWN") => Ok(RedisOutcome::Unknown),
        Some("TRYAGAIN" | "NOREPLICAS" | "READONLY" | "OOM") => Ok(RedisOutcome::Refused),
        _ => Err(format!("a valid command is answered with {error:?}")),
    }
}
