//! A distributed lock with an automatically renewed lease and a fencing token.
//!
//! The lock is a register (a key with atomic conditional writes). Its value names the holder, and its TTL is the lease.
//! Acquiring it takes three steps:
//!
//! 1. Put the holder's name if the register is absent.
//! 2. Raise the keyspace's counter, [`FENCE_KEY`]. Its new value is the fencing token.
//! 3. Renew the lease if the register still has the holder's name.
//!
//! Step 3 proves that the client held the lock throughout step 2. Without it, a client could pause after step 1, lose
//! its lease, and then get a higher token than the next holder.
//!
//! Waiting clients form a queue, and take the lock in their order of arrival.

mod fence;
mod queue;
mod waiter;

use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;
use core::time::Duration;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use rondo_wire::message::request::{Action, Condition};
use rondo_wire::view::ConflictPolicy;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::client::Client;
use crate::connection::unreachable;
use crate::error::Error;
use crate::limits::{ANSWER_GRACE, LEASE_MARGIN, LEASE_MAX, LEASE_MIN, RENEWAL_RETRY_AFTER};
use crate::options::Options;
use crate::outcome::Context;
use crate::race::Race;
use waiter::Waiter;

/// The key of the counter from which all locks of a keyspace draw their fencing numbers.
pub const FENCE_KEY: &str = rondo_wire::limits::FENCE_KEY;

/// A lock that this process has acquired. A background task renews it until it is released or dropped.
///
/// A process can be paused for longer than its lease at any point. So pass [`Lock::fence`] to the protected resource,
/// which should reject any fencing token lower than the highest one it has seen.
#[derive(Debug)]
#[must_use = "a lock is released when it is dropped"]
pub struct Lock {
    fence: u64,
    /// When the lease ends, minus the safety margin `LEASE_MARGIN`. The channel's sender is dropped when the lock is
    /// lost.
    valid_until: watch::Receiver<Instant>,
    releases_when_dropped: oneshot::Sender<()>,
    renewal: JoinHandle<Result<bool, Error>>,
}

/// The state that one client needs to acquire, renew and release a lock.
#[derive(Clone, Debug)]
struct Lease {
    client: Client,
    key: Bytes,
    holder: Bytes,
    duration: Duration,
    options: Options,
}

impl Client {
    /// Acquires the lock `name` in a keyspace of registers, and waits for as long as another client holds it. Waiting
    /// clients get the lock in their order of arrival, and do not poll. The wait continues through failures of nodes.
    /// If the future is dropped, the client leaves the queue and holds nothing.
    ///
    /// If this process ends without releasing the lock, it expires after `lease`, which is from 2 s to one day.
    ///
    /// ```no_run
    /// # async fn run(client: rondo_client::Client) -> Result<(), rondo_client::Error> {
    /// # async fn send_invoices(_: u64) {}
    /// let registers = rondo_client::Options::new().keyspace("registers");
    /// let lock = client.lock("invoices", std::time::Duration::from_secs(10), &registers).await?;
    /// tokio::select! {
    ///     () = send_invoices(lock.fence()) => {}
    ///     () = lock.lost() => eprintln!("the lock was lost"),
    /// }
    /// lock.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Rejected`] if the lease is out of bounds, or the keyspace has no registers or limits TTLs. A retryable
    /// error is returned only if the first requests keep failing for one `lease`. Otherwise see [`Error`]. After an
    /// error this process does not hold the lock, but others may have to wait for one lease.
    pub async fn lock(&self, name: impl AsRef<[u8]>, lease: Duration, options: &Options) -> Result<Lock, Error> {
        loop {
            if let Some(lock) = self.lock_within(name.as_ref(), lease, Duration::MAX, options).await? {
                return Ok(lock);
            }
        }
    }

    /// Like [`Client::lock`], but returns `None` if another client holds the lock throughout `wait`. It returns at
    /// most 250 ms later, also while nodes hang. A `wait` of zero means [`Client::try_lock`].
    ///
    /// # Errors
    /// As [`Client::lock_until`].
    pub async fn lock_within(
        &self,
        name: impl AsRef<[u8]>,
        lease: Duration,
        wait: Duration,
        options: &Options,
    ) -> Result<Option<Lock>, Error> {
        let end = sleep(wait);
        let stop = async move {
            if !wait.is_zero() {
                end.await;
            }
        };
        self.lock_until(name, lease, stop, options).await
    }

    /// Like [`Client::lock`], but stops waiting when `stop` completes. It then tries once more, out of turn, and
    /// returns `None` if another client holds the lock. The call waits 250 ms for that attempt, and
    /// [`Options::timeout`] more if `stop` is complete from the start. After that, a background task removes what the
    /// call has written.
    ///
    /// # Errors
    /// As [`Client::lock`], or the error of the last attempt. [`Error::Unreachable`] if no node has answered in time.
    pub async fn lock_until(
        &self,
        name: impl AsRef<[u8]>,
        lease: Duration,
        stop: impl Future<Output = ()> + Send + 'static,
        options: &Options,
    ) -> Result<Option<Lock>, Error> {
        options.check().map_err(Error::BadInput)?;
        let mut stop = pin!(stop);
        let is_stopped = poll_fn(|context| Poll::Ready(stop.as_mut().poll(context).is_ready())).await;
        let (stops_when_dropped, stopped) = oneshot::channel();
        let stops_when_dropped = (!is_stopped).then_some(stops_when_dropped);
        let end = async {
            if is_stopped {
                sleep(options.timeout).await
            } else {
                stop.await
            }
            drop(stops_when_dropped);
            sleep(ANSWER_GRACE).await;
        };
        let silence = unreachable(&"the cluster".into(), "no answer before the wait for the lock ended");
        let (report, failure) = watch::channel(Some(silence));
        let acquire =
            async { Waiter::acquire(Lease::new(self, name.as_ref(), lease, options).await?, stopped, report).await };
        tokio::select! {
            biased;
            outcome = acquire => outcome,
            () = end => failure.borrow().clone().map_or(Ok(None), Err),
        }
    }

    /// Like [`Client::lock`], but returns `None` if another client holds the lock. It takes a free lock out of turn.
    ///
    /// # Errors
    /// As [`Client::lock`].
    pub async fn try_lock(
        &self,
        name: impl AsRef<[u8]>,
        lease: Duration,
        options: &Options,
    ) -> Result<Option<Lock>, Error> {
        self.lock_until(name, lease, async {}, options).await
    }
}

impl Lock {
    /// Returns the fencing token, which is greater than the token of every earlier holder of this lock. It is at
    /// least the cluster's time in microseconds since 1970, so it also rises across a restore.
    pub fn fence(&self) -> u64 {
        self.fence
    }

    /// Returns whether the lock is still held. Returns false once the lease may have expired, because it could not be
    /// renewed or the lock's key was changed.
    pub fn is_held(&self) -> bool {
        self.valid_until.has_changed().is_ok() && Instant::now() < *self.valid_until.borrow()
    }

    /// Returns how long the lock stays held if no further renewal succeeds. It is zero once the lock is lost.
    pub fn time_left(&self) -> Duration {
        let left = self.valid_until.borrow().saturating_duration_since(Instant::now());
        if self.is_held() { left } else { Duration::ZERO }
    }

    /// Returns a future that completes when the lock is lost. As a safety margin, it completes one second before
    /// another client can acquire the lock. There is no margin if another client deletes the lock's key.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut valid_until = self.valid_until.clone();
        async move {
            loop {
                let until = *valid_until.borrow_and_update();
                // The program may block the runtime of the renewals, so the time is also watched here.
                let is_renewed = match Handle::try_current() {
                    Ok(_) => matches!(timeout_at(until, valid_until.changed()).await, Ok(Ok(()))),
                    Err(_) => valid_until.changed().await.is_ok(),
                };
                if !is_renewed {
                    return;
                }
            }
        }
    }

    /// Releases the lock. Returns false if the lock had already been lost. Dropping a lock, or this future,
    /// releases it in the background.
    ///
    /// # Errors
    /// See [`Error`]. The lock then expires with its lease.
    pub async fn release(self) -> Result<bool, Error> {
        drop(self.releases_when_dropped);
        self.renewal.await.unwrap_or(Err(Error::NotSent))
    }
}

impl Lease {
    async fn new(client: &Client, name: &[u8], duration: Duration, options: &Options) -> Result<Lease, Error> {
        let unsuitable = |reason| Err(Error::unsuitable_keyspace(&options.keyspace, reason));
        if !(LEASE_MIN..=LEASE_MAX).contains(&duration) || name == FENCE_KEY.as_bytes() {
            return unsuitable(
                "a lock needs a lease of 2 s to one day, and a name other than rondo:fence, which is reserved",
            );
        }
        let keyspace = client.keyspace(options).await?;
        if keyspace.policy != ConflictPolicy::Register {
            return unsuitable(
                "locks need a keyspace of registers: create one with `rondo keyspace create NAME --policy register`",
            );
        }
        if keyspace.ttl_max.is_some() {
            return unsuitable(
                "locks need a keyspace without ttl-max, because their fencing token counter must not expire",
            );
        }
        // Make the holder's name unique. `RandomState` alone is not enough, because a forked process inherits its seed.
        // So also hash the process id and the time.
        let (process, now) = (std::process::id(), Instant::now());
        let holder = format!("pid {process} {:016x}", RandomState::new().hash_one((process, now))).into();
        let options = options.clone().context(Context::default()).ttl(duration);
        let options = options.max_staleness(Duration::ZERO).watched(false).keep_expiry(false);
        Ok(Lease { client: client.clone(), key: Bytes::copy_from_slice(name), holder, duration, options })
    }

    /// Starts to renew a lease that is held until `until`.
    fn into_lock(self, fence: u64, until: Instant) -> Lock {
        let ((sender, valid_until), (releases_when_dropped, released)) = (watch::channel(until), oneshot::channel());
        let renewal = tokio::spawn(self.hold(sender, released));
        Lock { fence, valid_until, releases_when_dropped, renewal }
    }

    /// Sends a renewal or a release.
    async fn change(&self, condition: Condition, action: Action) -> Result<bool, Error> {
        let ttl = matches!(action, Action::Put(_)).then_some(self.duration);
        Ok(self.client.change(&self.key, condition, action, &self.options.of_lease().ttl(ttl)).await?.is_made)
    }

    /// Renews the lease. Returns the time until which the lock is certainly held, or `None` if the lock is lost.
    async fn renew(&self) -> Result<Option<Instant>, Error> {
        let sent_at = Instant::now();
        let is_held = self.change(Condition::Value(self.holder.clone()), Action::Put(self.holder.clone())).await?;
        Ok(is_held.then(|| sent_at + (self.duration - LEASE_MARGIN)))
    }

    /// Like `renew`, but sends a further renewal to the next node after each `patience` without a success.
    ///
    /// Renewals may overlap: each holds only while the register names this holder, and its lease begins when it is
    /// applied. So a late one neither revives a released lock nor shortens the lease.
    async fn renew_at_any_node(&self, patience: Duration) -> Result<Option<Instant>, Error> {
        let renew = async |skipped_nodes| {
            Lease { options: Options { skipped_nodes, ..self.options.clone() }, ..self.clone() }.renew().await
        };
        let (mut race, mut skipped_nodes) = (Race::new(), 0);
        loop {
            race.start(skipped_nodes, renew(skipped_nodes));
            let next_at = Instant::now() + patience;
            while let Some((_, renewed)) = race.next(Some(next_at)).await {
                if renewed.is_ok() || race.is_empty() {
                    return renewed;
                }
            }
            skipped_nodes += 1;
        }
    }

    /// Renews the lease until the lock is lost or the `released` channel fires. On release, deletes the lock's key unless
    /// it belongs to another holder.
    async fn hold(
        self,
        valid_until: watch::Sender<Instant>,
        mut released: oneshot::Receiver<()>,
    ) -> Result<bool, Error> {
        let is_released = tokio::select! {
            _ = &mut released => true,
            () = self.renew_until_lost(&valid_until) => false,
        };
        let was_held = is_released && Instant::now() < *valid_until.borrow();
        drop(valid_until);
        if !is_released {
            // The lock counts as lost, but the holder may need the rest of the lease to stop its work. So do not delete
            // the key until the holder releases the lock.
            let _ = released.await;
        }
        match self.change(Condition::Value(self.holder.clone()), Action::Delete).await {
            Ok(is_deleted) => Ok(was_held && is_deleted),
            Err(_) if !was_held => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn renew_until_lost(&self, valid_until: &watch::Sender<Instant>) {
        let interval = (self.duration - LEASE_MARGIN) / 3;
        let pool = self.client.pool();
        let (mut pause, mut moves) = (interval, pool.moves());
        loop {
            let until = *valid_until.borrow();
            let renewal = async {
                // A move ends the pause, because a promoted site may lack the lock.
                pool.back_off(pause, moves).await;
                moves = pool.moves();
                self.renew_at_any_node(interval / 2).await
            };
            let renewed = tokio::select! {
                biased;
                () = sleep_until(until) => return,
                renewed = renewal => renewed,
            };
            pause = match renewed {
                Ok(None) => return,
                Ok(Some(until)) => {
                    valid_until.send_replace(until);
                    interval
                }
                Err(_) => RENEWAL_RETRY_AFTER,
            };
        }
    }
}
