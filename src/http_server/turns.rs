//! The order in which the thread of the REST port starts new work.
//!
//! The runtime polls its tasks first in, first out. If every request started on arrival, each step of a request in
//! progress would wait behind all new ones. So new work waits here, and each *turn*, one pass over the runnable tasks,
//! starts only a little of it:
//!
//! | Work | Starts in a turn | Order | Under [overload](super::overload) |
//! |---|---|---|---|
//! | requests | 16 | oldest first | further ones are refused |
//! | refusals | 16 | oldest first | wait |
//! | batches | one, but in every fourth turn only while requests wait | oldest first | wait |
//! | TLS handshakes | the same | newest first, because the oldest clients are about to give up | wait |
//! | connections | any number, but one in 100 ms while requests or refusals wait | oldest first | wait in the kernel |
//!
//! A refusal is cheap but not free: at many times the capacity, refusing at once would take all the time. A refusal
//! that waits keeps its connection from sending more, and a connection that is not accepted costs nothing.
//!
//! Turns are short while the thread has time, whatever the requests in progress wait for. So a slow disk, a slow client
//! or a long poll delays no start. Work whose client leaves is dropped while it waits, and uses no start.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;

use super::overload::PortOverload;
use crate::limits::{
    HTTP_ACCEPT_PAUSE, HTTP_REFUSALS_QUEUED_MAX, HTTP_TURN_REFUSALS, HTTP_TURN_STARTS, HTTP_TURNS_PER_BULK,
    HTTP_TURNS_QUEUED,
};

#[derive(Debug, Default)]
pub(crate) struct Turns {
    queues: Mutex<Queues>,
    has_work: Notify,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum NewWork {
    Request,
    Refusal,
    Batch,
    Handshake,
    Connection,
}

#[derive(Debug, Default)]
struct Queues {
    requests: VecDeque<(Instant, oneshot::Sender<()>)>,
    refusals: VecDeque<oneshot::Sender<()>>,
    batches: VecDeque<oneshot::Sender<()>>,
    /// One task accepts all connections.
    connection: Option<(Instant, oneshot::Sender<()>)>,
    handshakes: Vec<oneshot::Sender<()>>,
    /// The requests that may still start in this turn.
    starts_left: usize,
    refusals_left: usize,
    turns_without_bulk: u32,
    overload: PortOverload,
}

impl Turns {
    /// True if the port is overloaded, and must refuse a request that has just arrived.
    pub(crate) fn refuses(&self) -> bool {
        let mut queues = self.lock();
        queues.is_full() && queues.overload.refuses(Instant::now())
    }

    /// Waits until `work` may start.
    pub(crate) async fn wait(&self, work: NewWork) {
        let Some(start) = self.lock().enter(work, Instant::now) else { return };
        self.has_work.notify_one();
        start.await.expect("a waiting sender is dropped only with its receiver");
    }

    /// Begins a turn after each pass over the runnable tasks, while there is new work. It must run as a task of its own.
    pub(crate) async fn run(&self) {
        loop {
            self.has_work.notified().await;
            loop {
                yield_now().await;
                if !self.lock().begin_turn(Instant::now()) {
                    break;
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queues {
    fn is_full(&self) -> bool {
        HTTP_TURNS_QUEUED * HTTP_TURN_STARTS <= self.requests.len()
    }

    /// Queues `work`. Returns `None` if it may start at once.
    fn enter(&mut self, work: NewWork, now: impl FnOnce() -> Instant) -> Option<oneshot::Receiver<()>> {
        let may_start = match work {
            NewWork::Request => take_one(&mut self.starts_left),
            NewWork::Refusal => take_one(&mut self.refusals_left) || HTTP_REFUSALS_QUEUED_MAX <= self.refusals.len(),
            NewWork::Batch | NewWork::Handshake => false,
            NewWork::Connection => self.requests.is_empty() && self.refusals.is_empty(),
        };
        if may_start {
            return None;
        }
        let (start, started) = oneshot::channel();
        match work {
            NewWork::Request => self.requests.push_back((now(), start)),
            NewWork::Refusal => self.refusals.push_back(start),
            NewWork::Connection => self.connection = Some((now(), start)),
            NewWork::Batch => self.batches.push_back(start),
            NewWork::Handshake => self.handshakes.push(start),
        }
        Some(started)
    }

    /// Starts the work of one turn. Returns true if another turn must follow.
    fn begin_turn(&mut self, now: Instant) -> bool {
        self.starts_left = HTTP_TURN_STARTS;
        self.refusals_left = HTTP_TURN_REFUSALS;
        while 0 < self.starts_left
            && let Some((queued, start)) = self.requests.pop_front()
        {
            self.overload.on_start(queued, now);
            self.starts_left -= usize::from(start.send(()).is_ok());
        }
        while 0 < self.refusals_left
            && let Some(start) = self.refusals.pop_front()
        {
            self.refusals_left -= usize::from(start.send(()).is_ok());
        }
        let is_drained = 0 < self.starts_left;
        if is_drained {
            self.overload.on_drained();
        }
        let has_time = is_drained && self.refusals.is_empty();
        if let Some((_, start)) = self.connection.take_if(|(since, _)| has_time || *since + HTTP_ACCEPT_PAUSE <= now) {
            // It fails only for the accepting task of a port that has closed.
            let _ = start.send(());
        }
        self.turns_without_bulk += 1;
        if is_drained || HTTP_TURNS_PER_BULK <= self.turns_without_bulk {
            self.start_bulk();
        }
        !is_drained || !self.refusals.is_empty() || !self.batches.is_empty() || !self.handshakes.is_empty()
    }

    fn start_bulk(&mut self) {
        self.turns_without_bulk = 0;
        self.batches.retain(|start| !start.is_closed());
        self.handshakes.retain(|start| !start.is_closed());
        for start in self.batches.pop_front().into_iter().chain(self.handshakes.pop()) {
            // The receiver is dropped only by this thread, and was just found open.
            let _ = start.send(());
        }
    }
}

fn take_one(left: &mut usize) -> bool {
    let has_one = 0 < *left;
    *left -= usize::from(has_one);
    has_one
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The time of the thread that a request takes. A refusal takes a twentieth of it.
    const COST: Duration = Duration::from_micros(200);
    const CAPACITY: f64 = 5000.0;

    /// A thread that runs in simulated time.
    struct Thread {
        queues: Queues,
        now: Instant,
        waiting: VecDeque<(Instant, oneshot::Receiver<()>)>,
        refusals: Vec<oneshot::Receiver<()>>,
        waits: Vec<Duration>,
        refused: usize,
    }

    impl Thread {
        fn new() -> Thread {
            let (queues, waiting) = (Queues::default(), VecDeque::new());
            Thread { queues, now: Instant::now(), waiting, refusals: Vec::new(), waits: Vec::new(), refused: 0 }
        }

        fn arrive(&mut self) {
            if self.queues.is_full() && self.queues.overload.refuses(self.now) {
                self.refusals.extend(self.queues.enter(NewWork::Refusal, || self.now));
                self.refused += 1;
                self.now += COST / 20;
            } else if let Some(start) = self.queues.enter(NewWork::Request, || self.now) {
                self.waiting.push_back((self.now, start));
            } else {
                self.serve(self.now);
            }
        }

        fn serve(&mut self, arrived: Instant) {
            self.waits.push(self.now - arrived);
            self.now += COST;
        }

        fn turn(&mut self) {
            self.now += COST / 20;
            self.queues.begin_turn(self.now);
            self.refusals.retain_mut(|start| start.try_recv().is_err());
            while let Some((arrived, start)) = self.waiting.front_mut()
                && start.try_recv().is_ok()
            {
                let arrived = *arrived;
                self.waiting.pop_front();
                self.serve(arrived);
            }
        }

        /// Offers random arrivals at `load` times the capacity. Returns the goodput relative to the capacity.
        fn offer(&mut self, load: f64, seconds: u32) -> f64 {
            let (mut next, end) = (self.now, self.now + Duration::from_secs(seconds.into()));
            self.waits.clear();
            self.refused = 0;
            let mut draws = (0u64..).map(|draw| xxhash_rust::xxh3::xxh3_64(&draw.to_le_bytes()) as u32);
            while self.now < end {
                let polled = self.now;
                while next <= polled {
                    let uniform = (f64::from(draws.next().expect("it is endless")) + 1.0) / 2f64.powi(32);
                    next += Duration::from_secs_f64(-uniform.ln() / (load * CAPACITY));
                    self.arrive();
                }
                self.turn();
            }
            f64::from(self.waits.len() as u32) / CAPACITY / f64::from(seconds)
        }

        /// Keeps `clients` requests open. A refused client asks again in the next turn.
        fn keep_open(&mut self, clients: usize, seconds: u64) {
            let end = self.now + Duration::from_secs(seconds);
            self.waits.clear();
            self.refused = 0;
            while self.now < end {
                (self.waiting.len() + self.refusals.len()..clients).for_each(|_| self.arrive());
                self.turn();
            }
        }
    }

    #[test]
    fn an_overloaded_thread_serves_its_capacity_with_short_waits_and_recovers() {
        for (load, goodput_min) in [(1.2, 0.95), (2.0, 0.9), (5.0, 0.75)] {
            let mut thread = Thread::new();
            thread.offer(0.8, 5);
            assert_eq!(thread.refused, 0);
            thread.offer(load, 2);
            let goodput = thread.offer(load, 5);
            let longest = thread.waits.iter().max().copied();
            assert!(goodput_min < goodput && longest < Some(COST * 100), "{load}: {goodput}, {longest:?}");
            thread.offer(0.8, 1);
            thread.offer(0.8, 5);
            assert_eq!(thread.refused, 0, "after {load}");
        }
    }

    #[test]
    fn neither_a_burst_nor_clients_that_wait_for_their_answers_are_refused() {
        let mut thread = Thread::new();
        (0..1500).for_each(|_| thread.arrive());
        (0..100).for_each(|_| thread.turn());
        assert_eq!((thread.waits.len(), thread.refused), (1500, 0));
        thread.keep_open(400, 5);
        assert_eq!(thread.refused, 0);
    }

    #[test]
    fn clients_that_retry_at_once_neither_stop_the_work_nor_prolong_an_overload_for_ever() {
        let mut thread = Thread::new();
        thread.keep_open(2000, 2);
        assert!(0 < thread.refused && 8000 < thread.waits.len(), "{} served", thread.waits.len());
        thread.keep_open(400, 60);
        thread.keep_open(400, 1);
        assert_eq!(thread.refused, 0);
    }

    #[test]
    fn batches_and_handshakes_come_after_requests_but_never_starve() {
        let (mut queues, now) = (Queues::default(), Instant::now());
        let mut enter = |work| queues.enter(work, || now).expect("no turn has begun");
        let _requests: Vec<_> = (0..1000).map(|_| enter(NewWork::Request)).collect();
        let mut bulk = [NewWork::Batch, NewWork::Batch, NewWork::Handshake, NewWork::Handshake].map(&mut enter);
        drop(enter(NewWork::Handshake));
        let mut started_after = |turns| {
            (0..turns).for_each(|_| assert!(queues.begin_turn(now)));
            bulk.each_mut().map(|start| start.try_recv().is_ok())
        };
        assert_eq!(started_after(HTTP_TURNS_PER_BULK - 1), [false; 4]);
        assert_eq!(started_after(1), [true, false, false, true]);
        assert_eq!(started_after(HTTP_TURNS_PER_BULK), [false, true, true, false]);
    }

    #[test]
    fn a_connection_waits_only_while_requests_or_refusals_do_and_never_starves() {
        let (mut queues, now) = (Queues::default(), Instant::now());
        assert!(queues.enter(NewWork::Connection, || now).is_none());
        let _refusal = queues.enter(NewWork::Refusal, || now);
        let mut connection = queues.enter(NewWork::Connection, || now).expect("a refusal waits");
        assert!(!queues.begin_turn(now) && connection.try_recv().is_ok());
        let _requests: Vec<_> = (0..1000).map(|_| queues.enter(NewWork::Request, || now)).collect();
        let mut connection = queues.enter(NewWork::Connection, || now).expect("requests wait");
        assert!((0..10).all(|_| queues.begin_turn(now) && connection.try_recv().is_err()));
        assert!(queues.begin_turn(now + HTTP_ACCEPT_PAUSE) && connection.try_recv().is_ok());
    }

    #[test]
    fn requests_whose_clients_have_left_use_no_start() {
        let (mut queues, now) = (Queues::default(), Instant::now());
        (0..1000).for_each(|_| drop(queues.enter(NewWork::Request, || now)));
        let mut last = queues.enter(NewWork::Request, || now).expect("no turn has begun");
        assert!(!queues.begin_turn(now) && last.try_recv().is_ok());
    }
}
