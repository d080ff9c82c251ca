//! Programs that put a load on the cluster: many requests at once, routed and hedged by the rules of the real client.
//!
//! A program has one connection to each node. It sends a request to the least late replica of the key, hedges a get,
//! and sends a request to another replica after a refusal. It never sends a put twice unless the first had no effect.
//! A change of a register takes effect at most once, so it is sent again after any failure.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use rondo_client::session::{Answer, Session, SessionError};
use rondo_client::{Changed, Error};
use rondo_protocol::lateness::{Awaited, HedgePolicy, Lateness};
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::ErrorCode;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, RequestOptions};

use super::{Occurrence, World};
use crate::fault::Seat;
use crate::objective::{Ending, Load, Pace, Sample, Subject};

/// The client number of the first program. The clients of the workload have lower ones.
pub(super) const FIRST_PROGRAM: usize = 1000;
/// The pause before a program connects to a node again, and before it repeats a request that all replicas have refused.
const AGAIN_AFTER: Duration = Duration::from_millis(20);
/// The times of "Rules for clients" in `docs/spec/wire.md`: after which a node is silent, for which a program waits
/// beyond its timeout, and after which it sends a change to another node as well.
const SILENT_AFTER: Duration = Duration::from_millis(50);
const GRACE: Duration = Duration::from_millis(250);
const CHANGE_AGAIN_AFTER: Duration = Duration::from_millis(1250);
/// The time that a healthy node needs for a repeated request.
const REPETITION_TIME: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct Program {
    load: Load,
    until: Instant,
    links: BTreeMap<Seat, Link>,
    hedging: HedgePolicy,
    requests: Vec<Request>,
    /// The requests for which no connection has had capacity.
    backlog: VecDeque<usize>,
}

#[derive(Debug)]
struct Link {
    connection: u64,
    life: u64,
    /// The tag is the index of the request.
    session: Session<usize>,
    last_to_server: Instant,
    lateness: Lateness,
    answered_at: Instant,
}

#[derive(Debug)]
struct Request {
    key: ObjectKey,
    sample: Sample,
    /// The nodes that were asked, in order.
    asked: Vec<Seat>,
    /// The nodes that have not answered.
    open: Vec<Seat>,
    /// A get takes at most one hedge from the budget.
    has_spent_hedge: bool,
    /// The epoch in which the request began.
    since: u64,
    /// The last error that a node has returned.
    error: Option<Error>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum LoadStep {
    Connect,
    /// The next request of the schedule is due.
    Begin,
    Hedge(usize),
    Repeat(usize),
    GiveUp(usize),
}

impl World {
    /// Starts a program that connects, and from `from` to `until` sends the requests of `load`. Returns its index.
    pub(crate) fn start_program(&mut self, load: Load, from: Instant, until: Instant) -> usize {
        let (index, hedging) = (self.programs.len(), HedgePolicy::for_client());
        let (links, requests, backlog) = Default::default();
        self.programs.push(Program { load, until, links, hedging, requests, backlog });
        self.schedule.after(Duration::ZERO, Occurrence::Load(index, LoadStep::Connect));
        let at_once = match load.pace {
            Pace::Rate(_) | Pace::OneByOne(_) => 1,
            Pace::Depth(depth) => depth,
        };
        (0..at_once).for_each(|_| self.schedule.at(from, Occurrence::Load(index, LoadStep::Begin)));
        index
    }

    /// What has become of each request of a program.
    pub(crate) fn samples(&self, program: usize) -> Vec<Sample> {
        self.programs[program].requests.iter().map(|request| request.sample).collect()
    }

    /// The requests of a program that have not succeeded, each with the last error that a node has returned for it.
    pub(crate) fn failures(&self, program: usize) -> Vec<(Sample, Option<Error>)> {
        let has_failed = |request: &&Request| !matches!(request.sample.ending, Ending::Done(_));
        let failed = self.programs[program].requests.iter().filter(has_failed);
        failed.map(|request| (request.sample, request.error.clone())).collect()
    }

    pub(super) fn take_load_step(&mut self, index: usize, step: LoadStep) {
        match step {
            LoadStep::Connect => self.connect_program(index),
            LoadStep::Begin => self.begin_request(index),
            LoadStep::Hedge(request) => self.hedge(index, request),
            LoadStep::Repeat(request) => {
                self.programs[index].requests[request].asked.clear();
                self.send_or_queue(index, request);
            }
            LoadStep::GiveUp(request) => {
                let program = &mut self.programs[index];
                if program.requests[request].sample.ending == Ending::Unanswered {
                    program.requests[request].sample.ending = Ending::Failed;
                    program.backlog.clear();
                    self.begin_next(index);
                }
            }
        }
    }

    fn connect_program(&mut self, index: usize) {
        for seat in self.cluster.seats() {
            let program = &self.programs[index];
            let is_wanted = !program.links.contains_key(&seat) && program.load.via.is_none_or(|via| via == seat);
            if !is_wanted || !self.nodes[seat.0].is_listening() {
                continue;
            }
            let shard = self.programs[index].load.shard;
            let Some((connection, life)) = self.connect(FIRST_PROGRAM + index, (seat, shard)) else { continue };
            let mut hello = Vec::new();
            let session = Session::open(CONNECTION_IN_FLIGHT_MAX, Some(ShardIndex(shard)), "load", &mut hello);
            let last_to_server = self.send_to_server((connection, seat, life), hello, self.now());
            let (lateness, answered_at) = Default::default();
            let link = Link { connection, life, session, last_to_server, lateness, answered_at };
            self.programs[index].links.insert(seat, link);
        }
        if self.now() < self.programs[index].until {
            self.schedule.after(AGAIN_AFTER, Occurrence::Load(index, LoadStep::Connect));
        }
    }

    fn begin_request(&mut self, index: usize) {
        let (now, program) = (self.schedule.now(), &mut self.programs[index]);
        if program.until <= now {
            return;
        }
        let (load, request) = (program.load, program.requests.len());
        let is_put = self.random.happens(load.puts);
        let key = load.key(is_put, request, &mut self.random);
        let sample = Sample { is_put, begun: now, node: None, held_by: None, ending: Ending::Unanswered };
        let since = self.cluster.latest().epoch;
        let (asked, open) = Default::default();
        program.requests.push(Request { key, sample, asked, open, has_spent_hedge: false, since, error: None });
        if matches!(load.pace, Pace::OneByOne(_)) {
            self.schedule.after(load.timeout + GRACE, Occurrence::Load(index, LoadStep::GiveUp(request)));
        }
        if let Pace::Rate(rate) = load.pace {
            let gap = self.random.time(Duration::ZERO, Duration::from_secs(2) / rate);
            self.schedule.after(gap, Occurrence::Load(index, LoadStep::Begin));
        }
        self.send_or_queue(index, request);
    }

    /// Follows a request that has ended with the next one, unless the program keeps to a rate.
    fn begin_next(&mut self, index: usize) {
        let pause = match self.programs[index].load.pace {
            Pace::Rate(_) => return,
            Pace::Depth(_) => Duration::ZERO,
            Pace::OneByOne(pause) => self.random.time(Duration::ZERO, pause),
        };
        self.schedule.after(pause, Occurrence::Load(index, LoadStep::Begin));
    }

    fn send_or_queue(&mut self, index: usize, request: usize) {
        if !self.programs[index].backlog.is_empty() || !self.send_request(index, request) {
            self.programs[index].backlog.push_back(request);
        }
    }

    /// Sends a request to a replica that it has not asked. Returns false if none can take it.
    fn send_request(&mut self, index: usize, number: usize) -> bool {
        let (now, program) = (self.schedule.now(), &mut self.programs[index]);
        let Request { key, asked, .. } = &program.requests[number];
        let replicas = program.load.via.map_or_else(|| self.cluster.replicas_of(key), |via| vec![via]);
        let Some(seat) = program.choose(replicas, asked, now) else { return false };
        let (request, delay) = (&mut program.requests[number], program.hedging.delay());
        let data = request.encode(program.load.subject, index, number);
        let (link, mut bytes) = (program.links.get_mut(&seat).expect("it was chosen"), Vec::new());
        let until = request.sample.begun + program.load.timeout;
        link.session.request(&data, until, number, &mut bytes).expect("the session has capacity");
        link.lateness.on_request(request.awaited(), now);
        request.asked.push(seat);
        request.open.push(seat);
        request.sample.node = Some(seat);
        if request.is_repeatable(program.load) && request.open.len() == 1 && !program.load.is_plain {
            let delay = if request.sample.is_put { CHANGE_AGAIN_AFTER } else { delay };
            self.schedule.after(delay, Occurrence::Load(index, LoadStep::Hedge(number)));
        }
        let (to, last) = ((link.connection, seat, link.life), link.last_to_server);
        let last = self.send_to_server(to, bytes, last);
        self.programs[index].links.entry(seat).and_modify(|link| link.last_to_server = last);
        true
    }

    fn hedge(&mut self, index: usize, number: usize) {
        let (now, program) = (self.schedule.now(), &mut self.programs[index]);
        let Request { sample, ref open, has_spent_hedge, .. } = program.requests[number];
        let [holder] = open[..] else { return };
        let waited = now - sample.begun;
        if sample.ending != Ending::Unanswered || program.load.timeout <= waited {
            return;
        }
        let is_sent = if program.is_silent(holder, now) {
            self.send_beside_silent(index, number)
        } else if !sample.is_put && !has_spent_hedge && program.hedging.spend() {
            program.requests[number].has_spent_hedge = true;
            self.send_request(index, number)
        } else {
            false
        };
        if !is_sent {
            self.schedule.after(waited, Occurrence::Load(index, LoadStep::Hedge(number)));
        }
    }

    /// Sends a request that a silent node holds to another replica. If all others have refused it, they are asked again.
    fn send_beside_silent(&mut self, index: usize, number: usize) -> bool {
        if self.send_request(index, number) {
            return true;
        }
        let request = &mut self.programs[index].requests[number];
        let asked = core::mem::replace(&mut request.asked, request.open.clone());
        let is_sent = self.send_request(index, number);
        if !is_sent {
            self.programs[index].requests[number].asked = asked;
        }
        is_sent
    }

    /// Delivers a node's bytes to a program. `None` means that the connection broke.
    pub(super) fn arrive_at_program(&mut self, index: usize, seat: Seat, connection: u64, bytes: Option<Bytes>) {
        let (now, links) = (self.schedule.now(), &mut self.programs[index].links);
        let Some(link) = links.get_mut(&seat).filter(|link| link.connection == connection) else { return };
        let mut answers = Vec::new();
        let (mut is_broken, mut is_stopping) = (bytes.is_none(), false);
        let mut note = |error: &SessionError| {
            (is_broken, is_stopping) =
                (true, matches!(error, SessionError::Rejected { code: ErrorCode::Stopping, .. }));
        };
        link.session.receive(&bytes.unwrap_or_default());
        while let Some(completed) = link.session.next_completed(now).inspect_err(&mut note).ok().flatten() {
            answers.push((completed.tag, Some(completed.answer)));
        }
        if is_broken {
            // A stopping node has not begun the requests that it leaves unanswered.
            let refused = || Answer::Data(Err(Error::Refused { refusal: Refusal::Stopping, retry_after: None }));
            answers.extend(link.session.close().into_iter().map(|request| (request, is_stopping.then(refused))));
            links.remove(&seat);
        }
        answers.into_iter().for_each(|(request, answer)| self.on_answer(index, request, seat, answer));
        while let Some(&request) = self.programs[index].backlog.front() {
            let program = &self.programs[index];
            let is_over = program.requests[request].sample.begun + program.load.timeout <= now;
            if !is_over && !self.send_request(index, request) {
                break;
            }
            self.programs[index].backlog.pop_front();
        }
    }

    fn on_answer(&mut self, index: usize, number: usize, seat: Seat, answer: Option<Answer>) {
        let (now, program) = (self.schedule.now(), &mut self.programs[index]);
        let request = &mut program.requests[number];
        if let Some(link) = program.links.get_mut(&seat) {
            link.lateness.on_answer(request.awaited());
            link.answered_at = now;
        }
        request.open.retain(|open| *open != seat);
        if request.sample.ending != Ending::Unanswered {
            return;
        }
        let latency = now - request.sample.begun;
        if let Some(Answer::Data(Err(error))) = &answer {
            request.error = Some(error.clone());
        }
        if request.asked.len() == 1 && program.load.timeout < latency + REPETITION_TIME {
            request.sample.held_by = Some(seat);
        }
        let may_repeat = request.may_repeat(program.load, answer.as_ref());
        request.sample.ending = match answer {
            Some(Answer::Data(Ok(_))) if latency <= program.load.timeout => Ending::Done(latency),
            _ if program.load.timeout < latency => Ending::Failed,
            _ if !request.open.is_empty() => {
                if may_repeat {
                    self.schedule.after(AGAIN_AFTER, Occurrence::Load(index, LoadStep::Hedge(number)));
                }
                return;
            }
            _ if may_repeat => {
                if !self.send_request(index, number) {
                    self.schedule.after(AGAIN_AFTER, Occurrence::Load(index, LoadStep::Repeat(number)));
                }
                return;
            }
            _ => Ending::Failed,
        };
        if !request.sample.is_put && request.sample.ending != Ending::Failed {
            program.hedging.note(latency);
            if !request.open.is_empty() && request.asked.last() == Some(&seat) {
                program.hedging.refund();
            }
        }
        self.begin_next(index);
    }
}

impl Program {
    /// The least late of `replicas` that has capacity and is not among `asked`. A retry or hedge leaves out silent nodes
    /// while another one answers, even if that one has refused the request.
    fn choose(&self, mut replicas: Vec<Seat>, asked: &[Seat], now: Instant) -> Option<Seat> {
        let answers = |seat: &Seat| self.links.contains_key(seat) && !self.is_silent(*seat, now);
        if !self.load.is_plain && !asked.is_empty() && replicas.iter().any(answers) {
            replicas.retain(answers);
        }
        let delay = self.hedging.delay();
        let lateness = |seat: Seat| {
            let link = self.links.get(&seat).filter(|link| link.session.has_room())?;
            Some((if self.load.is_plain { Duration::ZERO } else { link.lateness.overdue_by(now, delay) }, seat))
        };
        let unasked = replicas.into_iter().filter(|seat| !asked.contains(seat));
        unasked.filter_map(lateness).min_by_key(|(overdue, _)| *overdue).map(|(_, seat)| seat)
    }

    fn is_silent(&self, seat: Seat, now: Instant) -> bool {
        let silence = |link: &Link| link.lateness.overdue_by(now, self.hedging.delay()).min(now - link.answered_at);
        self.links.get(&seat).is_some_and(|link| SILENT_AFTER <= silence(link))
    }
}

impl Request {
    /// The request with this `number` of the program with this `index`.
    fn encode(&self, subject: Subject, index: usize, number: usize) -> DataRequest {
        let (key, options) = (self.key.clone(), RequestOptions::default());
        let (context, value) = (Bytes::new(), Bytes::from_static(b"value"));
        match subject {
            _ if !self.sample.is_put => DataRequest::Get { key, options },
            Subject::Lww | Subject::Siblings => DataRequest::Put { key, options, context, value },
            Subject::Deletes => DataRequest::Delete { key, options, context },
            Subject::Registers => {
                let change = Change {
                    client: (FIRST_PROGRAM + index) as u64,
                    number: number as u64,
                    since: self.since,
                    context,
                    condition: Condition::Always,
                    action: Action::Put(value),
                };
                DataRequest::Change { key, options, change: Box::new(change) }
            }
        }
    }

    /// True if executing the request twice does no harm.
    fn is_repeatable(&self, load: Load) -> bool {
        !self.sample.is_put || load.subject == Subject::Registers
    }

    /// Whether the request is sent again after a failure. `None` means that the connection broke.
    fn may_repeat(&self, load: Load, answer: Option<&Answer>) -> bool {
        let Some(Answer::Data(Err(error))) = answer else { return self.is_repeatable(load) };
        match (error, load.pace) {
            // A node repeats only these for its Redis clients.
            (Error::Refused { refusal, .. }, _) if load.via.is_some() => {
                matches!(refusal, Refusal::Busy | Refusal::EpochTooOld)
            }
            // A load that measures overload counts these as failures.
            (
                Error::Refused { refusal: Refusal::Busy | Refusal::DeadlinePassed, .. },
                Pace::Rate(_) | Pace::Depth(_),
            ) => false,
            _ => error.changed() == Changed::Nothing || self.is_repeatable(load),
        }
    }

    fn awaited(&self) -> Awaited {
        if self.sample.is_put { Awaited::Write } else { Awaited::Get }
    }
}
