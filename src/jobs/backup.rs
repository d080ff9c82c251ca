//! The job that backs up this node. It validates the request, copies the files of each shard on a separate thread, and
//! finally writes the manifest, which marks the backup as complete.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_common::admin_api::jobs::{BackupParams, BackupResult, JobResult};
use rondo_common::backups::coverage::{cover_of, judge};
use rondo_common::backups::{Location, RetryPolicy};
use rondo_common::clock::unix_millis;
use rondo_common::config::keyspaces::policy_word;
use rondo_common::text::counted;
use rondo_protocol::access::Access;
use rondo_protocol::topology::{ClusterSettings, Site, Topology};
use rondo_protocol::view::Keyspace;
use rondo_shards::{JobStart, Node};
use rondo_storage::Keyring;
use rondo_storage::backup::{
    BackupCoverage, BackupError, BackupManifest, Chain, CopiedShard, KeyspaceRule, Partial, Repository, ShardBookmark,
    ShardPart, ShardSnapshot, backup_id, copy_shard, millis_of,
};
use serde_json::Map;

use super::backup_parent::{Base, NextBackup};
use super::{Ended, Job, JobState, NotBegun, after_checkpoint, on_each_shard};
use crate::backups::ScheduledPlace;
use crate::limits::BACKUP_LOOKS_MAX;
use crate::supervisor::Lifecycle;

/// A validated request to back up this node.
pub(super) struct Plan {
    params: BackupParams,
    /// The manifest of the new backup. It does not list the backup's files yet.
    pub(super) manifest: BackupManifest,
    lineages: Vec<u64>,
    disk: u64,
    data: PathBuf,
    keyring: Keyring,
    /// The name of the cluster backup that this backup is part of.
    common: Option<String>,
    /// `None` unless the backup goes to the place of the schedule.
    scheduled: Option<ScheduledPlace>,
}

/// A shard's state after its checkpoint, its bookmark, and a snapshot of its data files.
type Store = (JobStart, ShardBookmark, ShardSnapshot);

/// The reads of a backup.
#[derive(Clone, Copy)]
struct Reads {
    /// The bytes of earlier backups that were verified.
    verified_bytes: u64,
    /// The bytes that the copies of the shards have read.
    copy_bytes: u64,
    /// The mean of [`CopiedShard::compared_share`].
    compared_share: f64,
}

/// Validates a backup request against the node's state. If the destination is a directory, also checks that it can be
/// opened and that the requested parent backup is suitable. For S3, which may be slow to respond, the backup job makes
/// those checks later.
pub(super) fn plan(lifecycle: &Lifecycle, params: BackupParams, common: Option<String>) -> Result<Plan, NotBegun> {
    let mut plan = draft(lifecycle, params, common)?;
    let view = lifecycle.with_node(|node| node.status().view).ok_or(NotBegun::NotServing)?;
    check_has_all_keys(&view.site).map_err(NotBegun::bad)?;
    let schedule = lifecycle.with_node(Node::topology).flatten().ok_or(NotBegun::NotServing)?.backups;
    plan.scheduled = schedule.and_then(|schedule| ScheduledPlace::of(&plan.params.to, &schedule, &plan.data));
    if let Location::Directory(_) = plan.params.to {
        let repository = plan.open(RetryPolicy::brief()).map_err(NotBegun::bad)?;
        plan.next_in(&repository).check_named_parent().map_err(NotBegun::bad)?;
    }
    Ok(plan)
}

/// Validates a backup request against the node's state, without regard to its destination.
fn draft(lifecycle: &Lifecycle, params: BackupParams, common: Option<String>) -> Result<Plan, NotBegun> {
    let seen = |node: &Node| (node.status(), node.lineages().to_vec(), node.data().to_owned(), node.keyring().clone());
    let (status, lineages, data, keyring) = lifecycle.with_node(seen).ok_or(NotBegun::NotServing)?;
    if params.full && params.parent.is_some() {
        return Err(NotBegun::bad(
            "a full backup cannot have a parent; omit the parent, or make an incremental backup",
        ));
    }
    if let Some(keyspace) = &params.keyspace
        && !status.view.keyspaces.iter().any(|known| known.name == *keyspace)
    {
        return Err(NotBegun::bad(format!("there is no keyspace {keyspace:?}")));
    }
    let millis = unix_millis();
    let manifest = BackupManifest {
        id: backup_id(millis, &status.name),
        parent: None,
        created_unix: millis / 1000,
        cluster: format!("{:032x}", status.view.cluster_id),
        node: status.name,
        incarnation: status.incarnation,
        vnode_bits: status.view.ring.bits().unsplit().get(),
        keyspace: params.keyspace.clone(),
        keyspaces: Vec::new(),
        shards: Vec::new(),
        cover: None,
    };
    let disk = lifecycle.with_node(Node::disk_id).ok_or(NotBegun::NotServing)?;
    Ok(Plan { params, manifest, lineages, disk, data, keyring, common, scheduled: None })
}

fn check_has_all_keys(site: &Site) -> Result<(), String> {
    if !site.may_be_backed_up() {
        return Err("this standby has not copied all keys, so a backup would lack some: back up the primary, or wait \
                    until `rondo standby status` shows a complete copy"
            .to_owned());
    }
    Ok(())
}

/// Checks that this node can write backups to `to`, and creates that place if it is missing.
pub(crate) fn check_target(lifecycle: &Lifecycle, to: Location) -> Result<(), NotBegun> {
    let plan = draft(lifecycle, BackupParams::scheduled(to, 0), None)?;
    plan.open(RetryPolicy::brief()).and_then(|repository| repository.check_writable(plan.disk)).map_err(NotBegun::bad)
}

pub(super) fn run(lifecycle: &Lifecycle, plan: &Plan, job: &Job) -> Ended {
    let made = plan.open(RetryPolicy::Patient { stop: Arc::clone(&job.stop) }).and_then(|repository| {
        let verification = job.follow(1).remove(0);
        let base = plan.next_in(&repository).choose(&|bytes| {
            verification.bytes.fetch_add(bytes, Ordering::Relaxed);
            if job.stop.load(Ordering::Acquire) { Err(BackupError::Cut) } else { Ok(()) }
        })?;
        let verified_bytes = verification.bytes.load(Ordering::Relaxed);
        match make(lifecycle, plan, &repository, &base, verified_bytes, job) {
            Err(BackupError::Parent(why)) if plan.params.parent.is_none() && job.clear_stop() => {
                make(lifecycle, plan, &repository, &Base::Full(Some(format!("its parent: {why}"))), verified_bytes, job)
            }
            made => made,
        }
    });
    made.unwrap_or_else(|error| {
        let state = if job.is_cancelled() { JobState::Cancelled } else { JobState::Failed };
        Ended { state, ..Ended::failed(error) }
    })
}

impl Plan {
    fn open(&self, retry: RetryPolicy) -> Result<Repository, BackupError> {
        let was_used = self.scheduled.as_ref().map_or(Ok(false), ScheduledPlace::was_used)?;
        let medium = self.params.to.open_for_node(&self.data, retry, was_used)?;
        let cluster_id = self.manifest.cluster_id().unwrap_or_default();
        if was_used {
            return Repository::reopen(medium, &self.keyring, cluster_id);
        }
        let repository = Repository::create(medium, &self.keyring, cluster_id)?;
        self.scheduled.iter().for_each(ScheduledPlace::note_use);
        Ok(repository)
    }

    fn next_in<'a>(&'a self, repository: &'a Repository) -> NextBackup<'a> {
        NextBackup {
            repository,
            params: &self.params,
            manifest: &self.manifest,
            lineages: &self.lineages,
            disk: self.disk,
        }
    }
}

fn make(
    lifecycle: &Lifecycle,
    plan: &Plan,
    repository: &Repository,
    base: &Base,
    verified_bytes: u64,
    job: &Job,
) -> Result<Ended, BackupError> {
    let (mut manifest, parents) = match base {
        Base::Increment(chain) => {
            (BackupManifest { parent: Some(chain.newest().id.clone()), ..plan.manifest.clone() }, Some(&**chain))
        }
        // Generate a new backup ID. A failed attempt at an incremental backup may already have used the planned ID.
        Base::Full(_) => {
            (BackupManifest { id: backup_id(unix_millis(), &plan.manifest.node), ..plan.manifest.clone() }, None)
        }
    };
    // The coordinator's clock counts too, because members with separate directories do not see each other's heads.
    let now = unix_millis().max(plan.common.as_deref().and_then(millis_of).unwrap_or(0));
    let head = repository.next_head(&manifest.node, plan.disk, now)?;
    let partial = repository.begin(&manifest.id, &manifest.node)?;
    let copied = look(lifecycle, plan, repository, &mut manifest, head.order, job).and_then(|stores| {
        manifest.shards = stores.iter().map(|(start, ..)| empty_part(start, parents)).collect();
        partial.make_resumable(&manifest);
        let (bookmarks, snapshots): (Vec<_>, _) =
            stores.into_iter().map(|(_, bookmark, taken)| (bookmark, taken)).unzip();
        Ok((copy(&manifest, parents, &partial, snapshots, job)?, bookmarks))
    });
    let (shards, bookmarks) = match copied {
        Ok(copied) => copied,
        Err(error) => {
            partial.discard();
            return Err(error);
        }
    };
    let reads = Reads {
        verified_bytes,
        copy_bytes: shards.iter().map(|shard| shard.read_bytes).sum(),
        compared_share: shards.iter().map(|shard| shard.compared_share).sum::<f64>() / shards.len() as f64,
    };
    manifest.shards = shards.into_iter().map(|shard| shard.part).collect();
    let path = partial.finish(&manifest)?;
    repository.write_head(head, &manifest)?;
    bookmarks.iter().for_each(ShardBookmark::confirm);
    Ok(describe(&manifest, base, &path, reads))
}

fn describe(manifest: &BackupManifest, base: &Base, path: &Path, reads: Reads) -> Ended {
    let losses = manifest.losses();
    let (full_because, resumes) = match base {
        Base::Full(why) => (why.as_ref(), false),
        Base::Increment(chain) => (None, chain.newest().is_unfinished()),
    };
    let common = manifest.cover.as_ref().and_then(|cover| cover.common.as_ref());
    let is_good = common.is_none() && manifest.keyspace.is_none() && losses.is_empty();
    let result = BackupResult {
        backup: manifest.id.clone(),
        parent: manifest.parent.clone(),
        full_because: full_because.cloned(),
        resumes,
        path: path.display().to_string(),
        records: manifest.records(),
        bytes: manifest.bytes(),
        losses: losses.clone(),
        common: common.cloned(),
        epoch: manifest.cover.as_ref().map(|cover| cover.epoch),
        good: is_good && judge([manifest]).is_whole() == Some(true),
        read_bytes: reads.copy_bytes,
        verified_bytes: reads.verified_bytes,
        compared_share: manifest.parent.is_some().then_some(reads.compared_share),
        unknown: Map::new(),
    };
    let (state, message) = match losses.first() {
        None => (JobState::Done, String::new()),
        Some(first) => (
            JobState::Damaged,
            format!("some data could not be read ({}); the first error: {first}", counted(losses.len(), "error")),
        ),
    };
    Ended { state, message, result: Some(JobResult::Backup(result)) }
}

/// Checkpoints every shard, and takes the snapshots that the backup copies. Records the current topology in `manifest`.
/// Starts over if the topology changed in the meantime, because keys may have moved between nodes.
fn look(
    lifecycle: &Lifecycle,
    plan: &Plan,
    repository: &Repository,
    manifest: &mut BackupManifest,
    order: u64,
    job: &Job,
) -> Result<Vec<Store>, BackupError> {
    let view = || lifecycle.with_node(|node| node.status().view).ok_or(BackupError::Cut);
    for _ in 0..BACKUP_LOOKS_MAX {
        let before = view()?;
        check_has_all_keys(&before.site).map_err(BackupError::unfit)?;
        // A restore merges the members' objects without the corrections of the time.
        let is_retiming =
            |node: &Node| node.future_keys().is_none_or(|shards| shards.iter().any(|shard| shard.has_unretimed));
        if before.is_retiming() && lifecycle.with_node(is_retiming).ok_or(BackupError::Cut)? {
            return Err(BackupError::unfit(
                "the node still stores its retimed keys; retry when `rondo cluster retime` finds none".to_owned(),
            ));
        }
        let starts = after_checkpoint(lifecycle, job);
        if starts.len() < plan.lineages.len() {
            return Err(BackupError::Cut);
        }
        let snapshot = |start: JobStart| {
            let prefix = prefix_of(plan.params.keyspace.as_deref());
            let bookmark = ShardBookmark::set(&start.directory, &plan.keyring, repository, &prefix, start.upto);
            ShardSnapshot::take(start.shard.0, &start.directory, &plan.keyring).map(|taken| (start, bookmark, taken))
        };
        let stores = starts.into_iter().map(snapshot).collect::<Result<_, _>>()?;
        let (topology, after) = (lifecycle.with_node(Node::topology).flatten(), view()?);
        if let Some(topology) = topology.filter(|_| before.epoch == after.epoch) {
            let rule = |Keyspace { name, policy, .. }: &Keyspace| (name.clone(), policy_word(*policy).to_owned());
            let rules = after.keyspaces.iter().map(rule);
            manifest.keyspaces = rules.map(|(name, policy)| KeyspaceRule { name, policy }).collect();
            let settings = Some(STANDARD.encode(settings_of(topology, &plan.params).encode()));
            let (order, disk) = (Some(order), Some(plan.disk));
            manifest.cover = Some(BackupCoverage { settings, order, disk, ..cover_of(&after, plan.common.clone()) });
            job.has_snapshot.store(true, Ordering::Release);
            return Ok(stores);
        }
    }
    Err(BackupError::unfit(
        "the cluster kept changing during the backup; retry when the changes are complete".to_owned(),
    ))
}

/// Selects the cluster settings to save in the backup. A single-keyspace backup omits users and certificate
/// authorities, because such a backup may be given to other people. It also omits the backup schedule.
fn settings_of(topology: Topology, params: &BackupParams) -> ClusterSettings {
    let mut quotas = topology.quotas_in_force();
    let Topology { keyspaces, mut access, backups, compressed, .. } = topology;
    // A restore accepts only authorities with their keys.
    access.set_foreign_authorities([]);
    quotas.users.retain(|_| params.keyspace.is_none());
    let (access, schedule) = if params.keyspace.is_none() { (access, backups) } else { (Access::default(), None) };
    let compressed = compressed.into_iter().map(|keyspace| keyspace.name).collect();
    ClusterSettings { keyspaces, access, schedule, compressed, quotas }
}

fn empty_part(start: &JobStart, parents: Option<&Chain>) -> ShardPart {
    let JobStart { shard, lineage, upto, hlc_bound, wounds, .. } = start;
    let after = parents.map_or(0, |chain| chain.newest().shards[usize::from(shard.0)].upto);
    let (lineage, hlc_bound, wounds) = (*lineage, *hlc_bound, wounds.clone());
    ShardPart { shard: shard.0, lineage, upto: upto.0, after, hlc_bound, runs: Vec::new(), wounds, mark: None }
}

/// Copies every shard. The first error cancels the other copies.
fn copy(
    manifest: &BackupManifest,
    parents: Option<&Chain>,
    partial: &Partial,
    snapshots: Vec<ShardSnapshot>,
    job: &Job,
) -> Result<Vec<CopiedShard>, BackupError> {
    let prefix = prefix_of(manifest.keyspace.as_deref());
    let shards = snapshots.into_iter().zip(manifest.shards.clone()).collect();
    let parts = on_each_shard(job, shards, |(snapshot, part), progress| {
        let copied = copy_shard(snapshot, part, &prefix, parents, partial, progress, &job.stop);
        copied.inspect_err(|_| job.stop.store(true, Ordering::Release))
    });
    // Report the original error, not the cancellations that it caused.
    let (cut, others): (Vec<_>, Vec<_>) = parts.into_iter().partition(|part| matches!(part, Err(BackupError::Cut)));
    others.into_iter().chain(cut).collect()
}

/// Returns the prefix shared by all stored keys of `keyspace`: the name's length, then the name. `None` gives an empty
/// prefix.
fn prefix_of(keyspace: Option<&str>) -> Vec<u8> {
    let Some(name) = keyspace else { return Vec::new() };
    let length = u16::try_from(name.len()).expect("the name of a keyspace that exists is short");
    [&length.to_le_bytes()[..], name.as_bytes()].concat()
}
