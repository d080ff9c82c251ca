//! Asks the related sites for their [standing](super::standing), and decides what this site must do about the answers.
//!
//! Each node has a watch, so a primary stops even if its keepers cannot decide anything.
//!
//! ```text
//! start ──► asking ──each site has answered, or the wait is over──► taking writes
//!              ╰──────────────────────────┬──────────────────────────────╯
//!                  a later term           │           a twin is in use
//!           replaced, and then fenced ◄───┴───► held, until it is detached or the twin is gone
//! ```
//! A site acts only on answers from addresses that it has recorded. A message that anybody can send would let any client
//! stop the primary. So a primary goes on beside a site that it does not know, or has forgotten. That site reports it as
//! a *rival*.
//!
//! A user with the right `--copy` can enrol and promote any cluster, and must not be able to stop the primary by that.
//! While there is such a user, a node believes a site that was never the primary only in its first contact after the
//! node's start. A later claim makes that site a rival.
//!
//! A *twin* is another cluster with this one's ID, which was started on copies of its disks. The twin that the other
//! sites do not talk to refuses writes. That is not recorded in the topology: the copy of a single node might reach the
//! keepers of the original.
//!
//! The twin of a standby pulls under the original's ID, so the primary cannot tell their reports apart. It believes the
//! reported progress only while the site at the standby's addresses confirms it. A standby also asks for its own ID at
//! those addresses that the primary has for it and that are not its own.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::{
    SILENT_AFTER, SILENT_SITE_ASKED_EVERY, SITE_ANSWER_COUNTS_FOR, SITE_ASKED_EVERY, SITES_AWAITED_AT_START,
    UNCONFIRMED_QUERIES_MAX,
};
use super::standing::{SiteContacts, SiteStanding};
use crate::causality::Hlc;
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::planted::{Planted, is_planted};
use crate::topology::Topology;
use crate::topology::history::{KnownSite, SiteHistory, Term, TermCause};
use crate::topology::site::SiteChange;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteWatch {
    started: Now,
    sites: BTreeMap<u64, WatchedSite>,
    /// The sites that were known at the start, and have not been heard since.
    unheard: BTreeSet<u64>,
    /// True until the first step at which no site is awaited.
    is_starting: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct WatchedSite {
    asked_at: Option<Instant>,
    /// How far its link had come when it was last looked at, and when that was.
    progress: Option<(Instant, Hlc)>,
    /// True once a query has ended, with or without an answer.
    has_ended: bool,
    /// True if the last query has got no answer.
    is_silent: bool,
    answer: Option<SiteAnswer>,
    /// How often a query has failed to confirm new progress since the last one that did, and that progress.
    unconfirmed: (u8, Hlc),
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct SiteAnswer {
    standing: SiteStanding,
    at: Instant,
    /// The epoch of this cluster when the answer arrived.
    epoch: u64,
    is_trusted: bool,
}

/// The finding of a watch. Each variant with an address names a site.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum SiteVerdict {
    #[default]
    Clear,
    /// The node has just started, and waits for answers.
    Asking,
    /// A later term has begun, and the topology does not say so yet.
    Replaced,
    /// That site is linked with another cluster that has this one's ID.
    Twin(String),
    /// That site takes writes in an earlier term, and has not stopped.
    EarlierRival(String),
    /// That site claims a later term, and is not trusted.
    LaterRival(String),
    /// Clusters with these IDs copy, and the sites at the addresses of those standbys do not confirm it.
    UnconfirmedStandbys(Vec<u64>),
    /// That site is another standby with this one's ID.
    StandbyTwin(String),
}

impl SiteVerdict {
    /// True if the node must refuse writes, although its cluster is a primary.
    pub fn holds_writes(&self) -> bool {
        match self {
            SiteVerdict::Asking | SiteVerdict::Replaced | SiteVerdict::Twin(_) => true,
            SiteVerdict::Clear
            | SiteVerdict::EarlierRival(_)
            | SiteVerdict::LaterRival(_)
            | SiteVerdict::UnconfirmedStandbys(_)
            | SiteVerdict::StandbyTwin(_) => false,
        }
    }

    pub fn has_rival(&self) -> bool {
        match self {
            SiteVerdict::Twin(_) | SiteVerdict::EarlierRival(_) | SiteVerdict::LaterRival(_) => true,
            SiteVerdict::Clear
            | SiteVerdict::Asking
            | SiteVerdict::Replaced
            | SiteVerdict::UnconfirmedStandbys(_)
            | SiteVerdict::StandbyTwin(_) => false,
        }
    }

    /// The verdict of a node that starts as a primary or not, with `history`.
    pub fn at_start(is_primary: bool, history: &SiteHistory) -> SiteVerdict {
        let asks = is_primary && !history.sites.is_empty();
        if asks { SiteVerdict::Asking } else { SiteVerdict::Clear }
    }
}

impl SiteWatch {
    /// The watch of a node that starts with `history`.
    pub fn new(history: &SiteHistory, now: Now) -> SiteWatch {
        let unheard = history.sites.iter().map(|site| site.cluster_id).collect();
        SiteWatch { started: now, sites: BTreeMap::new(), unheard, is_starting: true }
    }

    /// The sites to ask now. `contacts` are those of this node.
    pub fn due(&mut self, own: &Topology, contacts: &SiteContacts, now: Instant) -> Vec<KnownSite> {
        let (mut known, progress) = (own.history().sites, &contacts.progress);
        known.extend(self.possible_twin(own, contacts));
        self.sites.retain(|cluster_id, _| known.iter().any(|site| site.cluster_id == *cluster_id));
        self.unheard.retain(|cluster_id| progress.iter().all(|(heard, _)| heard != cluster_id));
        self.is_starting &= self.is_asking(own, now);
        // Any site may be the primary, and Redis clients need a node of it that is up.
        let primary = self.primary(own, now).map(|primary| primary.cluster_id);
        known.retain(|KnownSite { cluster_id, .. }| {
            let watched = self.sites.entry(*cluster_id).or_default();
            let reached = progress.iter().find(|(id, _)| id == cluster_id).map_or(Hlc(0), |(_, time)| *time);
            let before = watched.progress;
            if before.is_some_and(|(at, _)| now < at + SILENT_SITE_ASKED_EVERY) {
                return false;
            }
            watched.progress = Some((now, reached));
            // A standby that still copies has not taken over.
            let is_silent = before.is_none_or(|(_, time)| time == reached) || watched.unconfirmed.0 != 0;
            let is_urgent = if own.site.is_primary() { is_silent } else { primary.is_none_or(|id| id == *cluster_id) };
            let is_due = is_urgent || watched.asked_at.is_none_or(|at| at + SITE_ASKED_EVERY <= now);
            watched.asked_at = if is_due { Some(now) } else { watched.asked_at };
            is_due
        });
        known
    }

    /// Takes the end of a query of the site `cluster_id`. An earlier answer still counts if there is none.
    pub fn on_answer(&mut self, own: &Topology, cluster_id: u64, standing: Option<SiteStanding>, now: Instant) {
        let watched = self.sites.entry(cluster_id).or_default();
        (watched.has_ended, watched.is_silent) = (true, standing.is_none());
        let reported = watched.progress.map_or(Hlc(0), |(_, time)| time);
        let (count, doubted) = watched.unconfirmed;
        if standing.as_ref().is_some_and(|standing| reported <= standing.progress_of(own.cluster_id).plus(SILENT_AFTER))
        {
            watched.unconfirmed = (0, reported);
        } else if doubted != reported {
            watched.unconfirmed = (count.saturating_add(1), reported);
        }
        let Some(standing) = standing else { return };
        let has_copier = own.access.users.iter().any(|user| !user.rights.copies.is_empty());
        let is_trusted = !has_copier || self.unheard.contains(&cluster_id) || own.history().has_had_primary(cluster_id);
        if !standing.history.latest().replaces(&own.term()) {
            self.unheard.remove(&cluster_id);
        }
        watched.answer = Some(SiteAnswer { standing, at: now, epoch: own.epoch, is_trusted });
    }

    /// The site that takes the writes for this one, if it has answered its last query.
    pub fn primary(&self, own: &Topology, now: Instant) -> Option<&SiteStanding> {
        let history = own.history();
        let answers = self.sites.values().filter(|site| !site.is_silent).filter_map(|site| site.answer.as_ref());
        let standings =
            answers.filter(|answer| now < answer.at + SITE_ANSWER_COUNTS_FOR).map(|answer| &answer.standing);
        let primaries = standings.filter(|standing| standing.is_primary && standing.history.is_related(&history));
        primaries.max_by_key(|standing| standing.term.rank()).filter(|_| !own.site.is_primary())
    }

    /// `contacts` are those of this node.
    pub fn verdict(&self, own: &Topology, contacts: &SiteContacts, now: Now) -> SiteVerdict {
        if !own.site.is_primary() {
            return self.standby_twin(own, contacts, now.instant).map_or(SiteVerdict::Clear, SiteVerdict::StandbyTwin);
        }
        let (history, term) = (own.history(), own.term());
        let related = || self.answers(&history, now.instant).filter(|(_, it)| it.standing.history.is_related(&history));
        let address_of = |(site, _): (&KnownSite, _)| site.addresses.first().cloned().unwrap_or_default();
        // The clocks of the sites may differ, and a pull may be on its way.
        let is_earlier = |standing: &SiteStanding| {
            standing.is_primary && term.replaces(&standing.term) && term.began.plus(2 * SILENT_AFTER) < now.wall
        };
        let is_unconfirmed =
            |id: &u64| self.sites.get(id).is_some_and(|site| UNCONFIRMED_QUERIES_MAX <= site.unconfirmed.0);
        let unconfirmed: Vec<u64> =
            own.site.enrolled().map(|standby| standby.cluster_id).filter(is_unconfirmed).collect();
        if self.successor(own, &history, now.instant).is_some() {
            SiteVerdict::Replaced
        } else if let Some(found) = related().find(|(_, answer)| self.shows_twin(own, contacts, answer)) {
            SiteVerdict::Twin(address_of(found))
        } else if self.is_starting && self.is_asking(own, now.instant) {
            SiteVerdict::at_start(true, &history)
        } else if let Some(found) = related().find(|(_, it)| it.standing.is_primary && it.standing.term.replaces(&term))
        {
            SiteVerdict::LaterRival(address_of(found))
        } else if let Some(found) = related().find(|(_, answer)| is_earlier(&answer.standing)) {
            SiteVerdict::EarlierRival(address_of(found))
        } else if !unconfirmed.is_empty() {
            SiteVerdict::UnconfirmedStandbys(unconfirmed)
        } else {
            SiteVerdict::Clear
        }
    }

    /// The change of the topology that the answers call for at the member `me`.
    pub fn next_change(&self, own: &Topology, me: NodeId, now: Now) -> Option<SiteChange> {
        let (history, term, epoch) = (own.history(), own.term(), own.epoch);
        if own.site.link().is_none()
            && own.site.successor().is_none()
            && let Some((site, standing)) = self.successor(own, &history, now.instant)
        {
            let SiteStanding { history: theirs, .. } = standing;
            let (latest, is_other) =
                (theirs.latest(), |it: &Term| it.number == term.number && it.primary != term.primary);
            let is_meant = latest.number == term.number.saturating_add(1) && !theirs.terms.iter().any(is_other);
            if latest.cause == TermCause::Split && is_meant && own.site.is_primary() {
                let (number, cause) = (latest.number.saturating_add(1), TermCause::Separation);
                let separation = Term { number, began: now.wall, primary: own.cluster_id, cause };
                return Some(SiteChange::BeginTerm { after: term.number, term: separation });
            }
            return Some(SiteChange::Yield { term: term.number, successor: site.clone() });
        }
        if !own.keepers().contains(&me) {
            return None;
        }
        let learnt = self.learnt(own, now.instant);
        // Any other site takes its list of sites from the primary.
        let has_left = |(_, answer): &(&KnownSite, &SiteAnswer)| {
            // A standby that has just enrolled does not have the lineage yet.
            let theirs = &answer.standing.history;
            let has_separated = answer.standing.term.cause == TermCause::Separation && theirs.lineage != learnt.lineage;
            // The site may have enrolled again since an earlier epoch.
            has_separated && theirs.has_common_past(&history) && own.site.is_primary() && answer.epoch == own.epoch
        };
        if let Some((site, _)) = self.answers(&history, now.instant).find(has_left) {
            return Some(SiteChange::Forget { epoch, cluster_id: site.cluster_id });
        }
        let is_news = own.options.history.as_deref() != Some(&learnt) && own.site.is_used();
        is_news.then(|| SiteChange::Remember { epoch, history: Box::new(learnt) })
    }

    /// Takes the topology that follows `before`. If the roles have changed, it drops the answers, and returns true. The
    /// queries in progress are then void too.
    pub fn adopt(&mut self, before: &Topology, own: &Topology) -> bool {
        let roles = |Topology { site, .. }: &Topology| {
            let standbys: Vec<_> =
                site.standbys.iter().map(|standby| (standby.cluster_id, standby.release())).collect();
            (site.term, site.link().map(|link| link.since), standbys)
        };
        let has_changed = roles(before) != roles(own);
        for site in self.sites.values_mut().filter(|_| has_changed) {
            // A primary must not take writes again before it has heard the same site.
            let answer = site.answer.take().filter(|answer| answer.standing.history.latest().replaces(&own.term()));
            let answer = answer.filter(|answer| answer.standing.history.lineage == own.history().lineage);
            *site = WatchedSite { has_ended: site.has_ended, answer, ..WatchedSite::default() };
        }
        has_changed
    }

    /// The history of `own` with the news of the answers.
    fn learnt(&self, own: &Topology, now: Instant) -> SiteHistory {
        let (history, mut learnt) = (own.history(), own.history());
        // Another member may have stored a newer answer since an earlier epoch.
        let fresh = self.answers(&history, now).filter(|(_, answer)| answer.epoch == own.epoch);
        for (_, SiteAnswer { standing, is_trusted, .. }) in fresh {
            let is_own_primary = own.site.link().is_some_and(|link| link.cluster_id == standing.cluster_id);
            let is_same_term = (standing.term.number, standing.term.primary) == (own.site.term, standing.cluster_id);
            if is_own_primary && is_same_term {
                learnt.adopt(standing, own.cluster_id);
            } else if standing.history.is_related(&learnt) {
                // A primary takes nothing from its standbys, and learns a later term only when it has stopped.
                if *is_trusted && !own.site.is_primary() && standing.history.latest().replaces(&own.term()) {
                    learnt.merge(&standing.history, (standing.cluster_id, own.cluster_id));
                }
                learnt.add_site(standing.cluster_id, &standing.contacts.addresses);
            }
        }
        own.site.history(own.cluster_id, &own.options.with_history(learnt))
    }

    fn answers<'a>(
        &'a self,
        history: &'a SiteHistory,
        now: Instant,
    ) -> impl Iterator<Item = (&'a KnownSite, &'a SiteAnswer)> {
        let answers =
            history.sites.iter().filter_map(|site| Some((site, self.sites.get(&site.cluster_id)?.answer.as_ref()?)));
        answers.filter(move |(_, answer)| now < answer.at + SITE_ANSWER_COUNTS_FOR)
    }

    /// A trusted site that reports a later term, and a primary if there is one.
    fn successor<'a>(
        &'a self,
        own: &Topology,
        history: &'a SiteHistory,
        now: Instant,
    ) -> Option<(&'a KnownSite, &'a SiteStanding)> {
        let term = history.term_of(&own.site, own.cluster_id);
        let trusted = self.answers(history, now).filter(|(_, answer)| answer.is_trusted);
        let later = trusted.map(|(site, answer)| (site, &answer.standing)).filter(
            |(_, SiteStanding { history: theirs, .. })| theirs.is_related(history) && theirs.latest().replaces(&term),
        );
        if is_planted(Planted::ReplacedPrimaryWrites) {
            return None;
        }
        later.max_by_key(|(_, standing)| (standing.history.latest().rank(), standing.is_primary))
    }

    fn is_asking(&self, own: &Topology, now: Instant) -> bool {
        let is_open = |site: &KnownSite| self.sites.get(&site.cluster_id).is_none_or(|watched| !watched.has_ended);
        now < self.started.instant + SITES_AWAITED_AT_START && own.history().sites.iter().any(is_open)
    }

    /// The addresses that the primary has for this standby, and that none of its members advertises.
    fn possible_twin(&self, own: &Topology, contacts: &SiteContacts) -> Option<KnownSite> {
        let primary = self.sites.get(&own.site.link()?.cluster_id)?.answer.as_ref()?;
        let mut site = primary.standing.history.site(own.cluster_id)?.clone();
        site.addresses.retain(|address| !contacts.addresses.contains(address));
        Some(site).filter(|site| !site.addresses.is_empty())
    }

    /// An address of another cluster that has this one's ID, and follows the same primary.
    fn standby_twin(&self, own: &Topology, contacts: &SiteContacts, now: Instant) -> Option<String> {
        let SiteAnswer { standing, at, .. } = self.sites.get(&own.cluster_id)?.answer.as_ref()?;
        let addresses = &standing.contacts.addresses;
        let is_other = addresses.iter().all(|address| !contacts.addresses.contains(address));
        let copies = standing.progress_of(own.site.link()?.cluster_id) != Hlc(0);
        if is_other && copies && now < *at + SITE_ANSWER_COUNTS_FOR { addresses.first().cloned() } else { None }
    }

    /// True if the site has copied from this cluster's ID since this node has started, but not from here.
    fn shows_twin(&self, own: &Topology, contacts: &SiteContacts, answer: &SiteAnswer) -> bool {
        let standing = &answer.standing;
        let has_copied = !standing.is_primary && self.started.wall < standing.progress_of(own.cluster_id);
        let is_heard = contacts.progress.iter().any(|(other, _)| *other == standing.cluster_id);
        let is_here = standing.contacts.followed_at.iter().any(|address| contacts.addresses.contains(address));
        // A site that follows nobody may be a former primary, which reports how far this one had copied.
        let is_elsewhere = !standing.contacts.followed_at.is_empty() && !is_here;
        has_copied && is_elsewhere && !is_heard && answer.is_trusted
    }
}

impl SiteHistory {
    /// Takes the lineage, the terms and the sites of the primary that the cluster `me` follows.
    pub fn adopt(&mut self, primary: &SiteStanding, me: u64) {
        self.sites
            .retain(|site| site.cluster_id == primary.cluster_id || primary.history.site(site.cluster_id).is_some());
        for site in primary.history.sites.iter().filter(|site| site.cluster_id != me) {
            self.add_site(site.cluster_id, &site.addresses);
        }
        (self.lineage, self.terms) = (primary.history.lineage, primary.history.terms.clone());
        self.add_site(primary.cluster_id, &primary.contacts.addresses);
    }
}
