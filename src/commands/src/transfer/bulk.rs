//! The bulk writer of an import: writes many keys in batches, and retries those that fail. A restore shares the rule
//! by which a [`Round`] ends.
//!
//! ```text
//! keys ──► get ──► the caller chooses the puts ──► put ──► failed keys ──► next round, or given up
//! ```
//! A failed key starts again at the beginning of the next round. The writer never repeats a put by itself, so the
//! caller decides what follows an unknown outcome.

use bytes::Bytes;
use rondo_client::{Changed, Error, Get, Operation, Outcome};

use super::retry::{Attempt, Next, Retrier, Retry};

/// The results of a batch, one for each operation and in the same order.
pub(crate) type Answers = Vec<Result<Outcome, Error>>;

/// One attempt to write a set of keys. It collects the keys that fail. `K` is a key with the caller's data for it.
pub(crate) struct Round<K> {
    failed: Vec<(K, Error)>,
}

/// Calls `write` with `keys`, and then with the keys that have failed, for as long as `retrier` allows. Passes each key
/// that is not retried to `give_up`, with its last error. An error from either function ends the writing.
pub(crate) fn write_all<K, E>(
    retrier: Retrier,
    mut keys: Vec<K>,
    mut write: impl FnMut(Vec<K>, &mut Round<K>) -> Result<(), E>,
    mut give_up: impl FnMut(K, Error) -> Result<(), E>,
) -> Result<(), E> {
    retrier.run(|attempt| {
        let (mut round, count) = (Round::new(), keys.len());
        write(core::mem::take(&mut keys), &mut round)?;
        let (again, retry) = round.end(count, attempt, &mut give_up)?;
        keys = again;
        Ok(retry.map_or(Next::Done(()), Next::Retry))
    })
}

impl<K> Round<K> {
    pub(crate) fn new() -> Round<K> {
        Round { failed: Vec::new() }
    }

    /// Reads `keys` in one batch, and returns each with its current state. A key that cannot be read fails, and is not
    /// returned.
    pub(crate) fn get(
        &mut self,
        keys: Vec<K>,
        bytes_of: impl Fn(&K) -> Bytes,
        send: impl FnOnce(Vec<Operation>) -> Answers,
    ) -> Vec<(K, Get)> {
        let answers = send(keys.iter().map(|key| Operation::get(bytes_of(key))).collect());
        let mut states = Vec::with_capacity(keys.len());
        for (key, answer) in keys.into_iter().zip(answers) {
            match answer {
                Ok(Outcome::Get(found)) => states.push((key, found)),
                Ok(Outcome::Written(_) | Outcome::Change(_)) => unreachable!("a get is answered as one"),
                Err(error) => self.fail(key, error),
            }
        }
        states
    }

    /// Sends the first put of every key in one batch, then the second, and so on. Two puts of the same key are
    /// therefore never concurrent. A key fails with its first error, and its remaining puts are not sent.
    ///
    /// Returns the number of keys whose puts have all succeeded.
    pub(crate) fn put(
        &mut self,
        mut puts: Vec<(K, impl Iterator<Item = Operation>)>,
        mut send: impl FnMut(Vec<Operation>) -> Answers,
    ) -> u64 {
        let mut written = 0;
        loop {
            let (mut sent, mut operations) = (Vec::new(), Vec::new());
            for (key, mut rest) in puts.drain(..) {
                match rest.next() {
                    Some(operation) => {
                        operations.push(operation);
                        sent.push((key, rest));
                    }
                    None => written += 1,
                }
            }
            if operations.is_empty() {
                return written;
            }
            for ((key, rest), answer) in sent.into_iter().zip(send(operations)) {
                match answer {
                    Ok(_) => puts.push((key, rest)),
                    Err(error) => self.fail(key, error),
                }
            }
        }
    }

    pub(crate) fn fail(&mut self, key: K, error: Error) {
        self.failed.push((key, error));
    }

    /// The errors of the keys that have failed in this round.
    pub(crate) fn errors(&self) -> impl Iterator<Item = &Error> {
        self.failed.iter().map(|(_, error)| error)
    }

    /// Ends a round of `count` keys. Returns the keys of the next round, and the permission for it if there are any.
    /// Passes the other failed keys to `give_up`.
    pub(crate) fn end<E>(
        &mut self,
        count: usize,
        attempt: Attempt,
        mut give_up: impl FnMut(K, Error) -> Result<(), E>,
    ) -> Result<(Vec<K>, Option<Retry>), E> {
        let (mut keys, mut next, has_advanced) = (Vec::new(), None, self.failed.len() < count);
        // Unknown outcomes come first, because a command may report only the first error.
        self.failed.sort_by_key(|(_, error)| error.changed() == Changed::Nothing);
        for (key, error) in self.failed.drain(..) {
            match attempt.retry_after(&error) {
                Some(retry) => {
                    keys.push(key);
                    next = Some(retry);
                }
                None => give_up(key, error)?,
            }
        }
        next.iter_mut().filter(|_| has_advanced).for_each(Retry::forgive);
        Ok((keys, next))
    }
}

#[cfg(test)]
mod tests {
    use rondo_client::{Context, Receipt, Refusal};

    use super::*;
    use crate::limits::TRANSFER_WRITE_ATTEMPTS_MAX;

    const BAD_TTL: Error = Error::Refused { refusal: Refusal::BadTtl, retry_after: None };

    fn success() -> Result<Outcome, Error> {
        let (context, receipt) = (Context::default(), Receipt::default());
        Ok(Outcome::Get(Get { values: Vec::new(), context, expires_at: None, receipt }))
    }

    fn no_answer() -> Error {
        Error::NoAnswer { address: "n1".into(), waited: core::time::Duration::ZERO }
    }

    fn failures(round: &Round<&'static str>) -> Vec<(&'static str, &'static str)> {
        round.failed.iter().map(|(key, error)| (*key, error.kind())).collect()
    }

    #[test]
    fn a_key_that_cannot_be_read_is_not_taken_for_absent() {
        let mut round = Round { failed: Vec::new() };
        let states = round.get(vec!["a", "b"], |key| Bytes::from(*key), |_| vec![Err(Error::NotSent), success()]);
        assert!(matches!(states[..], [("b", _)]));
        assert_eq!(failures(&round), [("a", "not_sent")]);
    }

    #[test]
    fn the_puts_of_a_key_follow_each_other_and_end_at_its_first_error() {
        let put = |value: &'static str| Operation::put(&value[..1], value);
        let puts = [("a", vec!["a1", "a2", "a3"]), ("b", vec!["b1"]), ("c", vec!["c1", "c2", "c3"])];
        let puts = puts.into_iter().map(|(key, values)| (key, values.into_iter().map(put))).collect();
        let (mut round, mut batches) = (Round { failed: Vec::new() }, Vec::new());
        let written = round.put(puts, |batch| {
            batches.push(batch.clone());
            batch.iter().map(|sent| if *sent == put("a2") { Err(no_answer()) } else { success() }).collect()
        });
        assert_eq!(batches, [vec![put("a1"), put("b1"), put("c1")], vec![put("a2"), put("c2")], vec![put("c3")]]);
        assert_eq!((written, failures(&round)), (2, vec![("a", "no_answer")]));
    }

    #[test]
    fn each_key_is_written_or_given_up_exactly_once() {
        let (mut rounds, mut written, mut given_up) = (0, Vec::new(), Vec::new());
        let write = |keys: Vec<&'static str>, round: &mut Round<_>| {
            rounds += 1;
            for key in keys {
                match key {
                    "invalid" => round.fail(key, BAD_TTL),
                    "never" => round.fail(key, Error::NotSent),
                    "late" if rounds < 3 => round.fail(key, no_answer()),
                    _ => written.push((key, rounds)),
                }
            }
            Ok::<(), ()>(())
        };
        let keys = vec!["never", "late", "invalid", "good"];
        let result = write_all(Retrier::WRITES.without_pauses(), keys, write, |key, error| {
            given_up.push((key, error.kind()));
            Ok(())
        });
        assert_eq!((result, rounds), (Ok(()), TRANSFER_WRITE_ATTEMPTS_MAX + 2), "rounds that write a key do not count");
        assert_eq!(written, [("good", 1), ("late", 3)]);
        assert_eq!(given_up, [("invalid", "bad_ttl"), ("never", "not_sent")]);
    }

    #[test]
    fn an_unknown_outcome_is_reported_before_a_refusal() {
        let write = |keys: Vec<Error>, round: &mut Round<Error>| {
            keys.into_iter().for_each(|error| round.fail(error.clone(), error));
            Ok(())
        };
        let keys = vec![Error::NotSent, no_answer()];
        assert_eq!(
            write_all(Retrier::WRITES.without_pauses(), keys, write, |_, error| Err(error.kind())),
            Err("no_answer")
        );
    }
}
