//! Limits the memory of REST and gRPC requests. The memory is divided into three pools:
//!
//! | Pool | Holds | If it is full |
//! |---|---|---|
//! | requests | the headers and the async task of each request | the request is refused |
//! | values | request bodies; operations, results and responses | a body is refused; other uses wait |
//! | reserve | what one request at a time cannot get from the values pool | other such requests wait |
//!
//! Invariants:
//! 1. Memory that a request holds across an `await` is counted. Temporary copies made by a parser or an encoder are
//!    not. The HTTP port has one thread, so only one request at a time has such copies. They count as part of the
//!    process's fixed memory.
//! 2. A request body never waits for memory. HTTP/2 would buffer a waiting body, which would use up the connection's
//!    flow-control window. That would stall the other bodies on the connection, even those that already have memory.
//! 3. The request that holds the reserve never waits for memory. This prevents a deadlock: batches grow while they run,
//!    so they could each hold a part of the values pool and wait for each other.
//!
//! When a request lacks memory, slow clients that hold memory are disconnected to free it. This happens before the
//! request is refused, and while it waits: see [`Transfers`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::request::Parts;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use super::transfers::{Pool, Transfers, UnderWay};
use super::{Problem, RestTotals};
use crate::limits::{
    API_EVICTED_WITHIN, API_HEADER_BYTES, API_REQUEST_BYTES, API_REQUESTS_BYTES_MAX, API_RESERVE_BYTES,
    API_SPACE_LOOK_INTERVAL, API_VALUES_BYTES_MAX,
};

/// The memory budget of the REST and gRPC port. It tracks the free memory, and the uploads and downloads that hold
/// memory while they wait for a client.
#[derive(Clone)]
pub(super) struct Budget(Arc<Pools>);

struct Pools {
    requests: Arc<Semaphore>,
    values: Arc<Semaphore>,
    /// Guards the reserve, the fallback memory pool that one waiting request at a time can use. It has a single permit.
    reserve: Arc<Semaphore>,
    /// Queues the requests that wait for memory, in order of arrival.
    queue: Mutex<()>,
    transfers: Transfers,
    /// How long an upload or download can take before it counts as slow. A slow one can be cancelled to free its
    /// memory.
    slow_after: Duration,
    totals: Arc<RestTotals>,
}

/// The memory that one request has reserved for its operations, their results and its response.
pub(super) struct Reservation {
    budget: Budget,
    used: usize,
    values: OwnedSemaphorePermit,
    reserve: Option<OwnedSemaphorePermit>,
}

/// A guard for the memory of a response that its client has not received yet. The memory counts against the budget
/// until the guard is dropped.
pub(super) struct ClientHold {
    _permits: [Option<OwnedSemaphorePermit>; 2],
    _transfers: [Option<UnderWay>; 2],
}

impl Budget {
    pub(super) fn new(slow_after: Duration, totals: Arc<RestTotals>) -> Budget {
        let [requests, values, reserve] =
            [API_REQUESTS_BYTES_MAX, API_VALUES_BYTES_MAX, 1].map(|permits| Arc::new(Semaphore::new(permits)));
        let (queue, transfers) = (Mutex::default(), Transfers::default());
        Budget(Arc::new(Pools { requests, values, reserve, queue, transfers, slow_after, totals }))
    }

    /// Reserves memory for a request's headers and for the task that serves it.
    pub(super) async fn admit(&self, head: &Parts) -> Result<OwnedSemaphorePermit, Problem> {
        let headers = head.headers.iter().map(|(name, value)| API_HEADER_BYTES + name.as_str().len() + value.len());
        // Count the path three times, because it is also decoded into a key, which the internal client then copies.
        let path = 3 * head.uri.path_and_query().map_or(0, |path| path.as_str().len());
        self.take(Pool::Requests, API_REQUEST_BYTES + path + headers.sum::<usize>()).await
    }

    /// Takes `bytes` bytes from `pool` without joining the queue of requests that wait for memory. If `pool` has too
    /// little free memory, disconnects slow clients to free some. Returns a "busy" error if that does not free enough
    /// in time.
    pub(super) async fn take(&self, pool: Pool, bytes: usize) -> Result<OwnedSemaphorePermit, Problem> {
        if let Some(permit) = self.try_take(pool, bytes) {
            return Ok(permit);
        }
        if !self.evict(pool, bytes) {
            return Err(busy());
        }
        let freed = Arc::clone(self.semaphore(pool)).acquire_many_owned(bytes as u32);
        timeout(API_EVICTED_WITHIN, freed).await.ok().and_then(Result::ok).ok_or_else(busy)
    }

    /// Creates an empty reservation.
    pub(super) fn reservation(&self) -> Reservation {
        Reservation { budget: self.clone(), used: 0, values: self.no_values(), reserve: None }
    }

    /// Returns an empty semaphore permit from the memory pool for values. Permits acquired later can be merged into it.
    pub(super) fn no_values(&self) -> OwnedSemaphorePermit {
        self.try_take(Pool::Values, 0).expect("the pools are never closed")
    }

    /// Registers an upload or download that holds `bytes` bytes of `pool` until the client completes it. If the client
    /// is slow, it can then be disconnected to free that memory.
    pub(super) fn transfer(&self, head: &Parts, pool: Pool, bytes: usize) -> UnderWay {
        // Requests in tests have no connection handle, so fall back on a default one.
        self.0.transfers.begin(head.extensions.get().cloned().unwrap_or_default(), pool, bytes)
    }

    /// Returns a guard that keeps a request's memory reserved until its response has been sent. `share` is the permit
    /// that `admit` acquired for the request's headers and task.
    pub(super) fn hold_for_client(&self, head: &Parts, share: OwnedSemaphorePermit) -> ClientHold {
        let transfer = self.transfer(head, Pool::Requests, share.num_permits());
        ClientHold { _permits: [Some(share), None], _transfers: [Some(transfer), None] }
    }

    fn try_take(&self, pool: Pool, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(self.semaphore(pool)).try_acquire_many_owned(bytes.try_into().ok()?).ok()
    }

    /// Disconnects slow clients so that `pool` has `bytes` bytes free. Returns false if that is not possible.
    fn evict(&self, pool: Pool, bytes: usize) -> bool {
        let lacking = bytes.saturating_sub(self.semaphore(pool).available_permits());
        let evicted = self.0.transfers.evict(pool, lacking, self.0.slow_after);
        self.0.totals.evicted.fetch_add(evicted.unwrap_or(0), Ordering::Relaxed);
        evicted.is_some()
    }

    fn semaphore(&self, pool: Pool) -> &Arc<Semaphore> {
        match pool {
            Pool::Requests => &self.0.requests,
            Pool::Values => &self.0.values,
            Pool::Reserve => &self.0.reserve,
        }
    }
}

impl Reservation {
    /// Reserves `bytes` more bytes of memory for this request. If they are not free, waits for them until the deadline
    /// `until`.
    pub(super) async fn add(&mut self, bytes: usize, until: Instant) -> Result<(), Problem> {
        self.wait_for(bytes, until).await;
        if self.try_add(bytes) { Ok(()) } else { Err(busy()) }
    }

    /// Reserves `bytes` more bytes for this request from the shared memory pool for values. Unlike `add`, it does not
    /// queue behind other requests, and never uses the fallback pool.
    pub(super) async fn add_shared(&mut self, bytes: usize) -> Result<(), Problem> {
        self.values.merge(self.budget.take(Pool::Values, bytes).await?);
        self.used += bytes;
        Ok(())
    }

    /// Reserves `bytes` more bytes of memory for this request, without waiting. Returns false if they are not
    /// available.
    pub(super) fn try_add(&mut self, bytes: usize) -> bool {
        let fits = self.try_fit(self.used + bytes);
        if fits {
            self.used += bytes;
        }
        fits
    }

    /// Waits until this request can reserve `bytes` more bytes of memory, either from the shared pool or from the
    /// fallback reserve. Gives up at the deadline `until`.
    pub(super) async fn wait_for(&mut self, bytes: usize, until: Instant) {
        let total = self.used + bytes;
        if self.reserve.is_some() || self.try_fit(total) {
            return;
        }
        let budget = self.budget.clone();
        let wait = async {
            let _first = budget.0.queue.lock().await;
            while self.reserve.is_none() && !self.try_fit(total) {
                let reserve = timeout(API_SPACE_LOOK_INTERVAL, Arc::clone(&budget.0.reserve).acquire_owned());
                self.reserve = reserve.await.ok().and_then(Result::ok);
                if self.reserve.is_none() && !budget.evict(Pool::Values, total - self.values.num_permits()) {
                    budget.evict(Pool::Reserve, 1);
                }
            }
        };
        // Ignore a timeout here. The caller notices it when its next `try_add` fails.
        let _ = timeout_at(until, wait).await;
    }

    /// Sets this request's total memory use to `bytes`, and releases whatever it has reserved beyond that.
    pub(super) fn settle(&mut self, bytes: usize) {
        self.used = bytes;
        self.try_fit(bytes);
        if let Some(spare) = self.values.num_permits().checked_sub(bytes) {
            drop((self.values.split(spare), self.reserve.take()));
        }
    }

    /// Shrinks the memory reservation to `bytes`, and keeps it until the response to this request has been sent.
    pub(super) fn hold_for_client(mut self, head: &Parts, bytes: usize) -> ClientHold {
        self.settle(bytes);
        let Reservation { budget, values, reserve, .. } = self;
        let transfers = [
            Some(budget.transfer(head, Pool::Values, values.num_permits())),
            reserve.as_ref().map(|_| budget.transfer(head, Pool::Reserve, 1)),
        ];
        ClientHold { _permits: [Some(values), reserve], _transfers: transfers }
    }

    fn try_fit(&mut self, total: usize) -> bool {
        let lacking = total.saturating_sub(self.values.num_permits());
        let Some(more) = self.budget.try_take(Pool::Values, lacking) else {
            return self.reserve.is_some() && lacking <= API_RESERVE_BYTES;
        };
        self.values.merge(more);
        true
    }
}

pub(super) fn busy() -> Problem {
    Problem::busy("the node's memory limit for REST and gRPC requests is reached; try later")
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;
    use futures_lite::future::poll_once;
    use std::pin::pin;
    use tokio::task::JoinSet;

    const MIB: usize = 1 << 20;
    const NEVER: Duration = Duration::from_secs(3600);

    fn later() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    fn is_all_free(budget: &Budget) -> bool {
        (budget.0.values.available_permits(), budget.0.reserve.available_permits()) == (API_VALUES_BYTES_MAX, 1)
    }

    #[test]
    async fn a_reservation_waits_until_others_return_their_memory() {
        let budget = Budget::new(NEVER, Arc::default());
        let [mut first, mut second, mut third] = [(); 3].map(|()| budget.reservation());
        first.add(API_VALUES_BYTES_MAX, later()).await.expect("all is free");
        second.add(API_RESERVE_BYTES, later()).await.expect("the reserve is free");
        assert!(second.add(1, later()).await.is_err(), "the holder of the reserve does not wait");
        assert!(budget.take(Pool::Values, 1).await.is_err(), "a body does not wait");
        assert!(third.add(1, Instant::now()).await.is_err(), "its time is over");
        {
            let mut waiting = pin!(third.add(MIB, later()));
            assert!(poll_once(&mut waiting).await.is_none());
            first.settle(API_VALUES_BYTES_MAX - MIB);
            waiting.await.expect("there is space now");
        }
        drop((first, second, third));
        assert!(is_all_free(&budget));
    }

    #[test]
    async fn reservations_that_grow_together_all_finish() {
        let (budget, mut tasks) = (Budget::new(NEVER, Arc::default()), JoinSet::new());
        for _ in 0..40 {
            let mut reservation = budget.reservation();
            tasks.spawn(async move {
                for _ in 0..12 {
                    reservation.add(MIB, later()).await.expect("it gets its turn");
                    tokio::task::yield_now().await;
                }
            });
        }
        tasks.join_all().await;
        assert!(is_all_free(&budget));
    }

    #[test]
    async fn heads_count_by_their_size() {
        let budget = Budget::new(NEVER, Arc::default());
        let request = Request::builder().header("a", "x".repeat(16 * 1024)).body(()).expect("a request");
        let (head, mut admitted) = (request.into_parts().0, Vec::new());
        while let Ok(share) = budget.admit(&head).await {
            admitted.push(share);
        }
        assert!((500..API_REQUESTS_BYTES_MAX / (16 * 1024)).contains(&admitted.len()), "{}", admitted.len());
    }
}
