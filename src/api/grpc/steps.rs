//! Converts gRPC operations into operations of the Rust client, and groups those that can be sent together.

use std::time::Duration;

use bytes::Bytes;
use rondo_client::{Action, BadInput, Condition, Context, Error, Level, Operation, Options};
use rondo_protocol::access::GuardedAction;
use rondo_protocol::view::ConflictPolicy;

use super::messages::condition::Holds;
use super::messages::operation::Op;
use super::messages::{self, AddRequest, DeleteRequest, GetRequest, PutRequest};
use crate::api::Problem;
use crate::api::rest::change::policy_of;
use crate::limits::{API_OPERATION_BYTES, BATCH_OPERATIONS_AT_ONCE};

#[derive(Debug)]
pub(super) struct Step {
    keyspace: String,
    pub(super) options: Options,
    pub(super) operation: Operation,
}

impl Step {
    /// Validates and converts one operation of a message.
    pub(super) fn of(op: Op, client: &rondo_client::Client) -> Result<Step, Problem> {
        match op {
            Op::Get(GetRequest { keyspace, key, read }) => Step::new(keyspace, read, 0, Operation::get(key)),
            Op::Put(PutRequest { keyspace, key, value, context, only_if, ttl_ms, write }) => {
                let (condition, context) = condition_of(only_if, context, || is_register(client, &keyspace))?;
                let operation = match condition {
                    None => Operation::put(key, value).seen(context).ttl(lifetime(ttl_ms)),
                    Some(condition) => Operation::Change { key, condition, action: Action::Put(value), context },
                };
                Step::new(keyspace, write, ttl_ms, operation)
            }
            Op::Delete(DeleteRequest { keyspace, key, context, only_if, write }) => {
                let (condition, context) = condition_of(only_if, context, || is_register(client, &keyspace))?;
                let operation = match condition {
                    None => Operation::delete(key).seen(context),
                    Some(condition) => Operation::Change { key, condition, action: Action::Delete, context },
                };
                Step::new(keyspace, write, 0, operation)
            }
            Op::Add(AddRequest { keyspace, key, more, ttl_ms }) => {
                let (condition, action) = (Condition::Always, Action::Add(more));
                let operation = Operation::Change { key, condition, action, context: Context::default() };
                Step::new(keyspace, 0, ttl_ms, operation)
            }
        }
    }

    fn new(keyspace: String, level: i32, ttl_ms: u64, operation: Operation) -> Result<Step, Problem> {
        let keyspace = keyspace_of(keyspace)?;
        let level = match messages::Level::try_from(level) {
            Ok(messages::Level::Keyspace) => Level::Default,
            Ok(messages::Level::One) => Level::One,
            Ok(messages::Level::Quorum) => Level::Quorum,
            Ok(messages::Level::All) => Level::All,
            Err(_) => return Err(Problem::bad_request(format!("unknown consistency level {level}"))),
        };
        let options = Options::new().keyspace(&keyspace).level(level).ttl(lifetime(ttl_ms));
        Ok(Step { keyspace, options, operation })
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self.operation, Operation::Get { .. })
    }

    pub(super) fn is_add(&self) -> bool {
        matches!(self.operation, Operation::Change { action: Action::Add(_), .. })
    }

    /// The right that the operation requires.
    pub(super) fn right(&self) -> GuardedAction<'_> {
        let keyspace = self.keyspace.as_bytes();
        if self.is_read() { GuardedAction::Read(keyspace) } else { GuardedAction::Write(keyspace) }
    }

    pub(super) fn problem(&self, error: &Error) -> Problem {
        if self.is_read() { Problem::of_read(error) } else { Problem::of_write(error) }
    }
}

/// Returns the keyspace name from a gRPC message, or `default` if the name is empty.
///
/// Fails the whole call if the name exceeds a quarter of `API_OPERATION_BYTES`, because it would not fit into the
/// memory reserved for one operation. Other invalid names pass this check, and later fail only the operation that uses
/// them.
pub(super) fn keyspace_of(name: String) -> Result<String, Problem> {
    match name.len() {
        0 => Ok("default".to_owned()),
        bytes if API_OPERATION_BYTES / 4 < bytes => {
            Err(Problem::of_read(&Error::BadInput(BadInput::Keyspace { bytes })))
        }
        _ => Ok(name),
    }
}

fn lifetime(ttl_ms: u64) -> Option<Duration> {
    (ttl_ms != 0).then(|| Duration::from_millis(ttl_ms))
}

fn is_register(client: &rondo_client::Client, keyspace: &str) -> bool {
    let keyspace = if keyspace.is_empty() { "default" } else { keyspace };
    policy_of(client, keyspace.as_bytes()) == Some(ConflictPolicy::Register)
}

/// Returns the precondition and the causal context of a write. A write to a register keyspace that has a context but no
/// `only_if` gets an implicit precondition: the key must be unchanged since that context was read.
fn condition_of(
    only_if: Option<messages::Condition>,
    seen: Bytes,
    is_register: impl FnOnce() -> bool,
) -> Result<(Option<Condition>, Context), Problem> {
    let seen = Context::from_bytes(seen);
    let Some(only_if) = only_if else {
        let is_replacement = !seen.is_empty() && is_register();
        return Ok((is_replacement.then_some(Condition::Unchanged), seen));
    };
    Ok(match only_if.holds {
        Some(Holds::Nothing(true)) => (Some(Condition::Absent), seen),
        Some(Holds::Context(context)) => (Some(Condition::Unchanged), Context::from_bytes(context)),
        Some(Holds::Value(value)) => (Some(Condition::Value(value)), seen),
        Some(Holds::Nothing(false)) | None => {
            return Err(Problem::bad_request(
                "`only_if` is empty: set its field `nothing` to true, or set a context or a value",
            ));
        }
    })
}

/// Splits `steps` into consecutive groups that can be sent concurrently. The operations of a group have equal options,
/// are all reads or all writes, and write no key twice.
pub(super) fn groups(steps: &[Step]) -> impl Iterator<Item = &[Step]> {
    let mut rest = steps;
    std::iter::from_fn(move || {
        let first = rest.first()?;
        let fits = |place: usize| {
            let step = &rest[place];
            let is_alike = step.options == first.options && step.is_read() == first.is_read();
            let is_again = || rest[..place].iter().any(|other| other.operation.key() == step.operation.key());
            is_alike && (first.is_read() || !is_again())
        };
        let room = rest.len().min(BATCH_OPERATIONS_AT_ONCE);
        let length = (1..room).find(|place| !fits(*place)).unwrap_or(room);
        let (group, left) = rest.split_at(length);
        rest = left;
        Some(group)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(operation: Operation) -> Step {
        Step::new(String::new(), 0, 0, operation).expect("it is valid")
    }

    #[test]
    fn a_group_ends_where_the_order_matters() {
        let steps = [
            step(Operation::put("a", "1")),
            step(Operation::put("b", "1")),
            step(Operation::put("a", "2")),
            step(Operation::get("a")),
            step(Operation::get("a")),
            Step::new("other".to_owned(), 0, 0, Operation::get("a")).expect("it is valid"),
        ];
        assert_eq!(groups(&steps).map(<[Step]>::len).collect::<Vec<_>>(), [2, 1, 2, 1]);
        assert_eq!(groups(&[]).count(), 0);
    }

    #[test]
    fn a_context_is_a_condition_for_registers_alone() {
        let seen = || Bytes::from_static(b"seen");
        assert_eq!(condition_of(None, seen(), || true).expect("valid").0, Some(Condition::Unchanged));
        assert_eq!(condition_of(None, seen(), || false).expect("valid").0, None);
        assert_eq!(condition_of(None, Bytes::new(), || true).expect("valid").0, None);
        let empty = Some(messages::Condition { holds: None });
        assert!(condition_of(empty, seen(), || true).is_err());
    }
}
