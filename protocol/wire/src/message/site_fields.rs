//! The last fields of a `HELLO_REPLY`, by which a client of several sites finds the primary (`docs/spec/sites.md`).

use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, Reader, fields, numbered, optional};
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
    /// Added to an epoch of this cluster, it gives a `since` that is valid at all sites.
    pub since_offset: u64,
    /// The IDs of its primary and of the former ones. A cluster that has had a link and knows none names itself.
    pub related: Vec<u64>,
    pub term_facts: TermFacts,
}

/// How the current term of a cluster began.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TermFacts {
    /// When the term began. It orders two primaries whose terms have the same number.
    pub began: Hlc,
    /// True for a separate copy, and for a cluster on copies of another's disks.
    pub is_separate: bool,
    pub feeds: Option<FeedHandover>,
}

/// The feed cursors of the former primary that continue after a switch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeedHandover {
    pub former: u64,
    /// The lowest epoch and the earliest time of their floor.
    pub epoch_min: u64,
    pub time_min: Hlc,
    /// The epoch of this cluster with which they continue.
    pub epoch: u64,
}

fields!(TermFacts: began, is_separate, feeds);
fields!(FeedHandover: former, epoch_min, time_min, epoch);
optional!(FeedHandover);

impl SiteFields {
    /// True if the cluster takes writes, or has only paused them.
    pub fn is_primary(&self) -> bool {
        matches!(self.role, HelloRole::Primary | HelloRole::Paused)
    }
}

/// A primary that has never had a link.
impl Default for SiteFields {
    fn default() -> SiteFields {
        SiteFields {
            role: HelloRole::Primary,
            term: 0,
            since_offset: SINCE_OF_ALL_SITES,
            related: Vec::new(),
            term_facts: TermFacts::default(),
        }
    }
}

impl Field for SiteFields {
    fn append(&self, out: &mut Vec<u8>) {
        out.push(self.role as u8);
        self.term.append(out);
        self.since_offset.append(out);
        self.related.append(out);
        self.term_facts.append(out);
    }

    fn read(reader: &mut Reader, _: &'static str) -> Result<SiteFields, DecodeError> {
        // A client must not write to a cluster in a role that a later version has added.
        let role = HelloRole::from_number(reader.read("role")?).unwrap_or(HelloRole::Standby);
        let (term, since_offset) = (reader.read("term")?, reader.read("offset of since")?);
        let what = "related clusters";
        let count = reader.length(what)?;
        let related = reader.list(count, RELATED_CLUSTERS_MAX, what, |reader| reader.read(what))?;
        Ok(SiteFields { role, term, since_offset, related, term_facts: reader.read("facts of the term")? })
    }
}
