//! Finds the unreadable parts of the runs within a shard's wounds, and removes them once the loss is accepted.
//!
//! A damaged record is hidden by a removal in a new run, so that no older version of its key appears. The keys of an
//! unreadable index block are unknown, so an empty run replaces the block. Older versions of those keys then count.

use super::compaction::merge::records_of;
use super::file::record::Kind;
use super::state::{Placement, StoreState};
use super::{Area, Run, RunDisk, RunName, RunStore, live_runs};
use crate::keys::token_at;
use crate::record::Lsn;
use crate::scrub::{Scrubbed, StretchCheck};
use crate::sorted_store::is_damage;
use crate::wounds::{Wound, Wounds};
use core::cell::RefCell;
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeSet;
use std::io;

/// The temporary name of the runs that replace damage.
const NEW_REMOVAL: &str = "new-removal";

/// The unreadable records and index blocks of a store that is not in use.
#[derive(Debug, Default)]
pub struct StoreDamage {
    /// The stored key of each record, and the number of its run.
    records: BTreeSet<(Vec<u8>, u32)>,
    /// The part of a run that each block covers, and its loss.
    blocks: Vec<(Area, Wound)>,
}

impl StoreDamage {
    /// Reads the records within the losses in `wounds` from the runs on `disk`. Changes nothing.
    pub fn find<D: RunDisk>(disk: &D, wounds: &Wounds) -> io::Result<StoreDamage> {
        let (mut damage, losses) = (StoreDamage::default(), wounds.losses());
        if losses.is_empty() {
            return Ok(damage);
        }
        for (name, live) in live_runs(disk)? {
            if !live.iter().any(|tokens| parts_of(&losses, *tokens).next().is_some()) {
                continue;
            }
            match Run::open(disk, &name.to_string(), name) {
                Ok(run) => live.into_iter().try_for_each(|tokens| damage.add(&run, tokens, &losses))?,
                // The next start sets the file aside, and records its loss.
                Err(error) if is_damage(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(damage)
    }

    fn add<D: RunDisk>(&mut self, run: &Run<D>, tokens: TokenRange, losses: &Wounds) -> io::Result<()> {
        let RunName { area, number, .. } = run.name;
        let stretches: BTreeSet<usize> = parts_of(losses, tokens).flat_map(|part| run.stretches_in(part)).collect();
        let (records, mut found) = (RefCell::new(&mut self.records), Scrubbed::default());
        // The check reports no record that this function claims, so each wound that it finds is a block.
        let claim = |key: &[u8], lsn: Lsn| {
            records.borrow_mut().extend(losses.doubt(token_at(key), lsn).then(|| (key.to_vec(), number)));
            true
        };
        let mut check = StretchCheck::new(run, run.name.to_string().into());
        stretches.into_iter().try_for_each(|stretch| check.check(stretch, tokens, &mut found, &claim))?;
        self.blocks.extend(found.wounds.into_iter().map(|loss| (Area { tokens: loss.tokens(), ..area }, loss)));
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.blocks.is_empty()
    }

    /// The tokens of the unreadable records.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn lost_records(&self) -> impl Iterator<Item = rondo_protocol::ring::Token> {
        self.records.iter().map(|(key, _)| token_at(key))
    }

    /// The losses of the unreadable blocks. A block may reach beyond the wound that a read of it has left.
    pub fn lost_blocks(&self) -> impl Iterator<Item = &Wound> {
        self.blocks.iter().map(|(_, loss)| loss)
    }
}

fn parts_of(losses: &Wounds, tokens: TokenRange) -> impl Iterator<Item = TokenRange> {
    losses.iter().filter_map(move |loss| loss.tokens().intersection(tokens))
}

impl<D: RunDisk> RunStore<D> {
    /// Durably removes `damage` from the content of the store. No compaction may have run since it was found.
    ///
    /// # Errors
    /// A part of the damage may be removed already. It is safe to find the rest, and to try again.
    pub fn remove_damage(&self, damage: &StoreDamage) -> io::Result<()> {
        // A new run would hide up to which record a missing one has reached.
        if !self.state.run_set().gaps().is_empty() {
            return Err(io::Error::other("a data file is missing: start the node once, which records that loss"));
        }
        damage.blocks.iter().try_for_each(|(area, _)| self.state.replace_by_empty_run(*area))?;
        self.state.write_removals(&damage.records)
    }
}

impl<D: RunDisk> StoreState<D> {
    /// Replaces each lost run by an empty one, so that compaction goes on. The shard must have recorded the losses.
    pub(super) fn forget_losses(&self) -> io::Result<()> {
        self.run_set().gaps().into_iter().try_for_each(|(area, upto)| self.place_empty_run(area, (upto, upto)))?;
        self.signal.wake();
        self.forget_disorder()
    }

    pub(super) fn replace_by_empty_run(&self, area: Area) -> io::Result<()> {
        self.place_empty_run(area, records_of(&self.run_set(), area))
    }

    fn place_empty_run(&self, area: Area, (since, upto): (Lsn, Lsn)) -> io::Result<()> {
        let placed = self.write_run(NEW_REMOVAL, |writer| {
            let written = writer.finish(since, upto)?;
            self.place(NEW_REMOVAL, written, Placement::Rewritten(area, Vec::new()), &self.run_set())
        })?;
        placed.map(drop).ok_or_else(|| io::Error::other("compaction has changed the data files meanwhile"))
    }

    /// Writes a removal for each of `records` that is the newest of its key. The removal has the LSN of the record,
    /// because it has none in the log.
    fn write_removals(&self, records: &BTreeSet<(Vec<u8>, u32)>) -> io::Result<()> {
        let (run_set, mut removals) = (self.run_set(), Vec::new());
        for (key, number) in records {
            for (_, run) in run_set.with(token_at(key)) {
                let Some(entry) = run.find(key)? else { continue };
                removals.extend((run.name.number == *number).then_some((key, entry.lsn)));
                break;
            }
        }
        if removals.is_empty() {
            return Ok(());
        }
        self.write_run(NEW_REMOVAL, |mut writer| {
            removals.into_iter().try_for_each(|(key, lsn)| writer.append(key, lsn, Kind::Removed, &[]))?;
            self.add(NEW_REMOVAL, writer, Lsn(0))
        })
    }
}
