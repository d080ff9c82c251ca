//! Changes and encodes the options of a topology (`options.rs`).

use super::options::{TopologyOptions, keyspace_options, read_keyspace_options};
use super::{ChangeError, Topology, UsedFeatures};
use crate::encoding::{DecodeError, Field, Reader};
use crate::wire::NamedFeatures;

impl Topology {
    /// True if an option of the cluster or of a keyspace is set.
    pub fn has_options(&self) -> bool {
        !self.options.is_empty() || self.keyspaces.iter().any(|keyspace| !keyspace.options.is_empty())
    }

    pub(super) fn set_options(&mut self, known: &TopologyOptions, wanted: &TopologyOptions) -> Result<(), ChangeError> {
        // The history changes by itself, and no operator sets it.
        let with_history =
            |options: &TopologyOptions| TopologyOptions { history: self.options.history.clone(), ..options.clone() };
        if self.options != with_history(known) {
            return Err(ChangeError::OptionsChangedBefore);
        }
        self.options = with_history(wanted);
        Ok(())
    }

    /// Appends the named features in use, the options of the cluster, and those of the keyspaces.
    pub(super) fn append_options(&self, out: &mut Vec<u8>) {
        self.features().named().append(out);
        self.options.append(out);
        keyspace_options(&self.keyspaces).append(out);
    }

    /// Reads what [`Topology::append_options`] has appended. Refuses a named feature that this build lacks, so that a
    /// downgraded node does not run without an option that it would have to apply.
    pub(super) fn read_options(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        let needed: NamedFeatures = reader.read("features")?;
        if !UsedFeatures::offered().has_all(needed) {
            return Err(DecodeError::BadValue {
                what: "features of a later version of rondo",
                found: needed.bits().into(),
            });
        }
        self.options = reader.read("options")?;
        read_keyspace_options(&mut self.keyspaces, reader)
    }
}
