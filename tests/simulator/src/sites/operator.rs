//! The operator of two sites: links them, switches, promotes, and makes a former primary follow again.

use core::time::Duration;

use rondo_protocol::causality::Hlc;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::standby::follower::promotion;
use rondo_protocol::standby::{DescribeQuery, RingCoverage, StandbyCursor, StandbyRequest};
use rondo_protocol::topology::site::{
    Enrolment, LinkLogin, LinkRequest, LinkStage, PrimaryLink, SiteChange, SiteError, SiteRole,
};
use rondo_protocol::topology::site_commands::TakeOverPlan;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use super::MILLI;
use super::link::{SiteLink, address_of};
use super::plan::OperatorCommand;
use crate::cluster::node_key;
use crate::fault::{Fault, Seat};
use crate::node::true_time;
use crate::random::Random;
use crate::shard_event::ShardEvent;
use crate::world::World;

/// The keyspace that is dropped and created again.
pub(super) const RENEWED: &str = "renewed";

/// The time in which one site was the primary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reign {
    pub(super) site: usize,
    /// Not after the site's first epoch as the primary, and after all of its earlier reigns.
    pub(super) from_epoch: u64,
    pub(super) writes_from: Hlc,
    /// Set if a promotion has ended the reign: the writes that were acknowledged from this time on may be lost.
    pub(super) lost_from: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Operator {
    pub(super) reigns: Vec<Reign>,
    /// The commands that are still to be given, latest first.
    pub(super) script: Vec<(Instant, OperatorCommand)>,
    /// The `since` of the standby's link, once it has been seen.
    link: Option<u64>,
    /// A time at which that link did not exist yet.
    pub(super) before_link: Instant,
    /// When the link was last looked at.
    noted_at: Instant,
    /// Until this time a cluster that should follow is left alone, and its programs continue writing.
    pub(super) follow_at: Instant,
    pub(super) hold_seconds: u32,
    random: Random,
}

impl Operator {
    pub(super) fn new(commands: &[(Instant, OperatorCommand)], random: &mut Random) -> Operator {
        let mut script = commands.to_vec();
        script.sort_by_key(|(at, _)| core::cmp::Reverse(*at));
        Operator {
            reigns: vec![Reign { site: 0, from_epoch: 0, writes_from: Hlc(0), lost_from: None }],
            script,
            link: None,
            before_link: Instant(0),
            noted_at: Instant(0),
            follow_at: Instant(0) + random.time(MILLI * 100, MILLI * 2500),
            hold_seconds: *random.pick(&[2, 3600, 3600]),
            random: random.fork(),
        }
    }

    pub(super) fn reign(&self) -> &Reign {
        self.reigns.last().expect("there is the first one")
    }

    pub(super) fn primary(&self) -> usize {
        self.reign().site
    }

    pub(super) fn standby(&self) -> usize {
        1 - self.primary()
    }

    /// Gives no further commands, and lets the standby delay sweeps, so that it can catch up.
    pub(super) fn end_script(&mut self) {
        (self.script, self.hold_seconds) = (Vec::new(), 3600);
    }

    /// True if the standby follows the primary, and no switch or promotion is in progress.
    pub(super) fn is_idle(&self, worlds: &[World; 2]) -> bool {
        let link = worlds[self.standby()].cluster.latest().site.link();
        link.is_some_and(|link| link.stage == LinkStage::Following)
            && worlds[self.primary()].cluster.latest().site.is_primary()
    }

    /// True if the next step makes a former primary drop its keys.
    pub(super) fn is_about_to_rejoin(&self, worlds: &[World; 2]) -> bool {
        let [own, primary] = [self.standby(), self.primary()].map(|site| &worlds[site].cluster.latest().site);
        own.role == SiteRole::Fenced && own.term < primary.term && self.follow_at <= worlds[0].now()
    }

    /// Returns true if the standby has just become the primary.
    pub(super) fn note_takeover(&mut self, worlds: &[World; 2], clocks_ahead: Duration) -> bool {
        let (standby, now) = (self.standby(), worlds[0].now());
        let current = self.reigns.len() - 1;
        let primary = &worlds[self.primary()].cluster.latest().site;
        if primary.promotion.is_some() {
            self.reigns[current].writes_from = self.reigns[current].writes_from.min(primary.writes_from);
        }
        let site = &worlds[standby].cluster.latest().site;
        let Some(from_epoch) = self.link.take_if(|_| site.is_primary()) else {
            let link = site.link().map(|link| link.since);
            if core::mem::replace(&mut self.link, link) != link {
                self.before_link = self.noted_at;
            }
            self.noted_at = now;
            return false;
        };
        self.reigns[current].lost_from = site.promotion.map(|promotion| true_time(promotion.as_of.minus(clocks_ahead)));
        self.reigns.push(Reign { site: standby, from_epoch, writes_from: site.writes_from, lost_from: None });
        self.follow_at = now + self.random.time(Duration::ZERO, MILLI * 4000);
        true
    }

    pub(super) fn act(&mut self, worlds: &mut [World; 2], link: &mut SiteLink) {
        let (now, standby) = (worlds[0].now(), self.standby());
        if let Some((_, command)) = self.script.pop_if(|(at, _)| *at <= now) {
            self.give(command, worlds);
        }
        let (own, primary) =
            (worlds[standby].cluster.latest().clone(), worlds[self.primary()].cluster.latest().clone());
        let has_expired =
            || link.progress(worlds, standby).iter().any(|known| known.problem == SiteError::Expired.to_string());
        let saved = |known: &PrimaryLink| known.coverage.least(rondo_protocol::ring::TokenRange::ALL).epoch;
        match own.site.link() {
            Some(known) if known.stage == LinkStage::Halted => {
                let world = &worlds[standby];
                let followers =
                    link.followers(world, standby).filter(|(seat, _)| world.nodes[seat.0].serving().is_some());
                let answers = followers.map(|(seat, follower)| {
                    (world.cluster.id(seat), follower.own_answer(world.nodes[seat.0].now(now)))
                });
                promotion(&own, TakeOverPlan::default(), &answers.collect::<Vec<_>>())
                    .into_iter()
                    .for_each(|change| worlds[standby].request(TopologyChange::Site(change)));
            }
            Some(_) | None if !own.has_keys() && !primary.access.users.is_empty() => {
                let keys = own.members.iter().map(|member| (member.disk, node_key(member.disk))).collect();
                worlds[standby].request(TopologyChange::SetAccess {
                    known: own.access.clone(),
                    wanted: own.access.clone(),
                    keys,
                });
            }
            Some(_) if !primary.site.is_primary() => {}
            Some(known) if !known.has_lost_copies && (primary.sweeps.swept.epoch <= saved(known) || !has_expired()) => {
            }
            Some(_) | None if self.follow_at <= now => self.follow(&own, primary, worlds, link.asks_standbys),
            Some(_) | None => {}
        }
    }

    /// Takes the next step of `rondo standby follow --discard`.
    fn follow(&mut self, own: &Topology, primary: Topology, worlds: &mut [World; 2], asks_standbys: bool) {
        let (hold_seconds, confirmed) = (self.hold_seconds, primary.epoch);
        if primary.site.standby(own.cluster_id).is_none_or(|known| known.confirmed < primary.sweeps.latest.epoch) {
            let enrolment = Enrolment {
                cluster_id: own.cluster_id,
                address: addresses_of(own).swap_remove(0),
                hold_seconds,
                confirmed,
                last_switch: 0,
            };
            return self.send_link_request(LinkRequest::Enrol(enrolment), &mut worlds[self.primary()]);
        }
        if own.site.is_primary() {
            // The operator waits for a former primary that can learn by itself that it is replaced.
            let has_address = |standby: &Enrolment| {
                primary
                    .present()
                    .any(|member| address_of(member.id()) == standby.address && primary.lost(member).is_none())
            };
            let is_replaced = primary.site.promotion.is_some() && own.site.term + 1 == primary.site.term;
            if asks_standbys && is_replaced && own.site.listed().any(has_address) {
                return;
            }
            return worlds[self.standby()].request(TopologyChange::Site(SiteChange::Fence));
        }
        let link = Box::new(PrimaryLink {
            cluster_id: primary.cluster_id,
            addresses: addresses_of(&primary).into_iter().take(2).collect(),
            learnt: addresses_of(&primary),
            login: LinkLogin::default(),
            keyspaces: Vec::new(),
            hold_seconds,
            since: own.epoch,
            mirrored: 0,
            coverage: RingCoverage::new(StandbyCursor { epoch: confirmed, ..StandbyCursor::default() }),
            stage: LinkStage::Following,
            has_lost_copies: false,
        });
        self.follow_at = worlds[0].now() + MILLI * 500;
        worlds[self.standby()].request(TopologyChange::Follow { link, primary: Box::new(primary) });
    }

    /// Sends a link request to a member of the primary.
    fn send_link_request(&mut self, link_request: LinkRequest, primary: &mut World) {
        let seat = *self.random.pick(&primary.cluster.members());
        let query = DescribeQuery {
            cluster_id: primary.cluster.latest().cluster_id,
            known_epoch: u64::MAX,
            link_request: Some(link_request),
        };
        let request = Box::new(StandbyRequest::Describe(Box::new(query)));
        primary.post(seat, ShardIndex(0), ShardEvent::SiteRequest(0, request));
    }

    pub(super) fn give(&mut self, command: OperatorCommand, worlds: &mut [World; 2]) {
        let (now, standby) = (worlds[0].now(), &mut worlds[self.standby()]);
        let own = standby.cluster.latest();
        match command {
            OperatorCommand::Switch => {
                let until = standby.nodes[0].now(now).wall.plus(MILLI * 4000);
                standby.request(TopologyChange::Site(SiteChange::AskSwitch { until, addresses: addresses_of(own) }));
            }
            OperatorCommand::Promote(_) if own.site.is_copying() => {}
            OperatorCommand::Promote(cut_off) => {
                let Some(halt) = own.site.link().map(PrimaryLink::halt) else { return };
                let (left, right): (Vec<Seat>, Vec<Seat>) = standby.cluster.seats().partition(|seat| seat.0 == cut_off);
                standby.plan_fault(now, Fault::Partition { left, right: right.clone() });
                standby.plan_fault(now + MILLI * 3000, Fault::Reconnect);
                standby.propose_at(*self.random.pick(&right), TopologyChange::Site(halt));
            }
            OperatorCommand::RenewKeyspace => {
                let primary = &mut worlds[self.primary()];
                let latest = primary.cluster.latest();
                match latest.keyspace(RENEWED) {
                    // The writes are told apart by the ID of their keyspace.
                    _ if latest.site.keyspace_ids.is_empty() => {}
                    Some(_) => primary.request(TopologyChange::DropKeyspace { name: RENEWED.to_owned() }),
                    None => {
                        primary.request(TopologyChange::CreateKeyspace(Keyspace::new(RENEWED, 3, ConflictPolicy::Lww)))
                    }
                }
            }
        }
    }
}

fn addresses_of(topology: &Topology) -> Vec<String> {
    topology.members.iter().map(|member| address_of(member.id())).collect()
}
