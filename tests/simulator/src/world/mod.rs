//! The world: the whole state of a run, and its event loop.
//!
//! A discrete-event simulation: the loop takes the next event from the schedule, handles it, and schedules its
//! consequences. `nodes` starts, stops and breaks machines, `shards` runs cores, `traffic` carries client bytes,
//! `clients` sends requests, and `answers` records their outcomes.

mod answers;
mod calls;
mod clients;
mod copies;
mod feeds;
mod fills;
mod lags;
mod lists;
mod load;
mod losses;
mod members;
mod nodes;
mod passing;
mod quotas;
mod redis;
mod registers;
mod replicas;
mod runs;
mod shards;
mod shortcuts;
mod site;
mod stale_reads;
mod traffic;
mod watch_script;
mod watchers;

use bytes::Bytes;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rondo_protocol::causality::Hlc;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::wire::reply::DataReply;

use crate::checkers::dots::Dots;
use crate::checkers::losses::Losses;
use crate::checkers::replicas::DurableCopies;
use crate::checkers::shortcuts::Covers;
use crate::checkers::{Copy, Evidence, Violation};
use crate::client::{SimClient, Target};
use crate::cluster::Cluster;
use crate::costs::Hardware;
use crate::coverage::Coverage;
use crate::disk::SimDisk;
use crate::fault::{Fault, FaultKind, Seat};
use crate::history::History;
use crate::network::Network;
use crate::node::Node;
use crate::profile::{Outages, Profile};
use crate::random::Random;
use crate::registers::Registers;
use crate::schedule::Schedule;
use crate::shard::SimShard;
use crate::shard_event::ShardEvent;
use crate::store::SharedStore;
use crate::store_cost::StoreCost;
use crate::trace::Trace;
use crate::workload::Workload;

pub use crate::node::Connection;
pub use crate::shard_life::ShardLife;
pub(crate) use calls::CONNECT_TIME_MAX;
use lists::Lists;
use load::{FIRST_PROGRAM, LoadStep, Program};
use passing::Passing;
use redis::{RedisOccurrence, RedisWorld};
pub(crate) use site::{MajorityLoss, SiteMail};
pub use watch_script::WatchStep;
use watchers::{WatchOccurrence, Watchers};

/// The maximum number of events in a run. A run that exceeds it is in a livelock.
const OCCURRENCES_MAX: u64 = 3_000_000;

pub struct World {
    pub(crate) profile: Profile,
    pub(crate) cluster: Cluster,
    pub(crate) schedule: Schedule<Occurrence>,
    pub(crate) trace: Trace,
    pub(crate) network: Network,
    pub(crate) nodes: Vec<Node>,
    /// The hardware of each node. Empty unless the profile has costs.
    pub(crate) hardware: Vec<Hardware>,
    pub(crate) store_cost: StoreCost,
    pub(crate) clients: Vec<SimClient>,
    programs: Vec<Program>,
    pub(crate) workload: Workload,
    pub(crate) history: History,
    pub(crate) dots: Dots,
    pub(crate) coverage: Coverage,
    pub(crate) violation: Option<Violation>,
    pub(crate) losses: Losses,
    /// The nodes that have lost register state and may still lack some.
    lost_registers: BTreeSet<Seat>,
    /// Whether a majority of the replicas may have lost agreed register state.
    pub(crate) has_lost_majority: bool,
    /// The times at which the ring was replaced.
    pub(crate) ring_changes: Vec<Instant>,
    /// The epoch in which that has happened last.
    ring_epoch: u64,
    /// Each sweep horizon and the time at which it took effect. Tombstones up to the horizon may be purged.
    pub(crate) horizons: Vec<(Instant, Hlc)>,
    pub(crate) random: Random,
    pub(crate) faults_on: bool,
    pub(crate) healed_at: Option<Instant>,
    /// The faults that wait for a probe: see [`Fault::When`].
    traps: Vec<(Probe, Vec<(Duration, String)>)>,
    durable_copies: BTreeMap<(Seat, ShardIndex), DurableCopies>,
    pub(crate) registers: Registers,
    /// The mail of the shards for [`crate::sites`].
    pub(crate) mail: Vec<SiteMail>,
    /// The latest such loss, until [`crate::sites`] takes it.
    pub(crate) majority_loss: Option<MajorityLoss>,
    covers: Covers,
    passing: Passing,
    lists: Lists,
    redis: RedisWorld,
    watchers: Watchers,
    /// A separate random number generator for the register clients.
    register_random: Random,
    /// A separate random number generator for the versions of the peer protocol.
    version_random: Random,
    /// True once an operator has requested an abort.
    has_aborted: bool,
    /// The old and the new node of each replacement that an operator has requested.
    replacements: Vec<(Seat, Seat)>,
    begun_fills: fills::BegunFills,
    /// The number of each register client's latest scheduled turn. Earlier turns are ignored.
    register_turns: Vec<u64>,
    /// The dials in progress.
    dials: BTreeSet<u64>,
    connections: u64,
    occurrences: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Occurrence {
    /// A step of the fault script.
    Fault(Fault),
    /// An event for a shard.
    Shard(ShardLife, ShardEvent),
    /// A stalled core resumes.
    Resume(ShardLife),
    /// A machine tries to join the cluster.
    Knock(Seat),
    /// A node has left the cluster and exits.
    Left(Seat),
    /// Checks whether a stopping node, in this life, has drained.
    Drained(Seat, u64),
    /// A client's bytes arrive at a node in this life.
    ToServer {
        connection: u64,
        seat: Seat,
        life: u64,
        bytes: Bytes,
    },
    /// A node's bytes arrive at a client. `None` means that the connection broke.
    ToClient {
        client: usize,
        target: Target,
        connection: u64,
        bytes: Option<Bytes>,
    },
    /// A read or write in the keyspace that is repeatedly dropped and created.
    Visit,
    Wake {
        client: usize,
        waking: u64,
    },
    Redis(RedisOccurrence),
    /// A step of the program with this index.
    Load(usize, LoadStep),
    /// A worker of this node begins a piece of background work, which continues until this time.
    Background(Seat, Instant),
    /// An event for the watcher with this index.
    Watch(usize, WatchOccurrence),
    /// The turn of a register client.
    RegisterTurn {
        client: usize,
        turn: u64,
    },
    /// The turn of the client that lists keys. Ignored if this request has been answered.
    ListTurn {
        question: u64,
    },
    /// A reply arrives at a register client.
    RegisterAnswer {
        number: u64,
        reply: Box<DataReply>,
    },
}

impl World {
    /// A world in which nothing runs yet.
    pub fn new(profile: Profile, seed: u64, readable: bool) -> World {
        let mut random = Random::from_seed(seed ^ 0x0057_0a1d);
        probe::reset(profile.small_limits.map_or(usize::MAX, |small| small.count_max));
        let cluster = Cluster::new(&profile);
        let mut nodes = Vec::new();
        for seat in cluster.seats() {
            let shards = cluster.shards(seat);
            let disks = (0..shards.get()).map(|_| SimDisk::new(profile.disk, random.fork())).collect();
            let mut node = Node::new(seat, shards, disks);
            if profile.page.is_some() {
                node.sorted.fill_with(SharedStore::large);
            }
            let skew = profile.clock_skew.as_millis() as u64;
            node.clock_off_millis = random.between(0, 2 * skew) as i64 - skew as i64;
            nodes.push(node);
        }
        World {
            network: Network::new(nodes.len(), profile.network, random.fork()),
            workload: Workload::new(profile.workload, random.fork()),
            clients: (0..=profile.workload.clients).map(|_| SimClient::default()).collect(),
            hardware: vec![Hardware::default(); if profile.has_costs { nodes.len() } else { 0 }],
            store_cost: StoreCost::default(),
            programs: Vec::new(),
            cluster,
            schedule: Schedule::default(),
            trace: Trace::new(readable),
            nodes,
            history: History::default(),
            dots: Dots::default(),
            coverage: Coverage { runs: 1, ..Coverage::default() },
            violation: None,
            losses: Losses::default(),
            lost_registers: BTreeSet::new(),
            has_lost_majority: false,
            majority_loss: None,
            ring_changes: Vec::new(),
            ring_epoch: 0,
            horizons: Vec::new(),
            random,
            faults_on: true,
            healed_at: None,
            traps: Vec::new(),
            durable_copies: BTreeMap::new(),
            registers: Registers::new(profile.registers, Random::from_seed(seed ^ 0x5e91_57e2)),
            mail: Vec::new(),
            covers: Covers::default(),
            passing: Passing::default(),
            lists: Lists::new(Random::from_seed(seed ^ 0x1157_57e2)),
            redis: RedisWorld::new(Random::from_seed(seed ^ 0x4ed1_57e2)),
            watchers: Watchers::new(Random::from_seed(seed ^ 0x3a7c_57e2)),
            register_random: Random::from_seed(seed ^ 0x7e91_57e2),
            has_aborted: false,
            replacements: Vec::new(),
            begun_fills: fills::BegunFills::default(),
            version_random: Random::from_seed(seed ^ 0x9ee4_57e2),
            register_turns: vec![0; profile.registers.clients],
            dials: BTreeSet::new(),
            connections: 0,
            occurrences: 0,
            profile,
        }
    }

    pub fn now(&self) -> Instant {
        self.schedule.now()
    }

    /// The shards of all serving nodes.
    pub fn shards(&self) -> impl Iterator<Item = &SimShard> {
        self.nodes.iter().flat_map(Node::shards)
    }

    /// Runs the simulation for `time`, until `done` returns true, or until a violation occurs.
    pub fn run(&mut self, time: Duration, done: impl Fn(&World) -> bool) -> Result<(), Violation> {
        let limit = self.now() + time;
        while self.violation.is_none() && !done(self) {
            let Some(occurrence) = self.schedule.next_until(limit) else { break };
            self.occurrences += 1;
            if self.occurrences > OCCURRENCES_MAX && !self.profile.has_costs {
                self.broken("limits", format!("more than {OCCURRENCES_MAX} things happened: the run goes in circles"));
                break;
            }
            self.happen(occurrence);
        }
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// The input of the checkers, for replicas that were healed at `healed_at`.
    pub(crate) fn evidence<'a>(&'a self, copies: &'a [Copy], is_swept: bool, healed_at: Instant) -> Evidence<'a> {
        let (profile, steps) = (&self.profile, &self.profile.steps);
        // After a restart a node's clock continues from the bound that it had stored, which is ahead.
        let disturbs_clocks = [
            FaultKind::ClockJump,
            FaultKind::Crash,
            FaultKind::CrashAll,
            FaultKind::CleanRestart,
            FaultKind::Moved,
            FaultKind::Replaced,
            FaultKind::LostDisk,
            FaultKind::Recovered,
        ];
        let restarts = steps.has(&disturbs_clocks)
            || profile.loses_files
            || profile.clones
            || profile.rolls_back
            || profile.outages != Outages::None
            || profile.churns;
        let clocks_agree = profile.clock_skew.is_zero() && !restarts;
        Evidence {
            history: &self.history,
            dots: &self.dots,
            copies,
            losses: &self.losses,
            is_upgraded: !profile.has_old_peers,
            has_sloppy_keyspaces: profile.has_sloppy_keyspaces(),
            is_connected: profile.outages == Outages::Restarts,
            ring_changes: &self.ring_changes,
            horizons: &self.horizons,
            is_swept,
            healed_at,
            clocks_agree,
            clock_difference: profile.clock_difference(),
        }
    }

    /// Records a violation. Only the first one is kept.
    pub(crate) fn broken(&mut self, checker: &'static str, what: String) {
        if self.violation.is_none() {
            let now = self.now();
            self.trace.note(now, "violation", &[], || format!("{checker}: {what}"));
            self.violation = Some(Violation::new(checker, what));
        }
    }

    fn happen(&mut self, occurrence: Occurrence) {
        match occurrence {
            Occurrence::Fault(fault) => self.inject(&fault),
            Occurrence::Drained(seat, life) => self.stop_if_drained(seat, life),
            Occurrence::ToServer { connection, seat, life, bytes } => {
                self.arrive_at_server(connection, seat, life, &bytes)
            }
            Occurrence::ToClient { client, target, connection, bytes } if FIRST_PROGRAM <= client => {
                self.arrive_at_program(client - FIRST_PROGRAM, target.0, connection, bytes);
            }
            Occurrence::Background(seat, until) => self.work_in_background(seat, until),
            Occurrence::Load(program, step) => self.take_load_step(program, step),
            Occurrence::ToClient { client, target, connection, bytes } => {
                self.arrive_at_client(client, target, connection, bytes);
            }
            Occurrence::Wake { client, waking } => self.wake(client, waking),
            Occurrence::RegisterTurn { client, turn } => self.take_register_turn(client, turn),
            Occurrence::RegisterAnswer { number, reply } => self.on_register_reply(number, &reply),
            Occurrence::ListTurn { question } => self.take_list_turn(question),
            Occurrence::Redis(occurrence) => self.happen_to_redis_client(occurrence),
            Occurrence::Watch(index, occurrence) => self.happen_to_watcher(index, occurrence),
            Occurrence::Visit => self.take_visit(),
            Occurrence::Resume(of) => self.resume(of),
            Occurrence::Knock(seat) => self.knock(seat),
            Occurrence::Left(seat) => self.crash_one(seat),
            Occurrence::Shard(of, event) => self.at_shard(of, event),
        }
    }
}
