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

use bytes::Bytes;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::{Action, Condition};
use tokio::time::Instant;

use crate::client::Client;
use crate::error::Error;
use crate::limits::{CONFLICT_BACKOFF_FIRST, CONFLICT_BACKOFF_MAX};
use crate::options::Options;
use crate::outcome::Context;
use crate::retry::Backoff;

/// An update in progress, for callers that cannot pass a closure to [`Client::update`]. See [`Client::begin_update`].
#[derive(Debug)]
pub struct Update {
    client: Client,
    key: Bytes,
    options: Options,
    is_register: bool,
    deadline: Instant,
    backoff: Backoff,
    values: Vec<Bytes>,
    context: Context,
}

impl Client {
    /// Reads a key, passes its values to `function`, and writes the result. `None` deletes the key. Returns the result
    /// that was written.
    ///
    /// `function` gets no value if the key is absent, and several if it has siblings, which it must merge. In a
    /// keyspace of registers it runs again if another client has changed the key meanwhile. In a keyspace of siblings
    /// it runs once, and concurrent writes remain as siblings for the next update to merge.
    ///
    /// The new value has the TTL of `options`, or else the keyspace's default. [`Options::timeout`] covers all
    /// attempts.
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
    /// other clients keep changing a register until the timeout. Otherwise see [`Error`]; [`Error::changed`] tells
    /// whether the write may have happened.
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
        let deadline = Instant::now() + options.timeout;
        let policy = self.keyspace(options).await?.policy;
        if policy == ConflictPolicy::Lww {
            let reason = "an update could lose a concurrent write, because the last write wins in this keyspace; use a \
                keyspace of siblings or of registers";
            return Err(Error::unsuitable_keyspace(&options.keyspace, reason));
        }
        let mut update = Update {
            client: self.clone(),
            key: Bytes::copy_from_slice(key.as_ref()),
            // Allow retries of the write. A retry has the same causal context, so at worst it stores the same value
            // twice, as two siblings.
            options: options.clone().max_staleness(Default::default()).repeatable(true),
            is_register: policy == ConflictPolicy::Register,
            deadline,
            backoff: Backoff::new(CONFLICT_BACKOFF_FIRST, CONFLICT_BACKOFF_MAX),
            values: Vec::new(),
            context: Context::default(),
        };
        update.read().await?;
        Ok(update)
    }
}

impl Update {
    /// The distinct values of the key.
    pub fn values(&self) -> &[Bytes] {
        &self.values
    }

    /// Writes `value` in place of the values that were read ([`Update::values`]); `None` deletes them. In a register
    /// keyspace, returns false if another client has changed the key since the read. Nothing is written then, and
    /// `values` returns the key's new state.
    ///
    /// # Errors
    /// As [`Client::update`].
    pub async fn commit(&mut self, value: Option<Bytes>) -> Result<bool, Error> {
        let options = self.remaining_options()?.context(self.context.clone());
        let action = match value {
            // The read found no value, so there is nothing to delete. Do not send the delete: without a causal context,
            // it would remove values written since the read.
            None if self.values.is_empty() => return Ok(true),
            None if !self.is_register => return self.client.delete(&self.key, &options).await.map(|_| true),
            Some(value) if !self.is_register => return self.client.put(&self.key, value, &options).await.map(|_| true),
            None => Action::Delete,
            Some(value) => Action::Put(value),
        };
        let condition = if self.values.is_empty() { Condition::Absent } else { Condition::Unchanged };
        if self.client.change(&self.key, condition, action, &options).await?.is_made {
            return Ok(true);
        }
        tokio::time::sleep_until(self.deadline.min(Instant::now() + self.backoff.next_delay())).await;
        self.read().await.map(|()| false)
    }

    async fn read(&mut self) -> Result<(), Error> {
        let found = self.client.get(&self.key, &self.remaining_options()?).await.map_err(Error::of_read)?;
        self.values.clear();
        for value in found.values {
            if !self.values.contains(&value) {
                self.values.push(value);
            }
        }
        self.context = found.context;
        Ok(())
    }

    fn remaining_options(&self) -> Result<Options, Error> {
        let left = self.deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
        let left = left.ok_or(Error::Refused { refusal: Refusal::Busy, retry_after: None })?;
        Ok(self.options.clone().timeout(left))
    }
}
