//! Lets a primary learn that a standby has taken over, so that it stops taking writes.
//!
//! ```text
//! keeper of the primary ──the standby reports no progress: query──► the standby's client port
//!                       ◄──nothing, or the proof of its promotion──
//! ```
//! A primary has no login at its standby, and may not trust its certificates. So the query needs neither, and the
//! answer proves itself: it is a hash of the IDs of both clusters and the new term. A stranger at that address cannot
//! compute it, and a stranger who asks learns only whether the cluster was promoted.
//!
//! A user with the right `--copy` can enrol and promote any cluster, and must not be able to stop the primary by that.
//! While there is such a user, a member therefore asks only the standbys that it has not heard since its start.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};

use super::limits::TAKEOVER_QUERY_INTERVAL;
use crate::causality::Hlc;
use crate::node::NodeId;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::topology::site::{Enrolment, SiteChange};
use crate::topology::{Release, Site, Topology};

/// The body of a `STANDBY` frame that asks for [`takeover_proof`]. It is sent in place of `HELLO`.
pub const TAKEOVER_QUERY: [u8; 1] = [3];

/// Decides when a member of a primary asks its standbys.
#[derive(Debug)]
pub struct TakeoverWatch {
    /// When each standby was last looked at, and how far it had come.
    seen: BTreeMap<u64, (Instant, Hlc)>,
    /// The standbys that were enrolled when this node started, and that it has not heard since.
    unheard: BTreeSet<u64>,
}

impl TakeoverWatch {
    /// The watch of a node that starts with `site`.
    pub fn new(site: &Site) -> TakeoverWatch {
        TakeoverWatch { seen: BTreeMap::new(), unheard: site.listed().map(|standby| standby.cluster_id).collect() }
    }

    /// The standbys that the member `me` asks now. `progress` is how far each has reported to be.
    pub fn due(&mut self, own: &Topology, me: NodeId, progress: &[(u64, Hlc)], now: Instant) -> Vec<Enrolment> {
        self.unheard.retain(|cluster_id| progress.iter().all(|(heard, _)| heard != cluster_id));
        let trusts_all = own.access.users.iter().all(|user| user.rights.copies.is_empty());
        let may_take_over = |standby: &&Enrolment| {
            standby.release() != Some(Release::TookOver) && (trusts_all || self.unheard.contains(&standby.cluster_id))
        };
        let watched = || own.site.listed().filter(may_take_over);
        self.seen.retain(|cluster_id, _| watched().any(|standby| standby.cluster_id == *cluster_id));
        let mut due = Vec::new();
        for standby in watched() {
            let reached = progress.iter().find(|(id, _)| *id == standby.cluster_id).map_or(Hlc(0), |(_, time)| *time);
            let before = self.seen.get(&standby.cluster_id).copied();
            if before.is_some_and(|(at, _)| now < at + TAKEOVER_QUERY_INTERVAL) {
                continue;
            }
            self.seen.insert(standby.cluster_id, (now, reached));
            // A standby that still copies has not taken over.
            if reached == before.map_or(Hlc(0), |(_, time)| time) && own.keepers().contains(&me) {
                due.push(standby.clone());
            }
        }
        due
    }
}

/// The answer of the cluster `cluster_id` to [`TAKEOVER_QUERY`]. It is empty unless the cluster was promoted.
pub fn takeover_proof(cluster_id: u64, site: &Site) -> Vec<u8> {
    site.promotion.map(|promotion| proof(cluster_id, promotion.former, site.term)).unwrap_or_default()
}

/// The change that the `answer` of the standby `cluster_id` calls for in the topology `own`.
pub fn on_takeover_answer(own: &Topology, cluster_id: u64, answer: &[u8]) -> Option<SiteChange> {
    let has_taken_over = answer == proof(cluster_id, own.cluster_id, own.site.term.saturating_add(1));
    let change = SiteChange::Release { cluster_id, release: Release::TookOver };
    (has_taken_over && !is_planted(Planted::ReplacedPrimaryWrites)).then_some(change)
}

fn proof(promoted: u64, former: u64, term: u16) -> Vec<u8> {
    let ids = Sha256::new_with_prefix("rondo takeover").chain_update(promoted.to_le_bytes());
    ids.chain_update(former.to_le_bytes()).chain_update(term.to_le_bytes()).finalize().to_vec()
}
