//! The pool's part in following the primary among several sites: it performs the moves that [`SiteChoice`] decides.
//!
//! A move replaces the topology and drops the connections, but the pool stays. So calls, locks and watches find the new
//! site at their next attempt. Those that keep something of the old site compare [`Pool::moves`].

use core::time::Duration;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use super::Pool;
use crate::error::{Error, NotOpened};
use crate::login::Login;
use crate::metrics::ClientMetrics;
use crate::mutex::lock;
use crate::retry::RetryPolicy;
use crate::routing::Routing;
use crate::sites::probes::{keep_probing, survey};
use crate::sites::{FeedHandover, SiteChoice, SiteReport, Sites};

#[derive(Debug)]
pub(super) struct FollowedSites {
    listed: Sites,
    /// It is locked throughout a move. So its holder sees the topology, the offset and the count of one site.
    known: Mutex<KnownSites>,
    /// A copy of [`SiteChoice::current`].
    current: AtomicUsize,
    moves: watch::Sender<u64>,
    probes_wanted: watch::Sender<()>,
}

#[derive(Debug)]
struct KnownSites {
    choice: SiteChoice,
    /// For each site, why it cannot be used.
    problems: Vec<Option<String>>,
    /// The topology that came with each report of the choice.
    welcomes: Vec<Option<Routing>>,
}

impl KnownSites {
    /// Records why `site` cannot be used, given the `failure` of its probe. Logs the first problem after a time without.
    fn note_problem(&mut self, site: usize, failure: Option<String>) {
        let why = failure.or_else(|| self.choice.objection(site).map(str::to_owned));
        let problem = why.map(|why| format!("the client cannot use site {}: {why}", site + 1));
        // The nodes of a site that is down differ only in their addresses.
        let cause =
            |problem: &Option<String>| problem.as_ref().and_then(|it| it.rsplit(": ").next().map(str::to_owned));
        if let Some(problem) = problem.as_ref().filter(|_| cause(&problem) != cause(&self.problems[site])) {
            log::warn!(target: "rondo", "{problem}");
        }
        self.problems[site] = problem;
    }

    fn current_routing(&self) -> Routing {
        self.welcomes[self.choice.current()].clone().expect("a site is chosen by its report")
    }
}

impl FollowedSites {
    /// The listed addresses of the current site.
    pub(super) fn seeds(&self) -> &[Arc<str>] {
        &self.listed.addresses()[self.current.load(Ordering::Relaxed)]
    }

    pub(super) fn want_probes(&self) {
        self.probes_wanted.send_replace(());
    }
}

impl Pool {
    /// Creates a pool that follows the primary among `listed`.
    pub(crate) async fn connect_to_sites(login: Login, listed: &Sites) -> Result<Arc<Pool>, Error> {
        let login = login.needing_primary();
        let (choice, outcomes) = survey(listed, &login).await?;
        let welcomes: Vec<_> = outcomes.iter().map(|outcome| outcome.clone()?.ok()).collect();
        listed.remember(&choice);
        let (current, problems) = (AtomicUsize::new(choice.current()), vec![None; outcomes.len()]);
        let mut known = KnownSites { choice, problems, welcomes };
        for (site, outcome) in outcomes.into_iter().enumerate() {
            known.note_problem(site, outcome.and_then(Result::err).map(|error| error.to_string()));
        }
        let pool =
            Pool::new(login.clone(), RetryPolicy::until_timeout(), ClientMetrics::new(), known.current_routing());
        let ((probes_wanted, wanted), moves) = (watch::channel(()), watch::Sender::new(0));
        let sites = FollowedSites { listed: listed.clone(), known: Mutex::new(known), current, moves, probes_wanted };
        let pool = Arc::new(Pool { sites: Some(Box::new(sites)), ..pool });
        for (site, addresses) in listed.addresses().iter().cloned().enumerate() {
            tokio::spawn(keep_probing(Arc::downgrade(&pool), site, addresses, login.clone(), wanted.clone()));
        }
        Ok(pool)
    }

    /// Takes the outcome of a probe.
    pub(crate) fn on_probe(&self, site: usize, outcome: Result<Routing, Error>) {
        let Some(sites) = &self.sites else { return };
        let (failure, welcome) = (outcome.as_ref().err().map(Error::to_string), outcome.ok());
        let report = welcome.as_ref().and_then(SiteReport::of);
        let known = &mut *lock(&sites.known);
        known.welcomes[site] = welcome;
        if known.choice.on_probe(site, report) {
            self.move_to(sites, known);
        }
        sites.listed.remember(&known.choice);
        known.note_problem(site, failure);
    }

    /// Learns from the `error` of a request to `address`, and returns the error for the caller.
    pub(crate) fn on_failure(&self, address: &Arc<str>, error: Error) -> Error {
        let Some(sites) = &self.sites else { return error };
        let is_current = || self.with_any_node(Vec::new()).iter().any(|target| target.address == *address);
        if let Some(message) = error.standby_message() {
            sites.want_probes();
            let known = lock(&sites.known);
            let problems = known.problems.iter().flatten().map(|problem| format!("; {problem}"));
            return Error::no_primary(address, problems.fold(message.to_owned(), |text, problem| text + &problem));
        }
        // The attempt has chosen its nodes before a move.
        if error.not_opened() == Some(NotOpened::NodeRefused) && !is_current() {
            return Error::of_former_site(address);
        }
        if matches!(error, Error::NoAnswer { .. } | Error::ConnectionLost { .. }) {
            sites.want_probes();
        }
        error
    }

    fn move_to(&self, sites: &FollowedSites, known: &KnownSites) {
        *self.routing.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(known.current_routing());
        sites.current.store(known.choice.current(), Ordering::Relaxed);
        // A caller that awaits a reply holds its connection, which therefore stays open until then.
        lock(&self.slots).clear();
        lock(&self.health).clear();
        self.cache.forget_all();
        sites.moves.send_modify(|moves| *moves += 1);
    }

    /// The number of times that the client has moved to another site.
    #[inline]
    pub(crate) fn moves(&self) -> u64 {
        let Some(sites) = &self.sites else { return 0 };
        let _no_move_in_progress = lock(&sites.known);
        *sites.moves.borrow()
    }

    /// Completes when the client has moved more often than `moves`.
    pub(crate) async fn moved(&self, moves: u64) {
        let Some(sites) = &self.sites else { return core::future::pending().await };
        // The pool has the sender, so the wait cannot fail.
        let _ = sites.moves.subscribe().wait_for(|count| moves < *count).await;
    }

    /// Waits for `delay` before a retry, or until the client has moved more often than `moves`.
    pub(crate) async fn back_off(&self, delay: Duration, moves: u64) {
        let _ = tokio::time::timeout(delay, self.moved(moves)).await;
    }

    /// The `since` of a change that has not been sent yet. `routing` is the current topology.
    #[inline]
    pub(crate) fn since(&self, routing: &Routing) -> u64 {
        let Some(sites) = &self.sites else { return routing.epoch() };
        let known = lock(&sites.known);
        known.choice.since_offset().saturating_add(self.routing().epoch())
    }

    /// The feed cursors of another site that continue at the current one.
    pub(crate) fn feed_handover(&self) -> Option<FeedHandover> {
        lock(&self.sites.as_ref()?.known).choice.feed_handover()
    }

    /// True if the client lists several sites, and `cluster_id` is or was one of them.
    pub(crate) fn is_related(&self, cluster_id: u64) -> bool {
        self.sites.as_ref().is_some_and(|sites| lock(&sites.known).choice.is_related(cluster_id))
    }
}
