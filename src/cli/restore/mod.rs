//! `rondo backup restore`: through the ring of a running cluster, or as a node's own data directory.

mod data_dir;
mod fit;
mod groups;
mod lost;
mod merged;
mod put;
mod tally;

use std::path::{Path, PathBuf};

use rondo_storage::backup::{Chain, Repository};
use rondo_storage::{Engine, Keyring};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::cluster_key::ClusterKeyFlag;
use super::common_backup::CommonBackup;
use super::exit::{Exit, Failure, Outcome};
use super::target::Target;

pub(crate) const HELP: &str = "Examples:
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --addr 10.0.0.1:7600
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --with /backup/rondo:20261125T195118.004Z-n2 --with …
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --to-data /var/lib/rondo --shards 8

Through the ring (the first two): every value is put as a client would put it, so the cluster may have any number of nodes. A
backup is of one node; name those of all nodes with --with, and each key is merged from all of them before it is put. If they do not
hold every key, that is said first, and the command ends with 5. It may be interrupted and repeated: what is there already is not put
again. Values expire when they would have, or never. If the cluster's keyspaces do not allow that, the command says so before it puts
anything.

Where a backup is damaged, everything else is restored, what is not is listed, and the command ends with 5. If it must be all
or nothing, run rondo backup verify first.

As a data directory (the last): for the very node that the backup is of, while it is stopped and its directory lost.";

/// What becomes of a key that the cluster holds already.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Existing {
    /// It is left as it is
    Skip,
    /// The backup's value replaces it
    Overwrite,
}

/// `rondo backup restore`.
#[derive(clap::Args, Debug)]
pub(crate) struct RestoreArguments {
    /// The directory of backups
    dir: PathBuf,
    /// The backup, of the whole cluster or of one node; its parents are read too
    id: String,
    /// More backups to be merged in, as those of other nodes
    #[arg(long, value_name = "DIR:ID")]
    with: Vec<String>,
    /// What becomes of keys that the cluster holds already
    #[arg(long, value_enum, default_value_t = Existing::Skip)]
    existing: Existing,
    /// Restore as much as the cluster's keyspaces allow where they do not take a value as it was
    #[arg(long)]
    fit: bool,
    /// Build this data directory instead of putting through the ring
    #[arg(long, value_name = "DIR", conflicts_with_all = ["with", "existing", "fit"])]
    to_data: Option<PathBuf>,
    /// The node's name, as a check that it is the backup's [default: the backup's]
    #[arg(long, requires = "to_data")]
    name: Option<String>,
    /// Shards of the data directory [default: as many as were backed up]
    #[arg(long, value_name = "COUNT", requires = "to_data", value_parser = clap::value_parser!(u16).range(1..=1024))]
    shards: Option<u16>,
    /// Engine of the data directory: sled, lsm, or rocksdb if this was built with the feature of that name
    #[arg(long, value_name = "ENGINE", requires = "to_data", default_value = "sled")]
    engine: Engine,
    #[command(flatten)]
    key: ClusterKeyFlag,
    #[command(flatten)]
    target: Target,
}

/// Restores.
pub(crate) fn restore(arguments: &RestoreArguments) -> Outcome {
    allow_many_files();
    let keyring = arguments.key.keyring()?;
    let mut chains = chains(&arguments.dir, &keyring, &arguments.id)?;
    for source in &arguments.with {
        let Some((dir, id)) = source.rsplit_once(':') else {
            return Err(Failure::new(Exit::BadInput, format!("{source:?} is not DIR:ID")));
        };
        chains.extend(self::chains(&PathBuf::from(dir), &keyring, id)?);
    }
    match &arguments.to_data {
        Some(data) => data_dir::restore(chain_of_node(&chains, arguments.name.as_deref())?, data, &keyring, arguments),
        None => put::restore(&chains, arguments.existing, arguments.fit, &arguments.target),
    }
}

/// All files of all backups are read side by side: there may be thousands.
fn allow_many_files() {
    let limit = getrlimit(Resource::Nofile);
    // With fewer it may do, too.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// One, or all that one order has made.
fn chains(dir: &Path, keyring: &Keyring, id: &str) -> Result<Vec<Chain>, Failure> {
    let repository = Repository::open(dir, keyring)?;
    let ids = CommonBackup::find(&repository, id)?.map_or_else(|| vec![id.to_owned()], |common| common.ids);
    Ok(ids.iter().map(|id| Chain::resolve(&repository, id)).collect::<Result<_, _>>()?)
}

/// The one for a data directory.
fn chain_of_node<'a>(chains: &'a [Chain], name: Option<&str>) -> Result<&'a Chain, Failure> {
    if let [chain] = chains {
        return Ok(chain);
    }
    let nodes: Vec<&str> = chains.iter().map(|chain| &chain.newest().node[..]).collect();
    let place = nodes.iter().position(|node| Some(*node) == name);
    let what = "this backup is of several nodes; say with --name whose data directory it is";
    place
        .map(|place| &chains[place])
        .ok_or_else(|| Failure::new(Exit::BadInput, format!("{what}: {}", nodes.join(", "))))
}
