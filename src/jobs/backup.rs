//! Backs up this node. The plan is checked first, then one thread per shard copies its files, and the manifest completes the backup.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use rondo_protocol::node::ShardIndex;
use rondo_protocol::view::Keyspace;
use rondo_shards::JobStart;
use rondo_storage::backup::{
    BackupError, BackupManifest, Chain, KeyspaceRule, Partial, Repository, ShardPart, ShardSnapshot, backup_id,
    copy_shard,
};
use rondo_storage::limits::BACKUP_CHAIN_MAX;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::cover::cover_of;
use super::{Ended, Job, JobState, NotBegun, after_checkpoint, backup_path, on_each_shard, unix_millis};
use crate::config::keyspaces::policy_word;
use crate::limits::BACKUP_LOOKS_MAX;
use crate::supervisor::Lifecycle;

/// What an operator asks for.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupOrder {
    /// The directory of backups, an absolute path on the node's machine.
    to: PathBuf,
    /// Only this keyspace.
    keyspace: Option<String>,
    /// The backup that it is to be an increment of; not said: the newest one that fits, else a full one.
    pub(super) parent: Option<String>,
    /// A full one in any case.
    #[serde(default)]
    full: bool,
    /// Of all members, each into this directory on its own machine.
    #[serde(default)]
    pub(super) cluster: bool,
}

/// What is to be done, all of it checked.
pub(super) struct Plan {
    repository: Repository,
    /// The backup to be, without its files.
    pub(super) manifest: BackupManifest,
    lineages: Vec<u64>,
    parent: Option<BackupManifest>,
    /// The backup of the whole cluster that this one is a part of.
    common: Option<String>,
    /// Why it is a full one, if that was not asked for.
    full_because: Option<String>,
}

/// Checks the order against the node and the directory.
pub(super) fn plan(lifecycle: &Lifecycle, order: BackupOrder, common: Option<String>) -> Result<Plan, NotBegun> {
    let seen = lifecycle.with_node(|node| (node.status(), node.lineages().to_vec(), node.data().to_owned()));
    let (status, lineages, data) = seen.ok_or(NotBegun::NotServing)?;
    let to = backup_path::resolve(&order.to, &data).map_err(NotBegun::Bad)?;
    if order.full && order.parent.is_some() {
        return Err(NotBegun::bad("a full backup has no parent; say one or the other"));
    }
    if let Some(keyspace) = &order.keyspace
        && !status.view.keyspaces.iter().any(|known| known.name == *keyspace)
    {
        return Err(NotBegun::bad(format!("there is no keyspace {keyspace:?}")));
    }
    let cluster_id = u128::from(status.view.cluster_id);
    let keyring = lifecycle.with_node(|node| node.keyring().clone()).ok_or(NotBegun::NotServing)?;
    let repository = Repository::create(&to, &keyring, cluster_id).map_err(NotBegun::bad)?;
    let millis = unix_millis();
    let manifest = BackupManifest {
        id: backup_id(millis, &status.name),
        parent: None,
        created_unix: millis / 1000,
        cluster: format!("{cluster_id:032x}"),
        node: status.name,
        incarnation: status.incarnation,
        vnode_bits: status.view.ring.bits().get(),
        keyspace: order.keyspace,
        keyspaces: Vec::new(),
        shards: Vec::new(),
        cover: None,
    };
    let mut plan = Plan { repository, manifest, lineages, parent: None, common, full_because: None };
    if order.full {
        return Ok(plan);
    }
    let BackupManifest { node, keyspace, .. } = &plan.manifest;
    let parent = match &order.parent {
        Some(id) => plan.repository.manifest(id).map(Some),
        None => plan.repository.newest(node, keyspace.as_deref()),
    };
    let Some(parent) = parent.map_err(NotBegun::bad)? else { return Ok(plan) };
    // An increment would add the omitted keys, too, so a parent that the operator names is accepted.
    let may_omit_keys = order.parent.is_none() && !parent.cover.as_ref().is_some_and(|cover| cover.has_filled_keys);
    let omission = || "version 0.1.0 made it, which omits the keys that a new disk or member received".to_owned();
    match plan.why_no_parent(&parent).or_else(|| may_omit_keys.then(omission)) {
        None => {
            plan.manifest.parent = Some(parent.id.clone());
            plan.parent = Some(parent);
        }
        Some(why) if order.parent.is_some() => {
            let remedy = "leave --parent away for another";
            return Err(NotBegun::bad(format!("{} cannot be the parent: {why}; {remedy}", parent.id)));
        }
        Some(why) => plan.full_because = Some(format!("{}: {why}", parent.id)),
    }
    Ok(plan)
}

impl Plan {
    /// Why the node's next backup cannot go on where that one ends.
    fn why_no_parent(&self, parent: &BackupManifest) -> Option<String> {
        let next = &self.manifest;
        if parent.node != next.node || parent.keyspace != next.keyspace {
            return Some("it is of another node or another choice of keyspaces".to_owned());
        }
        if !parent.losses().is_empty() {
            return Some("it is incomplete: objects were unreadable when it was made".to_owned());
        }
        if !parent.shards.iter().map(|part| part.lineage).eq(self.lineages.iter().copied())
            || parent.vnode_bits != next.vnode_bits
        {
            return Some("the node's shards were built anew since, and their records are numbered anew".to_owned());
        }
        match Chain::resolve(&self.repository, &parent.id) {
            Err(error) => Some(error.to_string()),
            Ok(chain) if chain.links().len() >= BACKUP_CHAIN_MAX => {
                Some(format!("its chain has {BACKUP_CHAIN_MAX} backups already"))
            }
            Ok(_) => None,
        }
    }
}

pub(super) fn run(lifecycle: &Lifecycle, mut plan: Plan, job: &Job) -> Ended {
    let partial = match plan.repository.begin(&plan.manifest.id, &plan.manifest.node) {
        Ok(partial) => partial,
        Err(error) => return Ended::failed(error),
    };
    let copied = look(lifecycle, &mut plan, job).and_then(|shards| copy(&plan, &partial, shards, job));
    match copied {
        Ok(shards) => plan.manifest.shards = shards,
        Err(error) => {
            partial.discard();
            let state = if job.is_cancelled() { JobState::Cancelled } else { JobState::Failed };
            return Ended { state, ..Ended::failed(error) };
        }
    }
    partial.finish(&plan.manifest).map_or_else(Ended::failed, |path| describe(&plan, &path))
}

fn describe(Plan { manifest, full_because, .. }: &Plan, path: &Path) -> Ended {
    let losses = manifest.losses();
    let result = json!({
        "backup": manifest.id,
        "parent": manifest.parent,
        "full_because": full_because,
        "path": path.display().to_string(),
        "records": manifest.records(),
        "bytes": manifest.bytes(),
        "losses": losses,
        "common": manifest.cover.as_ref().and_then(|cover| cover.common.as_ref()),
        "epoch": manifest.cover.as_ref().map(|cover| cover.epoch),
    });
    let (state, message) = match losses.first() {
        None => (JobState::Done, String::new()),
        Some(first) => (JobState::Damaged, format!("not everything could be read ({} places): {first}", losses.len())),
    };
    Ended { state, message, result }
}

/// A shard's store at one moment.
type Store = (JobStart, ShardSnapshot);

/// Looks at all stores after a checkpoint, and notes what the cluster looks like then. Looks again if the ring has changed meanwhile, because
/// keys may have come or gone.
fn look(lifecycle: &Lifecycle, plan: &mut Plan, job: &Job) -> Result<Vec<Store>, BackupError> {
    let view = || lifecycle.with_node(|node| node.status().view).ok_or(BackupError::Cut);
    for _ in 0..BACKUP_LOOKS_MAX {
        let before = view()?;
        let starts = after_checkpoint(lifecycle, job);
        if starts.len() < plan.lineages.len() {
            return Err(BackupError::Cut);
        }
        let snapshot = |start: JobStart| {
            ShardSnapshot::take(start.shard.0, &start.directory, plan.repository.keyring()).map(|taken| (start, taken))
        };
        let shards = starts.into_iter().map(snapshot).collect::<Result<_, _>>()?;
        let after = view()?;
        if before.epoch == after.epoch {
            let rule = |Keyspace { name, policy, .. }: &Keyspace| (name.clone(), policy_word(*policy).to_owned());
            let rules = after.keyspaces.iter().map(rule);
            plan.manifest.keyspaces = rules.map(|(name, policy)| KeyspaceRule { name, policy }).collect();
            plan.manifest.cover = Some(cover_of(&after, plan.common.clone()));
            return Ok(shards);
        }
    }
    Err(BackupError::unfit(
        "the cluster was changed again and again meanwhile; begin again when that has ended".to_owned(),
    ))
}

/// Copies every shard; the first error ends them all.
fn copy(plan: &Plan, partial: &Partial, shards: Vec<Store>, job: &Job) -> Result<Vec<ShardPart>, BackupError> {
    let prefix = prefix_of(plan.manifest.keyspace.as_deref());
    let parents = plan.parent.as_ref().map(|parent| Chain::resolve(&plan.repository, &parent.id)).transpose()?;
    let parts = on_each_shard(job, shards, |(start, snapshot), progress| {
        let JobStart { shard: ShardIndex(shard), lineage, upto, hlc_bound, wounds, .. } = start;
        let parent = plan.parent.as_ref().map(|parent| &parent.shards[usize::from(shard)]);
        let after = parent.map_or(0, |part| part.upto);
        let part = ShardPart { shard, lineage, upto: upto.0, after, hlc_bound, runs: Vec::new(), wounds };
        let copied = copy_shard(&snapshot, part, &prefix, parents.as_ref(), partial, progress, &job.stop);
        copied.inspect_err(|_| job.stop.store(true, Ordering::Release))
    });
    // An error that came first may have cut the others short: it is the one to tell.
    let (cut, others): (Vec<_>, Vec<_>) = parts.into_iter().partition(|part| matches!(part, Err(BackupError::Cut)));
    others.into_iter().chain(cut).collect()
}

/// How the routed keys of a keyspace begin.
fn prefix_of(keyspace: Option<&str>) -> Vec<u8> {
    let Some(name) = keyspace else { return Vec::new() };
    let length = u16::try_from(name.len()).expect("the name of a keyspace that exists is short");
    [&length.to_le_bytes()[..], name.as_bytes()].concat()
}
