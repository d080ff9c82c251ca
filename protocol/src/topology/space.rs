//! Decides whether the disks of the members can hold the keys that a ring change sends to them.
//!
//! A member needs space for all that it receives: it deletes the copies that it gives up only after a step has ended,
//! and compaction frees their space later still. Sizes are estimates, which assume that the vnodes of a keyspace are
//! equally large. Members on one file system need space for all that they receive together.

use super::{Goal, Topology, ring_nodes};
use crate::ring::{Ring, RingError};
use std::collections::BTreeMap;

/// The estimate is raised by one part in so many, for vnodes that are larger than the average.
const MARGIN_PART: u64 = 10;

/// The free disk space of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberSpace {
    pub free_bytes: u64,
    /// The bytes that must stay free, so that the member keeps accepting puts.
    pub reserve_bytes: u64,
}

/// A member's report on its disk. The default stands for a member that has not answered.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberDisk {
    pub space: Option<MemberSpace>,
    /// Equal for members that share their free space.
    pub file_system: Option<String>,
    /// The disk space that a new copy of the member's keys would take, by keyspace. `None` if the member lacks keys.
    pub keyspace_bytes: Option<BTreeMap<String, u64>>,
}

/// Says whether the data for a member fits on its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpaceVerdict {
    Fits,
    /// The member's free space or the size of the data is unknown. The change may start, because it may be the repair
    /// that the cluster needs.
    Unknown,
    /// The data does not fit, but the change may start: it frees more space than it takes, or it pauses by itself.
    Tight,
    /// The data does not fit, and the change must not start.
    Lacks,
}

/// The disk space that a change takes on one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpaceNeed {
    /// The index of the member in [`Topology::members`].
    pub member: usize,
    pub needed_bytes: Option<u64>,
    /// The need of the other members on the same file system.
    pub shared_bytes: u64,
    pub space: Option<MemberSpace>,
    pub verdict: SpaceVerdict,
}

/// A [`SpaceNeed`] before it is compared with the disk.
#[derive(Clone, Copy, Debug)]
pub struct SpaceDemand {
    pub member: usize,
    pub needed_bytes: Option<u64>,
    /// True if the change may start even if it does not fit.
    pub is_safe: bool,
}

impl SpaceNeed {
    /// Compares the `demands` of one change with the `disks` of all members.
    pub fn judged(demands: &[SpaceDemand], disks: &[MemberDisk]) -> Vec<SpaceNeed> {
        let judge = |&SpaceDemand { member, needed_bytes, is_safe }: &SpaceDemand| {
            let MemberDisk { space, ref file_system, .. } = disks[member];
            let others = demands.iter().filter(|other| {
                other.member != member && file_system.is_some() && disks[other.member].file_system == *file_system
            });
            let shared_bytes = others.filter_map(|other| other.needed_bytes).fold(0, u64::saturating_add);
            let usable = space.map(|space| space.free_bytes.saturating_sub(space.reserve_bytes));
            let verdict = match needed_bytes.zip(usable) {
                None => SpaceVerdict::Unknown,
                Some((needed, usable)) if needed.saturating_add(shared_bytes) <= usable => SpaceVerdict::Fits,
                Some(_) if is_safe => SpaceVerdict::Tight,
                Some(_) => SpaceVerdict::Lacks,
            };
            SpaceNeed { member, needed_bytes, shared_bytes, space, verdict }
        };
        demands.iter().map(judge).collect()
    }
}

/// The copies that one member receives and gives up.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemberTraffic {
    /// The number of copies that it receives, of the keyspace with the most.
    pub copies: u64,
    /// True if no member has reported the size of some of the copies that it receives.
    pub is_unknown: bool,
    pub received_bytes: u64,
    pub released_bytes: u64,
}

impl Topology {
    /// Returns the need of each member that receives keys on the way to `goal`. `disks` has a report for each member,
    /// in their order.
    ///
    /// # Errors
    /// A step of `goal` does not form a valid ring.
    pub fn space_needs(&self, goal: &Goal, disks: &[MemberDisk]) -> Result<Vec<SpaceNeed>, RingError> {
        let traffic = self.traffic(goal, disks)?;
        let owns = |owners: &[u16], member: usize| owners.contains(&(member as u16));
        let last = goal.steps.last().unwrap_or(&self.owners);
        let roles = || (0..self.members.len()).map(|member| (owns(&self.owners, member), owns(last, member)));
        // New members are the remedy for full disks, so the few vnodes that the others exchange must not block them.
        let only_adds = roles().any(|role| role == (false, true))
            && roles().all(|role| role != (true, false))
            && self.keyspaces.iter().zip(&goal.replicas).all(|(keyspace, then)| *then <= keyspace.replicas);
        let receivers = traffic.iter().enumerate().filter(|(_, traffic)| 0 < traffic.copies);
        let demands = receivers.map(|(member, traffic)| {
            let needed = traffic.received_bytes.saturating_add(traffic.received_bytes / MARGIN_PART);
            let is_relieved =
                traffic.received_bytes < traffic.released_bytes || only_adds && owns(&self.owners, member);
            SpaceDemand { member, needed_bytes: (!traffic.is_unknown).then_some(needed), is_safe: is_relieved }
        });
        Ok(SpaceNeed::judged(&demands.collect::<Vec<_>>(), disks))
    }

    /// Returns the traffic of each member on the way to `goal`.
    ///
    /// # Errors
    /// A step of `goal` does not form a valid ring.
    pub fn traffic(&self, goal: &Goal, disks: &[MemberDisk]) -> Result<Vec<MemberTraffic>, RingError> {
        let ring = Ring::from_owners(self.vnode_bits, ring_nodes(&self.members), &self.owners)?;
        // Keyspaces with the same replication factors, before and after, move together.
        let mut groups = BTreeMap::<(u8, u8), Vec<_>>::new();
        for (keyspace, then) in self.keyspaces.iter().zip(&goal.replicas) {
            groups.entry((keyspace.replicas, *then)).or_default().push(keyspace.clone());
        }
        let mut traffic = vec![MemberTraffic::default(); self.members.len()];
        for ((now, then), keyspaces) in groups {
            let (mut bytes, mut copies) = (0u64, 0u64);
            for (share, disk) in ring.shares(now.into()).iter().zip(disks) {
                if share.held == 0 {
                    continue;
                }
                let Some(stored) = disk.keyspace_bytes.as_ref() else { continue };
                let sizes = keyspaces.iter().filter_map(|keyspace| stored.get(&keyspace.name));
                bytes = sizes.fold(bytes, |sum, size| sum.saturating_add(*size));
                copies += share.held as u64;
            }
            let copy_bytes = bytes.checked_div(copies);
            let goal = Goal { replicas: vec![then; keyspaces.len()], ..goal.clone() };
            let group = Topology { keyspaces, ..self.clone() };
            let mut received = vec![0; self.members.len()];
            for moved in group.moves(&goal)? {
                let to = &mut traffic[usize::from(moved.to)];
                received[usize::from(moved.to)] += 1;
                to.copies = to.copies.max(received[usize::from(moved.to)]);
                to.is_unknown |= copy_bytes.is_none();
                to.received_bytes = to.received_bytes.saturating_add(copy_bytes.unwrap_or(0));
                if let Some(from) = moved.from {
                    let released = &mut traffic[usize::from(from)].released_bytes;
                    *released = released.saturating_add(copy_bytes.unwrap_or(0));
                }
            }
        }
        Ok(traffic)
    }
}
