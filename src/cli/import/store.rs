//! Validates records against the keyspace's limits and writes them, replacing all existing values of each key.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use rondo_client::blocking::Client;
use rondo_client::{BadInput, Context, Error, Level, Operation, Options, Outcome as Answer, Refusal};
use rondo_protocol::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use super::ImportArguments;
use super::chunks::{Origin, Reject};
use crate::cli::Failure;
use crate::cli::output::refusal::explain;
use crate::cli::text::ttl_word;
use crate::cli::transfer::fence_counter;
use crate::cli::transfer::{ExpiringValue, Record, now_millis};
use crate::limits::{TRANSFER_PAUSE, TRANSFER_ROUNDS_MAX};

pub(super) struct Store {
    client: Client,
    pub(super) keyspace: Keyspace,
    pub(super) is_dry_run: bool,
    reads: Options,
    level: Option<Level>,
    /// The TTL for values without an expiry time. `None` means the keyspace's default.
    ttl: Option<Duration>,
}

impl Store {
    pub(super) fn new(client: Client, keyspace: Keyspace, ttl: Option<Duration>, arguments: &ImportArguments) -> Store {
        let reads = Options::new().keyspace(&keyspace.name).timeout(arguments.target.timeout);
        Store { client, keyspace, is_dry_run: arguments.dry_run, reads, level: arguments.write.w, ttl }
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

    fn ttl_of(&self, value: &ExpiringValue, now: u64) -> Option<Duration> {
        value.expires_at.map(|at| Duration::from_millis(at.saturating_sub(now).max(1))).or(self.ttl)
    }

    /// Writes `records` to the cluster; of several records with the same key, only the last is written. Returns the
    /// records that the cluster refused because of their content.
    pub(super) fn put(&self, records: Vec<(Origin, Record)>) -> Result<Vec<(Origin, Reject)>, Failure> {
        if self.is_dry_run {
            return Ok(Vec::new());
        }
        let last: HashMap<&Bytes, &(Origin, Record)> = records.iter().map(|item| (&item.1.key, item)).collect();
        let (mut left, mut refused): (Vec<_>, Vec<_>) = (last.into_values().collect(), Vec::new());
        if let Some(index) = left.iter().position(|(_, record)| fence_counter::is_counter(&self.keyspace, &record.key))
        {
            let (origin, record) = left.swap_remove(index);
            refused.extend(self.raise_fence_counter(record)?.map(|reject| (origin.clone(), reject)));
        }
        for round in 1.. {
            let errors = self.put_once(&left.iter().map(|(_, record)| record).collect::<Vec<_>>());
            for (item @ (origin, record), error) in core::mem::take(&mut left).into_iter().zip(errors) {
                match error {
                    None => {}
                    Some(error @ Error::Refused { refusal: Refusal::TooManySiblings | Refusal::BadTtl, .. }) => {
                        refused.push((origin.clone(), Reject::of_record(error.to_string(), record)));
                    }
                    Some(error) if round < TRANSFER_ROUNDS_MAX && may_pass(&error) => left.push(item),
                    Some(error) => return Err(self.failure(&error)),
                }
            }
            if left.is_empty() {
                break;
            }
            std::thread::sleep(TRANSFER_PAUSE * round);
        }
        Ok(refused)
    }

    fn raise_fence_counter(&self, record: &Record) -> Result<Option<Reject>, Failure> {
        let Some(imported) = record.values.first().and_then(|value| fence_counter::number_of(&value.bytes)) else {
            return Ok(Some(Reject::of_record("this key is the counter of locks, and must be a number", record)));
        };
        let raised = fence_counter::raise(&self.client, &self.keyspace, &self.reads, imported);
        raised.map(|()| None).map_err(|error| self.failure(&error))
    }

    /// Makes one attempt to write `records`, and returns each record's error, if any.
    ///
    /// A record's first value replaces all values (siblings) that the key currently has. Its other values are then
    /// added one by one. A retry therefore overwrites whatever a failed attempt has written, and is safe after any
    /// error.
    fn put_once(&self, records: &[&Record]) -> Vec<Option<Error>> {
        let (mut errors, mut contexts) = (vec![None; records.len()], vec![Context::default(); records.len()]);
        if self.keyspace.policy == ConflictPolicy::Siblings {
            let gets = records.iter().map(|record| Operation::get(record.key.clone())).collect();
            for (index, answer) in self.client.batch(gets, &self.reads).into_iter().enumerate() {
                match answer {
                    Ok(Answer::Get(found)) => contexts[index] = found.context,
                    answer => errors[index] = answer.err(),
                }
            }
        }
        let writes = self.reads.clone().level(self.level.unwrap_or_default());
        for place in 0..records.iter().map(|record| record.values.len()).max().unwrap_or(0) {
            let (now, mut indexes, mut puts) = (now_millis(), Vec::new(), Vec::new());
            for (index, record) in records.iter().enumerate().filter(|(index, _)| errors[*index].is_none()) {
                let Some(value) = record.values.get(place) else { continue };
                let put = Operation::put(record.key.clone(), value.bytes.clone()).ttl(self.ttl_of(value, now));
                puts.push(put.seen(core::mem::take(&mut contexts[index])));
                indexes.push(index);
            }
            for (index, answer) in indexes.into_iter().zip(self.client.batch(puts, &writes)) {
                errors[index] = answer.err();
            }
        }
        errors
    }

    fn failure(&self, error: &Error) -> Failure {
        let failure = Failure::of_write(error);
        match explain(error, &self.client.routing(), self.keyspace.name.as_bytes(), self.level) {
            Some(words) => Failure { message: format!("refused: {words}"), ..failure },
            None => failure,
        }
    }
}

fn may_pass(error: &Error) -> bool {
    error.is_retryable() || matches!(error, Error::Refused { refusal: Refusal::ReplyFull | Refusal::NotRemembered, .. })
}
