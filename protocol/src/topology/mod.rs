//! The topology that all members agree on: the members, the owners of the ring, and the keyspaces.
//!
//! Each change makes a new [`Topology`] with a later epoch. [`change`] defines the changes, and [`agreement`] how the
//! members decide on one.

pub mod agreement;
pub mod availability;
mod backups;
mod blocked;
pub mod change;
mod change_error;
mod compression;
pub mod detour;
mod enrolments;
mod features;
mod freed_names;
mod goal;
mod growth;
pub mod history;
mod member_checks;
mod mirror;
mod options;
mod own_history;
pub mod own_settings;
mod own_suspensions;
mod quotas;
mod readmission;
pub mod site;
mod site_changes;
pub mod site_commands;
mod site_fields;
mod space;
pub mod sweeps;
mod terms;
#[cfg(test)]
mod tests;
mod time_corrections;
mod with_corrections;
mod with_options;

pub use crate::wire::{BackupAge, MoveProgress};
pub use agreement::{
    Agreement, AgreementAction, AgreementMessage, DurableState, NOBODY, TopologyBallot, TopologyVote, Undecided,
};
pub use availability::{Availability, RefusedDefault};
pub use backups::{BackupSchedule, ClusterSettings};
pub use blocked::MoveBlockers;
pub use change::{TopologyChange, Voters};
pub use change_error::ChangeError;
pub use compression::CompressedKeyspace;
pub use features::UsedFeatures;
pub use freed_names::FreedName;
pub use goal::Goal;
pub use options::{OwnKeyspace, TopologyOptions};
pub use quotas::{KeyspaceQuota, QuotaChange, Quotas, UserQuota};
pub use site::{Release, Site};
pub use space::{MemberDisk, MemberSpace, MemberTraffic, SpaceDemand, SpaceNeed, SpaceVerdict};
pub use sweeps::{Sweep, Sweeps};
pub use time_corrections::{DecidedCorrection, TimeCorrections};

use crate::access::{Access, NodeKey};
use crate::encoding::{DecodeError, Field, Reader, fields};
use crate::limits::MEMBERS_KEEPING_MAX;
use crate::node::NodeId;
use crate::ring::{Ring, RingError, RingNode, VNodeBits};
use crate::view::{ClusterView, Keyspace};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A member of the cluster. A member that owns no vnodes stores no data, but still coordinates requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The member's name: 1 to [`crate::limits::NODE_NAME_BYTES_MAX`] bytes of `[A-Za-z0-9._-]`, unique in the cluster.
    pub name: String,
    /// The ID of the member's data directory, chosen at random when the directory was created.
    pub disk: u64,
    /// The member's rack or availability zone. Replicas are placed in different racks if possible.
    pub rack: String,
    /// The `HOST:PORT` at which peers reach the member.
    pub peer_addr: String,
    /// The member's share of the keys, relative to the other members. 0 means that the member should own no keys.
    pub weight: u16,
    /// The epoch in which the member joined or got another data directory; 0 for a founding member.
    pub since: u64,
    /// The TLS key of the member's data directory. `None` for all members of a cluster whose links use no TLS.
    pub key: Option<NodeKey>,
}

/// The agreed configuration of the cluster in one epoch: members, ring, keyspaces and users.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topology {
    /// The ID of the cluster. Nodes with another cluster ID are refused, even if the cluster name is the same.
    pub cluster_id: u64,
    pub cluster: String,
    /// The version of the topology. It starts at 1 and grows with each change.
    pub epoch: u64,
    /// The number of vnode bits b: the ring has 2^b vnodes.
    pub vnode_bits: VNodeBits,
    /// The members, sorted by name.
    pub members: Vec<Member>,
    /// The index in `members` of the owner of each vnode.
    pub owners: Vec<u16>,
    /// The ring change in progress, including the sequence of rings that it passes through. `None` unless keys are
    /// moving between nodes.
    pub next: Option<Goal>,
    /// The keyspaces, sorted by name.
    pub keyspaces: Vec<Keyspace>,
    /// Data directories that an operator has declared lost. They are refused permanently, even if they come back.
    pub lost: Vec<LostDisk>,
    /// The names of dropped keyspaces. A name stays here until all members have removed that keyspace's keys.
    pub dropped: Vec<String>,
    pub sweeps: Sweeps,
    /// The users and their access rights. This field keeps its default value in a cluster without TLS, because
    /// passwords and rights are sent only over TLS.
    pub access: Access,
    pub backups: Option<BackupSchedule>,
    /// Sorted by name. A dropped keyspace stays here until its name is free, so that no member decompresses its keys
    /// before it has removed them.
    pub compressed: Vec<CompressedKeyspace>,
    pub quotas: Quotas,
    pub site: Site,
    pub options: TopologyOptions,
}

/// A data directory that an operator has declared permanently lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LostDisk {
    pub disk: u64,
    /// True if quorums ignore the replicas on the lost directory. A key is then served by its surviving replicas, even
    /// if they are too few for a normal quorum.
    pub is_written_off: bool,
}

fields!(Member: name, disk, rack, peer_addr, weight, since; key);
fields!(LostDisk: disk, is_written_off);
/// A flag in the encoded topology's vnode bits byte. If set, the members' TLS keys and the access settings follow at
/// the end.
const HAS_KEYS: u8 = 0x80;
/// A flag in the encoded topology's vnode bits byte. If set, the backup schedule follows at the end.
const HAS_BACKUPS: u8 = 0x40;
/// The last flag in the encoded topology's vnode bits byte. If set, a byte of further flags follows at the end, and then
/// the parts that it names.
const HAS_MORE: u8 = 0x20;
/// A further flag: the compressed keyspaces follow.
const MORE_COMPRESSION: u8 = 0x01;
/// A further flag: the quotas follow.
const MORE_QUOTAS: u8 = 0x02;
/// A further flag: the number of vnode bits that splits have added follows.
const MORE_SPLIT: u8 = 0x04;

/// A further flag: the role among the sites follows.
const MORE_SITE: u8 = 0x08;
/// A further flag: the options follow. A new setting is an option, and
/// needs no flag of its own.
const MORE_OPTIONS: u8 = 0x10;

/// The encoding starts with the regular fields, in order. In a cluster with TLS, the members' TLS keys follow in member
/// order, and then the access settings. The backup schedule, the compressed keyspaces, the quotas, the split, the
/// site and the options come last.
impl Field for Topology {
    fn append(&self, out: &mut Vec<u8>) {
        let flags = if self.has_keys() { HAS_KEYS } else { 0 } | if self.backups.is_some() { HAS_BACKUPS } else { 0 };
        let flags = flags | if self.further_flags() == 0 { 0 } else { HAS_MORE };
        self.cluster_id.append(out);
        self.cluster.append(out);
        self.epoch.append(out);
        (self.vnode_bits.get() | flags).append(out);
        self.members.append(out);
        self.owners.append(out);
        self.next.append(out);
        self.keyspaces.append(out);
        self.lost.append(out);
        self.dropped.append(out);
        self.sweeps.append(out);
        if self.has_keys() {
            self.members.iter().for_each(|member| member.key.append(out));
            self.access.append(out);
        }
        self.backups.iter().for_each(|schedule| schedule.append(out));
        if flags & HAS_MORE != 0 {
            self.further_flags().append(out);
        }
        if !self.compressed.is_empty() {
            self.compressed.append(out);
        }
        if !self.quotas.is_empty() {
            self.quotas.append(out);
        }
        if 0 < self.vnode_bits.split() {
            self.vnode_bits.split().append(out);
        }
        if self.site.is_used() {
            self.site.append(out);
        }
        if self.has_options() {
            self.append_options(out);
        }
    }

    fn read(reader: &mut Reader, _: &'static str) -> Result<Topology, DecodeError> {
        let (cluster_id, cluster, epoch) = (reader.read("cluster_id")?, reader.read("cluster")?, reader.read("epoch")?);
        let bits: u8 = reader.read("vnode_bits")?;
        let has_keys = bits & HAS_KEYS != 0;
        let vnode_bits = VNodeBits::new(bits & !(HAS_KEYS | HAS_BACKUPS | HAS_MORE));
        let mut topology = Topology {
            cluster_id,
            cluster,
            epoch,
            vnode_bits: vnode_bits.ok_or(DecodeError::BadValue { what: "vnode_bits", found: bits.into() })?,
            members: reader.read("members")?,
            owners: reader.read("owners")?,
            next: reader.read("next")?,
            keyspaces: reader.read("keyspaces")?,
            lost: reader.read("lost")?,
            dropped: reader.read("dropped")?,
            sweeps: reader.read("sweeps")?,
            access: Access::default(),
            backups: None,
            compressed: Vec::new(),
            quotas: Quotas::default(),
            site: Site::default(),
            options: TopologyOptions::default(),
        };
        if has_keys {
            for member in &mut topology.members {
                member.key = reader.read("key")?;
            }
            topology.access = reader.read("access")?;
        }
        if bits & HAS_BACKUPS != 0 {
            topology.backups = Some(reader.read("backup schedule")?);
        }
        if bits & HAS_MORE != 0 {
            let more: u8 = reader.read("further flags")?;
            if more & MORE_COMPRESSION != 0 {
                topology.compressed = reader.read("compressed keyspaces")?;
            }
            if more & MORE_QUOTAS != 0 {
                topology.quotas = reader.read("quotas")?;
            }
            if more & MORE_SPLIT != 0 {
                let split: u8 = reader.read("split")?;
                let bits = topology.vnode_bits.with_split(split);
                topology.vnode_bits = bits.ok_or(DecodeError::BadValue { what: "split", found: split.into() })?;
            }
            if more & MORE_SITE != 0 {
                topology.site = reader.read("site")?;
            }
            if more & MORE_OPTIONS != 0 {
                topology.read_options(reader)?;
            }
            if more == 0 || more != topology.further_flags() {
                return Err(DecodeError::BadValue { what: "further flags", found: more.into() });
            }
        }
        if topology.has_keys() == has_keys {
            Ok(topology)
        } else {
            Err(DecodeError::BadValue { what: "keys", found: 0 })
        }
    }
}

impl Member {
    pub fn id(&self) -> NodeId {
        NodeId::of_name(&self.name)
    }
}

impl Topology {
    /// Creates the topology of a new cluster. If `cluster_id` is 0, the ID is derived from the other arguments. Members
    /// that create the cluster concurrently thus get the same ID. `access` is ignored unless all members have TLS keys.
    ///
    /// # Errors
    /// The members do not form a valid ring.
    pub fn found(
        (cluster_id, cluster): (u64, &str),
        vnode_bits: VNodeBits,
        mut members: Vec<Member>,
        mut keyspaces: Vec<Keyspace>,
        mut access: Access,
    ) -> Result<Topology, RingError> {
        // If any founding member runs a version without TLS, the whole cluster starts without TLS.
        if members.iter().any(|member| member.key.is_none()) {
            members.iter_mut().for_each(|member| member.key = None);
            access = Access::default();
        }
        members.sort_by(|one, other| one.name.cmp(&other.name));
        keyspaces.sort_by(|one, other| one.name.cmp(&other.name));
        let owners = Ring::lay_out(vnode_bits, ring_nodes(&members))?.owners().to_vec();
        let mut topology = Topology {
            cluster_id,
            cluster: cluster.to_owned(),
            epoch: 1,
            vnode_bits,
            members,
            owners,
            next: None,
            keyspaces,
            lost: Vec::new(),
            dropped: Vec::new(),
            sweeps: Sweeps::default(),
            access,
            backups: None,
            compressed: Vec::new(),
            quotas: Quotas::default(),
            site: Site::default(),
            options: TopologyOptions::default(),
        };
        if cluster_id == 0 {
            let mut bytes = Vec::new();
            topology.append(&mut bytes);
            topology.cluster_id = xxhash_rust::xxh3::xxh3_64(&bytes).max(1);
        }
        Ok(topology)
    }

    /// The keyspace `name`, with the N that it will have when the current ring change is complete.
    pub fn keyspace(&self, name: &str) -> Option<Keyspace> {
        let place = self.keyspaces.binary_search_by(|known| known.name.as_str().cmp(name)).ok()?;
        let known = &self.keyspaces[place];
        let replicas = self.next.as_ref().map_or(known.replicas, |goal| goal.replicas[place]);
        Some(Keyspace { replicas, ..known.clone() })
    }

    /// Returns the cluster as seen by its member `me`.
    ///
    /// # Errors
    /// The vnode owners do not form a valid ring. The members never agree on such a topology.
    pub fn view(&self, me: NodeId) -> Result<ClusterView, RingError> {
        let ring = Ring::from_owners(self.vnode_bits, ring_nodes(&self.members), &self.owners)?;
        let standing = self.is_suspended().then(|| self.standing());
        let next = standing.as_ref().or(self.next.as_ref()).map(|goal| self.next_ring(&ring, goal)).transpose()?;
        let (epoch, cluster_id, keyspaces) = (self.epoch, self.cluster_id, self.keyspaces.clone().into());
        let written_off =
            self.members.iter().filter(|member| self.lost(member).is_some_and(|lost| lost.is_written_off));
        let written_off = written_off.map(Member::id).collect();
        let (dropped, sweeps, access) = (self.dropped.clone(), self.sweeps, Arc::new(self.access.clone()));
        let (compressed, quotas) = (self.compressed.clone(), Arc::new(self.quotas_in_force()));
        Ok(ClusterView {
            epoch,
            cluster_id,
            me,
            ring,
            next,
            keyspaces,
            written_off,
            dropped,
            sweeps,
            access,
            compressed,
            quotas,
            options: self.options.clone(),
            corrections: self.time_corrections(),
            features: self.features(),
            writable_from: self.site.writable_from(),
            is_copying: self.site.is_copying(),
            site: Arc::new(self.site.clone()),
        })
    }

    fn further_flags(&self) -> u8 {
        let compression = if self.compressed.is_empty() { 0 } else { MORE_COMPRESSION };
        let split = if self.vnode_bits.split() == 0 { 0 } else { MORE_SPLIT };
        let site = if self.site.is_used() { MORE_SITE } else { 0 };
        let options = if self.has_options() { MORE_OPTIONS } else { 0 };
        compression | split | site | options | if self.quotas.is_empty() { 0 } else { MORE_QUOTAS }
    }

    /// Returns the member's entry in the list of lost data directories, if its current directory was declared lost.
    /// Returns `None` once the member has a new directory.
    pub fn lost(&self, member: &Member) -> Option<&LostDisk> {
        self.lost.iter().find(|lost| lost.disk == member.disk)
    }

    /// Returns the members that were not declared lost, or that have since rejoined with a new data directory.
    pub fn present(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| self.lost(member).is_none())
    }

    /// True if `node` was removed from the cluster, or its data directory `disk` was declared lost.
    pub fn is_over_for(&self, node: NodeId, disk: u64) -> bool {
        self.member(node).is_none() || self.lost.iter().any(|lost| lost.disk == disk)
    }

    /// True if the members have TLS keys, which means that the connections between them use TLS.
    pub fn has_keys(&self) -> bool {
        self.members.iter().any(|member| member.key.is_some())
    }

    /// Returns a copy of the topology without its users and certificate authorities. The copy is safe to send to a node
    /// that was removed from the cluster.
    #[must_use]
    pub fn without_secrets(&self) -> Topology {
        let access = if self.has_keys() { Access::closed() } else { Access::default() };
        Topology { access, quotas: Quotas::default(), site: self.site.without_login(), ..self.clone() }
    }

    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id() == node)
    }

    pub fn named(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    /// Returns the *keepers*: the members that vote on topology changes. Each change needs a majority of them.
    ///
    /// The keepers are the longest-standing members that store data, chosen from different racks where possible. A
    /// cluster of up to two members has one keeper. A cluster with at least five racks has five, and any other has
    /// three.
    pub fn keepers(&self) -> Vec<NodeId> {
        let mut members: Vec<&Member> = self.present().filter(|member| 0 < member.weight).collect();
        if members.is_empty() {
            members = self.present().collect();
        }
        members.sort_by_key(|member| member.since);
        let mut racks = BTreeSet::new();
        let (first, rest): (Vec<&Member>, Vec<&Member>) = members.iter().partition(|member| racks.insert(&member.rack));
        let count = match (members.len(), first.len()) {
            (..=2, _) => 1,
            (_, MEMBERS_KEEPING_MAX..) => MEMBERS_KEEPING_MAX,
            (..) => 3,
        };
        first.into_iter().chain(rest).take(count).map(|member: &Member| member.id()).collect()
    }
}

fn ring_nodes(members: &[Member]) -> Vec<RingNode> {
    let ring_node = |member: &Member| RingNode {
        peer_addr: member.peer_addr.clone(),
        key: member.key,
        ..RingNode::new(&member.name, &member.rack)
    };
    members.iter().map(ring_node).collect()
}
