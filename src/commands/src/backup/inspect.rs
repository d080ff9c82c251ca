//! `rondo backup list` and `rondo backup verify`.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::HumanBytes;
use rondo_common::backups::{CommonBackup, find_backup, vanished};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_storage::DirectoryError;
use rondo_storage::backup::{BackupError, BackupManifest, Listed, Listing, Repository, Verified, verify_backup};
use serde_json::{Value, json};

use crate::Table;
use crate::bar_of;
use crate::show;

const MISSING: &str = "MISSING; it was finished, and is part of the last backup of the cluster";

pub(super) fn list(repository: &Repository, is_json: bool) -> Outcome {
    let listing = readable_listing(repository)?;
    let newest_cluster = || listing.backups.iter().rev().find_map(|listed| listed.manifest.as_ref().ok()?.cluster_id());
    let cluster = repository.cluster_id().or_else(newest_cluster).map(|id| format!("{id:032x}"));
    let backups: Vec<Value> = listing.backups.iter().map(listed_json).collect();
    let common = CommonBackup::among(&listing.backups);
    let missing = vanished(&listing);
    let object = json!({
        "missing": missing,
        "cluster": cluster, "backups": backups, "partial": listing.partial, "foreign": listing.foreign,
        "common": common.iter().map(CommonBackup::to_json).collect::<Vec<_>>(),
    });
    show(is_json, &object, |out| {
        let mut table = Table::new(["backup", "of", "kind", "keyspace", "records", "size", "complete"]);
        for backup in &listing.backups {
            match &backup.manifest {
                Ok(manifest) => table.add_row(row_of(manifest, backup.problem.as_deref())),
                Err(error) => table.add_row([backup.id.clone(), error.to_string()]),
            };
        }
        writeln!(out, "{table}")?;
        common.iter().try_for_each(|common| common.print(out))?;
        missing.iter().try_for_each(|id| writeln!(out, "{id}: {MISSING}"))?;
        for partial in &listing.partial {
            writeln!(out, "{partial}: in progress or unfinished (the node's next backup removes it)")?;
        }
        for foreign in &listing.foreign {
            writeln!(out, "{foreign}: not a backup; rondo did not create it")?;
        }
        Ok(())
    })?;
    let retired = under_former_keys(&listing.backups);
    let is_sound =
        |listed: &Listed| listed.manifest.is_ok() && listed.problem.is_none() || retired.contains(&*listed.id);
    Ok(if listing.backups.iter().all(is_sound) && missing.is_empty() { Exit::Done } else { Exit::Damaged })
}

pub(super) fn verify(repository: &Repository, id: Option<&str>, is_json: bool) -> Outcome {
    let listing = readable_listing(repository)?;
    let missing: Vec<String> = vanished(&listing).into_iter().filter(|_| id.is_none()).map(str::to_owned).collect();
    let mut backups = listing.backups;
    let wanted = id.map(|id| find_backup(repository, id)).transpose()?.flatten().map(|chosen| chosen.common);
    let retired: Vec<String> =
        under_former_keys(&backups).into_iter().filter(|_| id.is_none()).map(str::to_owned).collect();
    let ids = match (&wanted, id) {
        (Some(common), _) => with_parents(&backups, common.ids.clone()),
        (None, Some(id)) => with_parents(&backups, vec![id.to_owned()]),
        (None, None) => backups.iter().map(|backup| backup.id.clone()).filter(|id| !retired.contains(id)).collect(),
    };
    backups.retain(|listed| ids.contains(&listed.id));
    let bytes = backups.iter().flat_map(|listed| &listed.manifest).map(BackupManifest::bytes).sum();
    let bar = bar_of(bytes, "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta} left");
    let mut verified: Vec<Verified> =
        ids.iter().map(|id| verify_backup(repository, id, &mut |bytes| bar.inc(bytes))).collect();
    bar.finish_and_clear();
    inherit_damage(&mut backups, &mut verified);
    let is_sound = verified.iter().all(Verified::is_sound) && missing.is_empty();
    let json = |one: &Verified| {
        let mut object = json!(one);
        object["sound"] = one.is_sound().into();
        object
    };
    let mut common = CommonBackup::among(&backups);
    // If the user asked to verify one cluster backup, report no others. An earlier one may appear here incomplete,
    // because only the parents of the requested backups were loaded.
    common.retain(|common| id.is_none() || wanted.as_ref().is_some_and(|wanted| wanted.name == common.name));
    let object = json!({
        "sound": is_sound, "backups": verified.iter().map(json).collect::<Vec<_>>(), "unverified": retired,
        "missing": missing,
        "common": common.iter().map(CommonBackup::to_json).collect::<Vec<_>>(),
    });
    show(is_json, &object, |out| {
        retired
            .iter()
            .try_for_each(|id| writeln!(out, "{id}: not verified; it is encrypted under another cluster key"))?;
        missing.iter().try_for_each(|id| writeln!(out, "{id}: {MISSING}"))?;
        for one in &verified {
            let state = if one.is_sound() { "intact" } else { "DAMAGED" };
            writeln!(out, "{}: {state}; {} records, {}", one.id, one.records, HumanBytes(one.bytes))?;
            one.problems.iter().try_for_each(|problem| writeln!(out, "  {problem}"))?;
            one.losses.iter().try_for_each(|loss| writeln!(out, "  missing since the backup was made: {loss}"))?;
        }
        common.iter().try_for_each(|common| common.print(out))?;
        if verified.is_empty() { writeln!(out, "no backups") } else { Ok(()) }
    })?;
    let is_whole = wanted.is_none_or(|wanted| wanted.coverage.gaps.is_empty());
    Ok(if is_sound && is_whole { Exit::Done } else { Exit::Damaged })
}

/// Lists the backups. Fails if none can be decrypted, which means that the user omitted the cluster key or gave a wrong
/// one.
fn readable_listing(repository: &Repository) -> Result<Listing, Failure> {
    let mut listing = repository.list()?;
    if listing.backups.iter().all(is_undecipherable)
        && let Some(Listed { manifest: Err(error), .. }) = listing.backups.pop()
    {
        return Err(error.into());
    }
    Ok(listing)
}

fn is_undecipherable(listed: &Listed) -> bool {
    matches!(listed.manifest, Err(BackupError::Directory(DirectoryError::Encrypted { .. })))
}

/// Returns the IDs of the backups that were presumably encrypted with a retired key. These cannot be decrypted, and are
/// older than some readable backup. They do not count as errors.
fn under_former_keys(backups: &[Listed]) -> BTreeSet<&str> {
    let older = backups.iter().rev().skip_while(|listed| listed.manifest.is_err());
    older.filter(|listed| is_undecipherable(listed)).map(|listed| &*listed.id).collect()
}

/// Marks the backups that are damaged or depend on a damaged one.
fn inherit_damage(backups: &mut [Listed], verified: &mut [Verified]) {
    let damaged: BTreeSet<String> = verified.iter().filter(|one| !one.is_sound()).map(|one| one.id.clone()).collect();
    let first_damaged =
        |id: &String| with_parents(backups, vec![id.clone()]).into_iter().find(|id| damaged.contains(id));
    let causes: BTreeMap<String, String> =
        backups.iter().filter_map(|listed| Some((listed.id.clone(), first_damaged(&listed.id)?))).collect();
    for listed in backups.iter_mut().filter(|listed| listed.problem.is_none()) {
        listed.problem = causes.get(&listed.id).cloned();
    }
    for one in verified.iter_mut().filter(|one| one.is_sound()) {
        one.problems.extend(
            causes
                .get(&one.id)
                .map(|cause| format!("its own files are intact, but it depends on the damaged backup {cause}")),
        );
    }
}

/// Returns the backup IDs in `ids`, plus those of all earlier backups in `backups` that they incrementally build on.
fn with_parents(backups: &[Listed], mut ids: Vec<String>) -> Vec<String> {
    let find = |id: &String| backups.binary_search_by(|listed| listed.id.cmp(id)).ok().map(|index| &backups[index]);
    let mut at = 0;
    while let Some(id) = ids.get(at) {
        let parent = find(id).and_then(|listed| find(listed.manifest.as_ref().ok()?.parent.as_ref()?));
        let parent = parent.map(|parent| parent.id.clone()).filter(|parent| !ids.contains(parent));
        ids.extend(parent);
        at += 1;
    }
    ids
}

fn row_of(manifest: &BackupManifest, problem: Option<&str>) -> [String; 7] {
    let kind = manifest.parent.as_ref().map_or_else(|| "full".to_owned(), |parent| format!("after {parent}"));
    let complete = match problem {
        Some(problem) => format!("no: {problem}"),
        None if manifest.is_unfinished() => "no: in progress or interrupted; the next backup resumes it".to_owned(),
        None if manifest.losses().is_empty() => "yes".to_owned(),
        None => "no: objects were unreadable".to_owned(),
    };
    [
        manifest.id.clone(),
        manifest.node.clone(),
        kind,
        manifest.keyspace.clone().unwrap_or_else(|| "all".to_owned()),
        manifest.records().to_string(),
        HumanBytes(manifest.bytes()).to_string(),
        complete,
    ]
}

fn listed_json(backup: &Listed) -> Value {
    match &backup.manifest {
        Ok(manifest) => json!({
            "id": backup.id, "node": manifest.node, "parent": manifest.parent, "keyspace": manifest.keyspace,
            "created_unix": manifest.created_unix, "incarnation": manifest.incarnation, "records": manifest.records(),
            "bytes": manifest.bytes(), "losses": manifest.losses(),
            "common": manifest.cover.as_ref().and_then(|cover| cover.common.as_ref()),
            "epoch": manifest.cover.as_ref().map(|cover| cover.epoch),
            "problem": backup.problem, "unfinished": manifest.is_unfinished(),
        }),
        Err(error) => json!({ "id": backup.id, "error": error.to_string() }),
    }
}
