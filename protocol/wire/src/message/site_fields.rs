//! The last fields of a `HELLO_REPLY`, by which a client of several sites finds the primary (`docs/spec/sites.md`).

use crate::encoding::{DecodeError, Field, Reader, numbered};
use crate::limits::RELATED_CLUSTERS_MAX;

/// The first words of the error with which a standby refuses a request.
pub const STANDBY_REFUSAL: &str = "this cluster is a standby";

/// Set in a [`since`](super::request::Change::since) that is valid at all sites. Its other bits are then the epoch of a
/// ballot, and not that of a topology.
pub const SINCE_OF_ALL_SITES: u64 = 1 << 63;

numbered! {
    /// The role of a cluster, as clients see it.
    HelloRole: u8 {
        Primary = 1,
        /// A primary that has paused for a switch.
        Paused = 2,
        Fenced = 3,
        Standby = 4,
        /// A standby whose first copy has not ended.
        Copying = 5,
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteFields {
    pub role: HelloRole,
    /// The number of times that the data has changed its primary.
    pub term: u16,
    /// Added to an epoch of this cluster, it gives a `since` that is valid at all sites. It is 0 while a member is
    /// known to refuse that.
    pub since_offset: u64,
    /// The IDs of the cluster's primary, of its standbys, and of the primary that it has replaced.
    pub related: Vec<u64>,
}

impl SiteFields {
    /// True if the cluster takes writes, or has only paused them.
    pub fn is_primary(&self) -> bool {
        matches!(self.role, HelloRole::Primary | HelloRole::Paused)
    }
}

impl Field for SiteFields {
    fn append(&self, out: &mut Vec<u8>) {
        out.push(self.role as u8);
        self.term.append(out);
        self.since_offset.append(out);
        self.related.append(out);
    }

    fn read(reader: &mut Reader, _: &'static str) -> Result<SiteFields, DecodeError> {
        // A client must not write to a cluster in a role that a later version has added.
        let role = HelloRole::from_number(reader.read("role")?).unwrap_or(HelloRole::Standby);
        let (term, since_offset) = (reader.read("term")?, reader.read("offset of since")?);
        let what = "related clusters";
        let count = reader.length(what)?;
        let related = reader.list(count, RELATED_CLUSTERS_MAX, what, |reader| reader.read(what))?;
        Ok(SiteFields { role, term, since_offset, related })
    }
}
