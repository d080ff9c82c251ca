//! Finds the keys whose digests differ between two clusters, and has their objects judged.
//!
//! Equal keys cost 12 bytes for each replica. Different digests prove nothing yet, so the judge reads those keys.

use std::future::Future;
use std::sync::Arc;

use rondo_protocol::ring::{Token, TokenRange};
use rondo_protocol::standby::ObjectMark;
use rondo_protocol::standby::limits::PULL_ITEMS_MAX;
use rondo_protocol::watch::feed::FeedSelection;
use tokio::task::JoinSet;

use super::reader::SiteReader;
use crate::cli::{Exit, Failure};
use crate::limits::COMPARED_PARTS;

pub(super) trait KeyJudge: Send + Sync + 'static {
    fn sites(&self) -> [&SiteReader; 2];

    /// Judges the keys within `tokens` that have one of `prefixes`, up to the token that it returns.
    fn judge(&self, tokens: TokenRange, prefixes: &[u64]) -> impl Future<Output = Result<Token, String>> + Send;
}

/// Runs `work` on a runtime of its own. Its error is why a cluster cannot be read.
pub(super) fn block_on<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(work).map_err(|why| Failure::new(Exit::Refused, why))
}

/// Compares the whole ring. Returns the number of keys of the first site, including deleted ones.
pub(super) async fn compare(judge: &Arc<impl KeyJudge>) -> Result<u64, String> {
    let mut parts = JoinSet::new();
    for range in (0..COMPARED_PARTS).filter_map(|part| FeedSelection::slice(part, COMPARED_PARTS)) {
        let judge = Arc::clone(judge);
        parts.spawn(async move { compare_part(&*judge, range).await });
    }
    let mut keys = 0;
    while let Some(part) = parts.join_next().await {
        keys += part.map_err(|error| format!("internal error: {error}"))??;
    }
    Ok(keys)
}

async fn compare_part(judge: &impl KeyJudge, range: TokenRange) -> Result<u64, String> {
    let [one, other] = judge.sites();
    let (mut next, mut width, mut keys, mut suspects) = (Some(range.first), u128::MAX, 0, Vec::new());
    while let Some(first) = next {
        let asked = TokenRange { first, last: Token(first.0.saturating_add(width)).min(range.last) };
        let (mut ours, last) = one.marks(asked).await?;
        let (mut theirs, last) = other.marks(TokenRange { first, last }).await?;
        for marks in [&mut ours, &mut theirs] {
            marks.retain(|mark| ObjectMark::tokens(mark.prefix).first <= last);
        }
        let mut prefixes: Vec<u64> = ours.iter().map(|mark| mark.prefix).collect();
        prefixes.dedup();
        keys += prefixes.len() as u64;
        suspects.extend(ours.symmetric_difference(&theirs).map(|mark| mark.prefix));
        suspects.dedup();
        // A range that overflows a page is read in vain by the other shards.
        width = if last < asked.last { last.0 - first.0 } else { width.saturating_add(width / 2 + 1) };
        next = (last < range.last).then(|| Token(last.0 + 1));
        if PULL_ITEMS_MAX <= suspects.len() || next.is_none() {
            for prefixes in std::mem::take(&mut suspects).chunks(PULL_ITEMS_MAX) {
                judge_all(judge, prefixes).await?;
            }
        }
    }
    Ok(keys)
}

async fn judge_all(judge: &impl KeyJudge, mut prefixes: &[u64]) -> Result<(), String> {
    let mut first = Token(0);
    while let Some(last) = prefixes.last().map(|prefix| ObjectMark::tokens(*prefix).last) {
        let upto = judge.judge(TokenRange { first, last }, prefixes).await?;
        prefixes = &prefixes[prefixes.partition_point(|prefix| ObjectMark::tokens(*prefix).last <= upto)..];
        first = Token(upto.0.saturating_add(1));
    }
    Ok(())
}
