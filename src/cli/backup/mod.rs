//! `rondo backup`: make, list and verify backups of a node.

use std::io::{self, Write};
use std::path::PathBuf;

use indicatif::HumanBytes;
use rondo_storage::backup::{BackupManifest, Listed, Repository, Verified, verify_backup};
use serde_json::{Value, json};

use super::cluster_key::ClusterKeyFlag;
use super::common_backup::CommonBackup;
use super::restore::{self, RestoreArguments};
use super::{AdminTarget, Exit, Failure, Fields, Outcome, Table, bar_of, show};

const CREATE_HELP: &str = "Examples:
  rondo backup create --admin 127.0.0.1:7602 --to /backup/rondo
  rondo backup create --to /backup/rondo --cluster
  rondo backup create --to /backup/rondo --full --keyspace carts

The node writes it, so DIR is a path on the node's machine. Everything acknowledged before the command is in it. It is an
increment of the node's newest backup there, if it can be one; otherwise it is full, and says why.

With --cluster each member makes its own in DIR on its machine, all under one name. A member that is out of reach is named; the
command ends with 5 if keys may be missing for that reason.";

const VERIFY_HELP: &str = "Examples:
  rondo backup verify /backup/rondo
  rondo backup verify /backup/rondo 20261125T195117.123Z-n1";

/// `rondo backup …`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum BackupCommand {
    /// Make a backup of a running node
    #[command(after_help = CREATE_HELP)]
    Create(CreateArguments),
    /// List the backups in a directory
    List {
        /// The directory of backups
        dir: PathBuf,
        #[command(flatten)]
        key: ClusterKeyFlag,
        /// Print one JSON object instead of text
        #[arg(long)]
        json: bool,
    },
    /// Check every byte of the backups in a directory, or of one and its parents
    #[command(after_help = VERIFY_HELP)]
    Verify {
        /// The directory of backups
        dir: PathBuf,
        /// The backup, of a node or of the whole cluster [default: all of them]
        id: Option<String>,
        #[command(flatten)]
        key: ClusterKeyFlag,
        /// Print one JSON object instead of text
        #[arg(long)]
        json: bool,
    },
    /// Put a backup back: through the ring of a running cluster, or as a node's data directory
    #[command(after_help = restore::HELP)]
    Restore(RestoreArguments),
}

/// `rondo backup create`.
#[derive(clap::Args, Debug)]
pub(crate) struct CreateArguments {
    /// The directory of backups, on the node's machine; created if it is not there
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Of all members of the cluster, not of one node
    #[arg(long, conflicts_with = "parent")]
    cluster: bool,
    /// Only this keyspace [default: all]
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// The backup that it is to be an increment of [default: the newest that fits]
    #[arg(long, value_name = "ID", conflicts_with = "full")]
    parent: Option<String>,
    /// A full one in any case
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    job: AdminTarget,
}

/// Does what the command says.
pub(crate) fn run(command: BackupCommand) -> Outcome {
    match command {
        BackupCommand::Create(arguments) => create(&arguments),
        BackupCommand::List { dir, key, json } => list(&key.open_backups(&dir)?, json),
        BackupCommand::Verify { dir, id, key, json } => verify(&key.open_backups(&dir)?, id.as_deref(), json),
        BackupCommand::Restore(arguments) => restore::restore(&arguments),
    }
}

fn create(arguments: &CreateArguments) -> Outcome {
    let to = std::path::absolute(&arguments.to)
        .map_err(|error| Failure::new(Exit::BadInput, format!("{}: {error}", arguments.to.display())))?;
    let mut order = json!({
        "to": to, "keyspace": arguments.keyspace, "parent": arguments.parent, "full": arguments.full,
    });
    if arguments.cluster {
        // Nodes of version 0.1.0 do not know the field.
        order["cluster"] = true.into();
        return arguments.job.perform("/admin/backup", &order, "whole", print_cluster_backup);
    }
    arguments.job.perform("/admin/backup", &order, "whole", |out, result| {
        let (name, bytes) = (result.text("backup"), HumanBytes(result.number("bytes")));
        let kind = match result.text("parent") {
            "" => "full".to_owned(),
            parent => format!("an increment of {parent}"),
        };
        writeln!(out, "{name}: {} records, {bytes}, {kind}", result["records"])?;
        if let Some(why) = result["full_because"].as_str() {
            writeln!(out, "It is a full one because it could not go on from {why}")?;
        }
        result.words("losses").iter().try_for_each(|loss| writeln!(out, "  not in it: {loss}"))
    })
}

fn print_cluster_backup(out: &mut dyn Write, result: &Value) -> io::Result<()> {
    let (name, bytes) = (result.text("backup"), HumanBytes(result.number("bytes")));
    writeln!(out, "{name}: the whole cluster, {} records, {bytes}", result["records"])?;
    for (member, part) in result["members"].as_object().into_iter().flatten() {
        let kind = if part["parent"].is_null() { "full" } else { "an increment" };
        writeln!(out, "  {member}: {} records, {}, {kind}", part["records"], HumanBytes(part.number("bytes")))?;
        part.words("losses").iter().try_for_each(|loss| writeln!(out, "    not in it: {loss}"))?;
    }
    for (member, why) in result["missing"].as_object().into_iter().flatten() {
        writeln!(out, "  {member}: NO BACKUP: {}", why.as_str().unwrap_or_default())?;
    }
    Ok(())
}

fn list(repository: &Repository, is_json: bool) -> Outcome {
    let listing = repository.list()?;
    let cluster = format!("{:032x}", repository.cluster_id());
    let backups: Vec<Value> = listing.backups.iter().map(listed_json).collect();
    let common = CommonBackup::among(listing.backups.iter().filter_map(|backup| backup.manifest.as_ref().ok()));
    let object = json!({
        "cluster": cluster, "backups": backups, "partial": listing.partial, "foreign": listing.foreign,
        "common": common.iter().map(CommonBackup::to_json).collect::<Vec<_>>(),
    });
    show(is_json, &object, |out| {
        let mut table = Table::new(["backup", "of", "kind", "keyspace", "records", "size", "complete"]);
        for backup in &listing.backups {
            match &backup.manifest {
                Ok(manifest) => table.add_row(row_of(manifest)),
                Err(error) => table.add_row([backup.id.clone(), error.to_string()]),
            };
        }
        writeln!(out, "{table}")?;
        common.iter().try_for_each(|common| common.print(out))?;
        for partial in &listing.partial {
            writeln!(out, "{partial}: being made, or left unfinished (the node's next backup removes it)")?;
        }
        for foreign in &listing.foreign {
            writeln!(out, "{foreign}: no backup; rondo did not put it there")?;
        }
        Ok(())
    })?;
    let is_sound = listing.backups.iter().all(|backup| backup.manifest.is_ok());
    Ok(if is_sound { Exit::Done } else { Exit::Damaged })
}

fn row_of(manifest: &BackupManifest) -> [String; 7] {
    let kind = manifest.parent.as_ref().map_or_else(|| "full".to_owned(), |parent| format!("after {parent}"));
    [
        manifest.id.clone(),
        manifest.node.clone(),
        kind,
        manifest.keyspace.clone().unwrap_or_else(|| "all".to_owned()),
        manifest.records().to_string(),
        HumanBytes(manifest.bytes()).to_string(),
        if manifest.losses().is_empty() { "yes" } else { "no: objects were unreadable" }.to_owned(),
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
        }),
        Err(error) => json!({ "id": backup.id, "error": error.to_string() }),
    }
}

fn verify(repository: &Repository, id: Option<&str>, is_json: bool) -> Outcome {
    let wanted = id.map(|id| CommonBackup::find(repository, id)).transpose()?.flatten();
    let ids = match (&wanted, id) {
        (Some(common), _) => with_parents(repository, common.ids.clone()),
        (None, Some(id)) => with_parents(repository, vec![id.to_owned()]),
        (None, None) => repository.list()?.backups.into_iter().map(|backup| backup.id).collect(),
    };
    let size = |id: &String| repository.manifest(id).map_or(0, |manifest| manifest.bytes());
    let bar = bar_of(ids.iter().map(size).sum(), "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta} left");
    let verified: Vec<Verified> =
        ids.iter().map(|id| verify_backup(repository, id, &mut |bytes| bar.inc(bytes))).collect();
    bar.finish_and_clear();
    let is_sound = verified.iter().all(Verified::is_sound);
    let json = |one: &Verified| {
        let mut object = json!(one);
        object["sound"] = one.is_sound().into();
        object
    };
    let manifests: Vec<_> = ids.iter().filter_map(|id| repository.manifest(id).ok()).collect();
    let mut common = CommonBackup::among(manifests.iter());
    // Of others there may be a few parents only.
    common.retain(|common| id.is_none() || wanted.as_ref().is_some_and(|wanted| wanted.name == common.name));
    let object = json!({
        "sound": is_sound, "backups": verified.iter().map(json).collect::<Vec<_>>(),
        "common": common.iter().map(CommonBackup::to_json).collect::<Vec<_>>(),
    });
    show(is_json, &object, |out| {
        for one in &verified {
            let state = if one.is_sound() { "as it was written" } else { "DAMAGED" };
            writeln!(out, "{}: {state}; {} records, {}", one.id, one.records, HumanBytes(one.bytes))?;
            one.problems.iter().try_for_each(|problem| writeln!(out, "  {problem}"))?;
            one.losses.iter().try_for_each(|loss| writeln!(out, "  not in it since it was made: {loss}"))?;
        }
        common.iter().try_for_each(|common| common.print(out))?;
        if verified.is_empty() { writeln!(out, "no backups") } else { Ok(()) }
    })?;
    let is_whole = wanted.is_none_or(|wanted| wanted.coverage.gaps.is_empty());
    Ok(if is_sound && is_whole { Exit::Done } else { Exit::Damaged })
}

fn with_parents(repository: &Repository, mut ids: Vec<String>) -> Vec<String> {
    let mut at = 0;
    while let Some(id) = ids.get(at) {
        if let Ok(BackupManifest { parent: Some(parent), .. }) = repository.manifest(id)
            && !ids.contains(&parent)
            && repository.backup_path(&parent).exists()
        {
            ids.push(parent);
        }
        at += 1;
    }
    ids
}
