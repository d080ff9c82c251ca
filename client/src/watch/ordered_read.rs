//! Reads one key as a watch does, so that the result is never older than that of a read that ended before it began.
//!
//! An ordinary get lacks that order: it can return a version that only a minority has, or ask a stale replica.

use bytes::Bytes;
use rondo_wire::ring::ObjectKey;
use rondo_wire::watch::FollowerQuery;
use tokio::time::Instant;

use super::exchange::state_of;
use super::requests::ask;
use crate::client::Client;
use crate::error::Error;
use crate::limits::{NODE_SILENT_AFTER, WATCHED_READ_WITHIN};
use crate::options::Options;
use crate::outcome::Get;
use crate::race::Race;
use crate::session::WatchReply;

/// Reads `key` before the time `until`. Falls back to an ordinary get if no majority of the replicas answers, because
/// the consistency level of `options` may need fewer.
pub(super) async fn read(client: &Client, key: &Bytes, options: &Options, until: Instant) -> Result<Get, Error> {
    let now = Instant::now();
    let patience = (until.saturating_duration_since(now) / 2).min(WATCHED_READ_WITHIN);
    if let Ok(Some(get)) = tokio::time::timeout(patience, read_majority(client, key, options)).await {
        return Ok(get);
    }
    let left = until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero()).ok_or(Error::NotSent)?;
    client.read(key.clone(), &options.clone().timeout(left)).await
}

/// Asks the next replica as soon as one fails or is silent.
async fn read_majority(client: &Client, key: &Bytes, options: &Options) -> Option<Get> {
    let (pool, key) = (client.pool(), ObjectKey::new(&options.keyspace, key)?);
    let copies = client.keyspace(options).await.ok()?.replicas;
    let mut targets = pool.targets(key.token());
    targets.truncate(usize::from(copies) + usize::from(pool.has_neighbour()));
    let (mut race, mut started) = (Race::new(), 0);
    while started < targets.len() || !race.is_empty() {
        if let Some(target) = targets.get(started) {
            race.start(started, ask(pool, target, FollowerQuery::Read(key.clone()), options.timeout));
            started += 1;
        }
        let next_at = (started < targets.len() && pool.gate.is_open()).then(|| Instant::now() + NODE_SILENT_AFTER);
        if let Some((_, Ok(WatchReply::Read(read)))) = race.next(next_at).await {
            return state_of(&key, read.answer).ok().map(|(_, get)| get);
        }
    }
    None
}
