//! Computes the metric samples for keyspaces, peers and refused requests, and defines their label values.

use std::sync::atomic::{AtomicU64, Ordering};

use rondo_client::Error;
use rondo_protocol::cluster::gossip::Standing;
use rondo_protocol::wire::reply::Refusal;
use rondo_shards::{AnswerOutcome, Histogram, KeyspaceAnswers, PeerReport, RequestKind, Usage};
use rondo_storage::catalogue::KeyspaceCount;

use super::Scrape;
use super::family::Samples;
use crate::keyspace_sizes::{compressed_here, stored_here};

pub(super) fn requests(scrape: &Scrape<'_>, samples: &mut Samples<'_>) {
    const OPERATIONS: [RequestKind; 3] = [RequestKind::Get, RequestKind::Put, RequestKind::Delete];
    each_keyspace(scrape, |shard, KeyspaceAnswers { name, requests, .. }| {
        for operation in OPERATIONS {
            for outcome in AnswerOutcome::ALL {
                let count = requests[operation as usize][outcome as usize];
                samples.add(&[&shard, name, &operation.word(), &outcome_word(outcome)], count);
            }
        }
    });
}

pub(super) fn refusals(scrape: &Scrape<'_>, samples: &mut Samples<'_>) {
    for shard in &scrape.status.shards {
        for (refusal, count) in Refusal::ALL.into_iter().zip(shard.report.answers.refusals) {
            samples.add(&[&shard.shard.0, &refusal_word(refusal)], count);
        }
    }
}

pub(super) fn users(scrape: &Scrape<'_>, samples: &mut Samples<'_>, of: fn(&Usage) -> u64) {
    for shard in &scrape.status.shards {
        shard.report.users.iter().for_each(|(user, usage)| samples.add(&[&shard.shard.0, user], of(usage)));
    }
}

pub(super) fn latency_by_shard(scrape: &Scrape<'_>, samples: &mut Samples<'_>) {
    for shard in &scrape.status.shards {
        for operation in RequestKind::ALL {
            let keyspaces = shard.report.answers.keyspaces().iter();
            let latency = sum(keyspaces.map(|keyspace| &keyspace.latency[operation as usize]));
            samples.add_histogram(&[&shard.shard.0, &operation.word()], &latency);
        }
    }
}

pub(super) fn latency_by_keyspace(scrape: &Scrape<'_>, samples: &mut Samples<'_>) {
    // All shards list the keyspaces in the same order, so they can be matched by index. Iterate over the longest list,
    // because some shards may not know a new keyspace yet.
    let of_shards = || scrape.status.shards.iter().map(|shard| shard.report.answers.keyspaces());
    for (place, KeyspaceAnswers { name, .. }) in
        of_shards().max_by_key(|known| known.len()).into_iter().flatten().enumerate()
    {
        for operation in RequestKind::ALL {
            let everywhere = of_shards().filter_map(|known| known.get(place));
            let latency = sum(everywhere.map(|keyspace| &keyspace.latency[operation as usize]));
            samples.add_histogram(&[name, &operation.word()], &latency);
        }
    }
}

fn sum<'a>(histograms: impl Iterator<Item = &'a Histogram>) -> Histogram {
    histograms.fold(Histogram::default(), |mut sum, histogram| {
        sum.add(histogram);
        sum
    })
}

pub(super) fn members(scrape: &Scrape<'_>, samples: &mut Samples<'_>) {
    for standing in Standing::ALL.map(Standing::name) {
        samples.add(&[&standing], scrape.status.peers.iter().filter(|peer| peer.standing == standing).count());
    }
}

pub(super) fn gossip_age(scrape: &Scrape<'_>) -> f64 {
    let members = scrape.status.shards.iter().flat_map(|shard| &shard.report.members);
    let living = members.filter(|member| member.standing == Standing::Alive);
    living.filter_map(|member| member.said.as_ref()).map(|(age, _)| age.as_secs_f64()).fold(0.0, f64::max)
}

pub(super) fn each_keyspace(scrape: &Scrape<'_>, mut tell: impl FnMut(u16, &KeyspaceAnswers)) {
    for shard in &scrape.status.shards {
        shard.report.answers.keyspaces().iter().for_each(|keyspace| tell(shard.shard.0, keyspace));
    }
}

pub(super) fn keyspace_counts(scrape: &Scrape<'_>, samples: &mut Samples<'_>, of: fn(KeyspaceCount) -> u64) {
    for keyspace in &scrape.status.view.keyspaces {
        samples.add(&[&keyspace.name], of(stored_here(&scrape.status, keyspace)));
    }
}

pub(super) fn compression_ratios(scrape: &Scrape<'_>, samples: &mut Samples<'_>) {
    for keyspace in &scrape.status.view.keyspaces {
        samples.add(&[&keyspace.name], compressed_here(&scrape.status, keyspace).ratio().unwrap_or(1.0));
    }
}

pub(super) fn each_peer(scrape: &Scrape<'_>, mut tell: impl FnMut(u16, &str, &PeerReport)) {
    for shard in &scrape.status.shards {
        let peers = scrape.status.peers.iter().zip(&shard.report.peers);
        peers.for_each(|(peer, report)| tell(shard.shard.0, &peer.name, report));
    }
}

pub(super) fn get(count: &AtomicU64) -> f64 {
    count.load(Ordering::Relaxed) as f64
}

fn outcome_word(outcome: AnswerOutcome) -> &'static str {
    match outcome {
        AnswerOutcome::Done => "done",
        AnswerOutcome::Invalid => "invalid",
        AnswerOutcome::Refused => "refused",
        AnswerOutcome::Unknown => "unknown",
    }
}

/// Returns the metric label value for a refused request. It is the same as the error kind that the client reports.
pub(crate) fn refusal_word(refusal: Refusal) -> &'static str {
    Error::Refused { refusal, retry_after: None }.kind()
}
