//! Applies the changes of a cluster's role ([`super::site`]), and refuses the other changes that its role forbids.
//!
//! ```text
//!                  Unfence                     Resume
//!             ╭────────────────╮        ╭────────────────╮
//!             │                ▼        ▼                │
//!          Fenced ◄──Fence───── Primary ──────Pause───► Paused
//!             │                    ▲                     │
//!           Follow              TakeOver              HandOver
//!             │                    │                     │
//! ┌─ Standby ─┼────────────────────┴─────────────────────┼────┐
//! │           ▼                                          │    │
//! │       Following ◄────────────────────────────────────╯    │
//! │        │  │   ▲                                           │
//! │        │  │   ╰─EndSwitch─╮                               │
//! │        │  ╰──AskSwitch──► Switching                       │
//! │        │                      │                           │
//! │        ╰──Halt──► Halted ◄──Halt                          │
//! └───────────────────────────────────────────────────────────┘
//! ```
//! `TakeOver` follows the primary's handover in any stage. Without a handover it is a promotion, and needs `Halted`.
//! `Follow` is in `mirror.rs`. A standby may follow anew, which discards its copy. A primary also becomes `Fenced` when
//! it learns of a later term, and only a term of its own ends that (`terms.rs`).
//!
//! # A switch
//!
//! The two clusters agree on nothing together. The primary alone decides: its pause ends either with `HandOver` or with
//! `Resume`, and the standby takes over only when it has seen the handover. So at most one of them takes writes. Here
//! the standby B becomes the primary in place of A:
//!
//! | Cluster | Epoch | Change | Afterwards |
//! |---|--:|---|---|
//! | B | 12 | `AskSwitch` | B is `Switching`. The switch has the ID 12. |
//! | A | 40 | `Pause` for switch 12 | A takes no writes, and B copies the rest. |
//! | A | 41 | `HandOver` for the pause of epoch 40 | A is a standby of B, in the next term. |
//! | B | 13 | `TakeOver` | B is the primary of that term. |
//!
//! If B is too slow, epoch 41 of A is `Resume` instead. A late `HandOver` then finds no pause of epoch 40, and a late
//! `Pause` finds that switch 12 has had its turn. Both are refused as obsolete, and B ends with `EndSwitch`.
//!
//! Any change may be proposed twice or late. So a change names the link, pause or switch for which it was made, and one
//! that alters nothing fails with [`SiteError::Obsolete`] and takes no epoch.

use std::collections::BTreeSet;

use super::site::{
    HandOver, LinkRequest, LinkStage, PrimaryLink, Site, SiteChange, SiteError, SitePause, SiteRole, SwitchRequest,
};
use super::{ChangeError, Topology, TopologyChange};
use crate::causality::Hlc;
use crate::node::NodeId;
use crate::ring::{TokenRange, VNode};
use crate::standby::limits::LINK_ADDRESSES_MAX;
use crate::view::Keyspace;

impl Topology {
    /// Checks that the role of the cluster allows `change`.
    pub(super) fn check_role(&self, change: &TopologyChange) -> Result<(), SiteError> {
        if let TopologyChange::Sweep { time, .. } = change {
            return self.check_sweep(*time);
        }
        if is_mirrored(change) { self.site.check_primary() } else { Ok(()) }
    }

    /// Checks that a sweep with `time` purges no tombstone that this cluster or one of its standbys still needs.
    fn check_sweep(&self, time: Hlc) -> Result<(), SiteError> {
        // Invariant 4 of `crate::standby`: a primary waits until each standby has copied the previous sweep.
        if self.site.unconfirmed(self.sweeps.latest.epoch).next().is_some() {
            return Err(SiteError::AwaitsStandby);
        }
        let Some(link) = self.site.link() else { return Ok(()) };
        // Invariant 5: a standby ignores arriving objects up to its latest sweep, so it must have them all.
        let is_copied = time <= link.coverage.least(TokenRange::ALL).horizon;
        if is_copied && link.stage == LinkStage::Following { Ok(()) } else { Err(SiteError::AwaitsStandby) }
    }

    /// Asserts invariants 4 and 5 of [`crate::standby`] for the topology that `change` has made of `before`.
    pub(super) fn assert_sweep_is_copied(&self, before: &Topology, change: &TopologyChange) {
        if !matches!(change, TopologyChange::Sweep { .. }) {
            return;
        }
        debug_assert!(
            self.site.standbys.iter().all(|standby| self.sweeps.swept.epoch <= standby.confirmed),
            "invariant 4 of standbys: a sweep begins before each standby has copied the previous one"
        );
        debug_assert!(
            self.sweeps.latest.time == before.sweeps.latest.time
                || self.site.link().is_none_or(|link| {
                    link.coverage.pieces(TokenRange::ALL).all(|(_, cursor)| self.sweeps.latest.time <= cursor.horizon)
                }),
            "invariant 5 of standbys: a standby sweeps beyond the horizon that it has copied"
        );
    }

    /// Applies `change` to a topology that has its new epoch already.
    pub(super) fn change_site(&mut self, change: &SiteChange) -> Result<(), ChangeError> {
        let (before, stored) = (self.site.clone(), self.options.history.clone());
        // The role is about to lose what the history may not have stored yet.
        self.complete_history();
        let completed = self.options.history.clone();
        let site = &mut self.site;
        match change {
            // At a primary.
            SiteChange::LinkRequest(link_request) => self.apply_link_request(link_request)?,
            SiteChange::Release { cluster_id, release } => self.release(*cluster_id, *release)?,
            SiteChange::Resume(pause) => site.return_to_primary(&SiteRole::Paused(*pause)),
            SiteChange::Fence => site.fence()?,
            SiteChange::Unfence => self.unfence()?,
            SiteChange::Remember { epoch, history } => self.remember(*epoch, history)?,
            SiteChange::Yield { term, successor } => self.yield_to(*term, successor)?,
            SiteChange::Forget { epoch, cluster_id } => self.forget(*epoch, *cluster_id)?,
            SiteChange::BeginTerm { after, term } => self.begin_term(*after, *term)?,
            SiteChange::RetractStart { term, time } => site.retract_start(*term, *time),
            // At a standby.
            SiteChange::Readdress { cluster_id, addresses, login } => {
                let link = site.link_where(|link| link.cluster_id == *cluster_id)?;
                link.addresses = addresses.clone();
                link.login = login.clone();
            }
            SiteChange::Checkpoint { since, coverage, learnt } => {
                let link = site.link_where(|link| link.since == *since)?;
                // A late proposal may have older cursors than the saved ones, so the two are merged.
                link.coverage.improve_all(coverage);
                link.coverage = link.coverage.clone().compacted();
                link.learnt = learnt.clone();
            }
            SiteChange::AskSwitch { until, addresses } => {
                site.begin_switch(SwitchRequest { id: self.epoch, until: *until, addresses: addresses.clone() })?;
            }
            SiteChange::EndSwitch { id } => site.end_switch(*id)?,
            SiteChange::Halt { since, has_lost_copies } => site.halt(*since, *has_lost_copies)?,
            SiteChange::TakeOver { since, writes_from, succession } => {
                self.take_over(*since, *writes_from, succession)?;
            }
        }
        // An admin's consent is for one change of the roles.
        if self.site.term != before.term {
            self.access.disallow_switches();
        }
        let is_same_history = match change {
            SiteChange::Remember { .. } => self.options.history == stored,
            _ => self.options.history == completed,
        };
        if self.site == before && is_same_history { Err(SiteError::Obsolete.into()) } else { Ok(()) }
    }

    /// Applies a change that a standby has asked of this cluster.
    fn apply_link_request(&mut self, link_request: &LinkRequest) -> Result<(), SiteError> {
        match link_request {
            LinkRequest::Enrol(enrolment) => self.enrol(enrolment),
            LinkRequest::Pause((standby, switch)) => {
                let previous = self.site.record_switch(*standby, *switch)?;
                // A switch pauses the writes at most once, and not after it was cancelled.
                if previous < *switch {
                    self.site.role = SiteRole::Paused(SitePause { standby: *standby, since: self.epoch });
                }
                Ok(())
            }
            LinkRequest::Cancel((standby, switch)) => self.site.record_switch(*standby, *switch).map(drop),
            LinkRequest::HandOver(handover) => self.hand_over(handover),
        }
    }

    /// Makes this paused primary a standby of the cluster for which it has paused.
    fn hand_over(&mut self, HandOver { pause, writes_from, link }: &HandOver) -> Result<(), SiteError> {
        let site = &mut self.site;
        // The link comes from the other cluster, and is stored in this topology.
        let is_valid_link = link.cluster_id == pause.standby && link.addresses.len() <= LINK_ADDRESSES_MAX;
        if site.role != SiteRole::Paused(*pause) || !is_valid_link {
            return Err(SiteError::Obsolete);
        }
        site.term = site.term.saturating_add(1);
        site.role = SiteRole::Standby(Box::new(PrimaryLink { since: self.epoch, ..link.clone() }));
        // The new primary takes this time over. As a standby, this cluster ignores objects up to its latest sweep.
        site.writes_from = self.sweeps.latest.time.max(*writes_from);
        // A standby has no standbys.
        site.standbys = Vec::new();
        site.promotion = None;
        Ok(())
    }

    /// Stops a standby if its lost members were a majority of the replicas of any key. A copy counts as soon as a
    /// majority holds it, so the remaining replicas may lack objects that the cursors claim.
    pub(super) fn note_lost_copies(&mut self) -> Result<(), ChangeError> {
        let view = self.view(self.members[0].id())?;
        let is_lost = |node: &&NodeId| self.member(**node).is_some_and(|member| self.lost(member).is_some());
        let factors: BTreeSet<usize> = self.keyspaces.iter().map(|keyspace| view.copies_of(keyspace).into()).collect();
        let has_lost_most = (0..view.ring.bits().count()).any(|vnode| {
            let nodes = view.ring.preference_list(VNode(vnode as u16));
            factors.iter().any(|copies| copies / 2 < nodes.iter().take(*copies).filter(is_lost).count())
        });
        if let SiteRole::Standby(link) = &mut self.site.role {
            link.has_lost_copies |= has_lost_most;
        }
        Ok(())
    }

    /// Brings [`Site::keyspace_ids`] up to date with the keyspaces.
    pub(super) fn assign_keyspace_ids(&mut self) {
        let site = &self.site;
        // A cluster that has never had a link keeps its site empty, so that older versions can read its topology.
        if site.keyspace_ids.is_empty() && site.standbys.is_empty() && site.term == 0 {
            return;
        }
        // The epoch alone could repeat in another cluster. With the base of the ballots it is unique across terms.
        let new = site.ballot_epoch(self.epoch);
        let entry_of =
            |keyspace: &Keyspace| (keyspace.name.clone(), site.keyspace_id_of(&keyspace.name).unwrap_or(new));
        self.site.keyspace_ids = self.keyspaces.iter().map(entry_of).collect();
    }
}

/// True if `change` alters a setting that a standby takes from its primary.
fn is_mirrored(change: &TopologyChange) -> bool {
    match change {
        TopologyChange::CreateKeyspace(_) | TopologyChange::DropKeyspace { .. } | TopologyChange::SetQuota(_) => true,
        TopologyChange::CorrectTime { .. } => true,
        // With equal users the change only sets the keys of the members, or authorities that are the standby's own.
        TopologyChange::SetAccess { known, wanted, .. } => !known.is_own_change(wanted),
        // The replication factor and the options are the standby's own too.
        TopologyChange::AlterKeyspace { known, wanted } => {
            *known != Keyspace { replicas: known.replicas, options: known.options.clone(), ..wanted.clone() }
        }
        _ => false,
    }
}

/// The transitions of a primary.
impl Site {
    /// Records that the switch with the ID `switch` has had its turn. Returns the ID that was recorded before.
    fn record_switch(&mut self, standby: u64, switch: u64) -> Result<u64, SiteError> {
        self.check_primary()?;
        let known = self.standbys.iter_mut().find(|known| known.cluster_id == standby && known.release().is_none());
        let known = known.ok_or(SiteError::UnknownStandby)?;
        let previous = known.last_switch;
        known.last_switch = previous.max(switch);
        Ok(previous)
    }

    fn fence(&mut self) -> Result<(), SiteError> {
        if self.role != SiteRole::Fenced {
            self.check_primary()?;
            self.role = SiteRole::Fenced;
        }
        Ok(())
    }

    /// Lets the promoted cluster of `term` write from `time` on.
    ///
    /// A term that began with a switch keeps its start: its standby, the former primary, ignores objects up to its own
    /// latest sweep, which may be as late.
    fn retract_start(&mut self, term: u16, time: Hlc) {
        if self.term == term && self.promotion.is_some() {
            self.writes_from = self.writes_from.min(time);
        }
    }

    /// Takes writes again, if the role still is `from`.
    pub(super) fn return_to_primary(&mut self, from: &SiteRole) {
        if self.role == *from {
            self.role = SiteRole::Primary;
        }
    }
}

/// The transitions of a standby.
impl Site {
    fn begin_switch(&mut self, request: SwitchRequest) -> Result<(), SiteError> {
        let is_copying = self.is_copying();
        let link = self.link_where(|_| true)?;
        // The former primary follows without a new copy, so this cluster must be able to get all that it has.
        if !link.keyspaces.is_empty() {
            return Err(SiteError::Partial);
        }
        if link.has_lost_copies {
            return Err(SiteError::LostCopies);
        }
        if is_copying {
            return Err(SiteError::Copying);
        }
        if link.stage != LinkStage::Following {
            return Err(SiteError::InProgress);
        }
        link.stage = LinkStage::Switching(request);
        Ok(())
    }

    fn end_switch(&mut self, id: u64) -> Result<(), SiteError> {
        let has_switch = |link: &PrimaryLink| matches!(&link.stage, LinkStage::Switching(request) if request.id == id);
        self.link_where(has_switch)?.stage = LinkStage::Following;
        Ok(())
    }

    /// Stops the copying. The arguments describe the link as the operator has seen it before the promotion.
    fn halt(&mut self, since: u64, has_lost_copies: bool) -> Result<(), SiteError> {
        let link = self.link_where(|_| true)?;
        if link.since != since || link.has_lost_copies != has_lost_copies {
            return Err(SiteError::CopyChanged);
        }
        link.stage = LinkStage::Halted;
        Ok(())
    }
}

impl Site {
    /// The entry of `keyspace` in [`Site::keyspace_ids`].
    pub fn keyspace_id_of(&self, keyspace: &str) -> Option<u64> {
        let index = self.keyspace_ids.binary_search_by(|(name, _)| name.as_str().cmp(keyspace)).ok()?;
        Some(self.keyspace_ids[index].1)
    }

    fn check_primary(&self) -> Result<(), SiteError> {
        match &self.role {
            SiteRole::Primary => Ok(()),
            SiteRole::Paused(_) | SiteRole::Fenced => Err(SiteError::NotWritable),
            SiteRole::Standby(link) => Err(SiteError::IsStandby { primary: link.name() }),
        }
    }

    /// The link of a standby, if it is the one for which a change was made.
    pub(super) fn link_where(
        &mut self,
        is_meant: impl Fn(&PrimaryLink) -> bool,
    ) -> Result<&mut PrimaryLink, SiteError> {
        let SiteRole::Standby(link) = &mut self.role else { return Err(SiteError::NoStandby) };
        if is_meant(link) { Ok(link) } else { Err(SiteError::Obsolete) }
    }
}
