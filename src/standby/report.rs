//! Describes the role of the cluster and the progress of its links, for `rondo status`, the page and the metrics.

use std::time::Duration;

use indicatif::HumanDuration;
use rondo_common::admin_api::standby::{CatchUpReport, LinkReport, SiteReport, TermReport};
use rondo_common::summary::{STANDBY_LOST, TWO_PRIMARIES};
use rondo_common::text::time_text;
use rondo_protocol::causality::Hlc;
use rondo_protocol::standby::follower::{CatchUp, ClockLead, CopyBound, StandbyProgress};
use rondo_protocol::standby::limits::{BEHIND_AFTER, SILENT_AFTER, UNDATED_COPY_MILLIS};
use rondo_protocol::standby::watch::SiteVerdict;
use rondo_protocol::topology::Release;
use rondo_protocol::topology::history::{SiteHistory, Term, TermCause};
use rondo_protocol::topology::site::{Enrolment, LinkStage, PrimaryLink, SiteRole};
use rondo_protocol::view::ClusterView;

/// The link may fail after the primary has handed over. Neither site takes writes then.
const STUCK_SWITCH: &str = "A switch is in progress, and goes on when the link works. If `rondo standby status` at the \
    primary says that it is a standby already, `rondo standby promote` here ends the switch, and loses nothing.";

const SEPARATE_COPY: &str = "It is a separate copy: no other site stops for it, and programs that list several sites do \
    not use it.";

/// The progress of the links, which the topology does not hold. It may be of an earlier role.
#[derive(Debug)]
pub(super) enum LinkProgress {
    /// How far each standby has said that it is.
    Primary(Vec<(u64, Hlc)>),
    /// `since` identifies the link.
    Standby { since: u64, progress: StandbyProgress, clock_lead: Option<ClockLead>, catch_up: Option<CatchUp> },
}

impl Default for LinkProgress {
    fn default() -> LinkProgress {
        LinkProgress::Primary(Vec::new())
    }
}

pub(crate) fn cluster_name(cluster_id: u64) -> String {
    format!("{cluster_id:016x}")
}

/// Says how the clocks of this standby differ from those of its primary.
pub(crate) fn clock_difference(lead: ClockLead) -> String {
    let (gap, direction) = match lead {
        ClockLead::Primary(gap) => (gap, "behind"),
        ClockLead::Standby(gap) => (gap, "ahead of"),
    };
    format!("the clock of this node is {} {direction} the primary's", HumanDuration(gap))
}

/// The sentence about a dispute with another cluster, with the ways to end it.
pub(super) fn dispute(verdict: &SiteVerdict) -> Option<String> {
    Some(match verdict {
        // `add_standby` has the sentence about each of those standbys.
        SiteVerdict::Clear | SiteVerdict::Asking | SiteVerdict::UnconfirmedStandbys(_) => return None,
        SiteVerdict::StandbyTwin(address) => format!(
            "Two standbys have the same ID: this one and the one at {address}. Stop the one that runs on copied disks, or \
             keep it as a separate copy with `rondo standby detach` there."
        ),
        SiteVerdict::Replaced => {
            "This cluster takes no writes, because another site has taken over. It says which once most of its voting members run."
                .to_owned()
        }
        SiteVerdict::Twin(address) => format!(
            "This cluster takes no writes, because the site at {address} is linked with another cluster of the same ID. \
             If this one runs on copied disks, stop it, or keep it as a separate copy with `rondo standby detach`."
        ),
        SiteVerdict::EarlierRival(address) => format!(
            "{TWO_PRIMARIES} the site at {address} has not stopped. Run `rondo standby rejoin` there, or `rondo standby \
             detach` here."
        ),
        SiteVerdict::LaterRival(address) => format!(
            "{TWO_PRIMARIES} the site at {address} says that it has taken over, and may only copy. If that is intended, \
             run `rondo standby rejoin {address} --save DIR` here. Otherwise run `rondo standby detach` there."
        ),
    })
}

pub(super) fn site_report(
    view: &ClusterView,
    (known, verdict): (&LinkProgress, &SiteVerdict),
    now_ms: u64,
) -> SiteReport {
    let (site, history) = (&view.site, view.history());
    // The verdict may be of an earlier role.
    let is_of_standby = matches!(verdict, SiteVerdict::StandbyTwin(_));
    let verdict = if site.is_primary() != is_of_standby { verdict } else { &SiteVerdict::Clear };
    let term = history.term_of(site, view.cluster_id);
    let is_promoted = matches!(term.cause, TermCause::Promotion | TermCause::Separation);
    let mut report = SiteReport {
        cluster_id: cluster_name(view.cluster_id),
        term: site.term,
        takes_writes: site.writable_from() <= Hlc::from_millis(now_ms) && !verdict.holds_writes(),
        is_well: true,
        missing_from_unix_ms: site.promotion.filter(|_| is_promoted).map(|promotion| promotion.as_of.millis()),
        is_separate: history.is_separate(),
        terms: history.terms.iter().map(term_report).collect(),
        known_sites: history.sites.iter().filter_map(|site| site.addresses.first().cloned()).collect(),
        copy_bytes_per_second_max: view.options.copy_bytes_a_second,
        hold_max_seconds: view.options.hold_max_seconds,
        ..SiteReport::default()
    };
    let (role, remark) = match &site.role {
        SiteRole::Primary => ("primary", None),
        SiteRole::Paused(_) => ("paused", Some("Writes are paused for a switch.")),
        // The sentence about that standby has the remedy.
        SiteRole::Fenced if site.successor().is_some() => ("fenced", Some("This cluster takes no writes.")),
        SiteRole::Fenced => {
            report.is_well = false;
            (
                "fenced",
                Some(
                    "This cluster takes no writes. Repeat `rondo standby follow` or `rejoin`, or end that with `rondo standby promote`.",
                ),
            )
        }
        SiteRole::Standby(link) => {
            add_primary(&mut report, link, known, now_ms);
            match link.stage {
                LinkStage::Following => ("standby", None),
                LinkStage::Switching(_) if !report.is_well => ("switching", Some(STUCK_SWITCH)),
                LinkStage::Switching(_) => ("switching", Some("A switch is in progress.")),
                LinkStage::Halted => ("halted", None),
            }
        }
    };
    report.role = role.to_owned();
    report.sentences.extend(remark.map(str::to_owned));
    if site.role == SiteRole::Primary && Hlc::from_millis(now_ms).plus(SILENT_AFTER) < site.writes_from {
        report.is_well = false;
        report.sentences.push(format!(
            "This cluster takes writes from {} on, because a clock of either site was ahead.",
            time_text(site.writes_from.millis())
        ));
    }
    if history.is_lone_copy(site) {
        report.sentences.push(SEPARATE_COPY.to_owned());
    }
    if let Some(sentence) = dispute(verdict) {
        report.is_well = false;
        report.sentences.push(sentence);
    }
    for standby in site.listed() {
        let way_back = (standby.release() == Some(Release::TookOver)).then(|| way_back(view, &history));
        add_standby(&mut report, (standby, way_back), view.options.hold_of(standby), (known, verdict), now_ms);
    }
    report
}

fn term_report(term: &Term) -> TermReport {
    let cause = match term.cause {
        TermCause::Unknown => "unknown",
        TermCause::Switch => "switch",
        TermCause::Promotion => "promotion",
        TermCause::Resumption | TermCause::Split => "resumption",
        TermCause::Separation => "separation",
    };
    let (primary, began_unix_ms) = (cluster_name(term.primary), millis_of(term.began));
    TermReport { number: term.number, primary, began_unix_ms, cause: cause.to_owned() }
}

/// The advice for the operator of a replaced primary.
fn way_back(view: &ClusterView, history: &SiteHistory) -> String {
    let (address, latest) = (history.successor_address(&view.site, view.cluster_id), history.latest());
    if latest.primary == view.cluster_id && view.site.term < latest.number {
        return format!(
            "The standby at {address} has a later state of this cluster, which was restored or copied. Run `rondo standby \
             promote` there and `rondo standby rejoin` here, or `rondo standby detach` here."
        );
    }
    let login = if view.access.users.is_empty() { "" } else { " --user NAME --password-file FILE --ca FILE" };
    format!(
        "The standby at {address} has taken over, and is the primary. Run `rondo standby rejoin {address} --save \
         DIR{login}` here: it saves the writes that only this cluster has."
    )
}

fn add_primary(report: &mut SiteReport, link: &PrimaryLink, known: &LinkProgress, now_ms: u64) {
    let (StandbyProgress { as_of, copied_permille, problem }, clock_lead, catch_up) = match known {
        LinkProgress::Standby { since, progress, clock_lead, catch_up } if *since == link.since => {
            (progress.clone(), *clock_lead, *catch_up)
        }
        LinkProgress::Standby { .. } | LinkProgress::Primary(_) => (StandbyProgress::default(), None, None),
    };
    // The first copy ends with its checkpoint: until then reads are refused, and a restart would repeat it.
    let as_of = millis_of(link.as_of([])).map(|saved| saved.max(as_of.millis()));
    // A failure that the link overcomes within moments is not worth an operator's look.
    let is_stuck = as_of.is_none_or(|as_of| SILENT_AFTER <= lag_of(as_of, now_ms));
    let problem = Some(problem).filter(|problem| is_stuck && !problem.is_empty());
    let part = if link.keyspaces.is_empty() { String::new() } else { format!(", for {}", link.keyspaces.join(", ")) };
    report.sentences.push(format!("This cluster is a standby of {}{part}.", link.name()));
    report.sentences.push(match as_of {
        Some(as_of) => format!("It {}.", claim(as_of, now_ms)),
        None if link.has_lost_copies => "Its copy is incomplete.".to_owned(),
        None => format!("Its first copy is {} % done; it serves reads afterwards.", copied_permille / 10),
    });
    let catch_up = catch_up.filter(|_| problem.is_none());
    report.sentences.extend(catch_up.map(|catch_up| outlook(catch_up, as_of.is_none())));
    report.sentences.extend(problem.iter().map(|problem| format!("It does not advance: {problem}.")));
    if !link.keyspaces.is_empty() && problem.as_ref().is_some_and(|problem| problem.contains("--discard")) {
        report
            .sentences
            .push(format!("A new copy of the same keyspaces needs --keyspace {}.", link.keyspaces.join(",")));
    }
    report.sentences.extend(clock_lead.map(|lead| format!("It cannot switch, because {}.", clock_difference(lead))));
    report.is_well &= problem.is_none() && clock_lead.is_none() && is_close(as_of, now_ms);
    report.links.push(LinkReport {
        cluster_id: cluster_name(link.cluster_id),
        addresses: link.addresses.clone(),
        as_of_unix_ms: as_of,
        copied_permille: Some(if as_of.is_some() { 1000 } else { copied_permille }),
        problem,
        hold_seconds: link.hold_seconds,
        catch_up: catch_up.map(|catch_up| CatchUpReport {
            seconds_left: catch_up.time_left().map(|time| time.as_secs()),
            bound: bound_texts(catch_up.bound).0.to_owned(),
        }),
    });
}

fn outlook(catch_up: CatchUp, is_first_copy: bool) -> String {
    let forecast = match (catch_up.time_left().map(HumanDuration), is_first_copy) {
        (Some(time), true) => format!("At its current rate, that copy ends in {time}"),
        (Some(time), false) => format!("At its current rate, it catches up in {time}"),
        (None, true) => "That copy has not advanced recently".to_owned(),
        (None, false) => "It is falling further behind".to_owned(),
    };
    format!("{forecast}. It mostly waits for {}.", bound_texts(catch_up.bound).1)
}

/// The name of a bound in JSON, and its description.
fn bound_texts(bound: CopyBound) -> (&'static str, &'static str) {
    match bound {
        CopyBound::RateLimit => ("rate_limit", "the limit of `rondo standby limit --rate`"),
        CopyBound::Standby => ("standby", "the disks or cores of this cluster"),
        CopyBound::PrimaryOrLink => ("primary_or_link", "the primary's disks or cores, or the bandwidth of the link"),
        CopyBound::RoundTrip => ("round_trip", "round trips to the primary"),
    }
}

fn add_standby(
    report: &mut SiteReport,
    (standby, way_back): (&Enrolment, Option<String>),
    hold: Duration,
    (known, verdict): (&LinkProgress, &SiteVerdict),
    now_ms: u64,
) {
    let said = match known {
        LinkProgress::Primary(all) => all.iter().find(|(cluster_id, _)| *cluster_id == standby.cluster_id),
        LinkProgress::Standby { .. } => None,
    };
    let is_unconfirmed = matches!(verdict, SiteVerdict::UnconfirmedStandbys(ids) if ids.contains(&standby.cluster_id));
    let said = said.filter(|_| standby.release().is_none() && !is_unconfirmed);
    let (as_of, address) = (said.and_then(|(_, as_of)| millis_of(*as_of)), &standby.address);
    let is_close = is_close(as_of, now_ms);
    let remedy = if is_close { "" } else { " `rondo standby status` there says more." };
    report.sentences.push(way_back.unwrap_or_else(|| match (as_of, said) {
        _ if standby.release() == Some(Release::Lost) => format!(
            "The standby at {address} {STANDBY_LOST} it was away for longer than its hold, or while a disk here ran low. Copy \
             again with `rondo standby follow --discard` there, or run `rondo standby forget {address}` here."
        ),
        _ if is_unconfirmed => format!(
            "The standby at {address} does not answer or is behind, while a cluster with the same ID copies. If that one \
             runs on copied disks, stop or detach it. If the standby has a new address, run `rondo standby forget \
             {address}` here, and repeat `rondo standby follow` there."
        ),
        (Some(as_of), _) => format!("The standby at {address} {}.{remedy}", claim(as_of, now_ms)),
        (None, Some(_)) => format!("The standby at {address} has not reported the end of its first copy.{remedy}"),
        (None, None) => format!("The standby at {address} has not been heard by this node.{remedy}"),
    }));
    report.is_well &= is_close;
    report.links.push(LinkReport {
        cluster_id: cluster_name(standby.cluster_id),
        addresses: vec![address.clone()],
        as_of_unix_ms: as_of,
        copied_permille: None,
        problem: None,
        hold_seconds: hold.as_secs() as u32,
        catch_up: None,
    });
}

fn millis_of(as_of: Hlc) -> Option<u64> {
    Some(as_of.millis()).filter(|millis| *millis != 0)
}

fn lag_of(as_of_ms: u64, now_ms: u64) -> Duration {
    Duration::from_millis(now_ms.saturating_sub(as_of_ms))
}

fn is_close(as_of_ms: Option<u64>, now_ms: u64) -> bool {
    as_of_ms.is_some_and(|as_of| lag_of(as_of, now_ms) < BEHIND_AFTER)
}

fn claim(as_of_ms: u64, now_ms: u64) -> String {
    if as_of_ms == UNDATED_COPY_MILLIS {
        return "cannot say up to when it has every write, because no node of the primary trusts its clock".to_owned();
    }
    let (lag, verdict) = match lag_of(as_of_ms, now_ms) {
        lag if lag < BEHIND_AFTER => (format!("{:.1} s", lag.as_secs_f64()), ""),
        lag => (HumanDuration(lag).to_string(), ". That lag is too long"),
    };
    format!(
        "has every write that was acknowledged before {}, {lag} ago, if a majority of its replicas held it{verdict}",
        time_text(as_of_ms)
    )
}
