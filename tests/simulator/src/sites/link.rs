//! Runs the follower of each node, and carries its requests over a link that is slow, lossy, and sometimes down.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::BytesMut;
use rondo_driver::SiteNotice;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::standby::follower::{KeeperAnswer, MemberReport, StandbyAction, StandbyFollower, StandbyProgress};
use rondo_protocol::standby::limits::{PULL_WITHIN, SILENT_SITE_ASKED_EVERY};
use rondo_protocol::standby::standing::{SiteContacts, SiteStanding};
use rondo_protocol::standby::watch::{SiteVerdict, SiteWatch};
use rondo_protocol::standby::{CopyOutcome, StandbyReply, StandbyRequest, StandbyTask};
use rondo_protocol::topology::history::KnownSite;
use rondo_protocol::topology::site::PrimaryLink;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_protocol::wire::next_frame;

use super::{FAULT_TIME, MILLI, QUANTUM};
use crate::fault::Seat;
use crate::node::Node;
use crate::random::{Permille, Random, perhaps};
use crate::schedule::Schedule;
use crate::shard_event::ShardEvent;
use crate::world::World;

/// The longest time between two steps of a follower.
const STEP_GAP: Duration = Duration::from_millis(20);

/// The time between two steps of a watch.
const WATCH_GAP: Duration = Duration::from_millis(100);

const LATENCIES: [(Duration, Duration); 4] = [
    (Duration::ZERO, MILLI),
    (Duration::ZERO, Duration::from_millis(10)),
    (Duration::ZERO, Duration::from_millis(50)),
    (Duration::from_millis(80), Duration::from_millis(125)),
];

/// A node in one of its lives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Host {
    site: usize,
    seat: Seat,
    life: u64,
}

#[derive(Debug, Default)]
struct Hosted {
    life: u64,
    follower: Option<StandbyFollower>,
    /// The watch, the topology that it has seen last, and the time of its next step.
    watch: Option<(SiteWatch, Topology, Instant)>,
    /// When the watch has last proposed a change.
    proposed_at: Option<Instant>,
    step_at: Instant,
}

#[derive(Debug)]
enum Traffic {
    /// A request arrives at the node with this address.
    Request {
        number: u64,
        site: usize,
        address: String,
        shard: ShardIndex,
        request: StandbyRequest,
    },
    Reply {
        number: u64,
        reply: Result<(StandbyReply, usize), String>,
    },
    Report {
        from: Host,
        to: Seat,
        report: MemberReport,
    },
    Answer {
        to: Host,
        from: NodeId,
        answer: KeeperAnswer,
    },
    /// A query of the watch arrives at the other site, and its answer at the node `from`.
    Standing {
        from: Host,
        site: KnownSite,
    },
}

/// A time in which some nodes cannot reach the other site. `nodes` has a bit for each seat.
#[derive(Debug)]
pub(super) struct Outage {
    pub(super) from: Instant,
    pub(super) until: Instant,
    pub(super) nodes: u64,
}

#[derive(Debug)]
pub(super) struct SiteLink {
    hosts: [Vec<Hosted>; 2],
    traffic: Schedule<Traffic>,
    /// The host and the ID of each request and copy in progress.
    pending: BTreeMap<u64, (Host, u64)>,
    last_number: u64,
    /// The least and the usual most time in one direction.
    pub(super) latency: (Duration, Duration),
    /// The time of the first pull since this was cleared.
    pub(super) first_pull: Option<Instant>,
    losses: Permille,
    delays: Permille,
    pub(super) outages: Vec<Outage>,
    pub(super) asks_standbys: bool,
    random: Random,
}

pub(super) fn address_of(node: NodeId) -> String {
    format!("{node}:7600")
}

impl SiteLink {
    pub(super) fn new(worlds: &[World; 2], mut random: Random) -> SiteLink {
        let outage = |random: &mut Random| {
            let from = Instant(0) + random.time(Duration::ZERO, FAULT_TIME);
            let nodes = if random.happens(Permille(500)) { u64::MAX } else { random.draw() };
            Outage { from, until: from + random.time(MILLI * 100, MILLI * 7000), nodes }
        };
        SiteLink {
            hosts: worlds.each_ref().map(|world| world.nodes.iter().map(|_| Hosted::default()).collect()),
            traffic: Schedule::default(),
            pending: BTreeMap::new(),
            last_number: 0,
            latency: *random.pick(&LATENCIES),
            first_pull: None,
            losses: perhaps(&mut random, &[2, 20]),
            delays: perhaps(&mut random, &[5, 30]),
            outages: (0..random.below(3)).map(|_| outage(&mut random)).collect(),
            asks_standbys: false,
            random,
        }
    }

    pub(super) fn heal(&mut self) {
        (self.losses, self.delays, self.outages) = (Permille(0), Permille(0), Vec::new());
    }

    /// The followers of a site that have its latest link.
    pub(super) fn followers<'a>(
        &'a mut self,
        world: &World,
        site: usize,
    ) -> impl Iterator<Item = (Seat, &'a mut StandbyFollower)> + use<'a> {
        let since = world.cluster.latest().site.link().map(|link| link.since);
        let all = self.hosts[site].iter_mut().enumerate();
        all.filter_map(move |(seat, hosted)| {
            Some((Seat(seat), hosted.follower.as_mut().filter(|known| Some(known.link().since) == since)?))
        })
    }

    /// The progress that each node of a site reports for its latest link.
    pub(super) fn progress(&self, worlds: &[World; 2], site: usize) -> Vec<StandbyProgress> {
        let world = &worlds[site];
        let state_of = |link: &PrimaryLink| (link.since, link.has_lost_copies);
        let latest = world.cluster.latest().site.link().map(state_of);
        let of_node = |(hosted, node): (&Hosted, &Node)| {
            let follower = hosted
                .follower
                .as_ref()
                .filter(|known| Some(state_of(known.link())) == latest && hosted.life == node.life)?;
            Some(follower.progress(node.now(world.now()).instant))
        };
        self.hosts[site].iter().zip(&world.nodes).filter_map(of_node).collect()
    }

    pub(super) fn on_reply(&mut self, number: u64, reply: &StandbyReply, now: Instant) {
        let encoded = reply.to_bytes();
        let bytes = encoded.len();
        let reply = StandbyReply::decode(encoded.into()).expect("a node's reply can be decoded");
        if let Some((host, _)) = self.pending.get(&number) {
            self.send(*host, number, Traffic::Reply { number, reply: Ok((reply, bytes)) }, now);
        }
    }

    pub(super) fn on_copied(&mut self, number: u64, outcome: CopyOutcome, worlds: &[World; 2]) {
        let Some((host, id)) = self.pending.remove(&number) else { return };
        self.wake(host, worlds, |follower, now| follower.on_copied(id, outcome, now));
    }

    pub(super) fn step(&mut self, worlds: &mut [World; 2]) {
        let now = worlds[0].now();
        while let Some(traffic) = self.traffic.next_until(now) {
            self.deliver(traffic, worlds);
        }
        for (site, world) in worlds.iter_mut().enumerate() {
            for seat in world.cluster.seats() {
                let (node, hosted) = (&world.nodes[seat.0], &mut self.hosts[site][seat.0]);
                let topology = node.shards().first().and_then(|shard| shard.driver.decided());
                if hosted.life != node.life || topology.is_none() {
                    *hosted = Hosted { life: node.life, ..Hosted::default() };
                }
                let Some(topology) = topology.filter(|_| hosted.step_at <= now) else { continue };
                hosted.step_at = now + STEP_GAP;
                StandbyFollower::adopt(&mut hosted.follower, (node.id, node.shards), topology, node.now(now));
                let host = Host { site, seat, life: node.life };
                let actions = hosted.follower.as_mut().map(|follower| follower.step(node.now(now)));
                self.watch_sites(host, world);
                actions.into_iter().flatten().for_each(|action| self.perform(host, action, world));
            }
        }
    }

    /// Runs the watch of `host`. Without [`SiteLink::asks_standbys`] its queries are lost.
    fn watch_sites(&mut self, host: Host, world: &mut World) {
        let (node, hosted, at) = (&world.nodes[host.seat.0], &mut self.hosts[host.site][host.seat.0], world.now());
        let Some(own) = node.shards()[0].driver.decided().filter(|own| own.site.is_used()) else { return };
        let now = node.now(at);
        let (watch, seen, step_at) =
            hosted.watch.get_or_insert_with(|| (SiteWatch::new(&own.history(), now), own.clone(), at));
        if at < *step_at {
            return;
        }
        *step_at = at + WATCH_GAP;
        if seen.epoch != own.epoch {
            watch.adopt(seen, own);
            seen.clone_from(own);
        }
        let contacts = contacts_of(node, own);
        let (due, verdict) = (watch.due(own, &contacts, now.instant), watch.verdict(own, &contacts, now));
        let may_propose = hosted.proposed_at.is_none_or(|proposed| proposed + SILENT_SITE_ASKED_EVERY <= at);
        let change = may_propose.then(|| watch.next_change(own, node.id, now)).flatten();
        hosted.proposed_at = change.as_ref().map(|_| at).or(hosted.proposed_at);
        if matches!(verdict, SiteVerdict::Twin(_) | SiteVerdict::StandbyTwin(_)) {
            world.broken("standby", format!("{} takes its cluster for a twin", host.seat));
        }
        let notice = SiteNotice { verdict, contacts, ..SiteNotice::default() };
        world.nodes[host.seat.0].shards_mut().iter_mut().for_each(|shard| shard.driver.set_site_notice(notice.clone()));
        change.into_iter().for_each(|change| world.propose_at(host.seat, TopologyChange::Site(change)));
        for site in due.into_iter().filter(|_| self.asks_standbys).collect::<Vec<_>>() {
            self.send(host, 0, Traffic::Standing { from: host, site }, at);
        }
    }

    fn perform(&mut self, host: Host, action: StandbyAction, world: &mut World) {
        let now = world.now();
        self.last_number += 1;
        let number = self.last_number;
        match action {
            StandbyAction::Ask { id, address, shard, request } => {
                world
                    .trace
                    .note(now, "ask", &[id], || format!("{} asks {address}/{}: {request:?}", host.seat, shard.0));
                self.first_pull = self.first_pull.or(matches!(request, StandbyRequest::Pull(_)).then_some(now));
                self.pending.insert(number, (host, id));
                self.traffic.at(now + PULL_WITHIN, Traffic::Reply { number, reply: Err("timed out".to_owned()) });
                let (site, address) = (1 - host.site, address.to_string());
                self.send(
                    host,
                    number,
                    Traffic::Request { number, site, address, shard, request: through_wire(&request) },
                    now,
                );
            }
            StandbyAction::Copy { id, shard, task } => {
                self.pending.insert(number, (host, id));
                world.post(host.seat, shard, ShardEvent::SiteTask(number, Box::new(StandbyTask::Copy(task))));
            }
            StandbyAction::Report { to, report } => {
                let (to, report) =
                    (world.cluster.seat(to), MemberReport::decode(report.to_bytes().into()).expect("a report"));
                if !world.network.is_closed(host.seat, to) && !self.random.happens(self.losses) {
                    let arrival = now + self.delay(QUANTUM);
                    self.traffic.at(arrival, Traffic::Report { from: host, to, report });
                }
            }
            StandbyAction::Propose(change) => world.propose_at(host.seat, *change),
        }
    }

    /// Sends a request of `host`, or its reply, over the link.
    fn send(&mut self, host: Host, number: u64, traffic: Traffic, now: Instant) {
        let is_down =
            |outage: &Outage| (outage.from..outage.until).contains(&now) && outage.nodes >> host.seat.0 & 1 == 1;
        if self.outages.iter().any(is_down) || self.random.happens(self.losses) {
            let noticed = now + self.random.time(MILLI, MILLI * 800);
            return self.traffic.at(noticed, Traffic::Reply { number, reply: Err("the connection broke".to_owned()) });
        }
        let arrival = now + self.latency.0 + self.delay(self.latency.1 - self.latency.0);
        self.traffic.at(arrival, traffic);
    }

    fn delay(&mut self, usual_max: Duration) -> Duration {
        let longest = if self.random.happens(self.delays) { MILLI * 2500 } else { usual_max };
        self.random.time(Duration::ZERO, longest)
    }

    fn deliver(&mut self, traffic: Traffic, worlds: &mut [World; 2]) {
        let now = worlds[0].now();
        match traffic {
            Traffic::Request { number, site, address, shard, request } => {
                let world = &mut worlds[site];
                let seat = world.nodes.iter().find(|node| address_of(node.id) == address).map(|node| node.seat);
                if !seat.is_some_and(|seat| world.post(seat, shard, ShardEvent::SiteRequest(number, Box::new(request))))
                {
                    self.traffic
                        .at(now + QUANTUM, Traffic::Reply { number, reply: Err("connection refused".to_owned()) });
                }
                // A node that crashes with the request usually resets the connection.
                let reset = Traffic::Reply { number, reply: Err("the connection was reset".to_owned()) };
                let has_faults = world.faults_on && self.random.happens(Permille(900));
                has_faults.then_some(reset).into_iter().for_each(|reset| self.traffic.at(now + MILLI * 1500, reset));
            }
            Traffic::Reply { number, reply } => {
                let Some((host, id)) = self.pending.remove(&number) else { return };
                worlds[host.site]
                    .trace
                    .note(now, "heard", &[id], || format!("{}: {reply:?}", host.seat).chars().take(600).collect());
                self.wake(host, worlds, |follower, now| follower.on_reply(id, reply, now));
            }
            Traffic::Report { from, to, report } => {
                let world = &worlds[from.site];
                let (keeper, member) =
                    (Host { seat: to, life: world.nodes[to.0].life, ..from }, world.cluster.id(from.seat));
                let answer =
                    self.wake(keeper, worlds, |follower, now| follower.on_report(member, &report, now)).flatten();
                if let Some(answer) = answer.filter(|_| !world.network.is_closed(to, from.seat)) {
                    let arrival = now + self.delay(QUANTUM);
                    self.traffic.at(arrival, Traffic::Answer { to: from, from: world.cluster.id(to), answer });
                }
            }
            Traffic::Standing { from, site } => {
                let is_asked = |node: &&Node| site.addresses.contains(&address_of(node.id)) && node.serving().is_some();
                let asked = worlds[1 - from.site].nodes.iter().filter(is_asked);
                let answers = asked.map(|node| node.shards()[0].driver.standing().to_bytes());
                let answers = answers.filter_map(|answer| SiteStanding::decode(site.cluster_id, answer.into()));
                let answer = answers.max_by_key(|standing| standing.history.latest().rank());
                let (node, hosted) = (&worlds[from.site].nodes[from.seat.0], &mut self.hosts[from.site][from.seat.0]);
                if let Some((watch, own, _)) = hosted.watch.as_mut().filter(|_| node.life == from.life) {
                    watch.on_answer(own, site.cluster_id, answer, node.now(now).instant);
                }
            }
            Traffic::Answer { to, from, answer } => {
                _ = self.wake(to, worlds, |follower, now| follower.on_answer(from, answer, now))
            }
        }
    }

    /// Calls the follower of `host`, if that life still has one, and makes it step in this turn.
    fn wake<T>(
        &mut self,
        host: Host,
        worlds: &[World; 2],
        call: impl FnOnce(&mut StandbyFollower, rondo_protocol::now::Now) -> T,
    ) -> Option<T> {
        let (hosted, world) = (&mut self.hosts[host.site][host.seat.0], &worlds[host.site]);
        let node = &world.nodes[host.seat.0];
        let follower = hosted
            .follower
            .as_mut()
            .filter(|_| hosted.life == host.life && node.life == host.life && node.serving().is_some())?;
        hosted.step_at = world.now();
        Some(call(follower, node.now(world.now())))
    }
}

fn through_wire(request: &StandbyRequest) -> StandbyRequest {
    let mut bytes = Vec::new();
    request.encode(1, &mut bytes);
    let frame =
        next_frame(&mut BytesMut::from(&bytes[..]), FRAME_BODY_BYTES_MAX).ok().flatten().expect("a whole frame");
    StandbyRequest::decode(frame.body).expect("a follower's request can be decoded")
}

fn contacts_of(node: &Node, own: &Topology) -> SiteContacts {
    let followed_at =
        own.site.link().iter().flat_map(|link| link.addresses.iter().chain(&link.learnt)).cloned().collect();
    let addresses = own.members.iter().map(|member| address_of(member.id())).collect();
    SiteContacts { addresses, followed_at, progress: node.shards()[0].core().site_progress(), redis: Vec::new() }
}
