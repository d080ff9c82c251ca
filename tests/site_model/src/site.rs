//! One site: its real state, and the model's record of what it is meant to be.

use core::hash::{Hash, Hasher};
use core::mem::discriminant;
use std::collections::BTreeSet;

use rondo_protocol::access::Access;
use rondo_protocol::causality::Hlc;
use rondo_protocol::now::Now;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::standby::standing::{SiteContacts, SiteStanding};
use rondo_protocol::standby::watch::{SiteVerdict, SiteWatch};
use rondo_protocol::topology::site::{SiteChange, SiteRole};
use rondo_protocol::topology::{Member, Topology, TopologyChange};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use crate::writes::WriteSet;

/// The data of the cluster that the programs are meant to use.
pub(crate) const PRODUCTION: u64 = 1;
/// The keyspace of a standby that follows only one.
pub(crate) const PART: &str = "clicks";

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Site {
    pub(crate) topology: Topology,
    pub(crate) watch: SiteWatch,
    pub(crate) verdict: SiteVerdict,
    pub(crate) progress: Vec<(u64, Hlc)>,
    pub(crate) health: Health,
    pub(crate) meant: Meant,
    pub(crate) held: WriteSet,
    /// The writes from before its copy began. Its source had purged their tombstones.
    pub(crate) before_copy: WriteSet,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Health {
    Well,
    CutOff,
    WithoutKeepers,
    Lost,
}

/// The state of a site according to the operator's commands.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Meant {
    /// Sites with the same number hold the same data. An empty cluster and a separate copy get a new one.
    pub(crate) data: u64,
    /// True if that data was separated from other data.
    pub(crate) is_separate: bool,
    pub(crate) has_keys: bool,
    pub(crate) is_partial: bool,
    pub(crate) is_clone: bool,
    /// The clusters of which this one has learnt by its links, each with its addresses at that time.
    pub(crate) knows: BTreeSet<(u64, usize)>,
}

pub(crate) fn address_of(site: usize) -> String {
    site.to_string()
}

pub(crate) fn site_at(address: &str) -> Option<usize> {
    address.parse().ok()
}

impl Site {
    pub(crate) fn empty(cluster_id: u64, now: Now) -> Site {
        let (name, rack, peer_addr) = ("n1".to_owned(), "r1".to_owned(), "n1:7601".to_owned());
        let member = Member { name, disk: cluster_id, rack, peer_addr, weight: 1, since: 0, key: None };
        let keyspaces = [PART, "orders"].map(|name| Keyspace::new(name, 1, ConflictPolicy::Lww)).into();
        let bits = VNodeBits::new(2).expect("two bits");
        let topology =
            Topology::found((cluster_id, "model"), bits, vec![member], keyspaces, Access::default()).expect("a ring");
        let meant = Meant { data: cluster_id, has_keys: cluster_id == PRODUCTION, ..Meant::default() };
        let watch = SiteWatch::new(&topology.history(), now);
        Site {
            topology,
            watch,
            verdict: SiteVerdict::Clear,
            progress: Vec::new(),
            health: Health::Well,
            meant,
            held: 0,
            before_copy: 0,
        }
    }

    pub(crate) fn id(&self) -> u64 {
        self.topology.cluster_id
    }

    pub(crate) fn start(&mut self, now: Now) {
        let history = self.topology.history();
        (self.watch, self.progress) = (SiteWatch::new(&history, now), Vec::new());
        self.verdict = SiteVerdict::at_start(self.topology.site.is_primary(), &history);
        self.health = if self.health == Health::CutOff { Health::CutOff } else { Health::Well };
    }

    pub(crate) fn runs(&self) -> bool {
        self.health != Health::Lost
    }

    pub(crate) fn can_decide(&self) -> bool {
        matches!(self.health, Health::Well | Health::CutOff)
    }

    pub(crate) fn is_linked(&self) -> bool {
        matches!(self.health, Health::Well | Health::WithoutKeepers)
    }

    pub(crate) fn takes_writes(&self) -> bool {
        self.runs() && self.topology.site.role == SiteRole::Primary && !self.verdict.holds_writes()
    }

    /// Applies `change`. `None` if it is refused, or too few keepers run.
    pub(crate) fn decide(&mut self, change: &TopologyChange) -> Option<()> {
        let amended = self.topology.amended(change).ok().filter(|_| self.can_decide())?;
        self.watch.adopt(&self.topology, &amended);
        let is_same_term = amended.site.term == self.topology.site.term;
        self.progress.retain(|(other, _)| is_same_term && amended.site.is_linked_with(*other));
        self.topology = amended;
        Some(())
    }

    pub(crate) fn change(&mut self, change: SiteChange) -> Option<()> {
        self.decide(&TopologyChange::Site(change))
    }

    pub(crate) fn note_progress(&mut self, other: u64, time: Hlc) {
        self.progress.retain(|(known, _)| *known != other);
        self.progress.push((other, time));
    }

    /// `at` is the number of this site.
    pub(crate) fn contacts(&self, at: usize) -> SiteContacts {
        let followed_at = self.topology.site.link().map(|link| link.addresses.clone()).unwrap_or_default();
        SiteContacts {
            addresses: vec![address_of(at)],
            followed_at,
            progress: self.progress.clone(),
            redis: Vec::new(),
        }
    }

    pub(crate) fn standing(&self, at: usize) -> SiteStanding {
        SiteStanding::new(self.id(), &self.topology.site, self.topology.history(), self.contacts(at))
    }
}

/// Leaves out epochs and times, so that the search meets a state again.
impl Hash for Site {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (site, history) = (&self.topology.site, self.topology.history());
        (self.id(), self.health, &self.meant, &self.verdict, discriminant(&site.role), site.term).hash(state);
        site.link().map(|link| (link.cluster_id, &link.addresses, &link.keyspaces, site.is_copying())).hash(state);
        (site.promotion.map(|promotion| promotion.former), history.lineage, &history.followed).hash(state);
        site.standbys.iter().for_each(|it| (it.cluster_id, &it.address, it.release().map(|it| it as u8)).hash(state));
        history.terms.iter().for_each(|term| (term.number, term.primary, term.cause as u8).hash(state));
        history.sites.iter().for_each(|known| (known.cluster_id, &known.addresses).hash(state));
    }
}
