//! `rondo backup`: its subcommands, and `create`.

mod inspect;
mod schedule;

use std::io::{self, Write};
use std::path::PathBuf;

use indicatif::HumanBytes;
use rondo_common::admin_api::jobs::{BACKUP, BackupParams, BackupResult, ClusterBackupResult};
use rondo_common::exit::{Exit, Failure, Outcome};

use super::cluster_key::{ClusterKeyFlag, location_of};
use super::connection::admin_port::AdminTarget;
use super::restore::{self, RestoreArguments};
use inspect::{list, verify};
use schedule::{PruneArguments, ScheduleArguments};

const CREATE_HELP: &str = "Examples:
  rondo backup create --admin 127.0.0.1:7602 --to /backup/rondo
  rondo backup create --to /backup/rondo --cluster
  rondo backup create --to s3://acme-backups/rondo --cluster
  rondo backup create --to /backup/rondo --full --keyspace carts

The node writes it, so DIR is a path on the node's machine. The backup contains all writes acknowledged before the command.
It is incremental to the node's newest backup there if possible; otherwise it is a full backup, and the command prints why.

With --cluster each member writes its own backup to DIR on its machine, all under one name. Unreachable members are listed;
the exit code is 5 if keys may be missing as a result.

For S3, each process reads AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY from its environment. Servers other than Amazon's are set
in the URL: s3://BUCKET/PREFIX?endpoint=https://HOST:PORT&region=NAME.";

const VERIFY_HELP: &str = "Examples:
  rondo backup verify /backup/rondo
  rondo backup verify /backup/rondo 20261125T195117.123Z-n1";

/// The subcommands of `rondo backup`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum BackupCommand {
    /// Make a backup of a running node
    #[command(after_help = CREATE_HELP)]
    Create(CreateArguments),
    /// Show or set when the cluster makes backups, and how long it keeps them
    #[command(after_help = schedule::SCHEDULE_HELP)]
    Schedule(ScheduleArguments),
    /// Remove expired backups that no other backup depends on
    #[command(after_help = schedule::PRUNE_HELP)]
    Prune(PruneArguments),
    /// List the backups in a directory
    List {
        /// The directory of backups, or s3://BUCKET/PREFIX
        dir: PathBuf,
        #[command(flatten)]
        key: ClusterKeyFlag,
        /// Print one JSON object instead of text
        #[arg(long)]
        json: bool,
    },
    /// Verify every byte of all backups in a directory, or of one backup and its parents
    #[command(after_help = VERIFY_HELP)]
    Verify {
        /// The directory of backups, or s3://BUCKET/PREFIX
        dir: PathBuf,
        /// The ID of the backup to verify, of one node or of the whole cluster [default: all backups]
        id: Option<String>,
        #[command(flatten)]
        key: ClusterKeyFlag,
        /// Print one JSON object instead of text
        #[arg(long)]
        json: bool,
    },
    /// Restore a backup into a running cluster, or as a node's data directory
    #[command(after_help = restore::HELP)]
    Restore(Box<RestoreArguments>),
}

/// The arguments of `rondo backup create`.
#[derive(clap::Args, Debug)]
pub(crate) struct CreateArguments {
    /// The directory of backups, on the node's machine, or s3://BUCKET/PREFIX; created if missing
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Back up all members of the cluster instead of one node
    #[arg(long, conflicts_with = "parent")]
    cluster: bool,
    /// Back up only this keyspace [default: all]
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// The earlier backup on which this incremental backup builds [default: the newest suitable backup]
    #[arg(long, value_name = "ID", conflicts_with = "full")]
    parent: Option<String>,
    /// Force a full backup
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    job: AdminTarget,
}

/// Runs a `rondo backup` subcommand.
pub(crate) fn run(command: BackupCommand) -> Outcome {
    match command {
        BackupCommand::Create(arguments) => create(&arguments),
        BackupCommand::Schedule(arguments) => schedule::schedule(&arguments),
        BackupCommand::Prune(arguments) => schedule::prune(&arguments),
        BackupCommand::List { dir, key, json } => list(&key.open_backups(&dir)?, json),
        BackupCommand::Verify { dir, id, key, json } => verify(&key.open_backups(&dir)?, id.as_deref(), json),
        BackupCommand::Restore(arguments) => restore::restore(&arguments),
    }
}

fn create(arguments: &CreateArguments) -> Outcome {
    let to = location_of(&arguments.to)?.absolute().map_err(|why| Failure::new(Exit::BadInput, why))?;
    let CreateArguments { cluster, full, job, .. } = arguments;
    let (keyspace, parent) = (arguments.keyspace.clone(), arguments.parent.clone());
    let params = BackupParams { to, keyspace, parent, full: *full, full_after_seconds: None, cluster: *cluster };
    match cluster {
        true => job.perform(&BACKUP, params, "whole", print_cluster_backup),
        false => job.perform(&BACKUP, params, "whole", print_backup),
    }
}

fn print_backup(out: &mut dyn Write, result: &BackupResult) -> io::Result<()> {
    let kind = match &result.parent {
        None => "full".to_owned(),
        Some(parent) if result.resumes => format!("resumes the interrupted {parent}"),
        Some(parent) => format!("incremental, based on {parent}"),
    };
    writeln!(out, "{}: {} records, {}, {kind}", result.backup, result.records, HumanBytes(result.bytes))?;
    if let Some(why) = &result.full_because {
        writeln!(out, "This is a full backup because it could not be based on {why}")?;
    }
    result.losses.iter().try_for_each(|loss| writeln!(out, "  not in the backup: {loss}"))
}

fn print_cluster_backup(out: &mut dyn Write, result: &ClusterBackupResult) -> io::Result<()> {
    writeln!(out, "{}: the whole cluster, {} records, {}", result.backup, result.records, HumanBytes(result.bytes))?;
    for (member, part) in &result.members {
        let kind = if part.parent.is_none() { "full" } else { "incremental" };
        writeln!(out, "  {member}: {} records, {}, {kind}", part.records, HumanBytes(part.bytes))?;
        if let Some(why) = &part.full_because {
            writeln!(out, "    it could not be based on {why}")?;
        }
        part.losses.iter().try_for_each(|loss| writeln!(out, "    not in the backup: {loss}"))?;
    }
    result.missing.iter().try_for_each(|(member, why)| writeln!(out, "  {member}: NO BACKUP: {why}"))
}
