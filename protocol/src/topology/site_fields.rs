//! The role of a cluster, as clients of several sites need it.

use rondo_wire::limits::RELATED_CLUSTERS_MAX;

use super::site::{Site, SiteRole};
use crate::planted::{Planted, is_planted};
use crate::standby::limits::STANDBYS_MAX;
use crate::wire::site_fields::{HelloRole, SINCE_OF_ALL_SITES, SiteFields};

const _: () = assert!(STANDBYS_MAX + 2 <= RELATED_CLUSTERS_MAX);

impl Site {
    /// The site fields of a `HELLO_REPLY`. `has_old_member` is true if a member runs version 0.4.0 or an earlier one.
    pub fn fields(&self, has_old_member: bool) -> SiteFields {
        let role = match &self.role {
            SiteRole::Primary => HelloRole::Primary,
            SiteRole::Paused(_) => HelloRole::Paused,
            SiteRole::Fenced => HelloRole::Fenced,
            SiteRole::Standby(_) if self.is_copying() => HelloRole::Copying,
            SiteRole::Standby(_) => HelloRole::Standby,
        };
        let standbys = self.listed().map(|standby| standby.cluster_id);
        let (primary, former) = (self.link().map(|link| link.cluster_id), self.promotion.map(|it| it.former));
        SiteFields {
            role,
            term: if is_planted(Planted::TermUnreported) { 0 } else { self.term },
            since_offset: if has_old_member { 0 } else { SINCE_OF_ALL_SITES | self.ballot_base },
            related: primary.into_iter().chain(standbys).chain(former).collect(),
        }
    }

    /// The epoch of a ballot below which no attempt of a change with this `since` has taken effect.
    ///
    /// An epoch of the topology says nothing at another site, whose base is above all ballots that it has copied. A
    /// change that the former primary has applied would look new there, once the register has forgotten its client.
    #[inline]
    pub fn ballot_epoch_since(&self, since: u64) -> u64 {
        if since < SINCE_OF_ALL_SITES { self.ballot_epoch(since) } else { since - SINCE_OF_ALL_SITES }
    }
}
