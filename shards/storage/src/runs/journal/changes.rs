//! Determines from the journal which parts of a store an incremental backup must read.

use super::steps::{Journal, PurgeFile, RunSetMark, Step, Unlisted};
use crate::limits::MERGE_AHEAD_BYTES;
use crate::record::Lsn;
use crate::runs::RunDisk;
use crate::runs::file::format::Footer;
use crate::runs::file::run::Run;
use crate::runs::indexes::stretch_lsns::StretchLsns;
use crate::runs::merged::{Merged, Source};
use crate::runs::name::RunName;
use rondo_protocol::ring::{Token, TokenRange};
use std::io;
use std::sync::Arc;

/// The changes of a store since the base of an increment.
#[derive(Clone, Debug)]
pub(crate) struct RunChanges {
    /// Outside `compared`, the changed keys are those whose newest record or purge has a higher LSN.
    pub(crate) since: Lsn,
    /// The ranges in which only a comparison with the base finds the changes. They ascend and do not overlap.
    compared: Vec<TokenRange>,
}

impl RunChanges {
    /// Finds the changes of the store in `disk` from `base` to `current`. Also returns the purge lists, oldest first,
    /// which a merge must take as older than all runs. Without a `base`, the whole ring is compared.
    pub(crate) fn find<D: RunDisk>(
        disk: &D,
        base: Option<RunSetMark>,
        current: RunSetMark,
    ) -> (RunChanges, Vec<Source<D>>) {
        let unknown = (RunChanges { since: current.upto, compared: vec![TokenRange::ALL] }, Vec::new());
        let Some(base) = base else { return unknown };
        if base == current {
            return RunChanges::of_steps(disk, base.upto, &[]);
        }
        let journal = Journal::read(disk).inspect_err(|error| tracing::warn!(%error, "cannot read the journal"));
        match journal.unwrap_or_default().between(base, current) {
            Some(steps) => RunChanges::of_steps(disk, base.upto, steps),
            None => unknown,
        }
    }

    fn of_steps<D: RunDisk>(disk: &D, since: Lsn, steps: &[Step]) -> (RunChanges, Vec<Source<D>>) {
        let affects_base = |unlisted: &Unlisted| unlisted.purged_upto.is_none_or(|upto| since.0 < upto);
        let unlisted = steps.iter().filter_map(|step| step.unlisted).filter(affects_base);
        let mut compared: Vec<_> =
            unlisted.map(|Unlisted { from, to, .. }| TokenRange { first: from, last: to }).collect();
        let mut lists = Vec::new();
        for file in steps.iter().filter_map(|step| step.purged) {
            let tokens = TokenRange { first: file.from, last: file.to };
            match open_list(disk, &file) {
                Ok(run) => lists.push((run, tokens)),
                Err(error) => {
                    tracing::warn!(file = file.name(), %error, "cannot use a list of purged keys; comparing its range");
                    compared.push(tokens);
                }
            }
        }
        let compared = joined(compared);
        let lists = lists.into_iter().map(|(run, tokens)| Source { run, tokens: tokens.without(&compared) }).collect();
        (RunChanges { since, compared }, lists)
    }

    /// False if a run with this footer has no change in the ranges `live`.
    pub(crate) fn may_be_in(&self, footer: &Footer, live: &[TokenRange]) -> bool {
        self.since < footer.upto || !self.compared_in(live).is_empty()
    }

    /// Limits `source`, a run of the store in `disk`, to the compared ranges and the stretches with new records.
    pub(crate) fn narrow<D: RunDisk>(&self, disk: &D, source: Source<D>) -> Source<D> {
        let Source { run, tokens: live } = source;
        let Footer { since, upto, .. } = *run.footer();
        let new = if upto <= self.since {
            Vec::new()
        } else if since < self.since
            && let Some(lsns) = StretchLsns::read(disk, &run)
        {
            lsns.after(self.since).map(|stretch| run.tokens_of(stretch)).collect()
        } else {
            vec![TokenRange::ALL]
        };
        Source { run, tokens: common(&joined([&new[..], &self.compared].concat()), &live) }
    }

    pub(crate) fn is_compared(&self, token: Token) -> bool {
        let next = self.compared.get(self.compared.partition_point(|range| range.last < token));
        next.is_some_and(|range| range.first <= token)
    }

    /// The parts of the ascending `ranges` that are compared.
    pub(crate) fn compared_in(&self, ranges: &[TokenRange]) -> Vec<TokenRange> {
        common(&self.compared, ranges)
    }

    /// The share of the ring that is compared, from 0 to 1.
    pub(crate) fn compared_share(&self) -> f64 {
        self.compared.iter().fold(0.0, |sum, range| sum + (range.last.0 - range.first.0) as f64 / u128::MAX as f64)
    }
}

/// Opens a purge list and verifies its index. Damage that the backup found later would count as lost data.
fn open_list<D: RunDisk>(disk: &D, file: &PurgeFile) -> io::Result<Arc<Run<D>>> {
    let run = Arc::new(Run::open(disk, &file.name(), RunName::at(file.number))?);
    if run.identity != file.identity {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "another file has replaced it"));
    }
    let mut merged = Merged::new([Source { run: run.clone(), tokens: vec![TokenRange::ALL] }], MERGE_AHEAD_BYTES);
    while merged.next()?.is_some() {}
    merged.none_missing().map(|()| run)
}

/// Sorts `ranges`, and joins those that overlap or touch.
fn joined(mut ranges: Vec<TokenRange>) -> Vec<TokenRange> {
    ranges.sort_unstable();
    ranges.dedup_by(|next, previous| {
        let touches = next.first.0 <= previous.last.0.saturating_add(1);
        previous.last = if touches { previous.last.max(next.last) } else { previous.last };
        touches
    });
    ranges
}

/// The intersection of two ascending lists of ranges.
fn common(many: &[TokenRange], few: &[TokenRange]) -> Vec<TokenRange> {
    let within = |range: &TokenRange| {
        let (range, rest) = (*range, &many[many.partition_point(|other| other.last < range.first)..]);
        rest.iter().map_while(move |other| other.intersection(range))
    };
    few.iter().flat_map(within).collect()
}
