//! The claims that must hold after each step, and their exceptions.

use rondo_protocol::standby::follower::link_problem;
use rondo_protocol::standby::watch::SiteVerdict;
use rondo_protocol::topology::site::SiteRole;

use crate::programs::Program;
use crate::site::{Health, PRODUCTION, Site, site_at};
use crate::step::{SITES, Step};
use crate::world::World;

const ORDERS: [[usize; SITES]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Claim {
    /// Two sites with the same data that reach each other do not both take writes, if the earlier one knows the later
    /// one. If only the later one knows the other, it reports that.
    OnePrimary,
    /// Neither a separate copy nor a new standby stops the primary.
    ProductionGoesOn,
    /// A program uses the newest primary that it reaches, and moves to no separate or empty cluster.
    Programs,
    FollowsAsAsked,
    /// The command that the status advises is accepted, and does not discard.
    WayOn,
    /// `rejoin` saves each value that the primary lacks. The import replaces only writes that the former site had seen.
    SavedWrites,
    /// A site that copies under the ID of another standby is reported, by itself or by the primary.
    OneStandby,
}

type Broken = Option<(Claim, String)>;

impl World {
    /// Checks a site that has just started, before it has asked the others.
    pub(crate) fn check_start(&self, step: Step) -> Broken {
        let (Step::Restart { at } | Step::Restore { at }) = step else { return None };
        (0..SITES).find_map(|other| self.check_pair(at, other).filter(|_| self.knows(at, other)))
    }

    /// `before` is the state before `step`.
    pub(crate) fn check(&self, before: &World, step: Step) -> Broken {
        let pairs = || (0..SITES).flat_map(|one| (0..SITES).map(move |other| (one, other)));
        let started = || ORDERS.iter().filter_map(|order| Program::start(*order, &self.sites));
        (pairs().find_map(|(one, other)| self.check_pair(one, other)))
            .or_else(|| (0..SITES).find_map(|at| self.check_clone(at)))
            .or_else(|| self.check_production(before, step))
            .or_else(|| {
                self.programs.iter().zip(&before.programs).find_map(|(now, then)| self.check_program(now, Some(then)))
            })
            .or_else(|| started().find_map(|program| self.check_program(&program, None)))
            .or_else(|| (0..SITES).find_map(|at| self.check_keyspaces(at).or_else(|| self.check_way_on(at))))
            .or_else(|| (0..SITES).find_map(|at| self.check_standby_twin(at)))
            .or_else(|| self.check_saved_writes())
    }

    fn knows(&self, at: usize, other: usize) -> bool {
        self.sites[at].meant.knows.contains(&(self.sites[other].id(), other))
    }

    fn check_pair(&self, earlier: usize, later: usize) -> Broken {
        let (one, other) = (&self.sites[earlier], &self.sites[later]);
        let both_write = one.takes_writes() && other.takes_writes() && one.meant.data == other.meant.data;
        if !both_write || !self.reaches(earlier, later) || !other.topology.term().replaces(&one.topology.term()) {
            return None;
        }
        let is_reported = matches!(other.verdict, SiteVerdict::EarlierRival(_));
        // A query for the ID of two sites may reach the other one.
        let is_unique = |site: &Site| self.sites.iter().filter(|it| it.id() == site.id()).count() == 1;
        let (must_stop, must_report) =
            (self.knows(earlier, later) && is_unique(other), self.knows(later, earlier) && is_unique(one));
        (must_stop || must_report && !is_reported).then(|| {
            (Claim::OnePrimary, format!("{earlier} takes writes beside {later}, which says {:?}", other.verdict))
        })
    }

    /// A clone takes no writes while it reaches a site that copies from its original.
    fn check_clone(&self, at: usize) -> Broken {
        let clone = Some(&self.sites[at]).filter(|site| site.meant.is_clone && site.takes_writes())?;
        let is_original = |other: usize| other != at && self.sites[other].id() == clone.id();
        let is_witness = |other: &usize| {
            let is_linked = self.source_of(*other).is_some_and(is_original);
            // An operator has pointed that site to the clone, which takes itself for the original since.
            let has_copied = clone.progress.iter().any(|(id, _)| *id == self.sites[*other].id());
            is_linked
                && !has_copied
                && self.reaches(at, *other)
                && clone.topology.history().site(self.sites[*other].id()).is_some()
                && self.sites[*other].meant.data == clone.meant.data
        };
        (0..SITES)
            .find(is_witness)
            .map(|other| (Claim::OnePrimary, format!("the clone {at} takes writes, and reaches {other}")))
    }

    fn check_standby_twin(&self, at: usize) -> Broken {
        let (site, to) = (&self.sites[at], self.source_of(at)?);
        let primary = Some(&self.sites[to]).filter(|site| site.topology.site.is_primary())?;
        let enrolled = site_at(&primary.topology.site.standby(site.id())?.address).filter(|other| *other != at)?;
        let is_noticed = match self.sites[enrolled].id() == site.id() && self.source_of(enrolled) == Some(to) {
            true => matches!(site.verdict, SiteVerdict::StandbyTwin(_)),
            // An operator may have enrolled both, so that the primary also asks this one.
            false => primary.verdict != SiteVerdict::Clear || self.knows(to, at),
        };
        (!is_noticed).then(|| (Claim::OneStandby, format!("{at} copies from {to} in the name of {enrolled}")))
    }

    fn check_production(&self, before: &World, step: Step) -> Broken {
        let (Step::Promote { at, .. } | Step::Detach { at } | Step::Enrol { at, .. }) = step else { return None };
        let has_stopped =
            |other: &usize| *other != at && before.sites[*other].takes_writes() && !self.sites[*other].takes_writes();
        let has_other_data = |other: &usize| {
            let data = self.sites[*other].meant.data;
            !self.sites[*other].meant.is_separate && data != self.sites[at].meant.data
        };
        let stopped = (0..SITES).filter(has_other_data).find(has_stopped)?;
        Some((Claim::ProductionGoesOn, format!("{at} has other data, and has stopped {stopped}")))
    }

    /// `earlier` is the program before the step, if it has run then.
    fn check_program(&self, program: &Program, earlier: Option<&Program>) -> Broken {
        let (has_run, has_moved) = (earlier.is_some(), earlier.is_none_or(|earlier| earlier.site() != program.site()));
        let is_production = |site: &Site| site.meant.data == PRODUCTION;
        // Nothing tells a program which of two unrelated pairs of sites it is meant to use.
        let is_other_pair =
            |site: &Site| !is_production(site) && !site.meant.is_separate && site.topology.site.is_used();
        if self.misleads_programs || !has_run && self.sites.iter().any(is_other_pair) {
            return None;
        }
        let rank = |at: &usize| {
            let term = self.sites[*at].topology.term();
            (term.number, term.began)
        };
        let primaries = (0..SITES).filter(|at| self.sites[*at].takes_writes() && is_production(&self.sites[*at]));
        // A program does not return to a term before one that it has heard of.
        let newest = primaries.max_by_key(rank).filter(|at| program.heard <= rank(at));
        let used = program.writes_at(&self.sites);
        let is_elsewhere = has_moved && used.is_some_and(|at| !is_production(&self.sites[at]));
        // A program that starts while no site of production answers takes what it finds.
        let speaks_for_production =
            |site: &Site| site.runs() && is_production(site) && !site.topology.history().is_separate();
        let could_know = has_run || self.sites.iter().any(speaks_for_production);
        let is_wrong = is_elsewhere && could_know && !self.is_unaware(used) || newest.is_some() && used != newest;
        let order = program.order;
        is_wrong.then(|| {
            (
                Claim::Programs,
                format!("a program with {order:?} (running: {has_run}) uses {used:?}, and not {newest:?}"),
            )
        })
    }

    /// True for a site that is meant to be separate, and has not been able to learn or record that.
    fn is_unaware(&self, at: Option<usize>) -> bool {
        at.map(|at| &self.sites[at]).is_some_and(|site| site.meant.is_separate && site.health != Health::Well)
    }

    fn check_keyspaces(&self, at: usize) -> Broken {
        let (link, meant) = (self.sites[at].topology.site.link()?, &self.sites[at].meant);
        (link.keyspaces.is_empty() == meant.is_partial)
            .then(|| (Claim::FollowsAsAsked, format!("{at} follows {:?}", link.keyspaces)))
    }

    fn check_way_on(&self, at: usize) -> Broken {
        let site = Some(&self.sites[at]).filter(|site| site.health == Health::Well)?;
        let is_primary = |to: &usize| {
            let other = &self.sites[*to];
            other.health == Health::Well
                && other.takes_writes()
                && other.meant.data == site.meant.data
                && other.id() != site.id()
                && other.topology.history().lineage == site.topology.history().lineage
        };
        let is_latest = |to: &usize| self.sites[*to].topology.term().replaces(&site.topology.term());
        let named = |address: &str| site_at(address).filter(is_primary);
        let advised = match (&site.topology.site.role, &site.verdict) {
            (SiteRole::Fenced, _) => match named(&site.topology.successor_address()).filter(is_latest) {
                Some(to) => Step::Rejoin { at, to },
                None => Step::Promote { at, even_if_alive: true, even_if_incomplete: false },
            },
            (SiteRole::Standby(_), _) => {
                let problem =
                    link_problem(&site.topology, &self.sites[self.primary_of(at)?].topology.for_other_site())?;
                let to =
                    (0..SITES).filter(is_primary).find(is_latest).filter(|_| problem.contains("standby rejoin"))?;
                Step::Rejoin { at, to }
            }
            (_, SiteVerdict::Twin(_) | SiteVerdict::EarlierRival(_)) => Step::Detach { at },
            (SiteRole::Primary | SiteRole::Paused(_), _) => return None,
        };
        self.commanded(advised).is_none().then(|| (Claim::WayOn, format!("{advised:?} is refused")))
    }
}
