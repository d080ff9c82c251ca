//! The report of the keys with most requests and with most bytes.

use std::collections::BTreeMap;

use rondo_common::admin_api::insight::{ClusterHotKeys, KeyRate, ShownKey, ranked, rounded};
use rondo_protocol::hot_keys::{Hottest, WINDOW};
use rondo_shards::Node;
use serde::{Deserialize, Serialize};

use super::questions::Answers;
use super::shown_key::listed;
use super::{Insight, MayRead};
use crate::calls::Question;
use crate::limits::KEYS_LISTED_MAX;

/// A member's keys by requests, and by bytes.
pub(super) type NodeHotKeys = [Counted; 2];

#[derive(Serialize, Deserialize, Debug)]
pub(super) struct Counted {
    /// The rate of all keys.
    all: f64,
    /// Each key with its rate and shard.
    keys: Vec<(ShownKey, f64, usize)>,
}

pub(crate) fn report(insight: &Insight, node: &Node, may_read: MayRead<'_>) -> ClusterHotKeys {
    let Answers { of, unanswered } = insight.ask_all::<NodeHotKeys>(node, &Question::HotKeys);
    let merge = |list: usize| merged(of.iter().map(|(name, lists)| (name, &lists[list])), may_read);
    let [(requests_per_second, by_requests), (bytes_per_second, by_bytes)] = [0, 1].map(merge);
    let (window_seconds, nodes) = (WINDOW.as_secs(), of.into_iter().map(|(name, _)| name).collect());
    ClusterHotKeys { window_seconds, nodes, requests_per_second, bytes_per_second, by_requests, by_bytes, unanswered }
}

pub(super) fn of_node(node: &Node) -> Option<NodeHotKeys> {
    let counted = |shards: Vec<Hottest>| {
        let keys =
            shards.iter().enumerate().flat_map(|(shard, hottest)| hottest.keys.iter().map(move |hot| (hot, shard)));
        let mut keys: Vec<_> = keys.collect();
        keys.sort_by(|(one, _), (other, _)| other.requests_per_second.total_cmp(&one.requests_per_second));
        let keys =
            listed(keys.into_iter().map(|(hot, shard)| (ShownKey::of(&hot.key), hot.requests_per_second, shard)));
        Counted { all: shards.iter().map(|hottest| hottest.requests_per_second).sum(), keys }
    };
    Some([node.hottest_keys()?, node.heaviest_keys()?].map(counted))
}

fn merged<'a>(members: impl Iterator<Item = (&'a String, &'a Counted)>, may_read: MayRead<'_>) -> (f64, Vec<KeyRate>) {
    let (mut all, mut owners) = (0.0, BTreeMap::<_, Vec<_>>::new());
    for (name, counted) in members {
        all += counted.all;
        for (key, rate, shard) in &counted.keys {
            owners.entry(key.clone()).or_default().push((*rate, format!("{name}/{shard}")));
        }
    }
    let mut keys = ranked(owners, all);
    keys.truncate(KEYS_LISTED_MAX);
    keys.iter_mut().for_each(|hot| hot.key.hide_unless(may_read));
    (rounded(all), keys)
}
