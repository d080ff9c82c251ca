//! Names the causes of slow and refused requests, from the [`Evidence`] of all members. It does no I/O.
//!
//! One cause has many symptoms: a flood saturates cores, a saturated core delays its messages, and delayed messages look
//! like a bad link. So [`RULES`] go from the causes that only one thing can explain to the general ones, and the first
//! rule that applies names the likeliest. The rules about links and reads ignore members whose cores explain the delay.
//! The time of a write is measured without the waits for a core.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, HumanDuration};
use rondo_common::admin_api::insight::{LikeliestCause, ShownKey, Unanswered, share};
use rondo_common::text::counted;

use super::evidence::{CoreEvidence, Evidence};
use crate::calls::Period;

/// A shard that is running or ready to run for this share of the time is saturated.
const SATURATED: f64 = 0.85;
/// A shard that runs for less than this share of the time is not busy with work of its own.
const WORKING: f64 = 0.2;
/// A shard that waits for its core for less than this share of the time is not delayed by it.
const CROWDED: f64 = 0.02;
/// A disk is slow if it takes this many times as long as the median of the others.
const DISK_OUTLIER: u64 = 3;
/// A link is lossy if it stalls in this share of the seconds. One hiccup of a machine makes one or two stalls.
const LINK_STALLS: f64 = 0.3;
/// A key is hot from this share of its shard's requests on.
const HOT: f64 = 0.3;
/// A user or a connection floods from this share of all requests on.
const DOMINANT: f64 = 0.7;
/// The least rate of requests a second that can be a flood or a hot key.
const RATE_MIN: f64 = 100.0;
/// The number of overloaded shards that are named.
const SHARDS_NAMED_MAX: usize = 3;

/// A rule, and whether it applies also while the objective is met and no core is saturated.
type Rule = (fn(&Findings<'_>) -> Option<LikeliestCause>, bool);

const RULES: [Rule; 15] = [
    (silent_member, false),
    (huge_value, false),
    (slow_disk, true),
    (lossy_link, true),
    (core_taken, false),
    (hot_key, false),
    (flooding_user, false),
    (flooding_client, false),
    (overloaded_shards, true),
    (saturated_core, false),
    (unreachable_member, false),
    (background_job, false),
    (full_keyspace, true),
    (throttled_user, true),
    (failing_requests, true),
];

pub(super) struct Findings<'a> {
    pub(super) nodes: &'a [(String, Evidence)],
    pub(super) unanswered: &'a [Unanswered],
    pub(super) period: Period,
}

/// True if more than one request in a hundred is late, that is, if the P99 misses the objective. A single late request
/// is no pattern.
pub(super) fn is_missed(requests: u64, late: u64) -> bool {
    1 < late && requests < 100 * late
}

/// Returns the likeliest cause, and all others that hold.
pub(super) fn diagnose(findings: &Findings<'_>) -> (LikeliestCause, Vec<LikeliestCause>) {
    let (requests, late) = (findings.sum(|node| node.requests), findings.sum(|node| node.late));
    let (objective, is_missed) = (format!("{:?}", findings.period.objective()), is_missed(requests, late));
    let is_strained = is_missed || findings.cores().any(|(_, core)| core.is_saturated() && core.is_working());
    let rules = RULES.iter().filter(|(_, applies_always)| is_strained || *applies_always);
    let mut causes: Vec<_> = rules.filter_map(|(rule, _)| rule(findings)).collect();
    causes.dedup_by(|one, other| one.text == other.text);
    // Refusals do not explain a missed objective.
    if is_strained && causes.first().is_none_or(|first| ["quota", "failures"].contains(&first.kind.as_str())) {
        causes.splice(..0, longest_wait(findings));
    }
    let mut causes = causes.into_iter();
    let percent = percent(share(late as f64, requests as f64));
    let state = match (is_missed, findings.period.ago) {
        (false, _) if requests == 0 => "There are no requests".to_owned(),
        (false, _) => format!("The P99 is within {objective}"),
        (true, 0) => {
            format!("In the last {} s, {percent} of the requests took longer than {objective}", findings.period.seconds)
        }
        (true, ago) => {
            format!(
                "{} ago, {percent} of the requests took longer than {objective}",
                HumanDuration(Duration::from_secs(ago))
            )
        }
    };
    let likeliest = match causes.next() {
        Some(cause) => LikeliestCause {
            text: format!("{state}{} {}.", if is_missed { ":" } else { ", but" }, cause.text),
            ..cause
        },
        None if findings.unanswered.is_empty() => blame("none", [], format!("Nothing is slow. {state}."), None),
        None => blame("none", [], format!("{state} on the members that answer."), None),
    };
    (likeliest, causes.map(|cause| LikeliestCause { text: format!("Also, {}.", cause.text), ..cause }).collect())
}

impl CoreEvidence {
    fn demand(&self) -> f64 {
        self.running + self.waiting
    }

    fn is_saturated(&self) -> bool {
        SATURATED <= self.demand()
    }

    /// True if the shard is busy with work of its own. Beside other processes it gets less time for the same work.
    fn is_working(&self) -> bool {
        WORKING <= self.running || 0.5 <= self.demand() && WORKING / 2.0 <= self.running
    }

    /// True if the shard waits much longer for its core than it runs, however little it has to do.
    fn is_crowded(&self) -> bool {
        0.4 <= self.waiting || CROWDED <= self.waiting && 2.0 * self.running <= self.waiting
    }
}

impl Findings<'_> {
    fn sum(&self, of: impl Fn(&Evidence) -> u64) -> u64 {
        self.nodes.iter().map(|(_, node)| of(node)).sum()
    }

    fn cores(&self) -> impl Iterator<Item = (&String, &CoreEvidence)> {
        self.nodes.iter().flat_map(|(name, node)| node.cores.iter().map(move |core| (name, core)))
    }

    fn busiest_core(&self) -> Option<(&String, &CoreEvidence)> {
        self.cores().max_by(|(_, one), (_, other)| one.demand().total_cmp(&other.demand()))
    }

    /// True if a shard of `node` is saturated with its own work, so that messages queue up.
    fn is_saturated(&self, node: &str) -> bool {
        self.cores().any(|(name, core)| name == node && core.is_saturated() && core.waiting < core.running)
            || self.is_overloaded(node)
    }

    fn is_overloaded(&self, node: &str) -> bool {
        self.cores().any(|(name, core)| name == node && core.is_overloaded)
    }

    /// True if the amount of requests can be the cause: a core is busy with them.
    fn is_loaded(&self) -> bool {
        let is_busy = |(_, core): (_, &CoreEvidence)| core.is_working() && 0.5 <= core.demand();
        self.cores().any(is_busy)
    }

    fn rate(&self, requests: u64) -> f64 {
        share(requests as f64, self.period.seconds as f64)
    }

    /// The user who sends most requests, with their number, if it stands out among several.
    fn dominant_user(&self) -> Option<(&String, u64)> {
        let mut users = self.nodes.iter().flat_map(|(_, node)| node.users.keys());
        let has_several = users.next().is_some_and(|first| users.any(|other| other != first));
        self.largest(|node| &node.users).filter(|(_, requests)| has_several && self.is_flood(*requests))
    }

    /// The name with the largest sum of the counts `of` all members.
    fn largest(&self, of: fn(&Evidence) -> &BTreeMap<String, u64>) -> Option<(&String, u64)> {
        let mut sums = BTreeMap::new();
        for (name, count) in self.nodes.iter().flat_map(|(_, node)| of(node)) {
            *sums.entry(name).or_default() += count;
        }
        sums.into_iter().max_by_key(|(_, sum)| *sum)
    }

    fn is_flood(&self, requests: u64) -> bool {
        DOMINANT <= share(requests as f64, self.sum(|node| node.admitted) as f64) && RATE_MIN <= self.rate(requests)
    }
}

fn silent_member(findings: &Findings<'_>) -> Option<LikeliestCause> {
    findings.unanswered.iter().find(|one| !one.is_unreachable()).map(missing)
}

/// No request waits for a member that is known to be down, so it is a cause only through the load that it leaves behind.
fn unreachable_member(findings: &Findings<'_>) -> Option<LikeliestCause> {
    findings.unanswered.iter().find(|one| one.is_unreachable()).map(missing)
}

fn missing(Unanswered { node, why }: &Unanswered) -> LikeliestCause {
    let remedy = format!("Check {node} with `rondo status`; the others take over its work.");
    blame("node", [node], format!("{node} does not answer ({why})"), Some(remedy))
}

/// Huge values also delay the requests behind them, so a tenth of the late requests is enough.
fn huge_value(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let samples = findings.nodes.iter().map(|(_, node)| &node.sample).filter(|sample| sample.count <= 10 * sample.huge);
    let largest = samples
        .filter(|sample| 1 < sample.huge)
        .filter_map(|sample| sample.largest.as_ref())
        .max_by_key(|entry| entry.bytes)?;
    let (key, bytes, user) = (named(&largest.key), HumanBytes(largest.bytes), &largest.user);
    let text = match largest.operation.as_str() {
        "batch" => format!("user {user} sends huge batches, such as one of {bytes} that begins with {key}"),
        _ => format!("user {user} moves huge values, such as {bytes} for {key}"),
    };
    let remedy = format!("Split them, or limit the user: `rondo quota set --user {user} --bytes SIZE`.");
    Some(LikeliestCause { user: Some(user.clone()), ..blame("value", [&largest.node], text, Some(remedy)) })
}

fn core_taken(findings: &Findings<'_>) -> Option<LikeliestCause> {
    // If any shard is really busy, it may be the one that takes the core: shards of several nodes can share a machine.
    if findings.cores().any(|(_, core)| core.is_overloaded || WORKING <= core.running && 0.5 <= core.demand()) {
        return None;
    }
    let (node, core) = findings.cores().max_by(|(_, one), (_, other)| one.waiting.total_cmp(&other.waiting))?;
    let (shard, waiting) = (core.shard, percent(core.waiting));
    let text =
        format!("shard {shard} of {node} waits for its core {waiting} of the time, because other processes use it");
    core.is_crowded().then(|| blame("core", [node], text, Some(shared_core_remedy(node))))
}

fn slow_disk(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let outlier = |what: &str, of: fn(&Evidence) -> Option<u64>| {
        let mut times: Vec<_> =
            findings.nodes.iter().filter_map(|(name, node)| Some((of(node)?, name, node))).collect();
        times.sort_by_key(|(micros, ..)| *micros);
        let ((micros, name, node), others) = times.split_last()?;
        let usual = others.get(others.len().checked_sub(1)? / 2)?.0;
        if *micros < (DISK_OUTLIER * usual).max(findings.period.objective_micros / 2) || findings.is_overloaded(name) {
            return None;
        }
        let text =
            format!("the disk of {name} takes {} for a {what}, and the others take {}", time(*micros), time(usual));
        Some(match node.jobs.first() {
            Some(job) => {
                blame("job", [*name], format!("{text}, because {job} runs there"), Some(JOB_REMEDY.to_owned()))
            }
            None => blame("disk", [*name], text, Some(format!("Check the device of {name}, and what else uses it."))),
        })
    };
    outlier("write", |node| node.commit_micros).or_else(|| outlier("read", read_micros))
}

/// The time of a read, unless it includes long waits for a core.
fn read_micros(node: &Evidence) -> Option<u64> {
    node.read_micros.filter(|_| !node.cores.iter().any(|core| core.is_saturated() || core.is_crowded()))
}

fn lossy_link(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let mut links = BTreeMap::new();
    for (name, node) in findings.nodes.iter().filter(|(name, _)| !findings.is_saturated(name)) {
        let stalled =
            node.stalled_peers.iter().filter(|(peer, stalls)| LINK_STALLS <= **stalls && !findings.is_saturated(peer));
        links.extend(stalled.map(|(peer, stalls)| ([name.min(peer), name.max(peer)], *stalls)));
    }
    let (worst, stalls) = links.iter().max_by(|(_, one), (_, other)| one.total_cmp(other))?;
    let how = format!("stall in {} of the seconds, as when packets are lost", percent(*stalls));
    let ends: BTreeSet<&String> = links.keys().flatten().copied().collect();
    let common = worst.iter().find(|end| links.keys().all(|link| link.contains(end)));
    let (nodes, text) = match common {
        _ if links.len() == 1 => (ends, format!("messages between {} and {} {how}", worst[0], worst[1])),
        Some(node) => ([*node].into(), format!("messages between {node} and {} other members {how}", links.len())),
        None => (ends, format!("messages on {} links between members {how}", links.len())),
    };
    let remedy = "Check the network there: `ss -ti` shows retransmissions. A machine that pauses looks the same.";
    Some(blame("link", nodes, text, Some(remedy.to_owned())))
}

fn hot_key(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let busy = findings.cores().filter(|(_, core)| core.is_working());
    let hottest = busy.filter_map(|(node, core)| Some((node, core.shard, core.hottest.as_ref()?)));
    let (node, shard, (key, rate, part)) = hottest.max_by(|(.., one), (.., other)| one.1.total_cmp(&other.1))?;
    let text = format!("{} is hot: it gets {} of the requests of shard {shard} of {node}", named(key), percent(*part));
    let remedy = "Cache its value briefly in the clients, or spread it over several keys; see `rondo hotkeys`.";
    let user = findings.dominant_user().map(|(user, _)| user.clone());
    (HOT <= *part && RATE_MIN <= *rate)
        .then(|| LikeliestCause { user, ..blame("key", [node], text, Some(remedy.to_owned())) })
}

fn flooding_user(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let (user, requests) = findings.dominant_user().filter(|_| findings.is_loaded())?;
    let text = format!("user {user} sends {}", flood(findings, requests));
    let remedy = format!(
        "Limit it with `rondo quota set --user {user} --requests N`, or stop it with `rondo user suspend {user}`."
    );
    Some(LikeliestCause { user: Some(user.clone()), ..blame("user", [], text, Some(remedy)) })
}

fn flooding_client(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let clients = findings.nodes.iter().filter_map(|(name, node)| Some((name, node.client.as_ref()?)));
    let (node, client) = clients.max_by_key(|(_, client)| client.requests)?;
    let has_others = client.requests < findings.sum(|node| node.admitted);
    let text =
        format!("the client at {} (user {}) sends {}", client.address, client.user, flood(findings, client.requests));
    let remedy =
        format!("Close its connection with `rondo clients close {node}/{}`, or limit the user.", client.connection);
    let cause = LikeliestCause { user: Some(client.user.clone()), ..blame("client", [node], text, Some(remedy)) };
    (has_others && findings.is_loaded() && findings.is_flood(client.requests)).then_some(cause)
}

fn overloaded_shards(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let shards: Vec<_> = findings.cores().filter(|(_, core)| core.is_overloaded).collect();
    let named = shards.iter().take(SHARDS_NAMED_MAX).map(|(node, core)| format!("shard {} of {node}", core.shard));
    let mut text = named.collect::<Vec<_>>().join(", ");
    text += &match shards.len() {
        0 => return None,
        1 => " is overloaded".to_owned(),
        2..=SHARDS_NAMED_MAX => " are overloaded".to_owned(),
        all => format!(" and {} more are overloaded", all - SHARDS_NAMED_MAX),
    };
    let user = findings.largest(|node| &node.users);
    if let Some((user, requests)) = user {
        text += &format!("; user {user} sends {}", flood(findings, requests));
    }
    let clients = findings.nodes.iter().filter_map(|(_, node)| node.client.as_ref());
    if let Some(client) = clients.max_by_key(|client| client.requests) {
        text += &format!("; the busiest connection is from {}", client.address);
    }
    let remedy = "`rondo clients` lists the senders. Limit them with `rondo quota set`, or add CPU or nodes.";
    let nodes: BTreeSet<&String> = shards.iter().map(|(node, _)| *node).collect();
    let cause = blame("core", nodes, text, Some(remedy.to_owned()));
    Some(LikeliestCause { user: user.map(|(user, _)| user.clone()), ..cause })
}

fn saturated_core(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let (node, core) = findings.busiest_core().filter(|(_, core)| core.is_saturated() && !core.is_overloaded)?;
    let (saturated, all) = (findings.cores().filter(|(_, core)| core.is_saturated()).count(), findings.cores().count());
    let mut text =
        format!("shard {} of {node} is saturated: it runs {} of the time", core.shard, percent(core.running));
    if WORKING <= core.waiting {
        text += &format!(", and waits {} for a core that it shares", percent(core.waiting));
    }
    if 1 < saturated {
        text += &format!("; so are {saturated} of the {all} shards");
    }
    let remedy = match core.running < core.waiting {
        true => shared_core_remedy(node),
        false => {
            "`rondo clients` shows where the load comes from, and `rondo cluster advise` whether a node would help."
                .to_owned()
        }
    };
    Some(blame("core", [node], text, Some(remedy)))
}

fn shared_core_remedy(node: &str) -> String {
    format!("Look at the processes and the CPU quota of {node}, or give it cores of its own with `cores`.")
}

const JOB_REMEDY: &str =
    "Wait for it, or slow it down: see the settings for scrubs, repair and fills, and `rondo config reload`.";

fn background_job(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let working = findings.nodes.iter().filter_map(|(name, node)| Some((name, node.jobs.first()?, node.late)));
    let (node, job, _) = working.max_by_key(|(.., late)| *late)?;
    Some(blame("job", [node], format!("{job} runs on {node}"), Some(JOB_REMEDY.to_owned())))
}

fn full_keyspace(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let (keyspace, count) = findings.largest(|node| &node.full_keyspaces)?;
    let text =
        format!("keyspace {keyspace} has reached its quota, and has refused {}", counted(HumanCount(count), "write"));
    let remedy = format!("Delete keys, or raise the limit: `rondo quota set --keyspace {keyspace} --size SIZE`.");
    Some(blame("quota", [], text, Some(remedy)))
}

fn throttled_user(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let (user, count) = findings.largest(|node| &node.throttled_users)?;
    let requests = counted(HumanCount(count), "request");
    let text = format!("the quota or suspension of user {user} has delayed or refused {requests}");
    let remedy = "`rondo quota list` shows the limit, and `rondo clients` the user's connections.".to_owned();
    Some(LikeliestCause { user: Some(user.clone()), ..blame("quota", [], text, Some(remedy)) })
}

fn failing_requests(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let (failed, all) = (findings.sum(|node| node.failed), findings.sum(|node| node.admitted));
    let (node, _) = findings.nodes.iter().max_by_key(|(_, node)| node.failed).filter(|_| is_missed(all, failed))?;
    let text = format!("{} of {} requests have failed, most of them on {node}", HumanCount(failed), HumanCount(all));
    let remedy = "`rondo status` names a fault of the cluster, and the metric rondo_refusals_total the reasons.";
    Some(blame("failures", [node], text, Some(remedy.to_owned())))
}

fn longest_wait(findings: &Findings<'_>) -> Option<LikeliestCause> {
    let waits = [0, 1, 2].map(|index| findings.sum(|node| node.sample.waits[index]));
    let (node, evidence) = findings.nodes.iter().max_by_key(|(_, node)| node.late)?;
    let disk = evidence
        .commit_micros
        .max(read_micros(evidence))
        .filter(|micros| findings.period.objective_micros / 2 <= *micros);
    if let Some(micros) = disk.filter(|_| waits[0] <= waits[1] + waits[2]) {
        let written = HumanBytes(evidence.log_bytes_per_second);
        let text = format!(
            "the disks are slow; that of {node} takes {} for a request, and logs {written} a second",
            time(micros)
        );
        let remedy = "`rondo clients` shows who writes most. If that is the usual load, the disks are too slow for it.";
        return Some(blame("disk", [node], text, Some(remedy.to_owned())));
    }
    let (_, what) =
        waits.into_iter().zip(["a core or other writers of their key", "the disk", "other replicas"]).max()?;
    let text = format!("no single cause stands out; they wait mostly for {what}, and most of them are on {node}");
    Some(blame("unclear", [node], text, None))
}

fn blame<'a>(
    kind: &str,
    nodes: impl IntoIterator<Item = &'a String>,
    text: String,
    remedy: Option<String>,
) -> LikeliestCause {
    LikeliestCause { kind: kind.to_owned(), text, remedy, nodes: nodes.into_iter().cloned().collect(), user: None }
}

fn named(key: &ShownKey) -> String {
    let keyspace = rondo_common::text::key_text(key.keyspace.as_bytes());
    key.printable()
        .map_or_else(|| format!("a key of keyspace {keyspace}"), |key| format!("the key {key} of keyspace {keyspace}"))
}

fn flood(findings: &Findings<'_>, requests: u64) -> String {
    let part = percent(share(requests as f64, findings.sum(|node| node.admitted) as f64));
    format!("{} requests a second, {part} of all", HumanCount(findings.rate(requests) as u64))
}

fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

fn time(micros: u64) -> String {
    format!("{:.1?}", Duration::from_micros(micros))
}

#[cfg(test)]
mod tests;
