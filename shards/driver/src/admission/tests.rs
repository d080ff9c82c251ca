//! Admission control in front of a model of the cluster: one queue with a fixed capacity, and a fixed latency.

use std::collections::VecDeque;

use bytes::Bytes;
use rondo_protocol::access::Principal;
use rondo_protocol::causality::Hlc;
use rondo_protocol::deadline::Deadline;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::reply::Receipt;
use rondo_protocol::wire::request::{Change, RequestOptions};

use super::limits::{COST_MAX, LIMIT_CALM, LIMIT_MIN};
use super::*;

const MILLI: Duration = Duration::from_millis(1);
/// The cost that the model serves in a millisecond.
const CAPACITY: u32 = 10;
/// The connection of requests that wait for an unreachable replica.
const STUCK: u32 = 1;

#[derive(Default)]
struct Model {
    control: AdmissionControl,
    millis: u64,
    latency: Duration,
    /// The started requests with their start and their end.
    started: VecDeque<(ClientRequest, Instant, Instant)>,
    busy_until: Instant,
    connections: u32,
    /// The requests that have ended, each with its latency unless it was refused.
    ended: Vec<(Claim, Option<Duration>)>,
}

impl Model {
    fn new() -> Model {
        Model { millis: 1, latency: MILLI, connections: 100, ..Model::default() }
    }

    fn now(&self) -> Now {
        Now { instant: Instant::from_millis(self.millis), wall: Hlc::from_millis(self.millis) }
    }

    /// Sends `count` requests, each on a connection of its own.
    fn send_alone(&mut self, count: u32, cost: u32) {
        for _ in 0..count {
            self.connections += 1;
            self.send(Claim { connection: self.connections, cost, is_interactive: true }, get(Deadline::UNSAID));
        }
    }

    /// Fills the pipeline of `connection` up to `depth`. `sent` counts its requests.
    fn fill(&mut self, (connection, cost): (u32, u32), depth: usize, sent: &mut usize) {
        let ended = self.ended.iter().rev().filter(|(claim, _)| claim.connection == connection).count();
        for _ in *sent - ended..depth {
            *sent += 1;
            self.send(Claim { connection, cost, is_interactive: false }, get(Deadline::UNSAID));
        }
    }

    fn send(&mut self, claim: Claim, request: DataRequest) {
        let (arrived, mut out) = (self.now().instant, Outputs::new());
        let origin = claim.added_to(Origin(0, 0));
        let request = ClientRequest { origin, principal: Principal::Anonymous, arrived, request };
        if self.control.try_start(&request, arrived) {
            self.start(request);
        } else {
            self.control.enqueue(request, arrived, &mut out);
        }
        self.take_refusals(out);
    }

    fn start(&mut self, request: ClientRequest) {
        let (now, claim) = (self.now().instant, Claim::of(request.origin));
        if claim.connection != STUCK {
            self.busy_until = self.busy_until.max(now) + MILLI * claim.cost / CAPACITY;
            self.started.push_back((request, now, self.busy_until + self.latency));
        }
    }

    /// Runs for `millis`, and calls `offer` in each.
    fn run(&mut self, millis: u32, mut offer: impl FnMut(&mut Model)) {
        for _ in 0..millis {
            self.millis += 1;
            let (now, mut out) = (self.now(), Outputs::new());
            while let Some((request, begun, _)) = self.started.pop_front_if(|(.., end)| *end <= now.instant) {
                let timings = RequestTimings { begun, own_copy: begun, answered: now.instant };
                self.control.on_reply(request.origin, &not_found(), timings, now);
                self.ended.push((Claim::of(request.origin), Some(now.instant - request.arrived)));
            }
            offer(self);
            self.control.tick(now, &mut out);
            while let Some(request) = self.control.next(now.instant, &mut out) {
                self.start(request);
            }
            self.take_refusals(out);
            if self.millis.is_multiple_of(1000) {
                self.control.end_second(100, 1.0);
            }
        }
    }

    fn take_refusals(&mut self, out: Outputs) {
        for output in out {
            let Output::Reply { origin, reply, .. } = output else { panic!("only replies") };
            assert!(matches!(reply, DataReply::Refused { refusal: Refusal::Busy, .. }));
            self.ended.push((Claim::of(origin), None));
        }
    }

    /// Runs like [`Model::run`], and returns the outcomes of the small interactive requests of that time.
    fn measure(&mut self, millis: u32, offer: impl FnMut(&mut Model)) -> Figures {
        let from = self.ended.len();
        self.run(millis, offer);
        let small = || self.ended[from..].iter().filter(|(claim, _)| claim.cost == 1 && claim.is_interactive);
        let served = small().filter_map(|(_, latency)| *latency);
        let refused = small().filter(|(_, latency)| latency.is_none()).count();
        Figures { served: served.clone().count(), refused, slowest: served.max().unwrap_or_default() }
    }
}

#[derive(Debug)]
struct Figures {
    served: usize,
    refused: usize,
    slowest: Duration,
}

fn key() -> ObjectKey {
    ObjectKey::new(b"keyspace", b"key").expect("a key")
}

fn get(deadline: Deadline) -> DataRequest {
    DataRequest::Get { key: key(), options: RequestOptions { deadline, ..RequestOptions::default() } }
}

fn not_found() -> DataReply {
    DataReply::NotFound { receipt: Receipt::default(), token_low: 0, object: None }
}

#[test]
fn an_overloaded_shard_serves_its_capacity_quickly_for_minutes_and_recovers_at_once() {
    for load in [2, 5] {
        let mut model = Model::new();
        model.run(2000, |model| model.send_alone(load * CAPACITY, 1));
        let figures = model.measure(60_000 / load, |model| model.send_alone(load * CAPACITY, 1));
        assert!((59_000 / load * CAPACITY) as usize <= figures.served, "{figures:?}");
        assert!(figures.slowest < MILLI * 100, "the base has followed the queue: {figures:?}");
        assert!(
            model.control.is_overloaded() && Some(Duration::ZERO) < model.control.accept_pause(model.now().instant)
        );
        model.run(500, |model| model.send_alone(CAPACITY * 8 / 10, 1));
        let after = model.measure(2500, |model| model.send_alone(CAPACITY * 8 / 10, 1));
        assert!(after.refused == 0 && after.slowest < MILLI * 5, "{after:?}");
        assert!(!model.control.is_overloaded() && !model.control.is_congested());
        assert!(model.control.accept_pause(model.now().instant).is_none());
    }
}

#[test]
fn the_backlog_of_a_pause_is_served_and_not_refused() {
    let mut model = Model::new();
    for _ in 0..5 {
        model.busy_until = model.now().instant + MILLI * 100;
        assert_eq!(model.measure(1000, |model| model.send_alone(CAPACITY * 8 / 10, 1)).refused, 0);
    }
}

#[test]
fn a_slow_disk_is_not_taken_for_a_queue() {
    let mut model = Model { latency: MILLI * 60, ..Model::new() };
    let figures = model.measure(20_000, |model| model.send_alone(CAPACITY * 8 / 10, 1));
    assert_eq!(figures.refused, 0, "{figures:?}");
}

#[test]
fn requests_that_never_end_do_not_block_the_others() {
    let mut model = Model::new();
    let stuck = Claim { connection: STUCK, cost: 1, is_interactive: false };
    (0..2 * LIMIT_CALM).for_each(|_| model.send(stuck, get(Deadline::UNSAID)));
    let offer = |model: &mut Model| {
        model.send(stuck, get(Deadline::UNSAID));
        model.send_alone(2, 1);
    };
    assert_eq!(model.measure(1000, offer).refused, 0);
    assert!(model.measure(1000, offer).slowest < MILLI * 5);
}

#[test]
fn a_pipeline_is_slowed_and_never_refused_even_after_the_default_timeout() {
    let mut model = Model::new();
    let claim = Claim { connection: 2, cost: 10, is_interactive: false };
    (0..8000).for_each(|_| model.send(claim, get(Deadline::UNSAID)));
    model.run(7000, |model| model.send_alone(2 * CAPACITY, 1));
    model.run(9000, |_| ());
    let served = model.ended.iter().filter(|(ended, latency)| *ended == claim && latency.is_some());
    assert_eq!(served.count(), 8000);
}

#[test]
fn small_requests_are_served_during_a_flood_of_large_ones_which_still_gets_the_rest() {
    let mut model = Model::new();
    let offer = |model: &mut Model| {
        model.send_alone(CAPACITY / 5, 1);
        model.send_alone(u32::from(model.millis.is_multiple_of(5)), 256);
    };
    model.run(3000, offer);
    let from = model.ended.len();
    let figures = model.measure(5000, offer);
    assert_eq!(figures.refused, 0, "{figures:?}");
    let large = model.ended[from..].iter().filter(|(claim, latency)| claim.cost == 256 && latency.is_some()).count();
    assert!(5000 * CAPACITY as usize * 7 / 10 < 256 * large, "{large}");
}

#[test]
fn pipelines_get_equal_shares_by_cost_whatever_their_depth() {
    let (mut model, mut sent) = (Model::new(), [0; 2]);
    let mut offer = |model: &mut Model| {
        model.fill((2, 1), 400, &mut sent[0]);
        model.fill((3, 8), 1000, &mut sent[1]);
    };
    model.run(500, &mut offer);
    let from = model.ended.len();
    model.run(500, &mut offer);
    let share = |connection| model.ended[from..].iter().filter(move |(claim, _)| claim.connection == connection);
    let [small, large] = [2, 3].map(|connection| share(connection).map(|(claim, _)| claim.cost).sum::<u32>());
    assert!(small.abs_diff(large) < (small + large) / 10, "{small} and {large}");
}

#[test]
fn a_request_that_costs_more_than_the_least_limit_still_starts() {
    const { assert!(LIMIT_MIN < COST_MAX) };
    let mut model = Model::new();
    model.run(3000, |model| model.send_alone(5 * CAPACITY, 1));
    model.run(200, |_| ());
    model.send_alone(1, COST_MAX);
    model.run(200, |_| ());
    assert!(model.ended.last().is_some_and(|(claim, latency)| claim.cost == COST_MAX && latency.is_some()));
}

#[test]
fn a_request_is_refused_by_its_deadline_unless_it_can_end_before_it() {
    let (mut model, timeout) = (Model::new(), MILLI * 300);
    let offer = |model: &mut Model| {
        let deadline = Deadline::at(model.now().instant + timeout);
        (0..2 * CAPACITY)
            .for_each(|_| model.send(Claim { connection: 2, cost: 1, is_interactive: false }, get(deadline)));
    };
    model.run(1000, offer);
    let from = model.ended.len();
    model.run(2000, offer);
    let served: Vec<Duration> = model.ended[from..].iter().filter_map(|(_, latency)| *latency).collect();
    assert!(1900 * CAPACITY as usize <= served.len() && served.iter().all(|latency| *latency <= timeout));
    model.busy_until = model.now().instant + timeout * 10;
    model.run(100, offer);
    model.run(300, |_| ());
    assert_eq!(model.control.waiting(), 0);
}

#[test]
fn the_renewal_of_a_lock_overtakes_the_backlog_of_its_own_connection() {
    let mut model = Model::new();
    let claim = Claim { connection: 2, cost: 1, is_interactive: false };
    (0..4 * LIMIT_CALM).for_each(|_| model.send(claim, get(Deadline::UNSAID)));
    let holder = Bytes::from_static(b"holder");
    let (condition, action) = (Condition::Value(holder.clone()), Action::Put(holder));
    let change = Box::new(Change { client: 1, number: 1, since: 0, context: Bytes::new(), condition, action });
    let renewal = Claim { cost: 2, ..claim };
    model.send(renewal, DataRequest::Change { key: key(), options: RequestOptions::default(), change });
    model.run(500, |_| ());
    assert_eq!(model.ended.iter().position(|(claim, _)| *claim == renewal), Some(LIMIT_CALM as usize));
}

#[test]
fn a_shard_that_waits_for_something_other_than_its_core_is_not_overloaded() {
    let (mut strain, mut counters) = (Strain::default(), AdmissionCounters::default());
    for (runnable_percent, is_overloaded) in [(10, false), (10, false), (100, false), (100, true)] {
        counters.writes_shed += 1000;
        strain.end_second(counters, runnable_percent, 1.0);
        assert_eq!(strain.is_overloaded(), is_overloaded);
    }
}

#[test]
fn a_shard_without_headroom_is_overloaded_although_its_clients_limit_themselves() {
    for (headroom, is_overloaded) in [(0.3, false), (0.0, true)] {
        let mut strain = Strain::default();
        for _ in 0..2 {
            strain.on_tick(MILLI * 900, true);
            strain.end_second(AdmissionCounters::default(), 100, headroom);
        }
        assert_eq!(strain.is_overloaded(), is_overloaded);
    }
}

#[test]
fn a_crowd_of_pipelines_delays_new_connections_and_one_import_does_not() {
    for (pipelines, is_crowd) in [(4, false), (16, true)] {
        let mut model = Model::new();
        let claims = (0..pipelines).map(|index| Claim { connection: 2 + index, cost: 1, is_interactive: false });
        claims.cycle().take(10_000).for_each(|claim| model.send(claim, get(Deadline::UNSAID)));
        model.run(500, |_| ());
        assert_eq!(Some(MILLI * 100) < model.control.accept_pause(model.now().instant), is_crowd);
        // Clients that connect for each request would otherwise leave the shard idle.
        model.run(600, |_| ());
        assert_eq!(model.control.accept_pause(model.now().instant), is_crowd.then_some(Duration::ZERO));
    }
}

#[test]
fn connections_that_wait_to_be_read_delay_new_ones_although_no_request_waits() {
    let (mut control, now) = (AdmissionControl::default(), Instant(1));
    let pauses = [CROWD_WAIT_MIN / 2, CROWD_WAIT_MIN, Duration::ZERO].map(|wait| {
        control.note_unread(wait, now);
        control.accept_pause(now)
    });
    assert_eq!(pauses, [None, Some(4 * CROWD_WAIT_MIN), Some(Duration::ZERO)]);
}
