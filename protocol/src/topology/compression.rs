//! The keyspaces whose values the members compress on their disks.

use super::{ChangeError, Topology};
use crate::encoding::fields;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompressedKeyspace {
    pub name: String,
    /// The epoch in which compression was turned on. Dictionaries from before it are not used.
    pub since: u64,
}

fields!(CompressedKeyspace: name, since);

impl Topology {
    pub fn is_compressed(&self, keyspace: &str) -> bool {
        self.compressed.iter().any(|known| known.name == keyspace)
    }

    pub(super) fn set_compression(&mut self, name: &str, is_on: bool) -> Result<(), ChangeError> {
        self.keyspace(name).ok_or_else(|| ChangeError::UnknownKeyspace { name: name.to_owned() })?;
        match self.compressed.binary_search_by(|known| known.name.as_str().cmp(name)) {
            Err(index) if is_on => {
                self.compressed.insert(index, CompressedKeyspace { name: name.to_owned(), since: self.epoch });
            }
            Ok(index) if !is_on => drop(self.compressed.remove(index)),
            Ok(_) | Err(_) => {}
        }
        Ok(())
    }
}
