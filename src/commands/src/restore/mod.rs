//! `rondo backup restore`: restores a backup by writing its keys to a running cluster, or by rebuilding a node's data
//! directory.

mod data_dir;
mod fit;
mod lost;
mod machine;
mod merged;
mod moment;
mod progress;
mod put;
mod selection;
mod settings;
mod slice;
mod source;
mod space;
mod staging;
mod tally;

use std::path::{Path, PathBuf};

use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_protocol::view::Keyspace;
use rondo_storage::Engine;
use rondo_storage::backup::{Chain, Repository};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::cluster_key::{ClusterKeyFlag, location_of};
use super::connection::admin_port;
use super::connection::http_client::AdminAddress;
use super::connection::target::{Target, node_addresses};
use super::eprint_line;
use crate::arguments::parse_address;
use selection::{RestoredKeyFlags, Selection};
use settings::{Destination, Settings, restore_keyspace};
use slice::Slice;
use source::RestoreSource;

pub(crate) const HELP: &str = "Examples:
  rondo backup restore s3://acme-backups/rondo latest --cluster --admin-port /var/lib/rondo/admin.sock
  rondo backup restore /backup/rondo latest --keyspace carts --as carts-of-yesterday
  rondo backup restore /backup/rondo yesterday --keyspace carts --key 7 --existing overwrite
  rondo backup restore /backup/rondo '2026-11-25 14:00' --keyspace carts --prefix user:7:
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --addr 10.0.0.1:7600
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --with /backup/rondo:20261125T195118.004Z-n2 --with …
  rondo backup restore /backup/rondo 20261125T195117.123Z-n1 --to-data /var/lib/rondo --shards 8

A time selects the newest complete backup that began at or before it: yesterday (24 hours ago), 36h, '2 days ago', 14:00,
'yesterday 14:00', 2026-11-25 (its start), '2026-11-25 14:00'. It is local time, unless Z, UTC or an offset such as +02:00 follows.

With --key or --prefix, the command exits with 1 if the backup has no such key. If a key has another value in the cluster, it is
kept and the command exits with 3, unless --existing says what to do. A restore never deletes a key.

Through the ring (all but the last): every value is put as a client would put it, so the cluster may have any number of nodes. A
backup is of one node; list those of all nodes with --with, and each key is merged from all of them before it is put. If they do not
hold every key, the command warns first and exits with 5. It may be interrupted and repeated: existing values are not put
again. With --resume it first writes the keys that it had not reached, and then checks the others. Values expire when they
would have, or never. If the cluster's keyspaces do not allow that, the command says so before it puts anything.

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
    /// The ID of a cluster or node backup, `latest`, or a time such as `yesterday` or `36h`
    #[arg(value_name = "ID|TIME")]
    id: String,
    /// Further backups to merge in, such as those of other nodes
    #[arg(long, value_name = "DIR:ID")]
    with: Vec<String>,
    /// How to treat keys that already exist in the cluster [default: skip]
    #[arg(long, value_enum)]
    existing: Option<Existing>,
    /// If a keyspace cannot store a key unchanged, restore as much as it allows, for example with a shorter TTL
    #[arg(long)]
    fit: bool,
    /// Start even if the data does not fit on the disks
    #[arg(long)]
    even_if_full: bool,
    /// Also restore the keyspace settings, the users with their rights, and the certificate authority
    #[arg(long, conflicts_with = "keyspace")]
    cluster: bool,
    /// Restore only this keyspace, and create it if it is missing
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    #[command(flatten)]
    keys: RestoredKeyFlags,
    /// Restore the keyspace given by --keyspace under this name
    #[arg(long = "as", value_name = "NAME", requires = "keyspace")]
    new_name: Option<String>,
    /// Restore only slice I of N equal slices of the keys, so that N machines can share a restore
    #[arg(long, value_name = "I/N", conflicts_with = "to_data")]
    slice: Option<Slice>,
    /// Continue an interrupted restore, from its progress file in the current directory
    #[arg(long, conflicts_with_all = ["to_data", "key"])]
    resume: bool,
    /// The admin port or socket, for keyspaces, users and the free disk space [env: RONDO_ADMIN] [default: that of the
    /// node at --addr]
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
    let selection = arguments.keys.selection(arguments.keyspace.as_deref(), arguments.new_name.as_deref())?;
    let find = |place: &Path, typed: &str| {
        let repository = Repository::open(location_of(place)?.open()?, &keyring)?;
        RestoreSource::find(repository, typed, selection.keyspace())
    };
    let mut source = find(&arguments.dir, &arguments.id)?;
    for further in &arguments.with {
        let Some((dir, id)) = further.rsplit_once(':') else {
            return Err(Failure::new(Exit::BadInput, "--with expects DIR:ID"));
        };
        source.chains.extend(find(Path::new(dir), id)?.chains);
    }
    match &arguments.to_data {
        Some(data) => {
            data_dir::restore(chain_of_node(&source.chains, arguments.name.as_deref())?, data, &keyring, arguments)
        }
        None if arguments.cluster => restore_cluster(&source, arguments),
        None => restore_keys(&source, &selection, arguments),
    }
}

fn restore_cluster(source: &RestoreSource, arguments: &RestoreArguments) -> Outcome {
    let settings = Settings::of(&source.chains);
    let destination = Destination::examine(arguments.find_admin()?, &settings)?;
    destination.restore_keyspaces(&settings, arguments.even_if_full)?;
    let exit = put::restore(destination.connect(&arguments.target)?, source, &Selection::All, arguments)?;
    if exit == Exit::Unknown {
        eprint_line(
            "rondo: the users were not restored; they are restored when a repeated restore ends with no key refused",
        );
    } else {
        destination.restore_access(&settings)?;
    }
    Ok(exit)
}

fn restore_keys(source: &RestoreSource, selection: &Selection<'_>, arguments: &RestoreArguments) -> Outcome {
    let settings = Settings::of(&source.chains);
    let Selection::One { name, new_name, .. } = *selection else {
        settings.mention_users();
        return put::restore(arguments.target.connect()?, source, selection, arguments);
    };
    let saved = settings.keyspace(name).map_err(|failure| source.suggest_backup_with(name, failure))?;
    let keyspace = Keyspace { name: new_name.to_owned(), ..saved.clone() };
    let client = arguments.target.connect()?;
    if client.routing().keyspaces().iter().all(|known| known.name != new_name) {
        restore_keyspace(&arguments.find_admin()?, keyspace, settings.is_compressed(name), false, false)?;
    }
    put::restore(client, source, selection, arguments)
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
