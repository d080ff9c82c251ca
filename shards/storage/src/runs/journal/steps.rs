//! The content of the journal, and its file format.

use crate::checked_json::CheckedJson;
use crate::record::{Lsn, LsnNumber, TokenNumber};
use crate::runs::RunDisk;
use crate::runs::file::format::Footer;
use crate::runs::name::RunName;
use crate::runs::side_file::read_side_file;
use rondo_protocol::ring::{Token, TokenRange};
use serde::{Deserialize, Serialize};
use std::io;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const FORMAT: CheckedJson = CheckedJson::new("journal", 1);
/// The name prefix of purge lists.
pub(super) const PURGED: &str = "purged-";

/// Identifies a set of live runs, and thereby the content of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RunSetMark {
    pub(super) hash: u64,
    /// The last LSN of the runs.
    #[serde(with = "LsnNumber")]
    pub(crate) upto: Lsn,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Journal {
    pub(super) steps: Vec<Step>,
}

/// The publication of one run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    /// The hashes of the marks before and after the step.
    pub(super) before: u64,
    pub(super) after: u64,
    /// The last LSN of the store after the step.
    #[serde(with = "LsnNumber")]
    pub(super) upto: Lsn,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unlisted: Option<Unlisted>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) purged: Option<PurgeFile>,
}

/// A token range with changes that neither a new LSN nor a purge list shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Unlisted {
    #[serde(with = "TokenNumber")]
    pub(super) from: Token,
    #[serde(with = "TokenNumber")]
    pub(super) to: Token,
    /// Set if the only changes are purges of records up to this LSN. A base that has these records is not affected.
    pub(super) purged_upto: Option<u64>,
}

/// A purge list: a run of removals, with the LSNs of the purged records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PurgeFile {
    /// The sequence number of the run whose merge wrote the list.
    pub(super) number: u32,
    pub(super) identity: u64,
    pub(super) bytes: u64,
    #[serde(with = "TokenNumber")]
    pub(super) from: Token,
    #[serde(with = "TokenNumber")]
    pub(super) to: Token,
}

impl RunSetMark {
    /// The mark of these live runs, in any order. A footer covers the keys and objects of its run through checksums.
    pub(crate) fn of<'a>(runs: impl Iterator<Item = (RunName, &'a Footer)>) -> RunSetMark {
        runs.fold(RunSetMark { hash: 0, upto: Lsn(0) }, |mark, (name, footer)| {
            let hash = xxh3_64(&[name.to_string().as_bytes(), &footer.encode()].concat());
            RunSetMark { hash: mark.hash.wrapping_add(hash), upto: mark.upto.max(footer.upto) }
        })
    }
}

impl Journal {
    /// Reads the journal of the store in `disk`. A store without the file has an empty one.
    pub(super) fn read<D: RunDisk>(disk: &D) -> io::Result<Journal> {
        let Some(bytes) = read_side_file(disk, FORMAT.name)? else { return Ok(Journal::default()) };
        FORMAT.decode(&bytes).map_err(|fault| io::Error::new(io::ErrorKind::InvalidData, fault.to_string()))
    }

    /// The steps that lead from `base` to `current`. `None` if the journal does not connect the two.
    pub(super) fn between(&self, base: RunSetMark, current: RunSetMark) -> Option<&[Step]> {
        let steps = &self.steps[self.steps.iter().position(|step| step.before == base.hash)?..];
        let steps = &steps[..=steps.iter().position(|step| step.after == current.hash)?];
        debug_assert!(steps.windows(2).all(|pair| pair[0].after == pair[1].before), "invariant 1 of the journal");
        Some(steps)
    }

    pub(super) fn purge_files(&self) -> impl Iterator<Item = PurgeFile> {
        self.steps.iter().filter_map(|step| step.purged)
    }
}

impl Unlisted {
    /// A range in which any key may have changed.
    pub(super) fn any(tokens: TokenRange) -> Unlisted {
        Unlisted { from: tokens.first, to: tokens.last, purged_upto: None }
    }
}

impl PurgeFile {
    pub(super) fn name(&self) -> String {
        format!("{PURGED}{:08x}", self.number)
    }
}
