//! Lists a keyspace and gets the values of its keys, on a thread of its own.

use std::collections::VecDeque;

use bytes::Bytes;
use flume::{Receiver, Sender};
use rondo_client::blocking::Client;
use rondo_client::{Error, Get, Keys, KeysWanted, Level, Operation, Options, Outcome as Answer, Refusal};
use rondo_common::admin_api::keys::{KeyQuery, ListedValue, VALUES, value_digest};
use rondo_common::exit::{Exit, Failure};
use rondo_common::text::{key_text, unix_millis_of};
use rondo_protocol::key_list::KeyCursor;

use super::ExportArguments;
use crate::connection::admin_client::call;
use crate::connection::admin_port;
use crate::limits::{TRANSFER_CHUNK_BYTES, TRANSFER_CHUNK_KEYS};
use crate::output::refusal::explain;
use crate::transfer::retry::{Attempt, Next, Retrier, is_worth_retrying};
use crate::transfer::{ExpiringValue, Record};

/// The number of keys that an export reads in its first batch, before it knows how large the values are.
const FIRST_CHUNK_KEYS: usize = 16;

pub(super) enum Part {
    Records(Vec<Record>),
    /// Marks the end of one page of listed keys. All records before this cursor have been sent to the thread that
    /// writes the export.
    PageEnd(KeyCursor),
    End,
}

pub(super) struct Pages {
    client: Client,
    addresses: Vec<String>,
    keyspace: String,
    level: Option<Level>,
    options: Options,
    wanted: KeysWanted,
    /// The number of keys to fetch in the next batch. It adapts to the size of the values.
    chunk_keys: usize,
}

impl Pages {
    pub(super) fn new(client: Client, keyspace: &str, prefix: Vec<u8>, arguments: &ExportArguments) -> Pages {
        let (level, addresses) = (arguments.level.r, arguments.target.addr.clone());
        let options =
            Options::new().keyspace(keyspace).timeout(arguments.target.timeout).level(level.unwrap_or_default());
        let wanted = KeysWanted::new().prefix(prefix).count(TRANSFER_CHUNK_KEYS as u16);
        Pages { client, addresses, keyspace: keyspace.to_owned(), level, options, wanted, chunk_keys: FIRST_CHUNK_KEYS }
    }

    /// Starts the thread that reads the keys `first`, and then the keyspace from `cursor` on. Its last message is
    /// [`Part::End`] or an error.
    pub(super) fn read_from(
        mut self,
        first: Vec<Bytes>,
        cursor: KeyCursor,
    ) -> Result<Receiver<Result<Part, Failure>>, Failure> {
        let (sender, parts) = flume::bounded(2);
        std::thread::Builder::new().name("cluster".to_owned()).spawn(move || {
            let end = self.read(first, cursor, &sender).map(|()| Part::End);
            // Ignore a send error: it means that the export has stopped.
            let _ = sender.send(end);
        })?;
        Ok(parts)
    }

    fn read(
        &mut self,
        mut first: Vec<Bytes>,
        mut cursor: KeyCursor,
        sender: &Sender<Result<Part, Failure>>,
    ) -> Result<(), Failure> {
        let send = |part| sender.send(Ok(part)).map_err(|_| Failure::new(Exit::Failed, "the export has stopped"));
        loop {
            let Keys { keys, next } = self.list(cursor)?;
            let mut left: VecDeque<Bytes> = first.drain(..).chain(keys).collect();
            Retrier::READS.run(|attempt| {
                if left.is_empty() {
                    return Ok(Next::Done(()));
                }
                let (records, error) = self.get_chunk(&mut left)?;
                let has_advanced = !records.is_empty();
                send(Part::Records(records))?;
                match error {
                    None => Ok(Next::Continue),
                    Some(error) if has_advanced && is_worth_retrying(&error) => Ok(Next::Continue),
                    Some(error) => self.retry_or_fail(attempt, &error),
                }
            })?;
            let Some(next) = next else { return Ok(()) };
            send(Part::PageEnd(next))?;
            cursor = next;
        }
    }

    fn list(&self, cursor: KeyCursor) -> Result<Keys, Failure> {
        Retrier::READS.run(|attempt| match self.client.keys(&self.wanted.clone().cursor(cursor), &self.options) {
            Ok(keys) => Ok(Next::Done(keys)),
            Err(error) => self.retry_or_fail(attempt, &error),
        })
    }

    /// Fetches the values for the next chunk of keys in the queue `left`. Returns the fetched records, and the last
    /// error if there was one. Keys that could not be fetched are put back in the queue.
    fn get_chunk(&mut self, left: &mut VecDeque<Bytes>) -> Result<(Vec<Record>, Option<Error>), Failure> {
        let keys: Vec<Bytes> = left.drain(..self.chunk_keys.min(left.len())).collect();
        let answers = self.client.batch(keys.iter().cloned().map(Operation::get).collect(), &self.options);
        let (mut records, mut last_error, count) = (Vec::with_capacity(keys.len()), None, keys.len());
        for (key, answer) in keys.into_iter().zip(answers) {
            match answer {
                Ok(Answer::Get(found)) if found.is_found() => records.push(self.record_of(key, found)?),
                // The key was deleted or has expired since it was listed.
                Ok(_) => {}
                Err(Error::Refused { refusal: Refusal::ReplyFull, .. }) if 1 < count => left.push_back(key),
                Err(error) => {
                    left.push_back(key);
                    last_error = Some(error);
                }
            }
        }
        let mean_bytes = records.iter().map(Record::bytes).sum::<usize>().checked_div(records.len());
        let fitting = mean_bytes.map_or(count / 2, |mean| TRANSFER_CHUNK_BYTES / mean.max(1));
        self.chunk_keys = fitting.clamp(1, TRANSFER_CHUNK_KEYS.min(4 * self.chunk_keys));
        Ok((records, last_error))
    }

    fn record_of(&self, key: Bytes, Get { values, expires_at, .. }: Get) -> Result<Record, Failure> {
        let expires_at = expires_at.map(unix_millis_of);
        let mut values: Vec<_> = values.into_iter().map(|bytes| ExpiringValue { bytes, expires_at }).collect();
        if expires_at.is_some() && 1 < values.len() {
            self.set_expiry_times(&key, &mut values).map_err(|Failure { exit, message }| {
                let problem = "has siblings with expiry times, which can only be read through the admin port";
                Failure::new(exit, format!("key {} {problem}: {message}", key_text(&key)))
            })?;
        }
        Ok(Record { key, values })
    }

    /// Looks up the expiry time of each of a key's siblings, and stores it in `values`. This uses the admin port,
    /// because an ordinary read returns only the earliest expiry time of all siblings.
    ///
    /// A sibling may have expired or been replaced since it was read. The admin port then does not list it, and it
    /// keeps the expiry time from that read.
    fn set_expiry_times(&self, key: &[u8], values: &mut [ExpiringValue]) -> Result<(), Failure> {
        let admin = admin_port::find(None, &self.addresses)?;
        let query = KeyQuery { keyspace: self.keyspace.clone(), key: key.to_vec() };
        assign_expiry_times(values, &call(&admin, &VALUES, query)?.value.values);
        Ok(())
    }

    fn retry_or_fail<T>(&self, attempt: Attempt, error: &Error) -> Result<Next<T>, Failure> {
        if let Some(retry) = attempt.retry_after(error) {
            return Ok(Next::Retry(retry));
        }
        let failure = Failure::of_read(error);
        Err(match explain(error, &self.client.routing(), self.keyspace.as_bytes(), self.level) {
            Some(words) => Failure { message: format!("refused: {words}"), ..failure },
            None => failure,
        })
    }
}

/// Gives each of `values` the expiry time of one entry of `listed` with the same bytes. `values` all have the earliest
/// expiry time on entry.
fn assign_expiry_times(values: &mut [ExpiringValue], listed: &[ListedValue]) {
    let mut listed: Vec<_> = listed.iter().collect();
    for value in values {
        let digest = value_digest(&value.bytes);
        if let Some(found) = listed.iter().position(|known| known.digest == digest) {
            value.expires_at = listed.remove(found).expires_at;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_siblings_keep_their_own_expiry_times() {
        let assigned = |times: [Option<u64>; 2]| {
            let mut values = vec![ExpiringValue { bytes: "a".into(), expires_at: Some(5) }; 2];
            assign_expiry_times(
                &mut values,
                &times.map(|expires_at| ListedValue {
                    value: None,
                    value_base64: None,
                    bytes: 1,
                    digest: value_digest(b"a"),
                    expires_at,
                }),
            );
            [values[0].expires_at, values[1].expires_at]
        };
        assert_eq!(assigned([Some(9), Some(5)]), [Some(9), Some(5)]);
        assert_eq!(assigned([Some(5), Some(5)]), [Some(5), Some(5)]);
    }
}
