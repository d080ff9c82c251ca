//! Read-modify-write that loses no concurrent write.
//!
//! The client reads the key, and the caller computes the new value. In a siblings keyspace, the value is written with
//! the causal context of the read. In a register keyspace, it is written only if the version is unchanged; otherwise
//! the update starts again.
//!
//! ```text
//! get ──► the caller computes ──► siblings: put with the context of the get ──► done
//!  ▲                          ╰─► register: change if the version is unchanged ──► done
//!  ╰──────────────────────────────────────── it has changed ◄──╯
//! ```
//!
//! After a conflict, no change is sent in the reserve of the timeout. A contended update then ends as refused, and not
//! with a last change whose answer comes too late.

use core::time::Duration;

use bytes::Bytes;
use rondo_wire::message::reply::Refusal;
use rondo_wire::message::request::{Action, Condition};
use rondo_wire::view::ConflictPolicy;
use tokio::time::{Instant, sleep_until};

use crate::client::Client;
use crate::error::Error;
use crate::limits::{CONFLICT_BACKOFF_FIRST, CONFLICT_BACKOFF_MAX};
use crate::options::Options;
use crate::outcome::{Change, Get};
use crate::retry::{Backoff, reserve_of};

/// An update in progress, for callers that cannot pass a closure to [`Client::update`]. See [`Client::begin_update`].
#[derive(Debug)]
pub struct Update {
    client: Client,
    key: Bytes,
    options: Options,
    is_register: bool,
    time: UpdateTime,
    /// The result of the last read, without duplicate values.
    found: Get,
}

/// Divides the timeout of an update among its reads, writes and pauses.
#[derive(Debug)]
struct UpdateTime {
    deadline: Instant,
    reserve: Duration,
    has_conflict: bool,
    backoff: Backoff,
}

const CONTENDED: Error = Error::Refused { refusal: Refusal::Busy, retry_after: None };

impl Client {
    /// Reads a key, passes its values to `function`, and writes the result. `None` deletes the key. Returns the result
    /// that was written.
    ///
    /// `function` gets no value if the key is absent, and several if it has siblings, which it must merge. In a
    /// keyspace of registers it runs again if another client has changed the key meanwhile. In a keyspace of siblings
    /// it runs once, and concurrent writes remain as siblings for the next update to merge.
    ///
    /// The new value has the TTL of `options`, or else the keyspace's default, unless [`Options::keep_expiry`] is set.
    /// [`Options::timeout`] covers all attempts.
    ///
    /// ```no_run
    /// # async fn add(client: rondo_client::Client) -> Result<(), rondo_client::Error> {
    /// use std::collections::BTreeSet;
    ///
    /// let carts = rondo_client::Options::new().keyspace("carts");
    /// client.update("cart:7", &carts, |versions| {
    ///     let mut items: BTreeSet<&[u8]> = versions.iter().flat_map(|cart| cart.split(|byte| *byte == b',')).collect();
    ///     items.insert(b"pears");
    ///     Some(Vec::from_iter(items).join(&b','))
    /// }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Rejected`] in a last-write-wins keyspace, where a concurrent write would be lost. [`Refusal::Busy`] if
    /// other clients keep changing a register until the last second of the timeout. Otherwise see [`Error`];
    /// [`Error::changed`] tells whether the write may have happened.
    pub async fn update<V: Into<Bytes>>(
        &self,
        key: impl AsRef<[u8]>,
        options: &Options,
        mut function: impl FnMut(&[Bytes]) -> Option<V>,
    ) -> Result<Option<Bytes>, Error> {
        let mut update = self.begin_update(key, options).await?;
        loop {
            let value = function(update.values()).map(Into::into);
            if update.commit(value.clone()).await? {
                return Ok(value);
            }
        }
    }

    /// Reads a key as the first step of [`Client::update`].
    ///
    /// # Errors
    /// As [`Client::update`]. Nothing has changed.
    pub async fn begin_update(&self, key: impl AsRef<[u8]>, options: &Options) -> Result<Update, Error> {
        options.check().map_err(Error::BadInput)?;
        let time = UpdateTime::new(options.timeout);
        let policy = self.keyspace(options).await?.policy;
        if policy == ConflictPolicy::Lww {
            let reason = "an update could lose a concurrent write, because the last write wins in this keyspace; use a \
                keyspace of siblings or of registers";
            return Err(Error::unsuitable_keyspace(&options.keyspace, reason));
        }
        // Allow retries of the write. A retry has the same causal context, so at worst it stores the same value twice,
        // as two siblings.
        let options = options.clone().max_staleness(Default::default()).repeatable(true);
        Ok(Update {
            found: self.distinct_values(key.as_ref(), &time.of_read(&options)?).await?,
            client: self.clone(),
            key: Bytes::copy_from_slice(key.as_ref()),
            options,
            is_register: policy == ConflictPolicy::Register,
            time,
        })
    }

    /// Runs a change that puts `value` and keeps the register's expiry time. It reads that time, and writes if the
    /// version is unchanged.
    pub(crate) async fn put_keeping_expiry(
        &self,
        key: &Bytes,
        (condition, value): (Condition, Bytes),
        options: &Options,
    ) -> Result<Change, Error> {
        options.check().map_err(Error::BadInput)?;
        let (mut time, options) = (UpdateTime::new(options.timeout), options.clone().max_staleness(Duration::ZERO));
        loop {
            let found = self.distinct_values(key, &time.of_read(&options)?).await?;
            // Only registers take conditions, and they have no siblings.
            if 1 < found.values.len() {
                return Err(Error::Refused { refusal: Refusal::OtherPolicy, retry_after: None });
            }
            if matches!(&condition, Condition::Value(expected) if found.value() != Some(expected)) {
                let Get { values, context, receipt, .. } = found;
                return Ok(Change { is_made: false, value: values.into_iter().next(), context, receipt });
            }
            let (put, mut writes) = (Action::Put(value.clone()), time.of_write(&options)?.replacing(&found));
            // If the caller's version is still current, it is the one that was read.
            if condition == Condition::Unchanged {
                writes.context = options.context.clone();
                return self.send_change(key.clone(), condition, put, &writes).await;
            }
            let change = self.send_change(key.clone(), unchanged(&found), put, &writes).await?;
            if change.is_made {
                return Ok(change);
            }
            time.pause_after_conflict().await?;
        }
    }

    async fn distinct_values(&self, key: &[u8], options: &Options) -> Result<Get, Error> {
        let mut found = self.get(key, options).await.map_err(Error::of_read)?;
        for value in core::mem::take(&mut found.values) {
            if !found.values.contains(&value) {
                found.values.push(value);
            }
        }
        Ok(found)
    }
}

impl Update {
    /// The distinct values of the key.
    pub fn values(&self) -> &[Bytes] {
        &self.found.values
    }

    /// Writes `value` in place of the values that were read ([`Update::values`]); `None` deletes them. In a register
    /// keyspace, returns false if another client has changed the key since the read. Nothing is written then, and
    /// `values` returns the key's new state.
    ///
    /// # Errors
    /// As [`Client::update`].
    pub async fn commit(&mut self, value: Option<Bytes>) -> Result<bool, Error> {
        let keeps_expiry = self.options.keeps_expiry && value.is_some();
        let options = self.time.of_write(&self.options)?.keep_expiry(keeps_expiry).replacing(&self.found);
        let action = match value {
            // The read found no value, so there is nothing to delete. Do not send the delete: without a causal context,
            // it would remove values written since the read.
            None if !self.found.is_found() => return Ok(true),
            None if !self.is_register => return self.client.delete(&self.key, &options).await.map(|_| true),
            Some(value) if !self.is_register => return self.client.put(&self.key, value, &options).await.map(|_| true),
            None => Action::Delete,
            Some(value) => Action::Put(value),
        };
        if self.client.send_change(self.key.clone(), unchanged(&self.found), action, &options).await?.is_made {
            return Ok(true);
        }
        self.time.pause_after_conflict().await?;
        self.found = self.client.distinct_values(&self.key, &self.time.of_read(&self.options)?).await?;
        Ok(false)
    }
}

impl UpdateTime {
    fn new(timeout: Duration) -> UpdateTime {
        let backoff = Backoff::new(CONFLICT_BACKOFF_FIRST, CONFLICT_BACKOFF_MAX);
        UpdateTime { deadline: Instant::now() + timeout, reserve: reserve_of(timeout), has_conflict: false, backoff }
    }

    /// Returns `options` with the time that is left.
    fn of_read(&self, options: &Options) -> Result<Options, Error> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() { Err(CONTENDED) } else { Ok(options.clone().timeout(left)) }
    }

    fn of_write(&self, options: &Options) -> Result<Options, Error> {
        let options = Options { reserve: self.reserve, ..self.of_read(options)? };
        if self.has_conflict && options.timeout < self.reserve { Err(CONTENDED) } else { Ok(options) }
    }

    async fn pause_after_conflict(&mut self) -> Result<(), Error> {
        self.has_conflict = true;
        let until = Instant::now() + self.backoff.next_delay();
        if self.deadline <= until + self.reserve {
            return Err(CONTENDED);
        }
        sleep_until(until).await;
        Ok(())
    }
}

/// The condition that a register is still as it was `found`.
fn unchanged(found: &Get) -> Condition {
    if found.is_found() { Condition::Unchanged } else { Condition::Absent }
}
