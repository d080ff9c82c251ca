//! The set of runs that make up a store, ordered by age.
//!
//! Each run occupies a range of positions. A checkpoint adds a run at the end; a merge writes neighbouring runs into one, which takes over
//! their positions. The file name contains the positions (`run-FIRST-LAST-NUMBER`), so the directory listing defines the set. Of two runs
//! for one position the one with the higher number counts, and an unoccupied position shows a lost run. If several shards share a run, its
//! name also says which part counts for this shard (`…-BITS-OF-REST-UPTO`).

use super::RunDisk;
use super::filter_file::{read_filter, run_of_filter};
use super::run::Run;
use super::share::Share;
use crate::cluster_keys::Keyring;
use crate::disk::{StdDisk, run_ready};
use crate::filter::{KeyFilter, RunFilter};
use crate::record::Lsn;
use crate::set_aside::{set_aside, unix_seconds};
use crate::sorted_store::token_at;
use core::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Prefix of files that are being written.
pub(super) const NEW: &str = "new-";
/// Prefix of the names of runs.
pub(super) const PREFIX: &str = "run-";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RunName {
    /// The positions that the run occupies; the first position is 1.
    pub(crate) first: u32,
    pub(crate) last: u32,
    /// Unique: the index refers to the run by it.
    pub(crate) number: u32,
    /// Set if only a part of the run counts, because it was written for another number of shards.
    pub(crate) shared: Option<Shared>,
}

/// The part that counts of a run shared with other shards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shared {
    pub(crate) share: Share,
    /// The store had all records up to this one when it received the run. Replaces the footer's value, which refers to the original set of
    /// runs.
    pub(crate) upto: Lsn,
}

impl fmt::Display for RunName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{:08x}-{:08x}-{:08x}", self.first, self.last, self.number)?;
        let Some(Shared { share: Share { vnode_bits, of, rest }, upto }) = self.shared else { return Ok(()) };
        write!(f, "-{vnode_bits:02x}-{of:05x}-{rest:05x}-{:016x}", upto.0)
    }
}

impl RunName {
    /// Parses the name of a file; `None` if it is not a run's.
    pub(super) fn parse(name: &str) -> Option<RunName> {
        let numbers = name.strip_prefix(PREFIX)?.split('-').map(|number| u64::from_str_radix(number, 16));
        let numbers = numbers.collect::<Result<Vec<u64>, _>>().ok()?;
        let (&[first, last, number], shared) = numbers.split_first_chunk()?;
        let shared = match *shared {
            [bits @ 1..=16, of, rest, upto] if 0 < of => {
                let share = Share { vnode_bits: bits as u8, of: of as u32, rest: rest as u32 };
                Some(Shared { share, upto: Lsn(upto) })
            }
            _ => None,
        };
        let run = RunName { first: first as u32, last: last as u32, number: number as u32, shared };
        // Rejects numbers that were truncated, and surplus ones.
        (run.to_string() == name && 0 < run.first && run.first <= run.last).then_some(run)
    }

    fn is_replaced_by(&self, other: &RunName) -> bool {
        self.number < other.number && other.first <= self.first && self.last <= other.last
    }
}

/// The names of the runs that count, the oldest first.
pub(crate) fn standing<D: RunDisk>(disk: &D) -> io::Result<Vec<RunName>> {
    let names: Vec<RunName> = run_ready(disk.list(""))?.iter().filter_map(|name| RunName::parse(name)).collect();
    let is_standing = |name: &&RunName| !names.iter().any(|other| name.is_replaced_by(other));
    let mut standing: Vec<RunName> = names.iter().filter(is_standing).copied().collect();
    standing.sort_unstable_by_key(|name| (name.first, name.number));
    Ok(standing)
}

/// Opens a consistent set of the runs in `path` while another process or thread changes it. The runs stay readable when their files are
/// removed.
pub(crate) fn look(path: &Path, keyring: &Keyring) -> io::Result<Vec<Arc<Run<StdDisk>>>> {
    let disk = StdDisk::open(path, keyring)?;
    loop {
        let names = standing(&disk)?;
        let open = |name: &RunName| {
            let run = Run::open(&disk, &name.to_string(), *name)?;
            // This comes before the names are read again: records moved out of the run earlier are then in a run that the names include.
            run.keep_whole();
            Ok(Arc::new(run))
        };
        match names.iter().map(open).collect() {
            // A merge has changed the set meanwhile.
            Err(error) if io::Error::kind(&error) == io::ErrorKind::NotFound => {}
            Ok(_) if standing(&disk)? != names => {}
            runs => return runs,
        }
    }
}

/// The runs that count. Each reader has an immutable copy.
pub(super) struct RunSet<D: RunDisk> {
    /// The oldest first.
    pub(super) runs: Vec<Arc<Run<D>>>,
    /// Replaced runs to which the index still refers.
    pub(super) leaving: Vec<Arc<Run<D>>>,
    /// The last assigned number; 0 if there is none.
    pub(super) newest: u32,
    /// The filters of `runs`, in the same order.
    pub(super) filter: KeyFilter,
}

impl<D: RunDisk> Clone for RunSet<D> {
    fn clone(&self) -> RunSet<D> {
        RunSet {
            runs: self.runs.clone(),
            leaving: self.leaving.clone(),
            newest: self.newest,
            filter: self.filter.clone(),
        }
    }
}

impl<D: RunDisk> RunSet<D> {
    /// Opens the runs in the directory. Removes replaced and unfinished files, and sets aside those that cannot be opened. `filter_bytes`: the
    /// memory for the filters. Those that do not fit are left to the background work, so that a start reads no more than that.
    pub(super) fn open(disk: &D, filter_bytes: usize) -> io::Result<RunSet<D>> {
        let files = run_ready(disk.list(""))?;
        let names: Vec<RunName> = files.iter().filter_map(|name| RunName::parse(name)).collect();
        let newest = names.iter().map(|name| name.number).max().unwrap_or(0);
        let standing = standing(disk)?;
        let replaced = names.iter().filter(|name| !standing.contains(name));
        let is_left =
            |name: &String| name.starts_with(NEW) || run_of_filter(name).is_some_and(|run| !standing.contains(&run));
        let left = files.iter().filter(|name| is_left(name));
        for name in replaced.map(RunName::to_string).chain(left.cloned()) {
            run_ready(disk.remove(&name))?;
        }
        let (mut runs, mut filters, mut bytes) = (Vec::new(), Vec::new(), 0);
        for name in standing {
            match Run::open(disk, &name.to_string(), name) {
                Ok(run) => {
                    let filter = if bytes < filter_bytes { read_filter(disk, &run) } else { RunFilter::Missing };
                    bytes += filter.encoded().map_or(0, <[u8]>::len);
                    runs.push(Arc::new(run));
                    filters.push(filter);
                }
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    tracing::error!(run = %name, %error, "a run cannot be opened; it is set aside");
                    let aside = run_ready(set_aside(disk, &name.to_string(), "unusable", unix_seconds()));
                    aside.map_err(io::Error::other)?;
                }
                Err(error) => return Err(error),
            }
        }
        let filter = KeyFilter::new(filter_bytes).of_runs(filters);
        Ok(RunSet { runs, leaving: Vec::new(), newest, filter })
    }

    /// Unoccupied positions before the last run, each with the record up to which the store went there.
    pub(super) fn gaps(&self) -> Vec<(u32, u32, Lsn)> {
        let ends = core::iter::once(0).chain(self.runs.iter().map(|run| run.name.last));
        let neighbours = ends.zip(&self.runs).filter(|(end, next)| end + 1 < next.name.first);
        neighbours.map(|(end, next)| (end + 1, next.name.first - 1, next.footer().since)).collect()
    }

    /// Adds a run at its positions. The runs that it replaces can still be found by number.
    pub(super) fn place(&mut self, run: Arc<Run<D>>, filter: RunFilter) {
        let filters = self.filter.filters().iter().cloned();
        let (replaced, staying): (Vec<_>, Vec<_>) =
            self.runs.drain(..).zip(filters).partition(|(other, _)| other.name.is_replaced_by(&run.name));
        self.leaving.extend(replaced.into_iter().map(|(run, _)| run));
        let (mut runs, mut filters): (Vec<_>, Vec<_>) = staying.into_iter().unzip();
        let at = runs.partition_point(|other: &Arc<Run<D>>| other.name.first < run.name.first);
        self.newest = self.newest.max(run.name.number);
        runs.insert(at, run);
        filters.insert(at, filter);
        (self.runs, self.filter) = (runs, self.filter.of_runs(filters));
    }

    /// Gives a run its filter, unless the run has been replaced.
    pub(super) fn set_filter(&mut self, run: &RunName, filter: RunFilter) {
        let Some(at) = self.runs.iter().position(|other| other.name == *run) else { return };
        let mut filters = self.filter.filters().to_vec();
        filters[at] = filter;
        self.filter = self.filter.of_runs(filters);
    }

    /// The runs that may have a key, the newest first, with their places.
    pub(super) fn with(&self, key: &[u8]) -> impl Iterator<Item = (usize, &Arc<Run<D>>)> {
        self.filter.runs_with(token_at(key)).map(|place| (place, &self.runs[place]))
    }

    pub(super) fn numbered(&self, number: u32) -> Option<&Arc<Run<D>>> {
        self.runs.iter().chain(&self.leaving).find(|run| run.name.number == number)
    }

    /// The store durably holds all records up to this one.
    pub(super) fn upto(&self) -> Lsn {
        self.runs.last().map(|run| run.footer().upto).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_which_places_a_run_fills_and_whom_it_replaces() {
        let [old, merged, newer] = [(3, 3, 7), (2, 4, 9), (5, 5, 8)].map(|(first, last, number)| RunName {
            first,
            last,
            number,
            shared: None,
        });
        let shared = Some(Shared { share: Share::of_shard(10, 3, 5), upto: Lsn(1 << 40) });
        for name in [merged, RunName { shared, ..merged }] {
            assert_eq!(RunName::parse(&name.to_string()), Some(name));
        }
        assert!(old.is_replaced_by(&merged) && !merged.is_replaced_by(&old) && !newer.is_replaced_by(&merged));
        for foreign in [
            "run-1-1-1",
            "run-00000002-00000001-00000009",
            "new-flush",
            "run-00000001-00000001",
            "run-00000001-00000001-00000001-0a",
        ] {
            assert_eq!(RunName::parse(foreign), None, "{foreign}");
        }
    }
}
