//! Checks that the commands of a Redis connection take effect in the order sent: per key, and across keys inside
//! `MULTI` and `MSET`. Also checks that `EXEC` does nothing if the watched key was written.

use super::Violation;
use crate::redis::{RedisAction, RedisOperation, RedisOutcome};

type Found = Result<(), String>;

/// Checks all operations. `logs` lists, for each key, the writes that it finally holds, in order.
pub fn check(operations: &[RedisOperation], logs: &[Vec<usize>]) -> Result<(), Violation> {
    let checked = Checked { operations, logs };
    let found = (0..logs.len()).try_for_each(|key| checked.log(key)).and_then(|()| {
        (0..operations.len()).try_for_each(|index| checked.acknowledged(index).and_then(|()| checked.sequence(index)))
    });
    found.map_err(|what| Violation::new("connection_order", what))
}

struct Checked<'a> {
    operations: &'a [RedisOperation],
    logs: &'a [Vec<usize>],
}

impl Checked<'_> {
    /// Checks that a key holds no refused write and no write twice, and that each connection's writes are in order.
    fn log(&self, key: usize) -> Found {
        let log = &self.logs[key];
        for (position, write) in log.iter().enumerate() {
            let is_possible = |operation: &&RedisOperation| {
                operation.appends() && operation.key == key && operation.outcome != RedisOutcome::Refused
            };
            let Some(operation) = self.operations.get(*write).filter(is_possible) else {
                return Err(format!("key {key} holds {write}, which was refused or is no write of it: {log:?}"));
            };
            let is_later =
                |other: &&usize| write <= *other && self.operations[**other].connection == operation.connection;
            if let Some(later) = log[..position].iter().find(is_later) {
                return Err(format!(
                    "write {later} has taken effect before write {write} of its connection: key {key} holds {log:?}"
                ));
            }
        }
        Ok(())
    }

    fn acknowledged(&self, index: usize) -> Found {
        let operation = &self.operations[index];
        match (operation.action, operation.done()) {
            (RedisAction::Append | RedisAction::AppendIfUnchanged { .. }, Some(_))
                if self.position(index).is_none() =>
            {
                Err(format!("write {index} was acknowledged, and key {} lacks it", operation.key))
            }
            (RedisAction::AppendIfUnchanged { read }, _) => {
                match (self.position(index), self.operations[read].done()) {
                    (Some(position), Some((_, seen))) if position != seen.len() => Err(format!(
                        "EXEC has made write {index} although key {} was written after read {read}",
                        operation.key
                    )),
                    _ => Ok(()),
                }
            }
            (RedisAction::Read, Some((_, seen))) => self.read(index, seen),
            (RedisAction::Confirm { watch }, Some(_)) => {
                let watched = self.operations[watch]
                    .done()
                    .ok_or(format!("EXEC {index} was made although its WATCH has failed"))?
                    .0;
                let is_between = |other: &RedisOperation| {
                    other.action == RedisAction::Touch
                        && watched < other.sent
                        && other.done().is_some_and(|(at, _)| at < operation.sent)
                };
                let touch = self.operations.iter().position(is_between);
                touch.map_or(Ok(()), |touch| {
                    Err(format!("EXEC {index} was made although write {touch} came after its WATCH"))
                })
            }
            _ => Ok(()),
        }
    }

    /// Checks that a read returned a prefix of the log, with all earlier writes and none that its connection sent
    /// later.
    fn read(&self, index: usize, seen: &[usize]) -> Found {
        let read = &self.operations[index];
        if !self.logs[read.key].starts_with(seen) {
            return Err(format!(
                "read {index} has found {seen:?}, and key {} holds {:?}",
                read.key, self.logs[read.key]
            ));
        }
        for (other, operation) in self.operations.iter().enumerate().filter(|(_, other)| other.key == read.key) {
            let is_own = operation.connection == read.connection;
            if is_own && index < other && seen.contains(&other) {
                return Err(format!("read {index} has found write {other}, which its connection has sent later"));
            }
            if let Some((at, found)) = operation.done()
                && (at < read.sent || is_own && other < index)
                && (seen.len() < found.len() || operation.appends() && !seen.contains(&other))
            {
                return Err(format!(
                    "read {index} has found {seen:?}, which is older than operation {other} before it"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a client that has seen a write of a transaction or `MSET` also sees its earlier writes.
    fn sequence(&self, write: usize) -> Found {
        let (Some(first), Some(_)) = (self.operations[write].sequence, self.position(write)) else { return Ok(()) };
        for earlier in (first..write).filter(|earlier| self.operations[*earlier].appends()) {
            if self.position(earlier).is_none() {
                return Err(format!(
                    "write {write} has taken effect, and write {earlier} before it in its transaction has not"
                ));
            }
            for (witness, at) in self.reads(write, true) {
                let is_later = |read: usize| {
                    let (witness_of, read_of) = (&self.operations[witness], &self.operations[read]);
                    at < read_of.sent
                        || witness < read && witness_of.sequence.is_some() && witness_of.sequence == read_of.sequence
                };
                if let Some((read, _)) = self.reads(earlier, false).find(|(read, _)| is_later(*read)) {
                    return Err(format!(
                        "read {witness} has seen write {write}, and then read {read} has missed write {earlier} before it"
                    ));
                }
            }
        }
        Ok(())
    }

    /// The reads of the key of `write` that saw it (or missed it, if `has_seen` is false), with their reply times.
    fn reads(&self, write: usize, has_seen: bool) -> impl Iterator<Item = (usize, rondo_protocol::now::Instant)> {
        let (key, position) = (self.operations[write].key, self.position(write).unwrap_or(usize::MAX));
        self.operations.iter().enumerate().filter_map(move |(index, read)| {
            let (at, seen) = read.done().filter(|_| read.action == RedisAction::Read && read.key == key)?;
            ((position < seen.len()) == has_seen).then_some((index, at))
        })
    }

    /// The position of a write in its key's log.
    fn position(&self, write: usize) -> Option<usize> {
        self.logs.get(self.operations[write].key)?.iter().position(|held| *held == write)
    }
}
