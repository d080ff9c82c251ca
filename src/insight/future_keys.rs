//! The report of the keys with versions from the future.

use std::time::SystemTime;

use rondo_common::admin_api::insight::ShownKey;
use rondo_common::admin_api::retime::{FutureKey, FutureReport, MemberFuture};
use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::CLOCK_REWIND_MIN;
use rondo_protocol::trouble::Trouble;
use rondo_shards::Node;

use super::Insight;
use super::questions::Answers;
use crate::calls::Question;
use crate::limits::{FUTURE_KEY_BYTES_EXTRA, FUTURE_KEYS_PAGE_BYTES};

pub(crate) fn report(insight: &Insight, node: &Node, page: u64) -> FutureReport {
    let Answers { of, unanswered } = insight.ask_all::<MemberFuture>(node, &Question::FutureKeys { page });
    let view = node.view();
    let ahead = wall_time().seconds_until(view.sweeps.latest.time);
    FutureReport {
        members: of.into_iter().map(|(_, member)| member).collect(),
        unanswered,
        sweep_ahead_seconds: if ahead < CLOCK_REWIND_MIN.as_secs() { 0 } else { ahead },
        standbys: view.site.enrolled().map(|standby| standby.address.clone()).collect(),
    }
}

pub(super) fn of_node(node: &Node, page: u64) -> Option<MemberFuture> {
    let (status, shards) = (node.status(), node.future_keys()?);
    let found = || shards.iter().map(|shard| &shard.keys);
    // A key belongs to the page in which it begins.
    let mut bytes = 0;
    let on_page = found().flat_map(|keys| &keys.listed).filter(|(key, _)| {
        let start = bytes;
        bytes += (key.routed().len() + FUTURE_KEY_BYTES_EXTRA) as u64;
        start / FUTURE_KEYS_PAGE_BYTES == page
    });
    Some(MemberFuture {
        name: status.name.clone(),
        has_searched: shards.iter().all(|shard| shard.has_searched),
        has_wrong_clock: status.troubles.contains(Trouble::ClockApart),
        needs_rewind: shards.iter().any(|shard| shard.needs_rewind),
        has_fence: found().any(|keys| keys.has_fence),
        count: found().map(|keys| keys.count).sum(),
        latest_unix_ms: found().map(|keys| keys.latest.millis()).max().unwrap_or(0),
        keys: on_page.map(|(key, time)| FutureKey { key: ShownKey::of(key), unix_ms: time.millis() }).collect(),
    })
}

pub(crate) fn wall_time() -> Hlc {
    Hlc::from_unix(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}
