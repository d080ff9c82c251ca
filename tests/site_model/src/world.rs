//! A state of the search, and what the sites do by themselves after each step.

use core::hash::{Hash, Hasher};
use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::causality::Hlc;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::standby::follower::link_problem;
use rondo_protocol::standby::standing::SiteStanding;
use rondo_protocol::standby::{RingCoverage, StandbyCursor};
use rondo_protocol::topology::history::KnownSite;
use rondo_protocol::topology::site::SiteChange;
use rondo_protocol::topology::{Release, TopologyChange};

use crate::claims::Claim;
use crate::programs::Program;
use crate::site::{PRODUCTION, Site, site_at};
use crate::step::{SITES, Step};
use crate::writes::SiteWrite;

/// The time between two rounds. Each site is asked in each round.
const ROUND: Duration = Duration::from_secs(10);
/// The rounds until an answer from before a step has expired.
const ROUNDS_MIN: usize = 3;
const ROUNDS_MAX: usize = 12;

#[derive(Clone, PartialEq, Debug)]
pub struct World {
    pub(crate) sites: [Site; SITES],
    /// They have run since the beginning, and list the sites in opposite orders.
    pub(crate) programs: Vec<Program>,
    /// True once nothing tells a program which cluster it is meant to use: a site has been cloned, has been linked with
    /// other data under the same ID, or has become a separate copy unawares.
    pub(crate) misleads_programs: bool,
    pub(crate) backups: Arc<Vec<Site>>,
    pub(crate) writes: Vec<SiteWrite>,
    pub(crate) now: Now,
    pub(crate) steps: Vec<Step>,
    /// The number of steps after the beginning.
    pub(crate) depth: usize,
    pub(crate) broken: Option<(Claim, String)>,
}

impl World {
    pub(crate) fn after(steps: &[Step]) -> World {
        let now = Now { instant: Instant(0), wall: Hlc::from_millis(1 << 40) };
        let sites = core::array::from_fn(|at| Site::empty(PRODUCTION + at as u64, now));
        let (programs, backups, broken) = (Vec::new(), Arc::default(), None);
        let mut world = World {
            sites,
            programs,
            misleads_programs: false,
            backups,
            writes: Vec::new(),
            now,
            steps: Vec::new(),
            depth: 0,
            broken,
        };
        for step in steps {
            world = world.next(*step).expect("a beginning is possible");
            if world.programs.is_empty() {
                world.backups = Arc::new(world.sites.to_vec());
                world.programs =
                    [[0, 1, 2], [2, 1, 0]].iter().filter_map(|order| Program::start(*order, &world.sites)).collect();
            }
        }
        World { depth: 0, ..world }
    }

    /// The state after `step`. `None` if that is refused or changes nothing.
    pub(crate) fn next(&self, step: Step) -> Option<World> {
        let mut world = self.performed(step)?;
        world.steps.push(step);
        world.depth += 1;
        world.misleads_programs |= matches!(step, Step::Clone { .. });
        let early = world.check_start(step);
        let is_settled = world.settle();
        world.write();
        world.programs.iter_mut().for_each(|program| program.probe(&world.sites));
        let endless = || (!is_settled).then(|| (Claim::WayOn, "the topologies keep changing".to_owned()));
        world.broken = self.broken.clone().or(early).or_else(endless).or_else(|| world.check(self, step));
        Some(world)
    }

    /// A number that no site has as its ID or as that of its data.
    pub(crate) fn new_number(&self) -> u64 {
        let known = self
            .sites
            .iter()
            .flat_map(|site| site.meant.knows.iter().map(|(id, _)| *id).chain([site.id(), site.meant.data]));
        let in_history = self.sites.iter().flat_map(|site| site.topology.history().terms).map(|term| term.primary);
        let enrolled =
            self.sites.iter().flat_map(|site| &site.topology.site.standbys).map(|standby| standby.cluster_id);
        known.chain(in_history).chain(enrolled).max().unwrap_or(0).max(SITES as u64) + 1
    }

    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        from != to && self.sites[from].is_linked() && self.sites[to].is_linked()
    }

    /// The site at which `from` finds the cluster `known`.
    pub(crate) fn find(&self, from: usize, cluster_id: u64, addresses: &[String]) -> Option<usize> {
        let mut reached = addresses.iter().filter_map(|address| site_at(address));
        reached.find(|to| self.reaches(from, *to) && self.sites[*to].id() == cluster_id)
    }

    pub(crate) fn ask(&self, from: usize, KnownSite { cluster_id, addresses }: &KnownSite) -> Option<SiteStanding> {
        self.find(from, *cluster_id, addresses).map(|to| self.sites[to].standing(to))
    }

    /// The site that the standby `at` reaches as its primary.
    pub(crate) fn primary_of(&self, at: usize) -> Option<usize> {
        let link = self.sites[at].topology.site.link()?;
        self.find(at, link.cluster_id, &link.addresses)
    }

    /// The site from which the standby `at` copies.
    pub(crate) fn source_of(&self, at: usize) -> Option<usize> {
        let is_followed =
            |to: &usize| link_problem(&self.sites[at].topology, &self.sites[*to].topology.for_other_site()).is_none();
        self.primary_of(at).filter(|to| self.sites[at].can_decide() && is_followed(to))
    }

    /// Returns false if the sites do not come to rest.
    fn settle(&mut self) -> bool {
        for round in 1..=ROUNDS_MAX {
            let epochs = self.sites.each_ref().map(|site| site.topology.epoch);
            self.now = Now { instant: self.now.instant + ROUND, wall: self.now.wall.plus(ROUND) };
            (0..SITES).for_each(|at| _ = self.copy(at));
            (0..SITES).for_each(|at| self.watch(at));
            if ROUNDS_MIN <= round && epochs == self.sites.each_ref().map(|site| site.topology.epoch) {
                return true;
            }
        }
        false
    }

    fn copy(&mut self, at: usize) -> Option<()> {
        let (to, now) = (self.primary_of(at)?, self.now.wall);
        let primary = self.sites[to].topology.for_other_site();
        let site = &mut self.sites[at];
        if !site.topology.dropped.is_empty() {
            site.decide(&TopologyChange::FreeNames { epoch: site.topology.epoch, time: Hlc(0) });
        }
        if link_problem(&site.topology, &primary).is_some() {
            site.decide(&TopologyChange::Mirror(Box::new(primary.clone())));
        }
        self.source_of(at)?;
        let (id, meant) = (self.sites[at].id(), self.sites[to].meant.clone());
        let enrolled =
            primary.site.standbys.iter().filter(|it| it.release() != Some(Release::Forgotten) && it.cluster_id != id);
        let siblings: Vec<_> =
            enrolled.filter_map(|standby| Some((standby.cluster_id, site_at(&standby.address)?))).collect();
        let is_separate = self.sites[to].topology.history().is_separate();
        self.sites[to].note_progress(id, now);
        self.sites[at].held |= self.sites[to].held;
        let site = &mut self.sites[at];
        site.note_progress(primary.cluster_id, now);
        site.meant.has_keys = meant.has_keys;
        if is_separate == meant.is_separate {
            (site.meant.data, site.meant.is_separate) = (meant.data, is_separate);
        }
        site.meant.knows = siblings.into_iter().chain([(primary.cluster_id, to)]).collect();
        let link = site.topology.site.link().filter(|_| site.topology.site.is_copying())?;
        let coverage =
            RingCoverage::new(StandbyCursor { epoch: primary.epoch, as_of: now, ..StandbyCursor::default() });
        site.change(SiteChange::Checkpoint { since: link.since, coverage, learnt: Vec::new() })
    }

    fn watch(&mut self, at: usize) {
        let (now, site) = (self.now, &mut self.sites[at]);
        if !site.runs() {
            return;
        }
        for known in site.watch.due(&site.topology, &site.contacts(at), now.instant) {
            let (answer, site) = (self.ask(at, &known), &mut self.sites[at]);
            site.watch.on_answer(&site.topology, known.cluster_id, answer, now.instant);
        }
        let site = &mut self.sites[at];
        if let Some(change) = site.watch.next_change(&site.topology, site.topology.members[0].id(), now) {
            site.change(change);
        }
        site.verdict = site.watch.verdict(&site.topology, &site.contacts(at), now);
    }
}

impl Hash for World {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.sites, &self.programs, self.misleads_programs, self.broken.is_some()).hash(state);
        // The writes themselves would make each path a state of its own.
        for site in &self.sites {
            self.sites.each_ref().map(|other| site.held & !other.held != 0).hash(state);
        }
    }
}
