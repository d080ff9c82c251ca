//! Backups of one node. They are made while the node serves requests, stored in a directory or a bucket, and read in
//! ring order.
//!
//! A backup merges each shard's runs into new files, and is published with its manifest once all shards are copied. A
//! restore either reads the newest record of each key and writes it to a cluster, or installs the files in a data
//! directory (`place`). An increment reads only what the journal of the runs names as changed (`runs::journal`).
//!
//! ```text
//! copy_shard: the runs of a shard, merged ─► runs of the backup: DIR/ID.partial ──all shards──► manifest, rename: DIR/ID
//! Chain::resolve ─► ChainReader: each key's newest record, in ring order ─► the ring of a cluster
//!                └► place: the same runs in a data directory
//! ```
//! This module treats records as bytes. The caller decodes them, and merges the records that several nodes have for one
//! key.

mod bookmark;
mod bucket;
mod chain;
mod copy;
mod disk;
mod error;
mod head;
mod manifest;
mod medium;
mod name;
mod parallel;
mod partial;
mod place;
mod prefetch;
mod reader;
mod repository;
mod snapshot;
mod verify;

pub use bookmark::ShardBookmark;
pub use bucket::{Bucket, ListedFile, MultipartUpload};
pub use chain::Chain;
pub use copy::{CopiedShard, copy_shard};
#[cfg(any(test, feature = "testing"))]
pub(crate) use copy::{CopyTarget, copy_records};
pub use error::BackupError;
pub use head::{BackupHead, HeadPart};
pub use manifest::{BackupCoverage, BackupManifest, CoverKeyspace, CoverMember, KeyspaceRule, RunFile, ShardPart};
pub use medium::Medium;
pub use name::{backup_id, common_name, millis_of, node_of};
pub use partial::Partial;
pub use place::place;
pub use reader::{ChainReader, Losses};
pub use repository::{Listed, Listing, Repository};
pub use snapshot::ShardSnapshot;
pub use verify::{Verified, verify_backup};
