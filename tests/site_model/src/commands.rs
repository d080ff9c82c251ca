//! The operator's commands, as the sequences of checks and changes that the admin port and the follower make.

use rondo_protocol::causality::Hlc;
use rondo_protocol::standby::{RingCoverage, StandbyCursor};
use rondo_protocol::topology::history::{SiteHistory, Term};
use rondo_protocol::topology::site::{
    Enrolment, HandOver, LinkLogin, LinkRequest, LinkStage, PrimaryLink, SiteChange, SiteRole, Succession,
};
use rondo_protocol::topology::site_commands::{SiteSurvey, WriteCommand, WritePlan};
use rondo_protocol::topology::{Release, TopologyChange};
use rondo_protocol::wire::site_fields::FeedHandover;

use crate::site::{Meant, PART, PRODUCTION, Site, address_of};
use crate::step::{SITES, Step};
use crate::world::World;

const HOLD_SECONDS: u32 = 3600;

impl World {
    /// The state right after the command `step`. `None` if it is refused.
    pub(crate) fn commanded(&self, step: Step) -> Option<World> {
        match step {
            Step::Follow { at, to, is_partial, discard, even_if_promoted } => {
                let (own, primary) = (&self.sites[at], &self.sites[to].topology);
                let is_promoted = own.topology.is_promoted_beside(primary) && !even_if_promoted;
                // Without `--discard`, a standby only gets other addresses.
                let keeps_keys = !discard && (own.meant.has_keys || own.topology.site.link().is_some());
                // A flag that makes no difference leads to a state that the search has anyway.
                let is_needless = even_if_promoted && !own.topology.is_promoted_beside(primary);
                let keyspaces = Vec::from_iter(is_partial.then(|| PART.to_owned()));
                (!is_promoted && !keeps_keys && !is_needless).then(|| self.follow((at, to), keyspaces, is_partial))?
            }
            Step::Enrol { at, to } => self.enrol(at, to),
            Step::Switch { at } => self.switch(at),
            Step::Promote { at, even_if_alive, even_if_incomplete } => {
                self.make_writable(at, WriteCommand { detaches: false, even_if_alive, even_if_incomplete })
            }
            Step::Detach { at } => {
                self.make_writable(at, WriteCommand { detaches: true, even_if_alive: false, even_if_incomplete: true })
            }
            Step::Forget { at, other } => self.forget(at, other),
            Step::Rejoin { at, to } => self.rejoin(at, to),
            _ => None,
        }
    }

    fn follow(&self, (at, to): (usize, usize), keyspaces: Vec<String>, is_partial: bool) -> Option<World> {
        let primary = self.sites[to].topology.for_other_site();
        let is_possible = self.reaches(at, to) && self.sites[at].can_decide() && self.sites[to].can_decide();
        self.sites[at].topology.check_follow(&primary).ok().filter(|()| is_possible)?;
        let mut world = self.clone();
        let (own, data) = (&self.sites[at], self.sites[to].meant.data);
        let ends_drill = own.meant.is_separate && data == PRODUCTION;
        world.misleads_programs |= own.topology.site.is_used() && own.meant.data != data && !ends_drill;
        // A primary forgets a site that follows a separate copy.
        let others = world.sites.iter_mut().filter(|other| other.meant.data != data);
        others.for_each(|other| other.meant.knows.retain(|(_, known)| *known != at));
        let (enrolment, site) = (self.enrolment(at, to), &mut world.sites[at]);
        if site.topology.site.is_primary() {
            site.change(SiteChange::Fence)?;
        }
        let cursor = StandbyCursor { epoch: primary.epoch, ..StandbyCursor::default() };
        let link = PrimaryLink { keyspaces, since: site.topology.epoch, ..link_to((primary.cluster_id, to), cursor) };
        site.decide(&TopologyChange::Follow { link: Box::new(link), primary: Box::new(primary.clone()) })?;
        let history = Box::new(SiteHistory { copied_from: self.now.wall, ..site.topology.history() });
        site.change(SiteChange::Remember { epoch: site.topology.epoch, history })?;
        (site.held, site.before_copy) = (0, self.sites[to].held);
        let knows = [(primary.cluster_id, to)].into();
        site.meant = Meant { is_partial, knows, is_clone: site.meant.is_clone, ..self.sites[to].meant.clone() };
        world.sites[to].meant.knows.insert((enrolment.cluster_id, at));
        world.sites[to].change(SiteChange::LinkRequest(LinkRequest::Enrol(enrolment)))?;
        Some(world)
    }

    fn enrolment(&self, at: usize, to: usize) -> Enrolment {
        let (cluster_id, confirmed) = (self.sites[at].id(), self.sites[to].topology.epoch);
        Enrolment { cluster_id, address: address_of(at), hold_seconds: HOLD_SECONDS, confirmed, last_switch: 0 }
    }

    fn enrol(&self, at: usize, to: usize) -> Option<World> {
        let (own, primary) = (&self.sites[at].topology, &self.sites[to].topology);
        own.check_follow(primary).ok().filter(|()| self.reaches(at, to) && !own.enrols_last(primary))?;
        let mut world = self.clone();
        world.sites[to].change(SiteChange::LinkRequest(LinkRequest::Enrol(self.enrolment(at, to))))?;
        Some(world)
    }

    fn rejoin(&self, at: usize, to: usize) -> Option<World> {
        let (own, primary) = (&self.sites[at], &self.sites[to].topology);
        let history = own.topology.history();
        own.topology.check_rejoin(&history, &primary.for_other_site(), &primary.history()).ok()?;
        let mut world = self.clone();
        if own.topology.site.is_primary() {
            world.sites[at].change(SiteChange::Fence)?;
        }
        world.follow((at, to), own.topology.rejoined_keyspaces(&history), own.meant.is_partial)
    }

    fn switch(&self, at: usize) -> Option<World> {
        let (to, now) = (self.source_of(at)?, self.now.wall);
        let (mut world, id) = (self.clone(), self.sites[at].id());
        let [standby, primary] = world.sites.get_disjoint_mut([at, to]).ok()?;
        standby.change(SiteChange::AskSwitch { until: now, addresses: vec![address_of(at)] })?;
        let epoch = standby.topology.epoch;
        primary.change(SiteChange::LinkRequest(LinkRequest::Pause((id, epoch))))?;
        let SiteRole::Paused(pause) = primary.topology.site.role else { return None };
        standby.held |= primary.held;
        let link = link_to((id, at), StandbyCursor { epoch, as_of: now, ..StandbyCursor::default() });
        let handover = Box::new(HandOver { pause, writes_from: now, link });
        primary.change(SiteChange::LinkRequest(LinkRequest::HandOver(handover)))?;
        primary.meant.is_partial = false;
        let (cluster_id, address) = (primary.id(), address_of(to));
        let former = Enrolment { cluster_id, address, hold_seconds: HOLD_SECONDS, confirmed: epoch, last_switch: 0 };
        let feeds = FeedHandover { former: cluster_id, epoch_min: 0, time_min: Hlc(0), epoch: 0 };
        let since = standby.topology.site.link()?.since;
        standby.change(SiteChange::TakeOver {
            since,
            writes_from: now,
            succession: Succession::Switch { former, feeds },
        })?;
        Some(world)
    }

    fn make_writable(&self, at: usize, command: WriteCommand) -> Option<World> {
        let (own, now) = (&self.sites[at], self.now.wall);
        let standings = own.topology.history().sites.iter().filter_map(|known| self.ask(at, known)).collect();
        let primary = self.primary_of(at).filter(|to| self.sites[*to].topology.site.is_primary());
        let survey =
            SiteSurvey { standings, primary_answer: primary.map(address_of), has_rival: own.verdict.has_rival() };
        let plan = own.topology.plan_writes(command, &survey, now).ok().filter(|_| own.can_decide())?;
        let (mut world, number) = (self.clone(), self.new_number());
        let site = &mut world.sites[at];
        match plan {
            WritePlan::Change(change) => site.change(change)?,
            WritePlan::TakeOver(plan) => {
                let link = own.topology.site.link()?;
                site.change(link.halt())?;
                let succession = plan.succession(link.cluster_id, link.as_of([]));
                site.change(SiteChange::TakeOver { since: link.since, writes_from: now, succession })?;
            }
        }
        let known = own.topology.history().sites;
        let is_asked = |to: usize| known.iter().any(|it| self.find(at, it.cluster_id, &it.addresses) == Some(to));
        let is_forgotten_by = |to: usize| {
            let Site { topology, meant, .. } = &self.sites[to];
            let is_primary =
                topology.site.is_primary() && meant.data == own.meant.data && own.topology.site.link().is_some();
            is_asked(to) && is_primary && topology.site.released(Release::Forgotten).any(|it| it.cluster_id == own.id())
        };
        if command.detaches || own.meant.is_partial || (0..SITES).any(is_forgotten_by) {
            world.separate(at, number);
        } else if own.topology.site.link().is_none() {
            // The operator knows that the successor answers, and means it to be a separate copy.
            let is_successor = |other: &usize| {
                let site = &self.sites[*other];
                let is_later = site.topology.site.is_primary() && site.topology.term().replaces(&own.topology.term());
                is_later && site.meant.data == own.meant.data && self.reaches(at, *other)
            };
            let (successors, term_of) = ((0..SITES).filter(is_successor), |to: usize| self.sites[to].topology.term());
            let name = |term: Term| (term.number, term.primary);
            let latest = successors.clone().filter(|to| is_asked(*to)).map(term_of).max_by_key(Term::rank).map(name);
            for other in successors.filter(|other| Some(name(term_of(*other))) == latest) {
                // A successor that has forgotten this site may never hear of that.
                world.misleads_programs |= self.sites[other].topology.history().site(own.id()).is_none();
                world.separate(other, number);
            }
        }
        Some(world)
    }

    fn separate(&mut self, at: usize, data: u64) {
        self.sites.iter_mut().for_each(|other| other.meant.knows.retain(|(_, known)| *known != at));
        let meant = &mut self.sites[at].meant;
        (meant.data, meant.is_separate, meant.knows) = (data, true, Default::default());
    }

    fn forget(&self, at: usize, other: usize) -> Option<World> {
        let own = &self.sites[at].topology;
        let is_named = |addresses: &[String]| addresses.contains(&address_of(other));
        let cluster_id = own.history().sites.iter().find(|known| is_named(&known.addresses))?.cluster_id;
        if own.site.link().is_some_and(|link| link.cluster_id == cluster_id) {
            return None;
        }
        if own.site.successor().is_some_and(|successor| successor.cluster_id == cluster_id) {
            return self.commanded(Step::Promote { at, even_if_alive: true, even_if_incomplete: false });
        }
        let mut world = self.clone();
        world.sites[at].change(SiteChange::Forget { epoch: own.epoch, cluster_id })?;
        world.sites[at].meant.knows.retain(|(known, _)| *known != cluster_id);
        Some(world)
    }
}

fn link_to((cluster_id, site): (u64, usize), cursor: StandbyCursor) -> PrimaryLink {
    PrimaryLink {
        cluster_id,
        addresses: vec![address_of(site)],
        learnt: Vec::new(),
        login: LinkLogin::default(),
        keyspaces: Vec::new(),
        hold_seconds: HOLD_SECONDS,
        since: 0,
        mirrored: 0,
        coverage: RingCoverage::new(cursor),
        stage: LinkStage::Following,
        has_lost_copies: false,
    }
}
