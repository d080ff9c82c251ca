//! The index files stored next to each `run-…` file: `filter-…` holds its Bloom filter, and `outline-…` its sparse
//! index and purge times.
//!
//! These files are derived data: a missing or damaged one is rebuilt from the run's summary. An empty run has neither.

use super::outline::{Outline, OutlineBuilder};
use crate::filter::{FilterBuilder, RunFilter};
use crate::runs::RunDisk;
use crate::runs::file::run::Run;
use crate::runs::name::{PREFIX, RunName};
use crate::runs::side_file::{read_side_file, write_side_file};
use rkyv::util::AlignedVec;

/// The name prefix of Bloom filter files. Each is named after its run, with this prefix in place of `run-`. Sparse
/// index files use the prefix `OUTLINE` in the same way.
const FILTER: &str = "filter-";
const OUTLINE: &str = "outline-";
const LSNS: &str = "lsns-";

fn name_of(prefix: &str, run: &RunName) -> String {
    run.to_string().replacen(PREFIX, prefix, 1)
}

/// Returns the names of the index files that a run may have.
pub(crate) fn index_files(run: &RunName) -> [String; 3] {
    [FILTER, OUTLINE, LSNS].map(|prefix| name_of(prefix, run))
}

/// The name of the file with the highest LSN of each stretch of `run`.
pub(super) fn lsns_file(run: &RunName) -> String {
    name_of(LSNS, run)
}

/// Returns the run that the index file `name` belongs to, or `None` if the name is not that of an index file.
pub(in crate::runs) fn run_of_index_file(name: &str) -> Option<RunName> {
    let rest = [FILTER, OUTLINE, LSNS].iter().find_map(|prefix| name.strip_prefix(prefix))?;
    RunName::parse(&format!("{PREFIX}{rest}"))
}

/// Reads the filter file of a run; `None` if it is missing, damaged or belongs to another run.
pub(in crate::runs) fn read_filter<D: RunDisk>(disk: &D, run: &Run<D>) -> Option<RunFilter> {
    if run.stretches().is_empty() {
        return Some(FilterBuilder::default().finish(run.identity));
    }
    let is_its = |filter: &RunFilter| filter.is_of(run.identity);
    read(disk, &name_of(FILTER, &run.name), RunFilter::decode, is_its)
}

/// Reads the outline file (sparse index and purge times) of a run; `None` if it is missing, damaged or belongs to
/// another run.
pub(in crate::runs) fn read_outline<D: RunDisk>(disk: &D, run: &Run<D>) -> Option<Outline> {
    if run.stretches().is_empty() {
        return Some(OutlineBuilder::new(run.name.area.tokens).finish(run.identity, run.footer().summary_at));
    }
    read(disk, &name_of(OUTLINE, &run.name), |bytes| Outline::decode(&bytes), |outline| outline.run == run.identity)
}

fn read<D: RunDisk, T>(
    disk: &D,
    name: &str,
    decode: impl FnOnce(AlignedVec<{ RunFilter::ALIGNMENT }>) -> Result<T, String>,
    is_its: impl FnOnce(&T) -> bool,
) -> Option<T> {
    let damage = match read_side_file(disk, name).transpose()?.map_err(|error| error.to_string()).and_then(decode) {
        Ok(content) if is_its(&content) => return Some(content),
        Ok(_) => "the index file belongs to a different data file".to_owned(),
        Err(damage) => damage,
    };
    tracing::warn!(file = name, damage, "cannot use an index file; rebuilding it");
    None
}

pub(in crate::runs) fn write_filter<D: RunDisk>(disk: &D, run: &Run<D>, filter: &RunFilter) {
    filter.encoded().into_iter().for_each(|bytes| write(disk, FILTER, run, bytes));
}

pub(in crate::runs) fn write_outline<D: RunDisk>(disk: &D, run: &Run<D>, outline: &Outline) {
    write(disk, OUTLINE, run, &outline.encode());
}

/// Writes the Bloom filter file or the sparse index file of `run`. If this fails, the next startup rebuilds the file.
fn write<D: RunDisk>(disk: &D, prefix: &str, run: &Run<D>, bytes: &[u8]) {
    let name = name_of(prefix, &run.name);
    if !run.stretches().is_empty()
        && let Err(error) = write_side_file(disk, &name, bytes)
    {
        tracing::debug!(file = name, %error, "cannot write an index file; the next start rebuilds it");
    }
}
