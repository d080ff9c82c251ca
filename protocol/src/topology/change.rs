//! The possible topology changes. Each is a pure function from one topology to the next.
//!
//! ```text
//! join ──► member that owns nothing ──begin──► keys move ──finish──► owner ──begin, with weight 0──► keys move ──finish──► remove
//!                                                 ╰──abort──► as before
//! ```
//! The diagram shows the life of a member. It joins without owning any keys. A ring change, from `Begin` to `Finish`,
//! moves keys to it, and `Abort` cancels such a change. To leave, the member gets weight 0 in another ring change, and
//! is removed once its keys have moved away.

use super::readmission::readmission_epoch;
use super::site::{PrimaryLink, SiteChange};
use super::{BackupSchedule, ChangeError, Goal, LostDisk, Member, QuotaChange, Topology, TopologyOptions};
use crate::access::{Access, NodeKey};
use crate::causality::Hlc;
use crate::encoding::Field;
use crate::limits::{KEYSPACES_MAX, NODES_MAX, PEER_BODY_BYTES_MAX, RECOVERY_EPOCHS, REPLICAS_MAX};
use crate::view::Keyspace;
use crate::wire::request::Level;

/// The largest encoded topology, in bytes. It travels in one message, whose other fields get the rest.
pub(super) const TOPOLOGY_BYTES_MAX: usize = PEER_BODY_BYTES_MAX - 1024 * 1024;

/// A topology change that an operator or a member requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TopologyChange {
    /// Adds a member that owns no keys yet, or updates an existing member's data directory or address. Replacing the
    /// directory is a compare-and-set: [`Member::since`] must match the member's current entry in the topology.
    Join(Member),
    /// Starts moving keys towards the ring `goal`. If keys are already moving, the new goal replaces the old one.
    Begin {
        /// The topology epoch on which the planned ring is based.
        epoch: u64,
        goal: Goal,
    },
    /// Replaces the current ring with the next one, after all keys have moved. If the goal has another step, that step
    /// begins.
    Finish {
        /// The topology epoch in which the check passed that all keys have reached their new replicas.
        epoch: u64,
    },
    /// Like `Finish`, but the move rests before its next step ([`Topology::is_resting`]). Another `Finish` ends the rest.
    FinishAndRest {
        epoch: u64,
    },
    /// Takes back the current step, so that the move rests. `Finish` begins the step again, and so does a new goal.
    SuspendMove {
        epoch: u64,
    },
    /// Divides each vnode into 2^`bits` parts.
    Split {
        /// The topology epoch in which the split was planned.
        epoch: u64,
        bits: u8,
    },
    /// Aborts the ring change: keys stop moving, and the current ring stays.
    Abort,
    /// Removes a member that owns nothing.
    Remove {
        name: String,
    },
    /// Declares members permanently lost, with all their data.
    GiveUp {
        /// The data directories ([`Member::disk`]) of the lost members. A member that has returned with another
        /// directory is not affected.
        disks: Vec<u64>,
        /// If true, quorums ignore the lost members' replicas. Keys that would otherwise lack a quorum are then served
        /// from the remaining replicas.
        writes_off: bool,
        /// The nodes that vote on this change: normally the keepers, but all members if too many keepers are lost.
        by: Voters,
    },
    /// Restores the voting rights of members whose data directories have new IDs. A directory gets a new ID when it is
    /// copied, restored or moved to another disk. Each pair is (ID in the topology, current ID).
    Readmit {
        copies: Vec<(u64, u64)>,
    },
    /// Ends a recovery that collected Paxos promises but reached no decision. A recovery is a vote of all members on a
    /// much higher topology epoch. The cluster advances to that epoch without declaring any member lost.
    EndRecovery {
        epoch: u64,
    },
    CreateKeyspace(Keyspace),
    /// Changes the settings of a keyspace, except its conflict policy. Changing N starts moving keys.
    AlterKeyspace {
        /// The keyspace's settings at the time of the request ([`Topology::keyspace`]), used to detect a concurrent
        /// change.
        known: Keyspace,
        /// The keyspace after the change.
        wanted: Keyspace,
    },
    /// Drops a keyspace and the user rights that refer to it, and removes its keys.
    DropKeyspace {
        name: String,
    },
    /// Frees the names of dropped keyspaces for reuse, once no member has any of their keys.
    FreeNames {
        /// The topology epoch in which the check passed that no member still has keys of the dropped keyspaces.
        epoch: u64,
        /// A time after all their objects, which all clocks have passed.
        time: Hlc,
    },
    /// Starts the next round of tombstone expiry ([`super::sweeps`]). All members must be fully repaired and hold no
    /// hints.
    Sweep {
        /// The topology epoch in which all members were ready for this round of tombstone garbage collection.
        epoch: u64,
        time: Hlc,
    },
    /// Sets the time of the latest sweep back, because it is in the future.
    RetractSweep {
        /// The topology epoch in which the sweep was found to be in the future.
        epoch: u64,
        time: Hlc,
    },
    /// Gives `time` to all versions and sweeps that are later. `latest` is the time of the last such version that is known.
    CorrectTime {
        time: Hlc,
        latest: Hlc,
    },
    /// Replaces the users, their rights and the certificate authorities. Every member must have a node key afterwards,
    /// so that the links between nodes use TLS.
    SetAccess {
        /// The access settings at the time of the request, to detect a concurrent change.
        known: Access,
        wanted: Access,
        /// The TLS keys for members that have none yet, each with the member's data directory ID ([`Member::disk`]).
        keys: Vec<(u64, NodeKey)>,
    },
    /// Replaces the backup schedule, or removes it if `None`.
    SetBackups(Option<BackupSchedule>),
    /// Turns the compression of a keyspace on or off.
    SetCompression {
        name: String,
        is_on: bool,
    },
    SetQuota(QuotaChange),
    /// Replaces the options of the cluster.
    SetOptions {
        /// The options at the time of the request, to detect a concurrent change.
        known: TopologyOptions,
        wanted: TopologyOptions,
    },
    /// Changes the role of the cluster, or its standbys.
    Site(SiteChange),
    /// Drops all keyspaces of a fenced cluster or a standby, and makes it follow `primary`.
    Follow {
        link: Box<PrimaryLink>,
        primary: Box<Topology>,
    },
    /// Gives a standby the keyspaces, users and quotas of this topology of its primary.
    Mirror(Box<Topology>),
    /// Makes a change that may turn on a feature that older versions lack. If it does, all members must be among those
    /// whose versions were checked.
    Checked {
        /// The data directories ([`Member::disk`]) of the members at the time of the check.
        disks: Vec<u64>,
        change: Box<TopologyChange>,
    },
}

/// The nodes that vote on a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Voters {
    Keepers,
    /// A majority of all members must agree. That majority must include most of the regular voters (keepers), or all of
    /// them that are not declared lost.
    Members,
    /// All members that are not declared lost must agree, however few they are. The operator has confirmed that the
    /// lost members are switched off.
    WhoeverIsLeft,
}

impl TopologyChange {
    pub(super) fn by(&self) -> Voters {
        match self {
            TopologyChange::GiveUp { by, .. } => *by,
            TopologyChange::Readmit { .. } | TopologyChange::EndRecovery { .. } => Voters::Members,
            _ => Voters::Keepers,
        }
    }
}

impl Topology {
    /// Returns the topology that results from applying `change` to this one.
    ///
    /// # Errors
    /// The change is not possible in this epoch.
    pub fn amended(&self, change: &TopologyChange) -> Result<Topology, ChangeError> {
        self.check_role(change)?;
        let mut topology = self.clone();
        topology.epoch += 1;
        match change {
            TopologyChange::Join(member) => topology.join(member)?,
            TopologyChange::Begin { epoch, goal } => {
                check_plan(*epoch, self.epoch)?;
                topology.set_out(goal.clone())?;
                self.next.as_ref().or(topology.next.as_ref()).ok_or(ChangeError::NothingMoves)?;
            }
            TopologyChange::SuspendMove { epoch } => {
                check_plan(*epoch, self.epoch)?;
                if self.next.is_none() || self.is_resting() {
                    return Err(ChangeError::NothingMoves);
                }
                topology.options.move_suspended_in = Some(topology.epoch);
            }
            TopologyChange::Finish { epoch } | TopologyChange::FinishAndRest { epoch } if self.is_suspended() => {
                check_plan(*epoch, self.epoch)?;
                topology.options.move_suspended_in = None;
            }
            TopologyChange::Finish { epoch } | TopologyChange::FinishAndRest { epoch } => {
                check_plan(*epoch, self.epoch)?;
                let mut goal = topology.next.take().ok_or(ChangeError::NothingMoves)?;
                let step = goal.steps.remove(0);
                topology.take_step(&goal, step);
                if goal.steps.is_empty() {
                    topology.members.iter_mut().zip(goal.weights).for_each(|(member, weight)| member.weight = weight);
                } else {
                    if matches!(change, TopologyChange::FinishAndRest { .. }) {
                        goal.steps.insert(0, topology.owners.clone());
                    }
                    topology.next = Some(goal);
                }
            }
            TopologyChange::Split { epoch, bits } => {
                check_plan(*epoch, self.epoch)?;
                topology.split(*bits)?;
            }
            TopologyChange::Abort => drop(topology.next.take().ok_or(ChangeError::NothingMoves)?),
            TopologyChange::Remove { name } => topology.remove(name)?,
            TopologyChange::GiveUp { disks, writes_off, by } => topology.give_up(disks, *writes_off, *by)?,
            TopologyChange::Readmit { copies } => topology.readmit(copies)?,
            TopologyChange::EndRecovery { epoch } => {
                if !is_decided_by_members(*epoch, self.epoch) {
                    return Err(ChangeError::OldPlan { planned: *epoch, found: self.epoch });
                }
                topology.epoch = *epoch;
            }
            TopologyChange::CreateKeyspace(keyspace) => topology.create(keyspace)?,
            TopologyChange::AlterKeyspace { known, wanted } => topology.alter(known, wanted)?,
            TopologyChange::DropKeyspace { name } => topology.drop_keyspace(name)?,
            TopologyChange::FreeNames { epoch, time } => {
                check_plan(*epoch, self.epoch)?;
                topology.free_names(*time);
            }
            TopologyChange::Sweep { epoch, time } => {
                check_plan(*epoch, self.epoch)?;
                if self.steps_left() != 0 && !self.is_resting() {
                    return Err(ChangeError::KeysMove);
                }
                topology.sweeps = self.sweeps.with(topology.epoch, self.correction_mark().max(*time));
            }
            TopologyChange::RetractSweep { epoch, time } => {
                check_plan(*epoch, self.epoch)?;
                topology.sweeps = self.sweeps.retracted(*time).unwrap_or(self.sweeps);
            }
            TopologyChange::CorrectTime { time, latest } => topology.correct_time(*time, *latest)?,
            TopologyChange::SetAccess { known, wanted, keys } => topology.set_access(known, wanted, keys)?,
            TopologyChange::SetBackups(schedule) => topology.backups.clone_from(schedule),
            TopologyChange::SetCompression { name, is_on } => topology.set_compression(name, *is_on)?,
            TopologyChange::SetQuota(change) => topology.set_quota(change)?,
            TopologyChange::SetOptions { known, wanted } => topology.set_options(known, wanted)?,
            TopologyChange::Site(change) => topology.change_site(change)?,
            TopologyChange::Follow { link, primary } => topology.follow(link, primary)?,
            TopologyChange::Mirror(primary) => topology.mirror(primary)?,
            TopologyChange::Checked { disks, change } => return self.amended_for_checked(disks, change),
        }
        if topology.next != self.next {
            topology.options.move_suspended_in = None;
        }
        let swept = topology.sweeps.swept.time;
        topology.retain_freed_names(|time| swept < time);
        topology.remove_spent_corrections();
        topology.remove_unowned_quotas();
        topology.assign_keyspace_ids();
        topology.assert_sweep_is_copied(self, change);
        debug_assert!(
            topology.sweeps == self.sweeps
                || matches!(change, TopologyChange::RetractSweep { .. } | TopologyChange::Follow { .. })
                || matches!(change, TopologyChange::CorrectTime { .. })
                || (self.next.is_none() || self.is_resting())
                    && matches!(change, TopologyChange::Sweep { epoch, .. } if *epoch == self.epoch),
            "invariant 1 of sweeps: only a sweep of the current epoch advances the times, and not during a step of a move"
        );
        // The members must not agree on a topology without a valid ring.
        topology.view(topology.members[0].id())?;
        // An older version may have accepted a larger topology, whose move must still be able to end.
        match topology.encoded_bytes() {
            bytes if TOPOLOGY_BYTES_MAX < bytes && self.encoded_bytes() < bytes => Err(ChangeError::TooLarge { bytes }),
            _ => Ok(topology),
        }
    }

    fn encoded_bytes(&self) -> usize {
        let mut encoded = Vec::new();
        self.append(&mut encoded);
        encoded.len()
    }

    fn amended_for_checked(&self, disks: &[u64], change: &TopologyChange) -> Result<Topology, ChangeError> {
        let topology = self.amended(change)?;
        match self.members.iter().find(|member| !disks.contains(&member.disk)) {
            Some(member) if topology.needs_newer_version_than(self) => {
                Err(ChangeError::UncheckedMember { name: member.name.clone() })
            }
            Some(_) | None => Ok(topology),
        }
    }

    /// Makes `goal` the target of a ring change, unless the current ring already matches it.
    fn set_out(&mut self, goal: Goal) -> Result<(), ChangeError> {
        self.next = None;
        let (members, keyspaces) = (self.members.len(), self.keyspaces.len());
        let fits = (goal.weights.len(), goal.racks.len(), goal.replicas.len()) == (members, members, keyspaces);
        if !fits || goal.steps.is_empty() {
            return Err(ChangeError::NothingMoves);
        }
        if goal.weights.iter().all(|weight| *weight == 0) {
            return Err(ChangeError::NobodyKeeps);
        }
        self.next = Some(goal).filter(|goal| *goal != self.standing());
        Ok(())
    }

    fn join(&mut self, wanted: &Member) -> Result<(), ChangeError> {
        if self.lost(wanted).is_some() {
            return Err(ChangeError::GivenUp { name: wanted.name.clone() });
        }
        // If the request has no TLS key, use the one already recorded for this data directory. The requesting node may
        // not know yet that the members use TLS keys.
        let known_key = self.members.iter().find(|known| known.disk == wanted.disk).and_then(|known| known.key);
        let key = if self.has_keys() { wanted.key.or(known_key) } else { known_key };
        if self.has_keys() && key.is_none() {
            return Err(ChangeError::NoKey { name: wanted.name.clone() });
        }
        let member = Member { since: self.epoch, key, ..wanted.clone() };
        let is_same =
            |known: &Member| (known.disk, &known.peer_addr, known.key) == (member.disk, &member.peer_addr, member.key);
        let place = match self.members.binary_search_by(|known| known.name.cmp(&member.name)) {
            Ok(known) if is_same(&self.members[known]) => {
                return Err(ChangeError::MemberExists { name: member.name });
            }
            // Reject a stale join request. It would put a lost data directory back into the topology. If the member is
            // a voter, it could then not vote from its actual directory.
            Ok(known) if self.members[known].disk != member.disk && self.members[known].since != wanted.since => {
                return Err(ChangeError::TakenBefore { name: member.name });
            }
            Ok(known) => {
                // Keep the member's current rack and weight, because the ring was planned with them.
                let Member { rack, weight, since, disk, .. } = self.members[known].clone();
                let since = if disk == member.disk { since } else { member.since };
                self.members[known] = Member { rack, weight, since, ..member };
                return Ok(());
            }
            Err(place) => place,
        };
        if NODES_MAX <= self.members.len() {
            return Err(ChangeError::TooMany { what: "members", max: NODES_MAX });
        }
        if let Some(next) = &mut self.next {
            next.weights.insert(place, member.weight);
            next.racks.insert(place, member.rack.clone());
        }
        self.members.insert(place, member);
        for owner in self.all_owners().filter(|owner| place <= usize::from(**owner)) {
            *owner += 1;
        }
        Ok(())
    }

    fn give_up(&mut self, disks: &[u64], is_written_off: bool, by: Voters) -> Result<(), ChangeError> {
        // Declare only those data directories lost that are still in the topology. This spares a member that has since
        // rejoined with an empty directory, or was about to rejoin when the voters failed.
        let lost: Vec<u64> =
            self.members.iter().map(|member| member.disk).filter(|disk| disks.contains(disk)).collect();
        let is_done =
            |disk: &u64| self.lost.iter().any(|known| known.disk == *disk && (known.is_written_off || !is_written_off));
        if lost.iter().all(is_done) && (by == Voters::Keepers || !lost.is_empty()) {
            return Err(ChangeError::GivenUpBefore);
        }
        self.lost.retain(|known| !lost.contains(&known.disk));
        self.lost.extend(lost.into_iter().map(|disk| LostDisk { disk, is_written_off }));
        if self.members.iter().all(|member| self.lost(member).is_some()) {
            return Err(ChangeError::NobodyKeeps);
        }
        if by != Voters::Keepers {
            self.epoch = recovery_epoch(self.epoch - 1);
        }
        self.note_lost_copies()
    }

    fn remove(&mut self, name: &str) -> Result<(), ChangeError> {
        let place = self.members.binary_search_by(|known| known.name.as_str().cmp(name));
        let place = place.map_err(|_| ChangeError::UnknownMember { name: name.to_owned() })?;
        if self.all_owners().any(|owner| usize::from(*owner) == place) {
            return Err(ChangeError::OwnsKeys { name: name.to_owned() });
        }
        self.members.remove(place);
        for owner in self.all_owners().filter(|owner| place < usize::from(**owner)) {
            *owner -= 1;
        }
        if let Some(next) = &mut self.next {
            next.weights.remove(place);
            next.racks.remove(place);
        }
        Ok(())
    }

    fn all_owners(&mut self) -> impl Iterator<Item = &mut u16> {
        self.owners.iter_mut().chain(self.next.iter_mut().flat_map(|next| next.steps.iter_mut().flatten()))
    }

    pub(super) fn create(&mut self, keyspace: &Keyspace) -> Result<(), ChangeError> {
        check_keyspace(keyspace, keyspace.replicas)?;
        if KEYSPACES_MAX <= self.keyspaces.len() {
            return Err(ChangeError::TooMany { what: "keyspaces", max: KEYSPACES_MAX });
        }
        if self.dropped.contains(&keyspace.name) {
            return Err(ChangeError::KeysLeft { name: keyspace.name.clone() });
        }
        match self.keyspaces.binary_search_by(|known| known.name.cmp(&keyspace.name)) {
            Ok(_) => Err(ChangeError::KeyspaceExists { name: keyspace.name.clone() }),
            Err(place) => {
                self.keyspaces.insert(place, keyspace.clone());
                self.next.iter_mut().for_each(|next| next.replicas.insert(place, keyspace.replicas));
                Ok(())
            }
        }
    }

    pub(super) fn drop_keyspace(&mut self, name: &str) -> Result<(), ChangeError> {
        let place = self.keyspaces.iter().position(|known| known.name == name);
        let place = place.ok_or_else(|| ChangeError::UnknownKeyspace { name: name.to_owned() })?;
        if KEYSPACES_MAX <= self.dropped.len() {
            return Err(ChangeError::TooMany { what: "dropped keyspaces that still have keys", max: KEYSPACES_MAX });
        }
        self.dropped.push(self.keyspaces.remove(place).name);
        // Remove the users' rights on the dropped keyspace, or they would apply to a later keyspace with the same name.
        self.access.users.iter_mut().for_each(|user| user.rights.retain_keyspaces(|known| known != name));
        if let Some(next) = &mut self.next {
            next.replicas.remove(place);
        }
        Ok(())
    }

    fn set_access(&mut self, known: &Access, wanted: &Access, keys: &[(u64, NodeKey)]) -> Result<(), ChangeError> {
        if self.access != *known {
            return Err(ChangeError::AccessChangedBefore);
        }
        wanted.check()?;
        self.access.clone_from(wanted);
        for member in self.members.iter_mut().filter(|member| member.key.is_none()) {
            let key = keys.iter().find(|(disk, _)| *disk == member.disk).map(|(_, key)| *key);
            member.key = Some(key.ok_or_else(|| ChangeError::NoKey { name: member.name.clone() })?);
        }
        Ok(())
    }

    fn alter(&mut self, before: &Keyspace, keyspace: &Keyspace) -> Result<(), ChangeError> {
        let place = self.keyspaces.iter().position(|known| known.name == keyspace.name);
        let place = place.ok_or_else(|| ChangeError::UnknownKeyspace { name: keyspace.name.clone() })?;
        if self.keyspace(&keyspace.name).as_ref() != Some(before) {
            return Err(ChangeError::AlteredBefore { name: keyspace.name.clone() });
        }
        let known = &mut self.keyspaces[place];
        if known.policy != keyspace.policy {
            return Err(ChangeError::FixedPolicy);
        }
        check_keyspace(keyspace, known.replicas)?;
        *known = Keyspace { replicas: known.replicas, ..keyspace.clone() };
        let mut goal = self.goal();
        goal.replicas[place] = keyspace.replicas;
        self.set_out(goal)
    }
}

/// Validates a keyspace's replication factor, default consistency levels and times to live. `replicas` is the current
/// replication factor, which still applies until the keys have moved.
fn check_keyspace(keyspace: &Keyspace, replicas: u8) -> Result<(), ChangeError> {
    if !(1..=REPLICAS_MAX).contains(&usize::from(keyspace.replicas)) {
        return Err(ChangeError::BadReplicas { replicas: keyspace.replicas });
    }
    if let (Some(ttl), Some(ttl_max)) = (keyspace.ttl, keyspace.ttl_max)
        && ttl_max < ttl
    {
        return Err(ChangeError::BadTtl { ttl, ttl_max });
    }
    let replicas = replicas.min(keyspace.replicas);
    for level in [keyspace.read, keyspace.write] {
        if let Level::Count(count) = level
            && !(1..=replicas).contains(&count)
        {
            return Err(ChangeError::BadLevel { name: keyspace.name.clone(), count, replicas });
        }
    }
    Ok(())
}

/// Returns the epoch number for a recovery, in which all members vote because too many regular voters (keepers) are
/// lost. It is the next multiple of `RECOVERY_EPOCHS` above `known`. The jump keeps it ahead of any epochs that the old
/// keepers might go on deciding among themselves.
pub(super) fn recovery_epoch(known: u64) -> u64 {
    (known / RECOVERY_EPOCHS + 1) * RECOVERY_EPOCHS
}

/// True if all members vote on `epoch`, instead of only the regular voters (keepers). All members vote to recover from
/// the loss of keepers, and to restore the voting rights of members with copied data directories. `known` is the latest
/// decided epoch.
pub(super) fn is_decided_by_members(epoch: u64, known: u64) -> bool {
    [readmission_epoch(known), recovery_epoch(known)].contains(&epoch)
}

fn check_plan(planned: u64, found: u64) -> Result<(), ChangeError> {
    if planned == found { Ok(()) } else { Err(ChangeError::OldPlan { planned, found }) }
}
