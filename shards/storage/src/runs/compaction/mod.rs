//! Compaction, one step at a time. A step writes one output run (*piece*) of the most urgent merge, and keeps no plan
//! afterwards.
//!
//! ```text
//! free what readers have left ─► filters and fences ─► counts of replaced records ─► choose ─► one piece ─► place it
//! ```
//! A step first frees the replaced runs that readers have released. Next it updates the runs' in-memory indexes and
//! their estimates of superseded bytes. Then it chooses a merge, writes one output run and publishes it.

pub(super) mod choice;
pub(super) mod copy;
mod expansion;
mod join;
pub(super) mod merge;
pub(super) mod pressure;
pub(super) mod replaced;
pub(super) mod room;
pub(super) mod signal;
pub(super) mod usage;

use super::RunDisk;
use super::compression::CompressionSettings;
use super::name::Area;
use super::run_set::{Part, RunSet};
use super::state::{Expansion, StoreState};
use crate::disk::DiskFile;
use crate::disk::DiskSpace;
use crate::limits::{PAGE_BYTES, RUN_SUMMARY_BYTES_MAX, RunLimits};
use choice::{Merge, Reason, Segment, due_merges};
use core::sync::atomic::Ordering;
use expansion::only_expands;
use join::due_join;
use pressure::{FULL_SPEED, pressure};
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::ring::TokenRange;
use room::{Fit, fit, fit_shrinking};
use std::io;
use std::sync::Arc;

/// The outcome of a step of compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Compacted {
    /// Compaction wrote one output file. More work may be due.
    Piece,
    Idle,
    /// Compaction is waiting for readers. They still use files that compaction has replaced, so that disk space cannot
    /// be freed yet.
    AwaitsReaders,
    /// A merge is due, but there is not enough disk space for it.
    NoRoom,
}

impl<D: RunDisk> StoreState<D> {
    pub(super) fn compact_step(&self) -> io::Result<Compacted> {
        self.finish_step(self.begin_step()?)
    }

    /// Returns the runs among which the step chooses. Checkpoints and fills may change the store until it is finished.
    pub(super) fn begin_step(&self) -> io::Result<Arc<RunSet<D>>> {
        self.release();
        self.fit_indexes(true)?;
        Ok(self.run_set())
    }

    pub(super) fn finish_step(&self, run_set: Arc<RunSet<D>>) -> io::Result<Compacted> {
        let outcome = self.merge_next(&run_set);
        self.is_repeating_merge.store(false, Ordering::SeqCst);
        drop(run_set);
        let outcome = outcome.and_then(|outcome| self.update_inventory().map(|()| outcome));
        self.write_replaced();
        let is_released = self.release();
        Ok(match outcome? {
            Compacted::Idle | Compacted::NoRoom if !is_released => Compacted::AwaitsReaders,
            outcome => outcome,
        })
    }

    fn merge_next(&self, run_set: &RunSet<D>) -> io::Result<Compacted> {
        self.count_replaced(run_set)?;
        // Do not merge while a run file is missing, because the merged run would cover the gap and hide the loss.
        if !run_set.gaps().is_empty() {
            probe::reach(Probe::MergeWaitsForMissingRun);
            return Ok(Compacted::Idle);
        }
        // Without the settings, a merge would decompress all its records.
        let settings = self.library.settings();
        if settings.is_none() && run_set.parts.iter().any(|part| !part.run.table().is_empty()) {
            return Ok(Compacted::Idle);
        }
        let settings = settings.unwrap_or_default();
        self.survey(run_set, &settings)?;
        let (horizon, is_full) = (self.horizon.load(Ordering::Relaxed), self.is_full());
        let weigh = |run: usize, tokens| run_set.parts[run].run.weight(tokens, horizon);
        let segments = segments_of(run_set, &settings, &self.limits, is_full);
        let mut due = due_merges(&segments, weigh, &self.limits, is_full);
        let is_readable = |merge: &Merge| !run_set.has_marks_in(merge.area, &[merge.area.tokens]);
        if !due.iter().all(is_readable) {
            // Without another replica the block stays until an operator acts. The newer runs must not pile up meanwhile.
            let last = run_set.last_marked_position();
            let newer: Vec<Segment> = segments.iter().filter(|segment| last < segment.area.first).copied().collect();
            due.retain(is_readable);
            due.extend(due_merges(&newer, weigh, &self.limits, is_full));
        }
        let for_inventory = |space: DiskSpace| DiskSpace {
            free_bytes: space.free_bytes.saturating_sub(Self::inventory_bytes(run_set)),
            ..space
        };
        let (space, mut cut) = (self.disk.space().map(for_inventory), None);
        if due.is_empty() && !is_full {
            // A join whose output is cut for lack of space would gain nothing.
            let fits = |join: &Merge| fit(output_bytes(run_set, join), space, false, &self.limits) == Fit::Whole;
            due.extend(
                due_join(&segments, weigh)
                    .filter(fits)
                    .filter(is_readable)
                    .inspect(|_| probe::reach(Probe::RunsJoined)),
            );
        }
        let mut whole = None;
        self.note_pause(run_set, &due, &settings, space);
        for merge in &due {
            let (fitting, expansion) = match self.fit_expanded(run_set, merge, &settings, space) {
                Some(fitting) => (fitting, Expansion::Now),
                None if only_expands(run_set, merge, &settings) => (Fit::None, Expansion::Deferred),
                None if !is_full && shrinks(run_set, merge, &settings) => {
                    (fit_shrinking(output_bytes(run_set, merge), space, &self.limits), Expansion::Deferred)
                }
                None => (fit(output_bytes(run_set, merge), space, is_full, &self.limits), Expansion::Deferred),
            };
            match fitting {
                Fit::Whole => whole = Some((merge, self.limits.piece_bytes, expansion)),
                Fit::Piece(bytes) if cut.is_none() && may_punch(run_set, merge) => {
                    cut = Some((merge, bytes, expansion))
                }
                Fit::Piece(_) | Fit::None => probe::reach(Probe::MergeLacksSpace),
            }
            // On a full disk, keep looking for a merge whose whole output fits. Writing the output in small pieces
            // would create many files.
            if whole.is_some() || cut.is_some() && !is_full {
                break;
            }
        }
        let Some((merge, bytes_max, expansion)) = whole.or(cut) else {
            return Ok(if due.is_empty() { Compacted::Idle } else { Compacted::NoRoom });
        };
        self.signal.set_pressure(if merge.reason == Reason::FullDisk { FULL_SPEED } else { self.pressure(run_set) });
        self.merge_piece(run_set, merge, bytes_max, horizon, expansion)?;
        Ok(Compacted::Piece)
    }

    /// Measures how far compaction is behind, which determines its speed. See [`pressure()`].
    pub(super) fn pressure(&self, run_set: &RunSet<D>) -> f64 {
        let horizon = self.horizon.load(Ordering::Relaxed);
        let weight = run_set.parts.iter().map(|part| part.run.weight(TokenRange::ALL, horizon)).sum();
        pressure(run_set.layout.depth(), weight, &self.limits)
    }
}

fn segments_of<D: RunDisk>(
    run_set: &RunSet<D>,
    settings: &CompressionSettings,
    limits: &RunLimits,
    is_full: bool,
) -> Vec<Segment> {
    let mut segments = Vec::new();
    for (run, part) in run_set.parts.iter().enumerate() {
        let area = part.run.name.area;
        let awaits_compression = if is_full {
            part.may_shrink(settings)
        } else {
            part.awaits_compression(settings) || part.awaits_expansion(settings)
        };
        let fullness_per_byte = fullness_of(part, limits) / part.run.record_bytes() as f64;
        segments.extend(part.live.iter().map(|&tokens| Segment {
            area: Area { tokens, ..area },
            run,
            is_remainder: tokens != area.tokens,
            lacks_filter: part.index.is_filter_dropped,
            awaits_encryption: part.run.file().awaits_encryption(),
            awaits_compression,
            fullness: fullness_per_byte * part.run.weight(tokens, 0).total() as f64,
        }));
    }
    segments
}

/// The part of a piece that the whole run fills, by its size or by that of its summary.
fn fullness_of<D: RunDisk>(part: &Part<D>, limits: &RunLimits) -> f64 {
    let summary_at = part.run.footer().summary_at;
    let summary =
        part.run.stretches().last().map_or(0, |last| last.summary_at + u64::from(last.summary_bytes) - summary_at);
    let records = part.index.fences.as_ref().map_or(summary_at, |fences| fences.end).saturating_sub(PAGE_BYTES as u64);
    ((records + summary) as f64 / limits.piece_bytes as f64).max(summary as f64 / RUN_SUMMARY_BYTES_MAX as f64)
}

/// True if the purpose of the merge is to compress plain records.
fn shrinks<D: RunDisk>(run_set: &RunSet<D>, merge: &Merge, settings: &CompressionSettings) -> bool {
    merge.reason == Reason::Compression && run_set.within(merge.area).any(|part| part.may_shrink(settings))
}

fn may_punch<D: RunDisk>(run_set: &RunSet<D>, merge: &Merge) -> bool {
    run_set.within(merge.area).all(|part| part.run.may_punch())
}

/// Estimates the output size of a merge, in bytes. This is the size of the live input records plus their key index,
/// assuming the same ratio of index to records as in the inputs, and that no record is decompressed.
fn output_bytes<D: RunDisk>(run_set: &RunSet<D>, merge: &Merge) -> u64 {
    let footers = || run_set.within(merge.area).map(|part| *part.run.footer());
    let (all, records): (u64, u64) =
        (footers().map(|footer| footer.directory_at).sum(), footers().map(|footer| footer.summary_at).sum());
    (merge.weight.live as f64 * all as f64 / records.max(1) as f64) as u64
}
