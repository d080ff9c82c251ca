//! `rondo backup restore`: restores a backup by writing its keys to a running cluster, or by rebuilding a node's data
//! directory.

mod data_dir;
mod fit;
mod groups;
mod lost;
mod merged;
mod put;
mod settings;
mod slice;
mod staging;
mod tally;

use std::path::{Path, PathBuf};

use rondo_protocol::view::Keyspace;
use rondo_storage::backup::{BackupError, Chain, Repository};
use rondo_storage::{Engine, Keyring};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::cluster_key::{ClusterKeyFlag, location_of};
use super::exit::{Exit, Failure, Outcome};
use super::http_client::AdminAddress;
use super::target::{Target, node_addresses};
use super::text::parse_address;
use super::{admin_port, eprint_line};
use crate::backups::{ChosenBackup, find_backup};
use merged::Selection;
use settings::{Destination, Settings, restore_keyspace};
use slice::Slice;

pub(crate) const HELP: &str = "Examples:
  rondo backup restore s3://acme-backups/rondo latest --cluster --admin-port /var/lib/rondo/admin.sock
  rondo backup restore /backup/rondo latest --keyspace carts --as carts-of-yesterday
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --addr 10.0.0.1:7600
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --with /backup/rondo:20261125T195118.004Z-n2 --with …
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --to-data /var/lib/rondo --shards 8

Through the ring (all but the last): every value is put as a client would put it, so the cluster may have any number of nodes. A
backup is of one node; list those of all nodes with --with, and each key is merged from all of them before it is put. If they do not
hold every key, the command warns first and exits with 5. It may be interrupted and repeated: existing values are not put
again. Values expire when they would have, or never. If the cluster's keyspaces do not allow that, the command says so before it puts
anything.

With --cluster the keyspaces, the users and the CA are restored too, so existing logins keep working. Users that exist keep
their passwords and rights.

Where a backup is damaged, everything else is restored, the losses are listed, and the command exits with 5. If it must be all
or nothing, run rondo backup verify first.

As a data directory (the last): only for the node that made the backup, while it is stopped and its directory lost.";

/// How a restore treats a key that already exists in the cluster.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Existing {
    /// Keep the existing value
    Skip,
    /// Replace the existing value with the backup's value
    Overwrite,
}

/// The arguments of `rondo backup restore`.
#[derive(clap::Args, Debug)]
pub(crate) struct RestoreArguments {
    /// The directory of backups, or s3://BUCKET/PREFIX
    dir: PathBuf,
    /// The ID of a cluster or node backup, or `latest`; its parent backups are read too
    id: String,
    /// Further backups to merge in, such as those of other nodes
    #[arg(long, value_name = "DIR:ID")]
    with: Vec<String>,
    /// How to treat keys that already exist in the cluster
    #[arg(long, value_enum, default_value_t = Existing::Skip)]
    existing: Existing,
    /// If a keyspace cannot store a key unchanged, restore as much as it allows, for example with a shorter TTL
    #[arg(long)]
    fit: bool,
    /// Also restore the keyspace settings, the users with their rights, and the certificate authority
    #[arg(long, conflicts_with = "keyspace")]
    cluster: bool,
    /// Restore only this keyspace, and create it if it is missing
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Restore the keyspace given by --keyspace under this name
    #[arg(long = "as", value_name = "NAME", requires = "keyspace")]
    new_name: Option<String>,
    /// Restore only slice I of N equal slices of the keys, so that N machines can share a restore
    #[arg(long, value_name = "I/N", conflicts_with = "to_data")]
    slice: Option<Slice>,
    /// The admin port or socket, for creating keyspaces and users [env: RONDO_ADMIN] [default: that of the node at
    /// --addr]
    #[arg(long, value_name = "ADDR", value_parser = parse_address)]
    admin_port: Option<AdminAddress>,
    /// Build this data directory instead of writing to a running cluster
    #[arg(long, value_name = "DIR", conflicts_with_all = ["with", "existing", "fit", "cluster", "keyspace", "admin_port"])]
    to_data: Option<PathBuf>,
    /// The node's name, which must match the backup [default: the backup's]
    #[arg(long, requires = "to_data")]
    name: Option<String>,
    /// Shards of the data directory [default: as many as were backed up]
    #[arg(long, value_name = "COUNT", requires = "to_data", value_parser = clap::value_parser!(u16).range(1..=1024))]
    shards: Option<u16>,
    /// The storage engine of the data directory: sled, lsm, or rocksdb (only in builds with the `rocksdb` feature)
    #[arg(long, value_name = "ENGINE", requires = "to_data", default_value = "sled")]
    engine: Engine,
    #[command(flatten)]
    key: ClusterKeyFlag,
    #[command(flatten)]
    target: Target,
}

/// Runs `rondo backup restore`.
pub(crate) fn restore(arguments: &RestoreArguments) -> Outcome {
    allow_many_files();
    let keyring = arguments.key.keyring()?;
    let mut chains = chains(&arguments.dir, &keyring, &arguments.id)?;
    for source in &arguments.with {
        let Some((dir, id)) = source.rsplit_once(':') else {
            return Err(Failure::new(Exit::BadInput, "--with expects DIR:ID"));
        };
        chains.extend(self::chains(&PathBuf::from(dir), &keyring, id)?);
    }
    match &arguments.to_data {
        Some(data) => data_dir::restore(chain_of_node(&chains, arguments.name.as_deref())?, data, &keyring, arguments),
        None if arguments.cluster => restore_cluster(&chains, arguments),
        None => restore_keys(&chains, arguments),
    }
}

fn restore_cluster(chains: &[Chain], arguments: &RestoreArguments) -> Outcome {
    let settings = Settings::of(chains);
    let destination = Destination::examine(arguments.find_admin()?, &settings)?;
    destination.restore_keyspaces(&settings)?;
    let exit = put::restore(destination.connect(&arguments.target)?, chains, &Selection::All, arguments)?;
    if exit == Exit::Unknown {
        eprint_line(
            "rondo: the users were not restored; they are restored when a repeated restore ends with no key refused",
        );
    } else {
        destination.restore_access(&settings)?;
    }
    Ok(exit)
}

fn restore_keys(chains: &[Chain], arguments: &RestoreArguments) -> Outcome {
    let settings = Settings::of(chains);
    let Some(name) = &arguments.keyspace else {
        settings.mention_users();
        return put::restore(arguments.target.connect()?, chains, &Selection::All, arguments);
    };
    let new_name = arguments.new_name.as_ref().unwrap_or(name);
    let keyspace = Keyspace { name: new_name.clone(), ..settings.keyspace(name)?.clone() };
    let client = arguments.target.connect()?;
    if client.routing().keyspaces().iter().all(|known| known.name != *new_name) {
        restore_keyspace(&arguments.find_admin()?, keyspace, settings.is_compressed(name), false)?;
    }
    put::restore(client, chains, &Selection::One { name, new_name }, arguments)
}

impl RestoreArguments {
    /// Finds the admin port for a restore. As in other commands, the order of precedence is: the flags, `RONDO_ADMIN`,
    /// `RONDO_ADDR`, and the default address.
    fn find_admin(&self) -> Result<AdminAddress, Failure> {
        let addr = &self.target.addr;
        let is_implied =
            *addr == node_addresses(&[])? || std::env::var("RONDO_ADDR").is_ok_and(|set| set == addr.join(","));
        admin_port::find(self.admin_port.as_ref(), if is_implied { &[] } else { addr })
    }
}

/// Raises the limit on open files: all files of all backups are open at once, and there may be thousands.
fn allow_many_files() {
    let limit = getrlimit(Resource::Nofile);
    // Ignore a failure: the current limit may suffice.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// Resolves `id` to backup chains (a backup and its parents): one for a node backup, or one per member for a cluster
/// backup. Skips a member's backup if it is unusable, because other replicas may have its keys.
fn chains(place: &Path, keyring: &Keyring, id: &str) -> Result<Vec<Chain>, Failure> {
    let repository = Repository::open(location_of(place)?.open()?, keyring)?;
    let chosen = find_backup(&repository, id)?;
    if let Some(ChosenBackup { common, passed_over }) = chosen.as_ref().filter(|chosen| chosen.common.name != id) {
        eprint_line(format!("rondo: {id} is {}", common.name));
        if let Some(last) = passed_over.last() {
            let count = passed_over.len();
            eprint_line(format!("rondo: {count} later backups, up to {last}, are not used: they lack some members"));
        }
    }
    let resolve = |id: &String| match Chain::resolve(&repository, id)? {
        chain if chain.newest().is_unfinished() => {
            Err(BackupError::unfit(format!("the backup {id} is unfinished; restore another backup")))
        }
        chain => Ok(chain),
    };
    let ids = chosen.map_or_else(|| vec![id.to_owned()], |chosen| chosen.common.ids);
    let (mut chains, mut errors) = (Vec::new(), Vec::new());
    ids.iter().for_each(|id| resolve(id).map_or_else(|error| errors.push(error), |chain| chains.push(chain)));
    if chains.is_empty() {
        return Err(errors.swap_remove(0).into());
    }
    errors.iter().for_each(|error| {
        eprint_line(format!(
            "rondo: skipped one node's backup, which is unusable; other replicas may have its keys: {error}"
        ))
    });
    Ok(chains)
}

/// Selects the backup chain to build a data directory from: the only one, or else the one made by node `name`.
fn chain_of_node<'a>(chains: &'a [Chain], name: Option<&str>) -> Result<&'a Chain, Failure> {
    if let [chain] = chains {
        return Ok(chain);
    }
    let nodes: Vec<&str> = chains.iter().map(|chain| &chain.newest().node[..]).collect();
    let place = nodes.iter().position(|node| Some(*node) == name);
    let what = "this backup covers several nodes; select one with --name";
    place
        .map(|place| &chains[place])
        .ok_or_else(|| Failure::new(Exit::BadInput, format!("{what}: {}", nodes.join(", "))))
}
