//! The manifest, which describes the content of a backup.

use super::bucket::ListedFile;
use super::name::millis_of;
use crate::checked_json::{CheckedJson, Fault};
use crate::record::TokenNumber;
use crate::runs::RunSetMark;
use crate::wounds::{Wound, WoundCause, Wounds};
use rondo_protocol::ring::Token;
use serde::{Deserialize, Serialize};

/// The manifest's name in the directory of a backup.
pub(super) const MANIFEST: &str = "manifest";
const FORMAT: CheckedJson = CheckedJson::new("backup", 3);

/// The metadata and the file list of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupManifest {
    /// The name of the backup: the time in UTC, then the node. Names sort by time.
    pub id: String,
    /// The ID of the backup that this one builds on, if this is an incremental backup.
    pub parent: Option<String>,
    /// The start time, in seconds since 1970.
    pub created_unix: u64,
    /// The cluster ID, in hexadecimal.
    pub cluster: String,
    pub node: String,
    /// The node's incarnation number, which changes after a crash or a data loss.
    pub incarnation: u32,
    /// The base-2 logarithm of the number of virtual nodes in the ring.
    pub vnode_bits: u8,
    /// The keyspace, if the backup is limited to one.
    pub keyspace: Option<String>,
    /// The keyspaces that the cluster had at the time of the backup.
    pub keyspaces: Vec<KeyspaceRule>,
    /// The metadata and files of each shard, in shard order.
    pub shards: Vec<ShardPart>,
    /// The cluster topology at the time of the backup. `None` in backups made by older versions of rondo.
    #[serde(skip)]
    pub cover: Option<BackupCoverage>,
}

/// The topology at the time of a backup. It determines which keys the node should hold.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupCoverage {
    /// The name of the cluster-wide backup that this backup belongs to, if any. The name is the time at which that
    /// backup was requested.
    pub common: Option<String>,
    /// The epoch of the cluster's topology.
    pub epoch: u64,
    /// The members, sorted by name.
    pub members: Vec<CoverMember>,
    /// For each virtual node, the index of its owner in `members`. After a split there are more than the manifest's
    /// `vnode_bits` say. The owners and their racks determine the replicas.
    pub owners: Vec<u16>,
    pub keyspaces: Vec<CoverKeyspace>,
    /// True if the backup includes the objects that the node received from other replicas in bulk transfers during
    /// repair. Backups made by version 0.1.0 lack these objects.
    #[serde(default)]
    pub has_filled_keys: bool,
    /// True if the backup is in progress or was interrupted, and thus contains only the files finished so far.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_unfinished: bool,
    /// The cluster's keyspaces, users and certificate authorities, base64-encoded. This crate does not parse them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<String>,
    /// See [`BackupManifest::order`]. `None` in backups made by version 0.2.0 or earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<u64>,
    /// The ID of the node's data directory; a copy of a directory has another one. `None` in backups made by version
    /// 0.2.0 or earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<u64>,
}

/// A member of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CoverMember {
    pub name: String,
    pub rack: String,
    /// True if the member's data was written off, so that its copies do not count as replicas.
    #[serde(default)]
    pub is_written_off: bool,
}

/// The replication and TTL settings of a keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CoverKeyspace {
    pub name: String,
    /// How many nodes keep each key.
    pub replicas: u8,
    /// The default number of replicas that a write waits for.
    pub write: u8,
    /// The default TTL in milliseconds; `None` means the maximum.
    #[serde(default)]
    pub ttl_millis: Option<u64>,
    /// The maximum TTL in milliseconds; `None` means unlimited.
    #[serde(default)]
    pub ttl_max_millis: Option<u64>,
}

/// The name of a dummy keyspace entry in the manifest; no real keyspace has this name. The entry's `policy` field
/// carries the cluster topology ([`BackupCoverage`]) as JSON. A separate field is not possible, because the earliest
/// programs that read manifest version 3 reject unknown fields.
const COVER: &str = "";

/// The content of that entry.
#[derive(Serialize, Deserialize)]
struct StoredCover {
    #[serde(flatten)]
    cover: BackupCoverage,
    /// [`ShardPart::mark`] of each shard; empty if none has one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    marks: Vec<Option<RunSetMark>>,
}

/// A keyspace and its conflict policy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyspaceRule {
    pub name: String,
    /// The conflict policy: `lww` or `siblings`.
    pub policy: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShardPart {
    pub shard: u16,
    /// A random ID that identifies the history of the shard's write-ahead log. LSNs are comparable only if they have
    /// the same lineage ID.
    pub lineage: u64,
    /// The last LSN of this shard that the backup and its parents cover.
    pub upto: u64,
    /// The backup holds the writes after this log sequence number. It is 0 for a full backup, and the parent backup's
    /// `upto` for an incremental one.
    pub after: u64,
    /// An upper bound on the timestamps that the shard's hybrid logical clock has issued, as of log sequence number
    /// `upto`. It is the largest such bound written to the log up to that point.
    pub hlc_bound: u64,
    /// The shard's run files, in ring order.
    pub runs: Vec<RunFile>,
    /// The ranges missing from the backup: data that the shard had already lost, and data that was unreadable during
    /// the backup.
    pub wounds: Wounds,
    /// The runs of the shard that the backup and its parents are a complete copy of. `None` if the backup is unfinished,
    /// has wounds, or was made by version 0.4.0 or earlier. It is stored with the cover.
    #[serde(skip)]
    pub mark: Option<RunSetMark>,
}

/// The manifest entry of one run file of a backup. The file has the same format as a run of the sorted store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunFile {
    pub name: String,
    pub bytes: u64,
    /// CRC-32C of the whole file.
    pub crc32c: u32,
    pub records: u64,
    /// The token of the first record.
    #[serde(with = "TokenNumber")]
    pub from: Token,
    /// The token of the last record.
    #[serde(with = "TokenNumber")]
    pub to: Token,
}

impl ShardPart {
    /// The `since` in the footer of file number `index`: the store's last LSN before the file was added. If the previous
    /// file is lost, this tells which LSNs it covered.
    pub(super) fn since(&self, index: usize) -> u64 {
        if index == 0 { self.after } else { self.upto }
    }
}

impl RunFile {
    /// Returns the name of a backup's run file, given the shard and the file's index `place` within that shard.
    pub(super) fn name(shard: u16, place: usize) -> String {
        format!("shard-{shard:03}-{place:04}.run")
    }
}

impl BackupManifest {
    pub fn cluster_id(&self) -> Option<u128> {
        u128::from_str_radix(&self.cluster, 16).ok()
    }

    /// The position of the backup among those of its repository: a later backup has a higher one, even if a clock was
    /// wrong. While all clocks are right, it is the start time in milliseconds since 1970.
    pub fn order(&self) -> u64 {
        self.cover.as_ref().and_then(|cover| cover.order).or_else(|| millis_of(&self.id)).unwrap_or(0)
    }

    /// The run files of all shards.
    pub(super) fn runs(&self) -> impl Iterator<Item = &RunFile> {
        self.shards.iter().flat_map(|part| &part.runs)
    }

    pub fn records(&self) -> u64 {
        self.runs().map(|file| file.records).sum()
    }

    /// The total size of the backup's run files, in bytes.
    pub fn bytes(&self) -> u64 {
        self.runs().map(|file| file.bytes).sum()
    }

    /// Returns messages that describe which of the node's data is missing from the backup: unreadable objects and lost
    /// token ranges.
    pub fn losses(&self) -> Vec<String> {
        let of_shard = |part: &ShardPart| {
            let is_object = |wound: &&Wound| wound.from == wound.to && wound.cause == WoundCause::StoreRot;
            let (objects, ranges): (Vec<_>, Vec<_>) = part.wounds.iter().partition(is_object);
            let unreadable: u64 = objects.iter().map(|wound| wound.keys.unwrap_or(1)).sum();
            let unreadable = (0 < unreadable).then(|| format!("shard {}: {unreadable} unreadable objects", part.shard));
            let ranges = ranges.into_iter().map(|Wound { from, to, what, cause, .. }| {
                format!("shard {}: tokens from {from:032x} to {to:032x}: {what} ({cause})", part.shard)
            });
            unreadable.into_iter().chain(ranges).collect::<Vec<_>>()
        };
        self.shards.iter().flat_map(of_shard).collect()
    }

    /// True if the backup was interrupted. Such a backup can only serve as the parent of the next backup, which then
    /// copies just the missing records.
    pub fn is_unfinished(&self) -> bool {
        self.cover.as_ref().is_some_and(|cover| cover.is_unfinished)
    }

    /// Describes the first run file of the backup that is missing from the listing `found`, or has the wrong length.
    pub(super) fn missing_file(&self, found: &[ListedFile]) -> Option<String> {
        self.runs().find_map(|RunFile { name, bytes, .. }| {
            match found.iter().find(|file| file.name == *name).and_then(|file| file.bytes) {
                None => Some(format!("its file {name} is missing")),
                Some(found) => {
                    (found != *bytes).then(|| format!("its file {name} has {found} bytes instead of {bytes}"))
                }
            }
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let Some(cover) = self.cover.clone() else { return FORMAT.encode(self) };
        let mut whole = self.clone();
        let has_marks = self.shards.iter().any(|part| part.mark.is_some());
        let marks = if has_marks { self.shards.iter().map(|part| part.mark).collect() } else { Vec::new() };
        let cover = serde_json::to_string(&StoredCover { cover, marks }).expect("plain data always serializes");
        whole.keyspaces.push(KeyspaceRule { name: COVER.to_owned(), policy: cover });
        FORMAT.encode(&whole)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<BackupManifest, Fault> {
        let mut manifest: BackupManifest = FORMAT.decode(bytes)?;
        let cover = manifest.keyspaces.extract_if(.., |rule| rule.name == COVER).last();
        // Treat a stored topology that fails to parse as absent. The manifest's checksum is valid, so this is not
        // damage: a newer version of rondo wrote it.
        if let Some(StoredCover { cover, marks }) = cover.and_then(|cover| serde_json::from_str(&cover.policy).ok()) {
            manifest.cover = Some(cover);
            manifest.shards.iter_mut().zip(marks).for_each(|(part, mark)| part.mark = mark);
        }
        manifest.check().map_err(Fault::Bad)?;
        Ok(manifest)
    }

    /// Validates the manifest beyond its checksum: file names must stay inside the backup's directory, and numbers must
    /// be in range.
    fn check(&self) -> Result<(), String> {
        if self.cluster_id().is_none() || !(1..=16).contains(&self.vnode_bits) {
            return Err("the backup manifest's cluster ID or `vnode-bits` value is invalid".to_owned());
        }
        if !self.shards.iter().map(|part| part.shard).eq(0..self.shards.len() as u16) || self.shards.is_empty() {
            return Err("the shards in the backup manifest are not numbered consecutively".to_owned());
        }
        let sum = |of: fn(&RunFile) -> u64| self.runs().try_fold(0_u64, |sum, file| sum.checked_add(of(file)));
        if sum(|file| file.records).is_none() || sum(|file| file.bytes).is_none() {
            return Err("a record or byte count in the backup manifest is out of range".to_owned());
        }
        for part in &self.shards {
            let mut names = part.runs.iter().enumerate();
            if let Some((_, file)) = names.find(|(place, file)| file.name != RunFile::name(part.shard, *place)) {
                return Err(format!("shard {} has an unexpected file name {:?}", part.shard, file.name));
            }
            if !part.runs.is_sorted_by(|file, next| file.from < next.from) {
                return Err(format!("the files of shard {} are not listed in token order", part.shard));
            }
        }
        Ok(())
    }
}
