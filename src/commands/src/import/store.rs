//! Validates records against the keyspace's limits and writes them, replacing all existing values of each key.

use std::cell::Cell;
use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use rondo_client::blocking::Client;
use rondo_client::{BadInput, Changed, Context, Error, Get, Level, Operation, Options, Outcome, QuorumKind, Refusal};
use rondo_common::exit::Failure;
use rondo_common::text::ttl_word;
use rondo_protocol::causality::{Hlc, decode_context};
use rondo_protocol::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use rondo_protocol::register::Version;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::unsent::last_write;
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use super::ImportArguments;
use super::chunks::{Origin, Reject};
use crate::output::refusal::explain;
use crate::transfer::bulk::{Answers, Round, write_all};
use crate::transfer::retry::Retrier;
use crate::transfer::{ExpiringValue, Record, fence_counter, now_millis};

/// A record, and its position in the input.
pub(super) type Row = (Origin, Record);

pub(super) struct Store {
    client: Client,
    pub(super) keyspace: Keyspace,
    pub(super) is_dry_run: bool,
    reads: Options,
    level: Option<Level>,
    /// The TTL for values without an expiry time. `None` means the keyspace's default.
    ttl: Option<Duration>,
    /// The time of the import's latest write, by the cluster's clocks.
    pub(super) written_at: Cell<Hlc>,
}

impl Store {
    pub(super) fn new(client: Client, keyspace: Keyspace, ttl: Option<Duration>, arguments: &ImportArguments) -> Store {
        let reads = Options::new().keyspace(&keyspace.name).timeout(arguments.target.timeout);
        Store {
            client,
            keyspace,
            is_dry_run: arguments.dry_run,
            reads,
            level: arguments.write.w,
            ttl,
            written_at: Cell::default(),
        }
    }

    /// Validates a record against the keyspace's limits, and returns it without its expired values. Returns `None` if
    /// all its values have expired.
    pub(super) fn check(&self, mut record: Record) -> Result<Option<Record>, Reject> {
        let now = now_millis();
        record.values.retain(|value| value.expires_at.is_none_or(|at| now < at));
        match self.problem_of(&record, now) {
            Some(reason) => Err(Reject::of_record(reason, &record)),
            None => Ok((!record.values.is_empty()).then_some(record)),
        }
    }

    fn problem_of(&self, Record { key, values }: &Record, now: u64) -> Option<String> {
        let Keyspace { name, policy, ttl_max, .. } = &self.keyspace;
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Some(BadInput::Key { bytes: key.len() }.to_string());
        }
        if let Some(bytes) = values.iter().map(|value| value.bytes.len()).find(|bytes| VALUE_BYTES_MAX < *bytes) {
            return Some(BadInput::Value { bytes }.to_string());
        }
        if 1 < values.len() && *policy != ConflictPolicy::Siblings {
            return Some(format!(
                "the record has {} siblings, but keyspace {name} keeps one value per key",
                values.len()
            ));
        }
        let longest = values.iter().filter_map(|value| self.ttl_of(value, now)).max();
        (ttl_max.is_some() && *ttl_max < longest).then(|| {
            let limit = ttl_word(*ttl_max);
            format!(
                "the record's TTL is missing or too long: keyspace {name} keeps values for at most {limit}; --ttl sets \
                 the TTL of values without one"
            )
        })
    }

    pub(super) fn ttl_of(&self, value: &ExpiringValue, now: u64) -> Option<Duration> {
        value.expires_at.map(|at| Duration::from_millis(at.saturating_sub(now).max(1))).or(self.ttl)
    }

    /// Writes `records` to the cluster; of several records with the same key, only the last is written. Returns the
    /// records that the cluster refused because of their content.
    pub(super) fn put(&self, records: Vec<Row>) -> Result<Vec<(Origin, Reject)>, Failure> {
        if self.is_dry_run {
            return Ok(Vec::new());
        }
        let last: HashMap<&Bytes, &Row> = records.iter().map(|item| (&item.1.key, item)).collect();
        let (mut left, mut refused): (Vec<_>, Vec<_>) = (last.into_values().collect(), Vec::new());
        if let Some(index) = left.iter().position(|(_, record)| fence_counter::is_counter(&self.keyspace, &record.key))
        {
            let (origin, record) = left.swap_remove(index);
            refused.extend(self.raise_fence_counter(record)?.map(|reject| (origin.clone(), reject)));
        }
        let give_up = |(origin, record): &Row, error| match error {
            Error::Refused { refusal: Refusal::TooManySiblings | Refusal::BadTtl, .. } => {
                refused.push((origin.clone(), Reject::of_record(error.to_string(), record)));
                Ok(())
            }
            _ => Err(self.failure(&error)),
        };
        write_all(Retrier::WRITES, left, |rows, round| self.put_once(rows, round), give_up)?;
        Ok(refused)
    }

    pub(super) fn raise_fence_counter(&self, record: &Record) -> Result<Option<Reject>, Failure> {
        let Some(imported) = record.values.first().and_then(|value| fence_counter::number_of(&value.bytes)) else {
            return Ok(Some(Reject::of_record("this key is the counter of locks, and must be a number", record)));
        };
        let raised = fence_counter::raise(&self.client, &self.keyspace, &self.reads, imported);
        raised.map(|()| None).map_err(|error| self.failure(&error))
    }

    /// Makes one attempt to write `rows`.
    ///
    /// A record's first value replaces all siblings that the key currently has. Its other values are then added one by
    /// one. A retry therefore overwrites whatever a failed attempt has written, and is safe after any error.
    fn put_once<'a>(&self, rows: Vec<&'a Row>, round: &mut Round<&'a Row>) -> Result<(), Failure> {
        let with_puts = |row: &'a Row, mut context: Context| {
            let Record { key, values } = &row.1;
            // The puts are built lazily, so that each TTL is computed just before its put is sent.
            let puts = values.iter().map(move |value| {
                let put = Operation::put(key.clone(), value.bytes.clone()).ttl(self.ttl_of(value, now_millis()));
                put.seen(core::mem::take(&mut context))
            });
            (row, puts)
        };
        let puts = if self.keyspace.policy == ConflictPolicy::Siblings {
            let states = round.get(rows, |(_, record)| record.key.clone(), |gets| self.client.batch(gets, &self.reads));
            states.into_iter().map(|(row, found)| with_puts(row, found.context)).collect()
        } else {
            rows.into_iter().map(|row| with_puts(row, Context::default())).collect()
        };
        let writes = self.reads.clone().level(self.level.unwrap_or_default());
        round.put(puts, |puts| {
            let keys: Vec<Bytes> = puts.iter().map(|put| put.key().clone()).collect();
            let answers = self.client.batch(puts, &writes);
            for (key, answer) in keys.iter().zip(&answers) {
                if let Ok(Outcome::Written(written)) = answer {
                    self.written_at
                        .set(self.written_at.get().max(self.time_of(key, &written.context).unwrap_or_default()));
                }
            }
            answers
        });
        // Stop if a node has rejected the connection or violated the protocol. An import reports only its last error,
        // so a refusal of the retry would hide that this outcome is unknown.
        let broken = round.errors().find(|error| error.changed() == Changed::Perhaps && !error.is_retryable());
        broken.map_or(Ok(()), |error| Err(self.failure(error)))
    }

    /// Reads the current state of the keys of `rows`. Of several rows with the same key, only the last is returned.
    pub(super) fn get<'a>(&self, rows: &'a [Row]) -> Result<Vec<(&'a Row, Get)>, Failure> {
        let last: HashMap<&Bytes, &Row> = rows.iter().map(|row| (&row.1.key, row)).collect();
        let mut states = Vec::with_capacity(last.len());
        let get = |rows, round: &mut Round<&'a Row>| {
            states.extend(round.get(
                rows,
                |(_, record)| record.key.clone(),
                |gets| self.client.batch(gets, &self.reads),
            ));
            Ok(())
        };
        write_all(Retrier::WRITES, last.into_values().collect(), get, |_, error| Err(Failure::of_read(&error)))?;
        Ok(states)
    }

    pub(super) fn read_majority(&self, gets: Vec<Operation>) -> Answers {
        self.client.batch(gets, &self.reads.clone().level(Level::Quorum).quorum(QuorumKind::Strict))
    }

    pub(super) fn write_backdated(&self, writes: Vec<Operation>) -> Answers {
        let is_backdated = self.keyspace.policy == ConflictPolicy::Lww;
        self.client.batch(writes, &self.reads.clone().level(self.level.unwrap_or_default()).backdated(is_backdated))
    }

    /// The time of the latest version that a context of `key` covers.
    pub(super) fn time_of(&self, key: &[u8], context: &Context) -> Option<Hlc> {
        let token = ObjectKey::new(self.keyspace.name.as_bytes(), key)?.token();
        let context = Bytes::copy_from_slice(context.as_bytes());
        match self.keyspace.policy {
            ConflictPolicy::Register => Version::of_context(&context, token)
                .ok()
                .map(|version| last_write(version.written, version.seen).dot.hlc),
            ConflictPolicy::Lww | ConflictPolicy::Siblings => {
                decode_context(&context, token).ok().map(|seen| seen.latest())
            }
        }
    }

    pub(super) fn failure(&self, error: &Error) -> Failure {
        let failure = Failure::of_write(error);
        match explain(error, &self.client.routing(), self.keyspace.name.as_bytes(), self.level) {
            Some(words) => Failure { message: format!("refused: {words}"), ..failure },
            None => failure,
        }
    }
}
