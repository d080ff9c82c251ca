//! Labels: small files that name the owner of a directory, so that a directory of another shard or node is refused.

use crate::checked_json::CheckedJson;
use crate::error::is_unreadable;
use crate::runs::{RunDisk, read_side_file, write_side_file};
use core::fmt;
use serde::{Deserialize, Serialize};
use std::io;

pub(crate) const FORMAT: CheckedJson = CheckedJson::new("label", 1);

/// The owner of a shard's directory, or of one of its subdirectories.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) cluster_id: u128,
    pub(crate) node_name: String,
    /// The path of the directory, relative to the data directory.
    pub(crate) path: String,
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of node {} in cluster {:016x}", self.path, self.node_name, self.cluster_id)
    }
}

impl Label {
    /// Reads the label of the directory `disk`. Returns `None` if the label is missing or damaged.
    pub(crate) fn read<D: RunDisk>(disk: &D) -> io::Result<Option<Label>> {
        match read_side_file(disk, FORMAT.name) {
            Err(error) if is_unreadable(&error) => Ok(None),
            bytes => Ok(bytes?.and_then(|bytes| FORMAT.decode(&bytes).ok())),
        }
    }

    /// Writes the label. Its name is durable after the next sync of the directory.
    pub(crate) fn write<D: RunDisk>(&self, disk: &D) -> io::Result<()> {
        write_side_file(disk, FORMAT.name, &FORMAT.encode(self))
    }
}
