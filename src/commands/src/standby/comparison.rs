//! Finds the keys whose digests differ between two clusters, and has their objects judged.
//!
//! Equal keys cost 12 bytes for each replica. Different digests prove nothing yet, so the judge reads those keys.
//!
//! The parts of the ring advance in *rounds*. Between two rounds no part runs, so the judge's findings belong exactly to
//! the [`ComparisonProgress`], and both can be saved together.

use std::future::Future;
use std::sync::Arc;
use std::time::Instant;

use rondo_common::exit::{Exit, Failure};
use rondo_protocol::ring::{Token, TokenRange};
use rondo_protocol::standby::ObjectMark;
use rondo_protocol::standby::limits::PULL_ITEMS_MAX;
use rondo_protocol::watch::feed::FeedSelection;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::reader::SiteReader;
use crate::limits::{COMPARED_PARTS, COMPARISON_ROUND_MAX};

pub(super) trait KeyJudge: Send + Sync + 'static {
    fn sites(&self) -> [&SiteReader; 2];

    /// Judges the keys within `tokens` that have one of `prefixes`, up to the token that it returns.
    fn judge(&self, tokens: TokenRange, prefixes: &[u64]) -> impl Future<Output = Result<Token, String>> + Send;
}

#[derive(Serialize, Deserialize)]
pub(super) struct ComparisonProgress {
    parts: Vec<ComparedPart>,
}

/// The state of one range of tokens.
#[derive(Serialize, Deserialize)]
struct ComparedPart {
    /// The first token whose digests are not read yet. `None` once they are read up to `last`.
    next: Option<u128>,
    last: u128,
    /// The number of tokens that the next read asks for.
    width: u128,
    keys: u64,
    /// The prefixes that differ and are not judged yet, in ascending order.
    suspects: Vec<u64>,
    /// The last token that is judged.
    judged: Option<u128>,
}

/// Runs `work` on a runtime of its own. Its error is why a cluster cannot be read.
pub(super) fn block_on<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(work).map_err(|why| Failure::new(Exit::Refused, why))
}

impl ComparisonProgress {
    pub(super) fn at_start() -> ComparisonProgress {
        let part = |TokenRange { first, last }| ComparedPart {
            next: Some(first.0),
            last: last.0,
            width: u128::MAX,
            keys: 0,
            suspects: Vec::new(),
            judged: None,
        };
        let ranges = (0..COMPARED_PARTS).filter_map(|part| FeedSelection::slice(part, COMPARED_PARTS));
        ComparisonProgress { parts: ranges.map(part).collect() }
    }

    /// The number of keys of the first site so far, including deleted ones.
    pub(super) fn keys(&self) -> u64 {
        self.parts.iter().map(|part| part.keys).sum()
    }

    /// Compares the rest of the ring, and calls `save` between the rounds. The first rounds are short.
    pub(super) async fn compare(
        mut self,
        judge: &Arc<impl KeyJudge>,
        mut save: impl FnMut(&ComparisonProgress) -> Result<(), String>,
    ) -> Result<ComparisonProgress, String> {
        let mut steps_max: u32 = 1;
        loop {
            let (mut running, until) = (JoinSet::new(), Instant::now() + COMPARISON_ROUND_MAX);
            for part in self.parts.drain(..) {
                let judge = Arc::clone(judge);
                running.spawn(async move { part.advance(&*judge, steps_max, until).await });
            }
            while let Some(part) = running.join_next().await {
                self.parts.push(part.map_err(|error| format!("internal error: {error}"))??);
            }
            if self.parts.iter().all(|part| part.next.is_none() && part.suspects.is_empty()) {
                return Ok(self);
            }
            save(&self)?;
            steps_max = steps_max.saturating_mul(2);
        }
    }
}

impl ComparedPart {
    async fn advance(mut self, judge: &impl KeyJudge, steps_max: u32, until: Instant) -> Result<ComparedPart, String> {
        for _ in (0..steps_max).take_while(|_| Instant::now() < until) {
            match self.next {
                Some(first) if self.suspects.len() < PULL_ITEMS_MAX => self.read_page(judge, Token(first)).await?,
                None if self.suspects.is_empty() => break,
                Some(_) | None => self.judge_page(judge).await?,
            }
        }
        Ok(self)
    }

    async fn read_page(&mut self, judge: &impl KeyJudge, first: Token) -> Result<(), String> {
        let [one, other] = judge.sites();
        let asked = TokenRange { first, last: Token(first.0.saturating_add(self.width).min(self.last)) };
        let (mut ours, last) = one.marks(asked).await?;
        let (mut theirs, last) = other.marks(TokenRange { first, last }).await?;
        for marks in [&mut ours, &mut theirs] {
            marks.retain(|mark| ObjectMark::tokens(mark.prefix).first <= last);
        }
        let mut prefixes: Vec<u64> = ours.iter().map(|mark| mark.prefix).collect();
        prefixes.dedup();
        self.keys += prefixes.len() as u64;
        self.suspects.extend(ours.symmetric_difference(&theirs).map(|mark| mark.prefix));
        self.suspects.dedup();
        // A page may end within a prefix, which is judged as a whole.
        self.forget_judged();
        // A range that overflows a page is read in vain by the other shards.
        self.width = if last < asked.last { last.0 - first.0 } else { self.width.saturating_add(self.width / 2 + 1) };
        self.next = (last.0 < self.last).then(|| last.0 + 1);
        Ok(())
    }

    async fn judge_page(&mut self, judge: &impl KeyJudge) -> Result<(), String> {
        let prefixes = &self.suspects[..self.suspects.len().min(PULL_ITEMS_MAX)];
        let Some(last) = prefixes.last().map(|prefix| ObjectMark::tokens(*prefix).last) else { return Ok(()) };
        let first = Token(self.judged.map_or(0, |judged| judged.saturating_add(1)));
        self.judged = Some(judge.judge(TokenRange { first, last }, prefixes).await?.0);
        self.forget_judged();
        Ok(())
    }

    fn forget_judged(&mut self) {
        self.suspects.retain(|prefix| self.judged < Some(ObjectMark::tokens(*prefix).last.0));
    }
}
