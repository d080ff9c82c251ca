//! What a backup holds.

use super::bucket::ListedFile;
use crate::checked_json::{CheckedJson, Fault};
use crate::wounds::{Wound, WoundCause, Wounds};
use serde::{Deserialize, Serialize};

/// The manifest's name in the directory of a backup.
pub(super) const MANIFEST: &str = "manifest";
const FORMAT: CheckedJson = CheckedJson::new("backup", 3);

/// What a backup is and what it holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupManifest {
    /// Its name: the time in UTC, then the node. Names sort by time.
    pub id: String,
    /// The backup that it is an increment of.
    pub parent: Option<String>,
    /// When it was begun, in seconds since 1970.
    pub created_unix: u64,
    /// The cluster, in hexadecimal digits.
    pub cluster: String,
    pub node: String,
    /// The node's incarnation.
    pub incarnation: u32,
    /// b: the ring has 2^b virtual nodes.
    pub vnode_bits: u8,
    /// The only keyspace in it; all of them if none is named.
    pub keyspace: Option<String>,
    /// The keyspaces of the cluster when it was made.
    pub keyspaces: Vec<KeyspaceRule>,
    /// What it has of each shard.
    pub shards: Vec<ShardPart>,
    /// What the cluster looked like when it was made; not known of backups of older versions.
    #[serde(skip)]
    pub cover: Option<Cover>,
}

/// What the cluster looked like when a backup was made: it tells which keys the node was to have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cover {
    /// The backup of the whole cluster that this one is a part of: the time when it was ordered.
    pub common: Option<String>,
    /// The epoch of the cluster.
    pub epoch: u64,
    /// The members, sorted by name.
    pub members: Vec<CoverMember>,
    /// For each virtual node the place of its owner among the members: with the racks it tells who its replicas are.
    pub owners: Vec<u16>,
    pub keyspaces: Vec<CoverKeyspace>,
    /// The backup includes the objects of bulk fills. Version 0.1.0 left them out.
    #[serde(default)]
    pub has_filled_keys: bool,
    /// The backup has only the files that were finished when it was interrupted, or so far.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_unfinished: bool,
    /// The keyspaces, users and authorities of the cluster, in base64. Opaque here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<String>,
}

/// A member of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CoverMember {
    pub name: String,
    pub rack: String,
    /// It was given up for good, so that its copies do not count.
    #[serde(default)]
    pub is_written_off: bool,
}

/// What is true of the keys of a keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CoverKeyspace {
    pub name: String,
    /// How many nodes keep each key.
    pub replicas: u8,
    /// How many of them a write waits for that does not say.
    pub write: u8,
    /// How long a value stays whose writer does not say, in milliseconds; `None`: as long as it may.
    #[serde(default)]
    pub ttl_millis: Option<u64>,
    /// The longest time that a value may stay, in milliseconds; `None`: for ever.
    #[serde(default)]
    pub ttl_max_millis: Option<u64>,
}

/// The entry among the keyspaces that holds the [`Cover`], as JSON in place of the policy. No keyspace is called so, and version 3 has no
/// other field that its first readers would let pass.
const COVER: &str = "";

/// A keyspace and how its concurrent versions meet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyspaceRule {
    pub name: String,
    /// `lww` or `siblings`.
    pub policy: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShardPart {
    pub shard: u16,
    /// The lineage of its record numbers.
    pub lineage: u64,
    /// All records up to this one are in the backup, its parents counted.
    pub upto: u64,
    /// It holds records past this one: 0 for all, the parent's `upto` for an increment.
    pub after: u64,
    /// The largest clock bound up to there.
    pub hlc_bound: u64,
    /// Its files, one after the other on the ring.
    pub runs: Vec<RunFile>,
    /// What the shard had lost before, and what could not be read when it was made.
    pub wounds: Wounds,
}

/// A file of records: a run, as the sorted store writes them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunFile {
    pub name: String,
    pub bytes: u64,
    /// CRC-32C of all of it.
    pub crc32c: u32,
    pub records: u64,
    /// The token of the first one, and that of the last.
    pub from: u128,
    /// See `from`.
    pub to: u128,
}

impl RunFile {
    /// How the file at `place` of a shard's part is called.
    pub(super) fn name(shard: u16, place: usize) -> String {
        format!("shard-{shard:03}-{place:04}.run")
    }
}

impl BackupManifest {
    pub fn cluster_id(&self) -> Option<u128> {
        u128::from_str_radix(&self.cluster, 16).ok()
    }

    /// All its files of records.
    pub(super) fn runs(&self) -> impl Iterator<Item = &RunFile> {
        self.shards.iter().flat_map(|part| &part.runs)
    }

    pub fn records(&self) -> u64 {
        self.runs().map(|file| file.records).sum()
    }

    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.runs().map(|file| file.bytes).sum()
    }

    /// Is something missing that the node held? Says what.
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

    /// True if it was interrupted. It then serves only as the parent of the next backup.
    pub fn is_unfinished(&self) -> bool {
        self.cover.as_ref().is_some_and(|cover| cover.is_unfinished)
    }

    /// Describes the first of its files that is not among `found`, or has another length there.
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
        let Some(cover) = &self.cover else { return FORMAT.encode(self) };
        let mut whole = self.clone();
        let cover = serde_json::to_string(cover).expect("plain data always serializes");
        whole.keyspaces.push(KeyspaceRule { name: COVER.to_owned(), policy: cover });
        FORMAT.encode(&whole)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<BackupManifest, Fault> {
        let mut manifest: BackupManifest = FORMAT.decode(bytes)?;
        let cover = manifest.keyspaces.extract_if(.., |rule| rule.name == COVER).last();
        // The checksum is right, so one that cannot be read is of a later version: then it is not known.
        manifest.cover = cover.and_then(|cover| serde_json::from_str(&cover.policy).ok());
        manifest.check().map_err(Fault::Bad)?;
        Ok(manifest)
    }

    /// What a checksum cannot know: that names stay inside the directory, and numbers are numbers.
    fn check(&self) -> Result<(), String> {
        if self.cluster_id().is_none() || !(1..=16).contains(&self.vnode_bits) {
            return Err("its cluster or vnode bits are invalid".to_owned());
        }
        if !self.shards.iter().map(|part| part.shard).eq(0..self.shards.len() as u16) || self.shards.is_empty() {
            return Err("its shards are not numbered consecutively".to_owned());
        }
        let sum = |of: fn(&RunFile) -> u64| self.runs().try_fold(0_u64, |sum, file| sum.checked_add(of(file)));
        if sum(|file| file.records).is_none() || sum(|file| file.bytes).is_none() {
            return Err("its record or byte count is out of range".to_owned());
        }
        for part in &self.shards {
            let mut names = part.runs.iter().enumerate();
            if let Some((_, file)) = names.find(|(place, file)| file.name != RunFile::name(part.shard, *place)) {
                return Err(format!("shard {} has a file called {:?}", part.shard, file.name));
            }
            if !part.runs.is_sorted_by(|file, next| file.from < next.from) {
                return Err(format!("the files of shard {} are not in ring order", part.shard));
            }
        }
        Ok(())
    }
}
