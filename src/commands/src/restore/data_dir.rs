//! Restores a node's data directory from its backup.
//!
//! A node tags each write with a unique version ID, which includes the incarnation number of its data directory. The
//! restored directory gets a new incarnation number, so that future writes cannot reuse earlier IDs.

use std::ops::ControlFlow;
use std::path::Path;

use indicatif::HumanBytes;
use rondo_common::clock::unix_millis;
use rondo_common::config::keyspaces::DEFAULT_KEYSPACE;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_storage::backup::{BackupManifest, Chain, KeyspaceRule, Losses, place};
use rondo_storage::node_dir::NodeDirOptions;
use rondo_storage::{DirectoryError, Engine, Keyring, NodeDir, RelayoutOptions, StoreLimits, WalLimits, relayout};
use serde_json::json;

use super::RestoreArguments;
use super::fit::creation;
use super::lost::{lost_json, print_losses};
use super::space::check_directory;
use super::staging::Staging;
use crate::bar_of;
use crate::eprint_line;
use crate::show;

pub(super) fn restore(chain: &Chain, data: &Path, keyring: &Keyring, wanted: &RestoreArguments) -> Outcome {
    let manifest = chain.newest();
    if let Some(name) = wanted.name.as_ref().filter(|name| **name != manifest.node) {
        let text = format!(
            "{} is a backup of node {}, not of {name}; to load another node's data into {name}, restore through \
             the ring (--addr)",
            manifest.id, manifest.node
        );
        return Err(Failure::new(Exit::BadInput, text));
    }
    if manifest.keyspace.is_some() {
        let text = format!("{} holds one keyspace only; a data directory needs a backup of all keyspaces", manifest.id);
        return Err(Failure::new(Exit::BadInput, text));
    }
    let staging = Staging::begin(data)?;
    match check_directory(chain, data, wanted).and_then(|()| build(chain, wanted, &staging.path(), keyring)) {
        Ok((incarnation, lost)) => {
            staging.finish()?;
            report(chain, data, wanted.target.json, incarnation, &lost)
        }
        Err(failure) => {
            staging.discard();
            Err(failure)
        }
    }
}

/// Builds a data directory from a backup. It is built with the backup's shard count, and then resharded if another
/// count was requested. Returns the directory's new incarnation number, and a description of the data that could not be
/// restored. The incarnation number keeps the IDs of future writes unique.
fn build(chain: &Chain, wanted: &RestoreArguments, path: &Path, keyring: &Keyring) -> Result<(u32, Losses), Failure> {
    let manifest = chain.newest();
    let unfit = |error: &dyn core::fmt::Display| Failure::new(Exit::BadInput, error);
    let mut directory = open_directory(manifest, wanted.engine, path, keyring).map_err(|error| unfit(&error))?;
    let bytes = chain.links().iter().map(BackupManifest::bytes).sum();
    let bar = bar_of(bytes, "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta} left");
    let salt = unix_millis().rotate_left(24) ^ u64::from(std::process::id());
    let losses = place(chain, &directory, salt, &mut |bytes| bar.inc(bytes))?;
    bar.finish_and_clear();
    if let Some(shards) = wanted.shards.filter(|shards| *shards != directory.identity().shards) {
        let (limits, wal, unix_seconds) = (StoreLimits::default(), WalLimits::default(), unix_millis() / 1000);
        let options = RelayoutOptions { shards, salt: !salt, unix_seconds, limits, wal };
        relayout(&mut directory, &options, &|_| ControlFlow::Continue(())).map_err(|error| unfit(&error))?;
    }
    let incarnation = directory.identity().incarnation;
    directory.close_clean().map_err(|error| unfit(&error))?;
    Ok((incarnation, losses))
}

/// Creates the data directory for a restored node. The directory gets a new incarnation number, which keeps the IDs of
/// future writes unique. That number is the current Unix time in seconds, but at least the backup's incarnation number
/// plus one.
fn open_directory(
    manifest: &BackupManifest,
    engine: Engine,
    path: &Path,
    keyring: &Keyring,
) -> Result<NodeDir, DirectoryError> {
    let shards = manifest.shards.len() as u16;
    let options = NodeDirOptions {
        cluster_id: manifest.cluster_id().unwrap_or_default(),
        node_name: manifest.node.clone(),
        shards,
        engine,
        vnode_bits: manifest.vnode_bits,
        unix_seconds: (unix_millis() / 1000).max(u64::from(manifest.incarnation) + 1),
        keyring: keyring.clone(),
    };
    let directory = NodeDir::open(path, &options)?;
    directory.create_shard_dirs(directory.identity().layout, shards)?;
    assert!(manifest.incarnation < directory.identity().incarnation, "an incarnation must never be used twice");
    Ok(directory)
}

fn report(chain: &Chain, data: &Path, is_json: bool, incarnation: u32, lost: &Losses) -> Outcome {
    let manifest = chain.newest();
    let (losses, node, data) = (manifest.losses(), &manifest.node, data.display());
    let sum = |of: fn(&BackupManifest) -> u64| chain.links().iter().map(of).sum::<u64>();
    let (records, bytes) = (sum(BackupManifest::records), sum(BackupManifest::bytes));
    let object = json!({
        "data": data.to_string(), "node": node, "incarnation": incarnation, "records": records, "bytes": bytes,
        "losses": losses, "lost_records": lost.records, "withheld": lost.withheld, "lost": lost_json(lost),
    });
    show(is_json, &object, |out| {
        let bytes = HumanBytes(bytes);
        writeln!(out, "{records} records, {bytes}, in {data}: node {node}, incarnation {incarnation}")
    })?;
    let others: Vec<_> = manifest.keyspaces.iter().filter(|rule| rule.name != DEFAULT_KEYSPACE).collect();
    if !others.is_empty() {
        eprint_line(
            "rondo: if this node starts a new cluster, it only has the keyspaces in its settings. To create the \
             backup's keyspaces there, run:",
        );
        let create = |rule: &KeyspaceRule| creation(&rule.name, &rule.policy, [manifest].into_iter());
        others.into_iter().for_each(|rule| eprint_line(format!("rondo:   {}", create(rule))));
    }
    losses.iter().for_each(|loss| eprint_line(format!("rondo: not in the backup: {loss}")));
    print_losses(lost);
    if losses.is_empty() && lost.is_empty() {
        return Ok(Exit::Done);
    }
    eprint_line(
        "rondo: keys that could not be restored are reported as unreadable; `rondo damage list --data DIR` shows their \
         ranges",
    );
    Ok(Exit::Damaged)
}
