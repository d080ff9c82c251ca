//! The report of slow requests.
//!
//! It takes two rounds. In the first, each member lists its slowest requests, and counts the late ones of each second.
//! That shows which period to explain: the last seconds if they are bad, and otherwise the worst of the window. In the
//! second round each member describes that period ([`super::evidence`]), and [`super::diagnosis`] names the cause.

use std::cmp::Reverse;
use std::time::Duration;

use rondo_client::sent_frames::FrameId;
use rondo_common::admin_api::insight::{ShownKey, SlowEntry, SlowQuery, SlowReport, Unanswered};
use rondo_common::clock::unix_millis;
use rondo_protocol::now::Instant;
use rondo_shards::{ClientProtocol, Histogram, Node, SlowRequest};
use serde::{Deserialize, Serialize};

use super::diagnosis::{Findings, diagnose, is_missed};
use super::evidence::Evidence;
use super::questions::{Answers, SILENT_SHARD};
use super::{Insight, MayRead};
use crate::calls::{Period, Question};
use crate::limits::{DIAGNOSED_SECONDS, SLOW_LISTED_MAX};

#[derive(Serialize, Deserialize, Debug)]
pub(super) struct NodeSlow {
    /// The requests and the late requests of each second, newest first.
    seconds: Vec<(u64, u64)>,
    slowest: Vec<SlowEntry>,
    has_silent_shard: bool,
}

pub(crate) fn report(insight: &Insight, node: &Node, query: SlowQuery, may_read: MayRead<'_>) -> SlowReport {
    let query = SlowQuery { objective_micros: countable(query.objective_micros), ..query };
    let Answers { of, mut unanswered } = insight.ask_all::<NodeSlow>(node, &Question::Slow(query));
    let mut seconds = vec![(0, 0); query.seconds as usize];
    for (_, answer) in &of {
        seconds.iter_mut().zip(&answer.seconds).for_each(|(sum, more)| *sum = added(*sum, *more));
    }
    let silent = of.iter().filter(|(_, answer)| answer.has_silent_shard);
    unanswered.extend(silent.map(|(name, _)| Unanswered { node: name.clone(), why: SILENT_SHARD.to_owned() }));

    let period = period_to_explain(&seconds, query.objective_micros);
    let is_asked = |name: &str| unanswered.iter().all(|one| one.node != name);
    let mut evidence = insight.ask::<Evidence>(node, &Question::Evidence(period), is_asked);
    unanswered.append(&mut evidence.unanswered);
    evidence.of.iter_mut().for_each(|(_, evidence)| evidence.hide_keys(may_read));
    let (cause, other_causes) = diagnose(&Findings { nodes: &evidence.of, unanswered: &unanswered, period });

    let mut slowest: Vec<SlowEntry> = of.into_iter().flat_map(|(_, answer)| answer.slowest).collect();
    slowest.sort_by_key(|entry| Reverse(entry.took_micros));
    slowest.truncate(SLOW_LISTED_MAX);
    slowest.iter_mut().for_each(|entry| entry.key.hide_unless(may_read));
    let (requests, late) = seconds.into_iter().fold((0, 0), added);
    let SlowQuery { seconds: window_seconds, objective_micros } = query;
    SlowReport { window_seconds, objective_micros, requests, late, cause, other_causes, slowest, unanswered }
}

/// Chooses the last [`DIAGNOSED_SECONDS`], unless they meet the objective and earlier ones do not.
fn period_to_explain(seconds: &[(u64, u64)], objective_micros: u64) -> Period {
    let length = DIAGNOSED_SECONDS.min(seconds.len());
    let sums = seconds.windows(length).map(|period| period.iter().copied().fold((0, 0), added));
    let missed = sums.enumerate().filter(|(_, (requests, late))| is_missed(*requests, *late));
    let worst = missed.max_by_key(|(ago, (_, late))| (*ago == 0, *late, Reverse(*ago)));
    Period { ago: worst.map_or(0, |(ago, _)| ago as u64), seconds: length as u64, objective_micros }
}

fn added(one: (u64, u64), other: (u64, u64)) -> (u64, u64) {
    (one.0 + other.0, one.1 + other.1)
}

/// Rounds an objective down to a bound of the histogram's buckets, so that late requests are counted exactly.
fn countable(objective_micros: u64) -> u64 {
    let histogram = Histogram::default();
    let bounds = histogram.cumulative().filter_map(|(end, _)| Some(end?.as_micros() as u64));
    bounds.take_while(|end| *end <= objective_micros).last().unwrap_or(objective_micros)
}

/// Counts the durations above `objective`.
pub(super) fn late_in(latency: &Histogram, objective: Duration) -> u64 {
    let in_time = latency.cumulative().take_while(|(end, _)| end.is_some_and(|end| end <= objective)).last();
    latency.count() - in_time.map_or(0, |(_, count)| count)
}

pub(super) fn of_node(insight: &Insight, node: &Node, query: SlowQuery) -> NodeSlow {
    let (shards, now) = (node.past(Duration::from_secs(query.seconds)), node.now());
    let (mut seconds, mut slowest) =
        (vec![(0, 0); query.seconds.min(rondo_shards::SECONDS_KEPT as u64) as usize], Vec::new());
    for (shard, past) in (0..).zip(&shards) {
        for second in past.iter().flat_map(|past| &past.seconds).map(|second| &second.clients) {
            if let Some(sum) = seconds.get_mut((now - second.ended).as_secs() as usize) {
                let late = late_in(&second.latency, Duration::from_micros(query.objective_micros));
                *sum = added(*sum, (second.latency.count(), late));
            }
            slowest.extend(second.slow.slowest.iter().map(|request| (shard, request)));
        }
    }
    slowest.sort_by_key(|(_, request)| Reverse(request.took));
    let name = node.status().name;
    let entry = |(shard, request): (u16, &SlowRequest)| entry_of(insight, (&name, shard), request, now);
    let slowest = slowest.into_iter().take(SLOW_LISTED_MAX).map(entry).collect();
    NodeSlow { seconds, slowest, has_silent_shard: shards.iter().any(Option::is_none) }
}

pub(super) fn entry_of(
    insight: &Insight,
    (node, shard): (&str, u16),
    request: &SlowRequest,
    now: Instant,
) -> SlowEntry {
    let ago = now - request.ended;
    // The shards know only the HTTP port as the sender of its requests.
    let (protocol, address) = match request.client.protocol {
        ClientProtocol::Http => {
            let frame = request.client.from.map(|from| FrameId::new(from, request.request_id));
            match frame.and_then(|frame| insight.rest.callers.sender_of(frame, ago)) {
                Some(sender) => (sender.protocol, Some(sender.from)),
                None => (protocol_word(ClientProtocol::Http), None),
            }
        }
        protocol @ (ClientProtocol::Binary | ClientProtocol::Redis) => (protocol_word(protocol), request.client.from),
    };
    let micros = |time: Duration| time.as_micros() as u64;
    SlowEntry {
        unix_ms: unix_millis().saturating_sub(ago.as_millis() as u64),
        node: node.to_owned(),
        shard,
        operation: request.kind.word().to_owned(),
        user: request.user.to_string(),
        address: address.map(|address| address.to_string()),
        protocol: protocol.to_owned(),
        key: ShownKey::new(&request.keyspace, &request.key, request.is_key_cut),
        bytes: request.bytes as u64,
        took_micros: micros(request.took),
        queue_micros: micros(request.queue),
        disk_micros: micros(request.disk),
        replicas_micros: micros(request.replicas),
        reply_micros: micros(request.reply),
    }
}

pub(super) fn protocol_word(protocol: ClientProtocol) -> &'static str {
    match protocol {
        ClientProtocol::Binary => "binary",
        ClientProtocol::Redis => "redis",
        ClientProtocol::Http => "http",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_present_is_explained_if_it_is_bad_and_otherwise_the_worst_period() {
        let mut seconds = vec![(1000, 0); 60];
        assert_eq!(period_to_explain(&seconds, 1).ago, 0);
        seconds[30..40].fill((1000, 900));
        assert_eq!(period_to_explain(&seconds, 1).ago, 30);
        seconds[0] = (1000, 200);
        assert_eq!(period_to_explain(&seconds, 1).ago, 0);
        assert_eq!(period_to_explain(&seconds[..3], 1).seconds, 3);
    }

    #[test]
    fn requests_are_late_above_the_objective() {
        let mut latency = Histogram::default();
        [9, 10, 11, 2000].into_iter().for_each(|millis| latency.record(Duration::from_millis(millis)));
        assert_eq!(late_in(&latency, Duration::from_millis(10)), 2);
        assert_eq!([10_000, 12_000, 1_000_000].map(countable), [10_000, 10_000, 1_000_000]);
    }
}
