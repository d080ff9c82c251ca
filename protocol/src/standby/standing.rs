//! The query by which one site asks another for its role and its history, and the answer.
//!
//! A primary has no login at its standby, and may not trust its certificates. So the query needs neither, and is sent
//! in place of `HELLO`. It has a hash of the ID of the cluster that is meant, and the answer has that ID. A stranger who
//! asks gets no answer, and a stranger at that address cannot give one.

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::causality::Hlc;
use crate::encoding::{Field, Reader, fields};
use crate::topology::history::{SiteHistory, Term};
use crate::topology::site::{Release, Site};

/// The first byte of a [`standing_query`].
const STANDING_QUERY: u8 = 4;

/// A site's report about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteStanding {
    pub cluster_id: u64,
    /// True if it takes writes, or has only paused them.
    pub is_primary: bool,
    /// Its own term, or that of its primary.
    pub term: Term,
    pub history: SiteHistory,
    /// The standbys that an operator has forgotten there.
    pub forgotten: Vec<u64>,
    pub contacts: SiteContacts,
}

/// The facts of a [`SiteStanding`] that are not in the topology.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SiteContacts {
    /// The client addresses that the members advertise.
    pub addresses: Vec<String>,
    /// The Redis addresses of the members that take writes.
    pub redis: Vec<String>,
    /// The addresses at which a standby follows its primary.
    pub followed_at: Vec<String>,
    /// How far each link with another cluster is.
    pub progress: Vec<(u64, Hlc)>,
}

fields!(SiteStanding: cluster_id, is_primary, term, history, forgotten, contacts);
fields!(SiteContacts: addresses, redis, followed_at, progress);

/// The body of a `STANDBY` frame that asks the cluster `cluster_id` for its standing.
pub fn standing_query(cluster_id: u64) -> Vec<u8> {
    let hash = Sha256::new_with_prefix("rondo standing").chain_update(cluster_id.to_le_bytes()).finalize();
    [&[STANDING_QUERY], &hash[..]].concat()
}

/// True if `body` is a [`standing_query`] for any cluster.
pub fn is_standing_query(body: &[u8]) -> bool {
    body.first() == Some(&STANDING_QUERY)
}

impl SiteStanding {
    pub fn new(cluster_id: u64, site: &Site, history: SiteHistory, contacts: SiteContacts) -> SiteStanding {
        let forgotten = site.released(Release::Forgotten).map(|standby| standby.cluster_id).collect();
        let term = history.term_of(site, cluster_id);
        SiteStanding { cluster_id, is_primary: site.is_primary(), term, history, forgotten, contacts }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.append(&mut bytes);
        bytes
    }

    /// Decodes the answer of the cluster `cluster_id`. A later version may add bytes.
    pub fn decode(cluster_id: u64, answer: Bytes) -> Option<SiteStanding> {
        let standing: SiteStanding = Reader::new(answer).read("standing").ok()?;
        (standing.cluster_id == cluster_id).then_some(standing)
    }

    pub fn progress_of(&self, cluster_id: u64) -> Hlc {
        self.contacts.progress.iter().find(|(other, _)| *other == cluster_id).map_or(Hlc(0), |(_, time)| *time)
    }
}
