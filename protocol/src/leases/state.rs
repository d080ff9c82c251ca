//! The leases that a shard has granted to each peer, and those that it holds.

use std::collections::BTreeMap;

use crate::cluster::links::Partner;
use crate::limits::{LEASE_INTERVAL, LEASE_MARGIN, LEASE_TIME};
use crate::membership::Membership;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::repair::LocalReplica;
use crate::ring::ReplicaGroup;
use crate::view::ClusterView;
use crate::wire::peer::Doubt;

const FOREVER: Instant = Instant(u64::MAX);

#[derive(Debug)]
pub(crate) struct Leases {
    /// `None` in a core that runs without partners. It doubts nothing.
    rounds: Option<Rounds>,
    contacts: BTreeMap<PeerShard, Contact>,
    /// Until then the shard doubts no quorum of any group, so a get needs no look at the contacts.
    sure_until: Instant,
    /// Makes the counts of absences differ from those of an earlier life.
    salt: u64,
}

#[derive(Clone, Copy, Debug)]
struct Rounds {
    /// The start of the shard, or the end of its last stall.
    resumed_at: Instant,
    renewed_at: Instant,
}

#[derive(Debug, Default)]
struct Contact {
    /// See [`Partner::is_older`]. Such a peer neither grants nor needs leases.
    is_older: bool,
    granted_until: Instant,
    absences: u64,
    /// False until the peer is asked on its latest link.
    is_asked: bool,
    held: Option<Grant>,
    /// True if the peer's own copies may have writes without this shard, until all its groups are pulled.
    has_unpulled: bool,
}

/// A lease, as its holder has received it. See [`crate::wire::peer::PeerMessage::Lease`].
#[derive(Debug)]
pub(crate) struct Grant {
    pub(crate) asked_at: Instant,
    pub(crate) absences: u64,
    /// In ascending order. `None` stands for all groups.
    pub(crate) hinted: Option<Vec<ReplicaGroup>>,
}

impl Grant {
    /// Makes any hints stand for all groups, because the numbers of groups belong to an epoch.
    pub(super) fn forget_groups(&mut self) {
        self.hinted.take_if(|groups| !groups.is_empty());
    }

    fn ends_at(&self) -> Instant {
        self.asked_at + (LEASE_TIME - LEASE_MARGIN)
    }
}

impl Rounds {
    /// True if the shard has not run for so long that its leases have lapsed.
    fn has_stalled(self, now: Instant) -> bool {
        self.renewed_at + LEASE_TIME <= now
    }
}

impl Contact {
    /// The lease, if the peer has granted it since the shard has resumed.
    fn lease(&self, rounds: Rounds, now: Instant) -> Option<&Grant> {
        self.held.as_ref().filter(|grant| rounds.resumed_at <= grant.asked_at && !rounds.has_stalled(now))
    }

    /// Until when the peer has no write of any group that this shard lacks.
    fn sure_until(&self, rounds: Rounds, now: Instant) -> Instant {
        match self.lease(rounds, now) {
            _ if self.is_older => FOREVER,
            Some(grant) if !self.has_unpulled && grant.hinted.as_ref().is_some_and(Vec::is_empty) => grant.ends_at(),
            Some(_) | None => Instant(0),
        }
    }
}

/// The side of the holder.
impl Leases {
    pub(crate) fn new(salt: u64) -> Leases {
        Leases { rounds: None, contacts: BTreeMap::new(), sure_until: FOREVER, salt }
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        self.rounds = Some(Rounds { resumed_at: now, renewed_at: now });
        self.sure_until = Instant(0);
    }

    /// Records a new link. The peer may have restarted, and forgotten its count of absences.
    pub(crate) fn open_link(&mut self, peer: PeerShard) {
        let contact = self.contacts.entry(peer).or_default();
        contact.is_asked = false;
        contact.has_unpulled = true;
    }

    pub(crate) fn adopt(&mut self, view: &ClusterView) {
        self.contacts.retain(|peer, _| view.ring.node(peer.node).is_some());
        self.contacts.values_mut().filter_map(|contact| contact.held.as_mut()).for_each(Grant::forget_groups);
        if self.rounds.is_some() {
            self.sure_until = Instant(0);
        }
    }

    /// Returns the partners to ask for a lease.
    pub(super) fn take_due(&mut self, partners: &[Partner], view: &ClusterView, now: Instant) -> Vec<PeerShard> {
        let Some(rounds) = &mut self.rounds else { return Vec::new() };
        if rounds.has_stalled(now) {
            rounds.resumed_at = now;
        }
        let is_round = rounds.renewed_at + LEASE_INTERVAL <= now;
        if is_round {
            rounds.renewed_at = now;
        }
        let has_stand_ins = view.copies().any(|copies| (2..view.ring.nodes().len()).contains(&copies.ring.into()));
        self.sure_until = FOREVER;
        let (mut due, mut doubted) = (Vec::new(), Vec::new());
        for partner in partners {
            let contact = self.contacts.entry(partner.peer).or_default();
            contact.is_older = partner.is_older;
            if !has_stand_ins {
                continue;
            }
            if partner.is_linked && !partner.is_older && (is_round || !contact.is_asked) {
                contact.is_asked = true;
                due.push(partner.peer);
            }
            match contact.sure_until(*rounds, now) {
                until if now < until => self.sure_until = self.sure_until.min(until),
                _ => doubted.push(partner.peer.node),
            }
        }
        doubted.dedup();
        if 1 < doubted.len() && view.outlasts_rack(doubted.into_iter()) {
            self.sure_until = Instant(0);
        }
        due
    }

    /// Takes a lease. `is_behind` is true if some group is still to be pulled from `peer`. Returns true if all must be
    /// pulled again.
    pub(super) fn on_lease(&mut self, peer: PeerShard, grant: Grant, is_behind: bool, now: Instant) -> bool {
        let Some(rounds) = self.rounds else { return false };
        let contact = self.contacts.entry(peer).or_default();
        if now < grant.asked_at || contact.held.as_ref().is_some_and(|held| grant.asked_at < held.asked_at) {
            return false;
        }
        let has_missed =
            grant.absences != 0 && contact.held.as_ref().is_none_or(|held| held.absences != grant.absences);
        contact.has_unpulled = has_missed || contact.has_unpulled && is_behind;
        contact.held = Some(grant);
        self.sure_until = self.sure_until.min(contact.sure_until(rounds, now));
        has_missed
    }

    /// True if no group has a doubt.
    #[inline]
    pub(crate) fn is_sure(&self, now: Instant) -> bool {
        now < self.sure_until
    }

    /// The nodes that may have acknowledged a write of `group` without this replica. `None` if they are no quorum.
    #[cold]
    pub(crate) fn doubt(
        &self,
        group: ReplicaGroup,
        members: &Membership,
        local: LocalReplica<'_>,
        now: Instant,
    ) -> Option<Doubt> {
        let (rounds, view) = (self.rounds?, members.view());
        let (placement, stand_ins) = (view.placement(group), view.stand_ins(group));
        if stand_ins.is_empty() || placement.ring.count() < 2 {
            return None;
        }
        let mut doubt = Doubt::default();
        for place in placement.ring.or(placement.next).or(stand_ins).places() {
            let node: NodeId = placement.nodes[place];
            let contact = self.contacts.get(&members.shard_at(node, group.vnode));
            if node == view.me || contact.is_some_and(|contact| contact.is_older) {
                continue;
            }
            let has_unpulled = contact.is_some_and(|contact| contact.has_unpulled) && local.is_behind(group, node);
            let has_no_hints =
                |grant: &&Grant| grant.hinted.as_ref().is_some_and(|all| all.binary_search(&group).is_err());
            match contact.and_then(|contact| contact.lease(rounds, now)).filter(has_no_hints) {
                Some(grant) if !has_unpulled && now < grant.ends_at() => {}
                Some(_) if !has_unpulled => doubt.nodes.set(place),
                Some(_) | None => {
                    doubt.nodes.set(place);
                    doubt.owing.set(place);
                }
            }
        }
        view.could_hold_write(group, doubt.nodes).then_some(doubt)
    }
}

/// The side of the grantor.
impl Leases {
    /// Grants a lease, and returns the peer's count of absences.
    pub(super) fn grant(&mut self, peer: PeerShard, now: Instant) -> u64 {
        let contact = self.contacts.entry(peer).or_default();
        contact.granted_until = now + LEASE_TIME;
        contact.is_older = false;
        contact.absences
    }

    /// The time at which `peer` certainly holds no lease.
    pub(super) fn lapse_of(&self, peer: PeerShard, now: Instant) -> Instant {
        let contact = self.contacts.get(&peer);
        let granted_until = contact.map_or(Instant(0), |contact| contact.granted_until);
        match self.rounds {
            Some(_) if contact.is_some_and(|contact| contact.is_older) => granted_until,
            Some(rounds) if rounds.has_stalled(now) => now + LEASE_TIME,
            Some(rounds) => granted_until.max(rounds.resumed_at + LEASE_TIME),
            None => granted_until,
        }
    }

    pub(super) fn count_absence(&mut self, peer: PeerShard) {
        let absences = &mut self.contacts.entry(peer).or_default().absences;
        let before = if *absences == 0 { self.salt } else { *absences };
        *absences = before.wrapping_add(1).max(1);
    }
}
