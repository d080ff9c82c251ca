//! Determines whether a set of node backups contains all keys, using the hash ring recorded in each backup.
//!
//! A virtual node is known to be covered only if its replicas' backups all record the same replica set. If the replica
//! set changed, a key may have moved from node A to node B. It is then in neither backup if A was backed up after the
//! move, and B before it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use rondo_protocol::node::NodeId;
use rondo_protocol::ring::{Ring, RingNode, Token, TokenRange, VNodeBits};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::Level;
use rondo_storage::backup::{BackupCoverage, BackupManifest, CoverKeyspace, CoverMember};
use serde::{Deserialize, Serialize};

/// Describes which keys may be missing from a set of backups, according to their manifests.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Coverage {
    /// The IDs of backups whose completeness cannot be checked, because an older version of rondo made them.
    pub unknown: Vec<String>,
    /// The names of the replicas that have no usable backup among the backups being checked.
    pub absent: BTreeSet<String>,
    /// The keyspaces in which keys may be missing from the backups.
    pub gaps: Vec<Gap>,
}

/// The part of a keyspace whose keys may be missing from a set of backups.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Gap {
    pub keyspace: String,
    /// The number of virtual nodes whose keys may be missing from the backups.
    pub vnodes: usize,
    pub of: usize,
}

/// Builds the topology section of a backup's manifest. That section is later used to determine which keys the backup
/// holds. If the backup is part of a cluster backup, `common` is the cluster backup's name.
pub fn cover_of(view: &ClusterView, common: Option<String>) -> BackupCoverage {
    let member = |node: &RingNode| CoverMember {
        name: node.name.clone(),
        rack: node.rack.clone(),
        is_written_off: view.written_off.contains(&node.id),
    };
    let millis = |ttl: Duration| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let keyspace = |keyspace: &Keyspace| CoverKeyspace {
        name: keyspace.name.clone(),
        replicas: keyspace.replicas,
        write: write_of(keyspace, view.copies_of(keyspace)),
        ttl_millis: keyspace.ttl.map(millis),
        ttl_max_millis: keyspace.ttl_max.map(millis),
    };
    BackupCoverage {
        has_filled_keys: true,
        is_unfinished: false,
        settings: None,
        order: None,
        disk: None,
        common,
        epoch: view.epoch,
        members: view.ring.nodes().iter().map(member).collect(),
        owners: view.ring.owners().to_vec(),
        keyspaces: view.keyspaces.iter().map(keyspace).collect(),
    }
}

/// Returns the write quorum (W) of `keyspace` at its default consistency level, if each key has `copies` replicas.
fn write_of(keyspace: &Keyspace, copies: u8) -> u8 {
    match keyspace.write {
        _ if keyspace.policy == ConflictPolicy::Register => copies / 2 + 1,
        Level::One => 1,
        Level::Default | Level::Quorum => copies / 2 + 1,
        Level::All => copies,
        Level::Count(count) => count.clamp(1, copies),
    }
}

/// One node's backup, with the ring that was current when the backup was made.
struct Source<'a> {
    manifest: &'a BackupManifest,
    cover: &'a BackupCoverage,
    /// The ring at the time of the backup. Backups with the same ring share one copy, because a large cluster's ring
    /// takes much memory.
    ring: Rc<Ring>,
    written_off: BTreeSet<NodeId>,
}

impl<'a> Source<'a> {
    fn new(manifest: &'a BackupManifest, known: &[Source<'a>]) -> Option<Source<'a>> {
        let cover = manifest.cover.as_ref()?;
        let is_same = |other: &&Source<'a>| other.cover.owners == cover.owners && other.cover.members == cover.members;
        let ring = match known.iter().rev().find(is_same) {
            Some(other) => Rc::clone(&other.ring),
            None => {
                let nodes = cover.members.iter().map(|member| RingNode::new(&member.name, &member.rack)).collect();
                let bits = VNodeBits::new(u8::try_from(cover.owners.len().checked_ilog2()?).ok()?)?;
                Rc::new(Ring::from_owners(bits, nodes, &cover.owners).ok()?)
            }
        };
        let gone = cover.members.iter().filter(|member| member.is_written_off);
        let written_off = gone.map(|member| NodeId::of_name(&member.name)).collect();
        Some(Source { manifest, cover, ring, written_off })
    }

    /// The replicas of `tokens` for a replication factor of `copies`, excluding nodes that an operator has declared
    /// permanently lost. The tokens must be within one virtual node.
    fn replicas(&self, tokens: TokenRange, copies: u8) -> BTreeSet<NodeId> {
        let list = self.ring.preference_list(self.ring.vnode(tokens.first)).iter().take(copies.max(1).into());
        list.filter(|node| !self.written_off.contains(node)).copied().collect()
    }

    /// The replication factor that `keyspace` had at the time of the backup; `None` if the backup is of another one.
    fn copies_of(&self, keyspace: &CoverKeyspace) -> Option<u8> {
        let is_included = self.manifest.keyspace.as_ref().is_none_or(|only| *only == keyspace.name);
        let then = self.cover.keyspaces.iter().find(|then| then.name == keyspace.name);
        is_included.then(|| then.map_or(keyspace.replicas, |then| then.replicas))
    }

    /// True if the backup has the keys of `keyspace` in `vnode`, from a time when these had the replicas `replicas`.
    fn holds(&self, keyspace: &CoverKeyspace, vnode: TokenRange, replicas: &BTreeSet<NodeId>) -> bool {
        self.copies_of(keyspace).is_some_and(|copies| self.replicas(vnode, copies) == *replicas)
            && !self.is_wounded(vnode)
    }

    /// True if the backup's manifest records lost data in a token range that overlaps `tokens`.
    fn is_wounded(&self, tokens: TokenRange) -> bool {
        let mut wounds = self.manifest.shards.iter().flat_map(|part| part.wounds.iter());
        wounds.any(|wound| wound.from < wound.to && wound.from <= tokens.last && tokens.first <= wound.to)
    }

    /// The tokens of the single objects in `tokens` that were unreadable when the backup was made.
    fn lost_objects(&self, tokens: TokenRange) -> BTreeSet<Token> {
        let wounds = self.manifest.shards.iter().flat_map(|part| part.wounds.iter());
        let objects = wounds.filter(|wound| wound.from == wound.to && tokens.contains(wound.from));
        objects.map(|wound| wound.from).collect()
    }
}

/// The backups of each node.
struct NodeBackups<'a> {
    /// The backup with the newest ring.
    latest: &'a Source<'a>,
    by_node: BTreeMap<NodeId, Vec<&'a Source<'a>>>,
    /// The nodes whose backups record no ring.
    unknown: BTreeSet<NodeId>,
}

/// The replicas of one virtual node whose backups lack keys.
struct Shortfall {
    without_backup: Vec<NodeId>,
    /// Those that could not read the object which most of them lack.
    without_object: Vec<NodeId>,
}

impl NodeBackups<'_> {
    /// Counts the virtual nodes in which keys of `keyspace` may be missing, and adds the replicas at fault to `absent`.
    fn count_uncovered(&self, keyspace: &CoverKeyspace, bits: VNodeBits, absent: &mut BTreeSet<NodeId>) -> usize {
        // An acknowledged write is on at least W replicas. It can be missing only if W or more have no backup of it.
        let write = usize::from(keyspace.write);
        let mut uncovered = 0;
        for vnode in bits.vnodes() {
            let Shortfall { without_backup, without_object } = self.shortfall(keyspace, bits.tokens(vnode));
            if write <= without_backup.len() + without_object.len() {
                uncovered += 1;
                absent.extend(without_object);
            }
            absent.extend(without_backup);
        }
        uncovered
    }

    fn shortfall(&self, keyspace: &CoverKeyspace, vnode: TokenRange) -> Shortfall {
        let replicas = self.latest.replicas(vnode, keyspace.replicas);
        let mut without_backup = Vec::new();
        let mut lacking: BTreeMap<Token, Vec<NodeId>> = BTreeMap::new();
        for node in &replicas {
            let all = self.by_node.get(node).into_iter().flatten();
            let usable = all.filter(|source| source.holds(keyspace, vnode, &replicas));
            let lost_in_all = usable.map(|source| source.lost_objects(vnode)).reduce(|one, other| &one & &other);
            if lost_in_all.is_none() && !self.unknown.contains(node) {
                without_backup.push(*node);
            }
            for token in lost_in_all.into_iter().flatten() {
                lacking.entry(token).or_default().push(*node);
            }
        }
        Shortfall { without_backup, without_object: lacking.into_values().max_by_key(Vec::len).unwrap_or_default() }
    }
}

/// Determines which keys may be missing from a set of backups. The newest hash ring in their manifests defines which
/// replicas are expected. For a chain of incremental backups, pass only the newest manifest.
pub fn judge<'a>(manifests: impl IntoIterator<Item = &'a BackupManifest>) -> Coverage {
    let mut coverage = Coverage::default();
    let (mut sources, mut unknown) = (Vec::new(), BTreeSet::new());
    for manifest in manifests {
        match Source::new(manifest, &sources) {
            Some(source) => {
                // Backups from rondo 0.1.0 omit keys that the node received by bulk transfer. Such a backup can still
                // be checked for gaps in the ring, but it cannot be proven complete.
                coverage.unknown.extend((!source.cover.has_filled_keys).then(|| manifest.id.clone()));
                sources.push(source);
            }
            None => {
                coverage.unknown.push(manifest.id.clone());
                unknown.insert(NodeId::of_name(&manifest.node));
            }
        }
    }
    let Some(latest) = sources.iter().max_by_key(|source| source.cover.epoch) else { return coverage };
    let mut by_node: BTreeMap<NodeId, Vec<&Source<'_>>> = BTreeMap::new();
    for source in &sources {
        by_node.entry(NodeId::of_name(&source.manifest.node)).or_default().push(source);
    }
    let backups = NodeBackups { latest, by_node, unknown };
    let mut absent = BTreeSet::new();
    // Cache the number of uncovered virtual nodes. It is the same for all keyspaces with the same replication
    // parameters.
    let mut known: BTreeMap<(u8, u8, Vec<Option<u8>>), usize> = BTreeMap::new();
    // Backups from before and after a split are compared by the finest virtual nodes.
    let bits =
        sources.iter().map(|source| source.ring.bits()).max_by_key(|bits| bits.get()).unwrap_or(latest.ring.bits());
    for keyspace in &latest.cover.keyspaces {
        let copies: Vec<Option<u8>> = sources.iter().map(|source| source.copies_of(keyspace)).collect();
        if copies.iter().all(Option::is_none) {
            continue;
        }
        let count = || backups.count_uncovered(keyspace, bits, &mut absent);
        let vnodes = *known.entry((keyspace.replicas, keyspace.write, copies)).or_insert_with(count);
        if 0 < vnodes {
            coverage.gaps.push(Gap { keyspace: keyspace.name.clone(), vnodes, of: bits.count() });
        }
    }
    coverage.absent = absent.iter().filter_map(|node| latest.ring.node(*node)).map(|node| node.name.clone()).collect();
    coverage
}

impl Coverage {
    /// Returns whether the backups hold every write that was acknowledged at its keyspace's default write consistency
    /// level. Returns `None` if that is unknown.
    pub fn is_whole(&self) -> Option<bool> {
        if self.gaps.is_empty() && !self.unknown.is_empty() { None } else { Some(self.gaps.is_empty()) }
    }

    /// Returns warnings about keys that may be missing from the backups, one per line. The list is empty if the backups
    /// of all replicas are present and can be checked.
    pub fn lines(&self) -> Vec<String> {
        let names = |names: &BTreeSet<String>| names.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let mut lines: Vec<String> = self
            .gaps
            .iter()
            .map(|Gap { keyspace, vnodes, of }| {
                let share = 100.0 * *vnodes as f64 / *of as f64;
                format!(
                    "keys of keyspace {keyspace} may be missing: the backups do not fully cover {vnodes} of {of} \
                     virtual nodes ({share:.1} %)"
                )
            })
            .collect();
        if !self.gaps.is_empty() {
            lines.push(format!(
                "no backup has the data of these nodes, or keys moved between the backups: {}. Back up all \
                 nodes while `rondo cluster status` shows no change",
                names(&self.absent)
            ));
        } else if !self.absent.is_empty() {
            lines.push(format!(
                "there is no backup of {} for this ring: all writes acknowledged at their keyspace's write \
                 level are included; writes that waited for fewer nodes may be missing",
                names(&self.absent)
            ));
        }
        if !self.unknown.is_empty() {
            lines.push(format!(
                "cannot check that every key is included: {} of the backups were made by a version that does \
                 not record this",
                self.unknown.len()
            ));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::samples::backup;
    use rondo_storage::backup::ShardPart;
    use rondo_storage::{Lsn, Wound, WoundCause};

    #[test]
    fn backups_of_all_nodes_in_one_ring_hold_every_key() {
        for copies in 1..=3 {
            let row = ["a", "b", "c"].map(|node| backup(node, 1, "a b c", copies));
            assert_eq!(judge(&row), Coverage::default());
            assert_eq!(judge(&row[1..]).is_whole(), Some(copies > 1), "of a quorum one is in any 2 backups");
            assert_eq!(judge(&row[1..]).absent, BTreeSet::from(["a".to_owned()]));
        }
    }

    #[test]
    fn an_unreadable_object_is_missing_if_a_quorum_of_backups_lacks_it() {
        let without = |node: &str, members: &str, copies: u8, token: Token| {
            let (cause, what) = (WoundCause::StoreRot, String::new());
            let wound = Wound { from: token, to: token, upto: Lsn(1), keys: Some(1), cause, what, found_at_unix: 0 };
            let shards = vec![ShardPart { wounds: vec![wound].into(), ..ShardPart::default() }];
            BackupManifest { shards, ..backup(node, 1, members, copies) }
        };
        assert_eq!(judge([&without("a", "a", 1, Token(7))]).is_whole(), Some(false));
        let of_three = |tokens: [Token; 3]| [0, 1, 2].map(|at| without(["a", "b", "c"][at], "a b c", 3, tokens[at]));
        assert_eq!(judge(&of_three([7, 8, 9].map(Token))), Coverage::default());
        assert_eq!(judge(&of_three([7, 7, 9].map(Token))).is_whole(), Some(false));
    }

    #[test]
    fn keys_that_moved_between_the_backups_are_noticed() {
        for copies in 1..=3 {
            let early = ["d", "e"].map(|node| backup(node, 1, "a b c", copies));
            let late = ["a", "b", "c"].map(|node| backup(node, 2, "a b c d e", copies));
            let coverage = judge(&[&early[..], &late[..]].concat());
            assert_eq!(coverage.is_whole(), Some(false), "{copies} copies");
            assert!(coverage.absent.contains("d") && coverage.absent.contains("e"), "{coverage:?}");
            let again = ["d", "e"].map(|node| backup(node, 3, "a b c d e", copies));
            assert_eq!(judge(&[&again[..], &late[..]].concat()), Coverage::default(), "an epoch that moves no keys");
        }
    }

    #[test]
    fn a_backup_that_does_not_say_what_it_holds_proves_nothing() {
        let mut row = ["a", "b"].map(|node| backup(node, 1, "a b", 1));
        row[1].cover.as_mut().expect("it has one").has_filled_keys = false;
        assert_eq!(judge(&row).is_whole(), None, "it may lack the keys of a bulk fill");
        row[1].cover = None;
        assert_eq!(judge(&row).unknown, ["b-1"]);
        assert_eq!(judge(&row).is_whole(), None);
        assert_eq!(judge(&row[..1]).is_whole(), Some(false));
        row[0].cover = None;
        assert_eq!(judge(&row).is_whole(), None);
    }
}
