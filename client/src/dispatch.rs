//! Sends one attempt of a request to the best node, without waiting for a late one.
//!
//! This performs the "Rules for clients" of `docs/spec/wire.md`, with the types of [`rondo_wire::lateness`]. A read
//! may go to several nodes, and the first success counts. A write goes to one node only, but while it waits for a
//! connection, nothing is sent, so other nodes may be tried. Retries are left to the caller, except those that
//! [`change`] makes while a silent node has a change of a register.

mod change;

use core::time::Duration;
use std::sync::Arc;

use rondo_wire::lateness::HedgePolicy;
use rondo_wire::limits::BATCH_ITEMS_MAX;
use rondo_wire::message::BatchKind;
use rondo_wire::message::reply::Refusal;
use rondo_wire::message::request::DataRequest;
use tokio::time::Instant;

use crate::connection::{Ask, Connection};
use crate::error::{BadInput, Error, NotOpened};
use crate::gate::Pass;
use crate::limits::{BATCH_HEDGE_DELAY_MAX, NEIGHBOUR_SILENT_AFTER, NODE_SILENT_AFTER, NODE_SILENT_AFTER_GETS};
use crate::mutex::lock;
use crate::node_health::{Patience, Standing};
use crate::options::RequestClass;
use crate::pool::Pool;
use crate::race::Race;
use crate::retry::RetryBudget;
use crate::routing::Target;
use crate::session::Answer;

/// The latencies of a client's gets, and its budgets for hedges.
#[derive(Debug)]
pub(crate) struct GetTimes {
    policy: HedgePolicy,
    /// A moving average. It keeps the nodes of a distant cluster from counting as silent.
    average: Duration,
    /// Pays for hedges beside silent nodes. It is not the budget of retries, which useless hedges must not empty.
    beside_silent: RetryBudget,
}

/// What decides the order of the nodes for one attempt, besides their standing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Preference<'a> {
    /// How many of the first targets serve the request equally well. The least overdue of them comes first.
    pub(crate) equals: usize,
    /// The address at which the previous attempt has failed. This one begins with the next.
    pub(crate) failed_at: Option<&'a Arc<str>>,
    /// How many answering nodes the first attempt skips.
    pub(crate) skipped: usize,
}

/// The end of one attempt.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) answer: Result<Answer, Error>,
    /// The node that the request was sent to; `None` if no node could be reached.
    pub(crate) address: Option<Arc<str>>,
    /// The time from sending to the answer.
    pub(crate) round_trip: Duration,
}

/// The targets of one attempt. Those that were tried come first.
struct Candidates<'a> {
    pool: &'a Arc<Pool>,
    targets: &'a mut [Target],
    class: RequestClass,
    tried: usize,
    patience: Patience,
    /// The most informative failure so far.
    failure: Attempt,
}

impl Default for GetTimes {
    fn default() -> GetTimes {
        GetTimes { policy: HedgePolicy::for_client(), average: Duration::ZERO, beside_silent: RetryBudget::default() }
    }
}

impl GetTimes {
    fn silent_after(&self) -> Duration {
        NODE_SILENT_AFTER.max(self.average * NODE_SILENT_AFTER_GETS)
    }

    fn note(&mut self, latency: Duration) {
        self.policy.note(latency);
        // The cap keeps one long stall from making the client patient with a hung node.
        self.average = self.average - self.average / 8 + latency.min(self.silent_after()) / 8;
    }
}

impl Pool {
    /// Sorts `targets`, which are in the order of the preference list, into the order in which an attempt tries them.
    pub(crate) fn order(self: &Arc<Pool>, targets: &mut [Target], preference: Preference<'_>) {
        let (now, patience) = (Instant::now(), self.patience());
        // A retry may need a slow node, because the others fail.
        let equals = match preference.failed_at {
            _ if self.has_neighbour() => 0,
            None => self.slow_nodes.put_last(targets, preference.equals, now),
            Some(_) => preference.equals,
        };
        let is_plain = preference.failed_at.is_none() && preference.skipped == 0;
        if is_plain && targets.first().is_none_or(|first| self.standing(first, now, patience) == Standing::TIMELY) {
            return;
        }
        sort(targets, Preference { equals, ..preference }, |target| self.standing(target, now, patience));
    }

    /// Sends `ask` to the first of `targets` that takes it. Moving on from an unreachable target does not count as a
    /// retry, because nothing was sent to it.
    pub(crate) async fn ask(
        self: &Arc<Pool>,
        targets: &mut [Target],
        ask: &Ask,
        class: RequestClass,
        deadline: Instant,
    ) -> Attempt {
        let now = Instant::now();
        let mut candidates = Candidates::new(self, targets, class, deadline.saturating_duration_since(now));
        let items = match ask {
            Ask::Data { request: DataRequest::Get { .. }, .. } | Ask::Ping | Ask::Topology => 1,
            Ask::Batch { kind: BatchKind::Get, items, .. } => items.len(),
            Ask::Keys(_) => BATCH_ITEMS_MAX,
            Ask::Data { .. } | Ask::Batch { .. } | Ask::Watch(_) => {
                return candidates.write(ask, deadline).await.unwrap_or(candidates.failure);
            }
        };
        let delay = (candidates.patience.hedge_delay * items as u32).min(BATCH_HEDGE_DELAY_MAX);
        let first_hedge = now + delay.min(deadline.saturating_duration_since(now) / 2);
        candidates.read(ask, first_hedge, deadline).await.unwrap_or(candidates.failure)
    }

    /// Connects to `target` if necessary, and sends `ask`.
    async fn send_to(self: &Arc<Pool>, target: Target, ask: &Ask, class: RequestClass, deadline: Instant) -> Attempt {
        match self.connection_until(&target, class, deadline).await {
            Ok(connection) => self.send(&connection, ask.clone(), deadline).await,
            Err(error) => Attempt::unsent(error),
        }
    }

    /// Sends a ping or a request for the topology to any node that answers, beginning with `first`.
    pub(crate) async fn ask_any_node(self: &Arc<Pool>, first: Option<Target>, ask: &Ask, deadline: Instant) -> Attempt {
        let mut targets = self.with_any_node(first.into_iter().collect());
        loop {
            self.order(&mut targets, Preference::default());
            let attempt = self.ask(&mut targets, ask, RequestClass::Ordinary, deadline).await;
            targets.retain(|target| Some(&target.address) != attempt.address.as_ref());
            if attempt.answer.is_ok() || attempt.address.is_none() || targets.is_empty() || deadline <= Instant::now() {
                return attempt;
            }
        }
    }

    fn patience(&self) -> Patience {
        let times = lock(&self.get_times);
        let least = if self.has_neighbour() { NEIGHBOUR_SILENT_AFTER } else { Duration::ZERO };
        Patience { hedge_delay: times.policy.delay(), silent_after: times.silent_after().max(least) }
    }
}

/// Puts the nodes that answer first, and orders them by `preference`.
fn sort(targets: &mut [Target], preference: Preference<'_>, standing: impl Fn(&Target) -> Standing) {
    let Preference { mut equals, failed_at, mut skipped } = preference;
    if let Some(failed) = targets.iter().position(|target| Some(&target.address) == failed_at) {
        targets.rotate_left(failed + 1);
        (equals, skipped) = (0, 0);
    }
    let rank = |(index, target): (usize, &Target)| match standing(target) {
        Standing::Answering(_) if equals <= index => (Standing::Answering(Duration::MAX), target.clone()),
        standing => (standing, target.clone()),
    };
    let mut ranked: Vec<(Standing, Target)> = targets.iter().enumerate().map(rank).collect();
    ranked.sort_by_key(|(standing, _)| *standing);
    let answering = ranked.partition_point(|(standing, _)| standing.is_answering());
    ranked[..answering].rotate_left(skipped % answering.max(1));
    targets.iter_mut().zip(ranked).for_each(|(target, (_, next))| *target = next);
}

impl Attempt {
    pub(crate) fn unsent(error: Error) -> Attempt {
        Attempt { answer: Err(error), address: None, round_trip: Duration::ZERO }
    }

    /// Reports the answers to the gate that has let the request pass.
    pub(crate) fn report(&self, pass: Pass<'_>) {
        let results = match &self.answer {
            Ok(Answer::Data(result)) => core::slice::from_ref(result),
            Ok(Answer::Batch(results)) => results,
            Ok(Answer::Pong | Answer::Topology(_) | Answer::NotUnderstood(_)) | Err(_) => return,
        };
        pass.answered(results.iter().map(|result| result.as_ref().err()));
    }

    /// True if the node has refused a request for one key as busy, and not for a quota.
    pub(crate) fn is_busy(&self) -> bool {
        let Ok(Answer::Data(Err(error))) = &self.answer else { return false };
        matches!(error, Error::Refused { refusal: Refusal::Busy, .. }) && error.quota().is_none()
    }

    fn is_success(&self) -> bool {
        match &self.answer {
            Ok(Answer::Data(result)) => result.is_ok(),
            Ok(Answer::Batch(results)) => results.iter().all(Result::is_ok),
            Ok(Answer::Pong | Answer::Topology(_)) => true,
            Ok(Answer::NotUnderstood(_)) | Err(_) => false,
        }
    }

    fn not_opened(&self) -> Option<NotOpened> {
        self.answer.as_ref().err().and_then(Error::not_opened)
    }
}

impl<'a> Candidates<'a> {
    /// `left` is the time until the deadline.
    fn new(pool: &'a Arc<Pool>, targets: &'a mut [Target], class: RequestClass, left: Duration) -> Candidates<'a> {
        let mut patience = pool.patience();
        patience.silent_after = patience.silent_after.min(left / 2);
        let failure = Attempt::unsent(Error::BadInput(BadInput::NoAddress));
        Candidates { pool, targets, class, tried: 0, patience, failure }
    }

    /// Sends a read, and hedges it from `check_at` on. Returns `None` if it has failed.
    async fn read(&mut self, ask: &Ask, mut check_at: Instant, deadline: Instant) -> Option<Attempt> {
        let (pool, class) = (self.pool, self.class);
        let send = |target| pool.send_to(target, ask, class, deadline);
        let (mut race, mut pause, mut is_paid) = (Race::new(), self.patience.hedge_delay, false);
        // The target of the latest hedge beside silent nodes.
        let mut retried = None;
        loop {
            if race.is_empty() {
                let index = self.take_next(deadline)?;
                race.start(index, send(self.targets[index].clone()));
            }
            let may_hedge = 1 < self.targets.len() && check_at < deadline;
            if let Some((index, attempt)) = race.next(may_hedge.then_some(check_at)).await {
                if !attempt.is_success() {
                    self.on_failure(attempt);
                    continue;
                }
                let mut times = lock(&pool.get_times);
                if retried == Some(index) {
                    times.beside_silent.refund();
                } else {
                    times.beside_silent.deposit();
                }
                if matches!(ask, Ask::Data { .. }) {
                    times.note(attempt.round_trip);
                }
                if is_paid && race.running().any(|other| other < index) {
                    times.policy.refund();
                }
                return Some(attempt);
            }
            let now = Instant::now();
            let is_hopeless = race.running().all(|index| !self.standing(index, now).is_answering());
            let may_pay = !is_paid && race.running().len() == 1 && !pool.has_neighbour() && pool.gate.is_open();
            let pay = || {
                let mut times = lock(&pool.get_times);
                if is_hopeless { times.beside_silent.withdraw(pool.age(now)) } else { may_pay && times.policy.spend() }
            };
            match self.find_answering(now) {
                Some(index) if pay() => {
                    is_paid |= !is_hopeless;
                    pool.metrics.count_hedge();
                    let index = self.take(index);
                    retried = is_hopeless.then_some(index).or(retried);
                    race.start(index, send(self.targets[index].clone()));
                }
                // A retry at the node that has refused is likelier to succeed than the silent ones are to answer.
                None if is_hopeless && self.failure.address.is_some() => return None,
                Some(_) | None => {}
            }
            check_at = now + pause;
            // With a fixed pause, the checks of a long backlog would take all the CPU of the client.
            pause += pause / 2;
        }
    }

    /// Sends a write to the first target whose connection is open. Returns `None` if it has failed.
    async fn write(&mut self, ask: &Ask, deadline: Instant) -> Option<Attempt> {
        loop {
            let (_, connection) = self.connect(deadline).await?;
            match self.pool.send(&connection, ask.clone(), deadline).await {
                attempt if attempt.address.is_some() => return Some(attempt),
                unsent => self.on_failure(unsent),
            }
        }
    }

    /// Returns the first connection that is open, and the index of its target. Returns `None` if there is none.
    async fn connect(&mut self, deadline: Instant) -> Option<(usize, Connection)> {
        let (pool, class) = (self.pool, self.class);
        let connect = async |target: Target| pool.connection_until(&target, class, deadline).await;
        let mut race = Race::new();
        loop {
            if race.is_empty() {
                let index = self.take_next(deadline)?;
                race.start(index, connect(self.targets[index].clone()));
            }
            let check_at = Instant::now() + self.patience.silent_after;
            match race.next((check_at < deadline).then_some(check_at)).await {
                Some((index, Ok(connection))) => return Some((index, connection)),
                Some((_, Err(error))) => self.on_failure(Attempt::unsent(error)),
                None => {
                    let Some(index) = self.find_answering(Instant::now()) else { continue };
                    let index = self.take(index);
                    race.start(index, connect(self.targets[index].clone()));
                }
            }
        }
    }

    /// Takes the next target after all earlier ones have failed, and returns its index. Returns `None` if the attempt
    /// is over.
    fn take_next(&mut self, deadline: Instant) -> Option<usize> {
        if self.tried == 0 {
            return (!self.targets.is_empty()).then(|| self.take(0));
        }
        let now = Instant::now();
        if self.failure.address.is_some() || deadline <= now {
            return None;
        }
        // After a refused login, nodes that do not answer would only delay the error.
        let tries_all = self.failure.not_opened() != Some(NotOpened::LoginRefused);
        let last_resort = (tries_all && self.tried < self.targets.len()).then_some(self.tried);
        self.find_answering(now).or(last_resort).map(|index| self.take(index))
    }

    /// The index of the first untried target that answers.
    fn find_answering(&self, now: Instant) -> Option<usize> {
        (self.tried..self.targets.len()).find(|index| self.standing(*index, now).is_answering())
    }

    /// Marks an untried target as tried, and returns its new index.
    fn take(&mut self, index: usize) -> usize {
        self.targets[self.tried..=index].rotate_right(1);
        self.tried += 1;
        self.tried - 1
    }

    fn standing(&self, index: usize, now: Instant) -> Standing {
        self.pool.standing(&self.targets[index], now, self.patience)
    }

    /// Keeps the more informative failure: a node's answer, then a request without one, then a failure to connect.
    fn on_failure(&mut self, attempt: Attempt) {
        let weight = |attempt: &Attempt| (attempt.answer.is_ok(), attempt.address.is_some(), attempt.not_opened());
        if weight(&self.failure) <= weight(&attempt) {
            self.failure = attempt;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sorts the nodes a to e. Each number is the milliseconds by which one is overdue: silent from 50 on, down at 99.
    fn sorted(overdue: [u64; 5], preference: Preference<'_>) -> String {
        let mut targets = ["a", "b", "c", "d", "e"].map(|name| Target { address: name.into(), shard: None });
        sort(&mut targets, preference, |target| match overdue[usize::from(target.address.as_bytes()[0] - b'a')] {
            99 => Standing::Down,
            millis @ 50.. => Standing::Silent(Duration::from_millis(millis)),
            millis => Standing::Answering(Duration::from_millis(millis)),
        });
        targets.iter().map(|target| &*target.address).collect()
    }

    #[test]
    fn the_least_overdue_replica_comes_first_and_other_nodes_only_before_silent_ones() {
        let replicas = Preference { equals: 3, ..Preference::default() };
        assert_eq!(sorted([0, 0, 0, 0, 0], replicas), "abcde");
        assert_eq!(sorted([9, 3, 3, 0, 0], replicas), "bcade");
        assert_eq!(sorted([99, 70, 60, 9, 0], replicas), "decba");
    }

    #[test]
    fn a_register_keeps_its_coordinator_until_that_is_silent() {
        assert_eq!(sorted([40, 0, 0, 0, 0], Preference::default()), "abcde");
        assert_eq!(sorted([50, 9, 0, 0, 0], Preference::default()), "bcdea");
        assert_eq!(sorted([0, 50, 0, 0, 0], Preference { skipped: 1, ..Preference::default() }), "cdeab");
    }

    #[test]
    fn a_retry_begins_after_the_node_that_failed() {
        let failed_at = Some(&Arc::from("b"));
        assert_eq!(sorted([0, 0, 60, 9, 0], Preference { equals: 3, failed_at, skipped: 1 }), "deabc");
    }

    #[test]
    fn nodes_that_are_far_away_are_not_silent_and_one_stall_changes_nothing() {
        let mut times = GetTimes::default();
        times.note(Duration::from_secs(5));
        assert_eq!(times.silent_after(), NODE_SILENT_AFTER);
        (0..20).for_each(|_| times.note(Duration::from_millis(200)));
        assert!(Duration::from_millis(400) < times.silent_after());
    }
}
