//! Asks the listed sites for their roles, at a client's start and in the background.

use std::sync::{Arc, Weak};

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{SiteChoice, SiteReport, Sites};
use crate::connection::Connection;
use crate::dial::first_success;
use crate::error::Error;
use crate::limits::{SITE_PROBE_INTERVAL, SITE_PROBE_INTERVAL_MIN, SITES_AWAITED_AT_START};
use crate::login::Login;
use crate::pool::Pool;
use crate::race::Race;
use crate::routing::Routing;

/// Probes all sites, and returns the first choice with the outcome of each probe that has ended.
pub(crate) async fn survey(
    sites: &Sites,
    login: &Login,
) -> Result<(SiteChoice, Vec<Option<Result<Routing, Error>>>), Error> {
    let (listed, last_choice, mut race) = (sites.addresses(), sites.last_choice(), Race::new());
    for (site, addresses) in listed.iter().enumerate() {
        race.start(site, probe(addresses, 0, login));
    }
    let mut outcomes: Vec<Option<Result<Routing, Error>>> = vec![None; listed.len()];
    let (mut choice, mut until) = (None, None);
    while !race.is_empty() {
        let Some((site, outcome)) = race.next(until).await else { break };
        outcomes[site] = Some(outcome);
        let report_of = |site: usize| SiteReport::of(outcomes[site].as_ref()?.as_ref().ok()?);
        let reports = (0..listed.len()).map(report_of).collect();
        choice = match last_choice.clone() {
            Some(last) => last.resume(reports),
            None => SiteChoice::start(reports),
        };
        // A former primary may answer sooner than the site that has replaced it.
        until = choice.as_ref().map(|_| until.unwrap_or_else(|| Instant::now() + SITES_AWAITED_AT_START));
    }
    let Some(choice) = choice else {
        let expected = last_choice.map_or(0, |last| last.current());
        let reason = "the node belongs to another cluster than before, and no listed site has replaced that";
        let error = outcomes.swap_remove(expected).and_then(Result::err);
        return Err(error.unwrap_or_else(|| Error::node_refused(&listed[expected][0], reason)));
    };
    Ok((choice, outcomes))
}

/// Probes `site` at intervals, and sooner when `wanted` changes. Ends with the pool.
pub(crate) async fn keep_probing(
    pool: Weak<Pool>,
    site: usize,
    addresses: Vec<Arc<str>>,
    login: Login,
    mut wanted: watch::Receiver<()>,
) {
    let mut began_at = Instant::now();
    for first in (0..addresses.len()).cycle().skip(1) {
        sleep_until(began_at + SITE_PROBE_INTERVAL_MIN).await;
        if let Ok(Err(_)) = timeout_at(began_at + SITE_PROBE_INTERVAL, wanted.changed()).await {
            return;
        }
        began_at = Instant::now();
        let welcome = probe(&addresses, first, &login).await;
        let Some(pool) = pool.upgrade() else { return };
        pool.on_probe(site, welcome);
    }
}

/// Returns the topology from a handshake with any of `addresses`, beginning at the index `first`.
async fn probe(addresses: &[Arc<str>], first: usize, login: &Login) -> Result<Routing, Error> {
    let (last, next) = addresses.split_at(first);
    let attempts = next.iter().chain(last).map(|address| Connection::probe(address, login)).collect();
    first_success(attempts, |error| matches!(error, Error::Rejected { .. })).await
}
