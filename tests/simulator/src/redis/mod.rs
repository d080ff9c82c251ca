//! Clients that speak the Redis protocol: what they send, and the history of what they were told.
//!
//! Each key is a log. A write appends its own number, so the last value of a key tells in which order all writes have taken effect, and
//! each read tells which of them it has seen. One further key is only set and deleted, for `WATCH`.

mod pipeline;
mod reply;

use rondo_protocol::now::Instant;

pub use pipeline::{Expectation, Pipeline};
pub use reply::Reply;

/// Keys that all clients use. `MSET` adds new ones.
pub const SHARED_KEYS: usize = 3;
/// The key that is set and deleted.
pub const FLAG: usize = usize::MAX;

/// The operations of all Redis clients. Those of one connection are in the order in which they were sent.
#[derive(Clone, Debug, Default)]
pub struct RedisHistory {
    pub operations: Vec<RedisOperation>,
    /// Keys beyond the shared ones.
    pub fresh_keys: usize,
}

/// What one command does to one key.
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
    /// Appends in a transaction that watches the key since before this read.
    AppendIfUnchanged {
        read: usize,
    },
    Read,
    /// Sets the flag, which is deleted again.
    Touch,
    Watch,
    /// A transaction that depends on this `WATCH` of the flag.
    Confirm {
        watch: usize,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RedisOutcome {
    /// No reply has come, or it says so.
    Unknown,
    /// The reply says that nothing has happened.
    Refused,
    /// `log` is what a read has found.
    Done { at: Instant, log: Vec<usize> },
}

impl RedisOperation {
    pub fn appends(&self) -> bool {
        matches!(self.action, RedisAction::Append | RedisAction::AppendIfUnchanged { .. })
    }

    /// When it was acknowledged, and what it has read.
    pub fn done(&self) -> Option<(Instant, &[usize])> {
        if let RedisOutcome::Done { at, log } = &self.outcome { Some((*at, log)) } else { None }
    }
}

impl RedisHistory {
    pub fn keys(&self) -> usize {
        SHARED_KEYS + self.fresh_keys
    }

    /// Writes down what a reply says of the operations of its command.
    ///
    /// # Errors
    /// No Redis would give this reply.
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
            // Some of its keys may be written.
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

/// What an error says by its first word.
fn failure(error: &str) -> Result<RedisOutcome, String> {
    match error.split(' ').next() {
        Some("UNKNOWN") => Ok(RedisOutcome::Unknown),
        Some("TRYAGAIN" | "NOREPLICAS" | "READONLY" | "OOM") => Ok(RedisOutcome::Refused),
        _ => Err(format!("a valid command is answered with {error:?}")),
    }
}
