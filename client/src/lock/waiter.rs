//! The task that waits for a lock and acquires it.
//!
//! ```text
//! Arriving ──queue empty, lock free──────────────────────────► holds the lock
//!    ╰─► Joining ──► Queued ──no waiter ahead, lock free──────► holds the lock
//! any stage ──the wait ends──► one last attempt, out of turn
//! ```
//!
//! The task outlives its caller, and never abandons a write. So it can remove all that it has written. It runs no code
//! of the program, and each of its requests has a timeout.

use bytes::Bytes;
use rondo_wire::message::reply::Refusal;
use rondo_wire::message::request::{Action, Condition};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::queue::QueueEntry;
use super::{Lease, Lock, fence};
use crate::error::{Changed, Error};
use crate::limits::{LOCK_BACKOFF_FIRST, LOCK_BACKOFF_MAX, LOCK_WAITER_TTL};
use crate::retry::Backoff;
use crate::watch::{Watch, WatchEvent};

pub(super) struct Waiter {
    lease: Lease,
    entry: Option<QueueEntry>,
    stage: Stage,
    /// Completes when the wait ends. `None` once it has.
    stop: Option<oneshot::Receiver<()>>,
    /// The result for a caller that cannot await `reply`: the latest error, or `None` if another client is ahead.
    failure: watch::Sender<Option<Error>>,
    reply: oneshot::Sender<Result<Option<Lock>, Error>>,
    /// True if the lock's key may have this waiter's name.
    may_hold: bool,
    backoff: Backoff,
    lock_watch: Watch,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Arriving,
    Joining,
    Queued,
}

/// The result of a successful attempt.
struct Grant {
    fence: u64,
    valid_until: Instant,
}

impl Waiter {
    /// Acquires the lock of `lease`. Returns `None` if another client still holds it when `stop` completes.
    pub(super) async fn acquire(
        lease: Lease,
        stop: oneshot::Receiver<()>,
        failure: watch::Sender<Option<Error>>,
    ) -> Result<Option<Lock>, Error> {
        let (reply, outcome) = oneshot::channel();
        let waiter = Waiter {
            entry: QueueEntry::new(&lease),
            stage: Stage::Arriving,
            stop: Some(stop),
            failure,
            reply,
            may_hold: false,
            backoff: Backoff::new(LOCK_BACKOFF_FIRST, LOCK_BACKOFF_MAX),
            lock_watch: watch_of(&lease, &lease.key),
            lease,
        };
        tokio::spawn(waiter.run());
        outcome.await.unwrap_or(Err(Error::NotSent))
    }

    async fn run(mut self) {
        let outcome = self.wait().await;
        let Waiter { lease, entry, reply, may_hold, failure, .. } = self;
        let leave = async {
            if let Some(entry) = entry {
                entry.leave().await;
            }
        };
        if let Ok(Some(Grant { fence, valid_until })) = outcome {
            // If the caller was cancelled, the lock is dropped here, which releases it.
            let _ = reply.send(Ok(Some(lease.into_lock(fence, valid_until))));
            return leave.await;
        }
        failure.send_replace(outcome.as_ref().err().cloned());
        let release = async {
            if may_hold {
                // After an error the key expires with its lease.
                let _ = lease.change(Condition::Value(lease.holder.clone()), Action::Delete).await;
            }
        };
        // The reply comes last, because the caller's process may exit next.
        tokio::join!(leave, release);
        let _ = reply.send(outcome.map(|_| None));
    }

    async fn wait(&mut self) -> Result<Option<Grant>, Error> {
        let began = Instant::now();
        while self.unless_stopped(async {}).await.is_some() {
            let outcome = self.step().await;
            if !matches!(outcome, Ok(Some(_))) {
                self.failure.send_replace(outcome.as_ref().err().cloned());
            }
            match outcome {
                Ok(None) => {}
                // A call that has never had an answer gives up when a holder would: after one lease.
                Err(error)
                    if is_transient(&error)
                        && (self.stage != Stage::Arriving || began.elapsed() < self.lease.duration) =>
                {
                    self.pause().await;
                }
                outcome => return outcome,
            }
        }
        if self.reply.is_closed() { Ok(None) } else { self.attempt().await }
    }

    async fn step(&mut self) -> Result<Option<Grant>, Error> {
        match (self.stage, &mut self.entry) {
            (Stage::Arriving, entry) => {
                let is_first = match entry {
                    Some(entry) => entry.is_queue_empty().await?,
                    None => true,
                };
                let grant = if is_first { self.attempt().await? } else { None };
                self.stage = Stage::Joining;
                Ok(grant)
            }
            (Stage::Joining, Some(entry)) if !entry.has_joined() => {
                entry.join().await?;
                if !entry.has_joined() {
                    self.pause().await;
                }
                Ok(None)
            }
            (Stage::Joining, _) => {
                self.stage = Stage::Queued;
                Ok(None)
            }
            (Stage::Queued, entry) => match entry.as_ref().and_then(QueueEntry::predecessor_key) {
                Some(key) => self.follow_predecessor(key).await.map(|()| None),
                None => self.attempt_when_free().await,
            },
        }
    }

    /// Waits until the key of the waiter ahead disappears, and then moves up. Returns earlier if the watch fails.
    async fn follow_predecessor(&mut self, key: Bytes) -> Result<(), Error> {
        let found = self.lease.client.get(&key, &self.lease.options.clone().ttl(None)).await?;
        let (mut last_value, mut is_present) = (found.value().cloned(), found.is_found());
        let mut watch = watch_of(&self.lease, &key);
        while is_present {
            let renew_at = self.keep_entry_alive().await;
            match self.unless_stopped(next_event(&mut watch, renew_at)).await {
                Some(Ok(Some(WatchEvent::Key { get, .. }))) => {
                    is_present = get.is_found();
                    last_value = get.value().cloned().or(last_value);
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => {
                    self.pause().await;
                    return Ok(());
                }
            }
        }
        self.entry.iter_mut().for_each(|entry| entry.advance(last_value.take()));
        Ok(())
    }

    /// Waits until the lock may be free, and tries to acquire it. If the watch fails, waits for one backoff delay
    /// instead.
    async fn attempt_when_free(&mut self) -> Result<Option<Grant>, Error> {
        // Force a fresh read. Another client may have acquired and released the lock since the last event. The watch
        // would then see no change, and would never report that the lock is free.
        self.lock_watch.repeat(&self.lease.key);
        while !self.may_hold {
            let renew_at = self.keep_entry_alive().await;
            let event = next_event(&mut self.lock_watch, renew_at);
            match unless_stopped(&mut self.stop, &mut self.reply, event).await {
                Some(Ok(Some(WatchEvent::Key { get, .. }))) if !get.is_found() => break,
                Some(Ok(_)) => {}
                Some(Err(_)) => {
                    self.pause().await;
                    break;
                }
                None => return Ok(None),
            }
        }
        self.attempt().await
    }

    /// Runs the three steps that acquire the lock. It continues an attempt that an error has interrupted.
    async fn attempt(&mut self) -> Result<Option<Grant>, Error> {
        let Lease { client, key, holder, options, .. } = &self.lease;
        let put = client.change(key, Condition::Absent, Action::Put(holder.clone()), options).await;
        self.may_hold = match &put {
            Ok(change) => change.is_made || change.value.as_ref() == Some(holder),
            Err(error) => self.may_hold || error.changed() == Changed::Perhaps || is_forgotten(error),
        };
        if !put.map(|_| self.may_hold)? || self.reply.is_closed() {
            return Ok(None);
        }
        let Some(fence) = fence::draw(&self.lease).await? else { return Ok(None) };
        Ok(self.lease.renew().await?.map(|valid_until| Grant { fence, valid_until }))
    }

    /// Renews the entry in the queue if that is due, and returns when it is due next.
    async fn keep_entry_alive(&mut self) -> Option<Instant> {
        let entry = self.entry.as_mut()?;
        // An entry that expires only lets its successor move up.
        let _ = entry.keep_alive().await;
        entry.renew_at()
    }

    async fn pause(&mut self) {
        let delay = sleep(self.backoff.next_delay());
        self.unless_stopped(delay).await;
    }

    async fn unless_stopped<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        unless_stopped(&mut self.stop, &mut self.reply, future).await
    }
}

/// Awaits `future`. Returns `None` as soon as the wait has ended or the caller is cancelled.
async fn unless_stopped<T, R>(
    stop: &mut Option<oneshot::Receiver<()>>,
    reply: &mut oneshot::Sender<R>,
    future: impl Future<Output = T>,
) -> Option<T> {
    let output = tokio::select! {
        biased;
        _ = stop.as_mut()? => None,
        () = reply.closed() => None,
        output = future => Some(output),
    };
    stop.take_if(|_| output.is_none());
    output
}

fn watch_of(lease: &Lease, key: &[u8]) -> Watch {
    let mut watch = lease.client.watch([key], &lease.options);
    // The requests of a dropped watch stay at the replicas for this long.
    watch.set_wait(LOCK_WAITER_TTL);
    watch
}

/// Returns the next event of `watch`, or `None` at the time `until`.
async fn next_event(watch: &mut Watch, until: Option<Instant>) -> Result<Option<WatchEvent>, Error> {
    tokio::select! {
        event = watch.next() => event.map(Some),
        () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => Ok(None),
    }
}

/// True if a register has served too many other clients to tell whether it has applied a change.
pub(super) fn is_forgotten(error: &Error) -> bool {
    matches!(error, Error::Refused { refusal: Refusal::NotRemembered, .. })
}

/// True if waiting can continue after `error`. All steps can be repeated after an unknown outcome.
fn is_transient(error: &Error) -> bool {
    let has_node_closed = matches!(error, Error::Rejected { .. }) && error.changed() == Changed::Perhaps;
    error.is_retryable() || is_forgotten(error) || has_node_closed
}
