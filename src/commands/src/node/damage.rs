//! `rondo damage`: lists a node's unrecovered data loss, and lets the operator accept it.
//!
//! A *wound* is a token range in which a node has lost data. Reading a key in such a range fails with an "unreadable"
//! error. It never returns "not found", because the key may have existed. After the operator accepts the loss, reads
//! are served from the remaining data.
//!
//! The command works on a running or a stopped node. A running node reports over its admin port which replicas it needs
//! for the repair (`live.rs`). The data directory records what was lost and why. While the node is stopped, the command
//! can change that record directly.

mod live;

use std::io::{BufRead, IsTerminal, Write};
use std::path::{Path, PathBuf};

use rondo_common::admin_api::damage::DamagedKey;
use rondo_common::clock::unix_millis;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_protocol::ring::Token;
use rondo_storage::scrub::missing_files;
use rondo_storage::{
    Identity, Keyring, LossAcceptance, NodeDir, SetAside, StdDisk, StorageError, Wound, Wounds, damaged_keys, run_ready,
};
use serde::Serialize;
use serde_json::{Value, json};

use super::files::set_aside_in;
use crate::arguments::parse_address;
use crate::cluster_key::ClusterKeyFlag;
use crate::connection::admin_port::find;
use crate::connection::http_client::AdminAddress;
use crate::show;

/// The subcommands of `rondo damage`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum DamageCommand {
    /// List missing data, the replicas needed to restore it, and damaged files that were set aside
    #[command(after_help = LIST_HELP)]
    List {
        #[command(flatten)]
        place: Place,
        /// Only name the damaged keys of this keyspace on a running node; needs just the right to read it
        #[arg(long, value_name = "NAME", conflicts_with = "data")]
        keyspace: Option<String>,
        #[command(flatten)]
        key: ClusterKeyFlag,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
    /// Accept a node's data loss, so that it serves the affected keys again from the remaining data
    #[command(after_help = ACCEPT_HELP)]
    Accept {
        #[command(flatten)]
        place: Place,
        /// Accept the loss only in these virtual nodes of a running node [default: all whose repair waits for an
        /// unreachable node]
        #[arg(long, value_name = "N,…", value_delimiter = ',', conflicts_with = "data")]
        vnode: Option<Vec<u16>>,
        #[command(flatten)]
        key: ClusterKeyFlag,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
}

const LIST_HELP: &str = "Examples:
  rondo damage list --admin 127.0.0.1:7602
  rondo damage list --addr 127.0.0.1:7600 --keyspace carts
  rondo damage list --data /var/lib/rondo --json

A node repairs lost data from the other replicas automatically, and forwards the affected requests until then. Repair needs all
other replicas: --admin shows which ones it is waiting for. Accept the loss only if one of them is permanently lost.

--data lists the wounds: key ranges in which acknowledged writes are missing. Keys that no other replica has are
reported as unreadable, never as absent or stale, until they are written again or the loss is accepted. Files that were set
aside are never opened again; remove them when you no longer need to inspect them.";

const ACCEPT_HELP: &str = "Examples:
  rondo damage accept --admin 127.0.0.1:7602
  rondo damage accept --admin 127.0.0.1:7602 --vnode 17,18
  rondo damage accept --data /var/lib/rondo --yes

--admin: use it if a replica that the running node is waiting for is permanently lost. The data of the other replicas is served;
writes held only by the lost replica are lost. If the node restarts before repair completes, accept again.

--data: the node must be stopped. If the keys have other replicas, start it instead: it repairs itself. After the loss is
accepted, the keys read as absent or return older values, and a read at R = 1 cannot detect that. The command reads the
records within the wounds, and removes the damaged ones, so that they are not found again.";

/// Selects the node: by its data directory, or by an address if it is running.
#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct Place {
    /// The data directory
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The admin port of the running node, or the path of its socket
    #[arg(long, visible_alias = "admin-port", value_name = "ADDR", value_parser = parse_address)]
    admin: Option<AdminAddress>,
    /// The client address of the running node, HOST:PORT; the node reports its admin port
    #[arg(long, value_name = "ADDR")]
    addr: Option<String>,
}

impl Place {
    /// The admin port of the running node.
    fn admin(&self) -> Result<AdminAddress, Failure> {
        find(self.admin.as_ref(), self.addr.as_slice())
    }
}

/// The lost data of one shard of a data directory.
#[derive(Serialize)]
struct ShardDamage {
    shard: u16,
    wounds: Vec<ListedWound>,
    /// A loss that is not recorded yet, or the reason why the wounds cannot be read.
    problem: Option<String>,
}

#[derive(Serialize)]
struct ListedWound {
    from: String,
    to: String,
    upto: u64,
    keys: Option<u64>,
    cause: &'static str,
    what: String,
    found_at_unix: u64,
    vnodes: Vec<u16>,
    /// The key of a wound of a single token, if a run has its name.
    key: Option<DamagedKey>,
}

/// Runs `rondo damage`.
pub(crate) fn run(command: DamageCommand) -> Outcome {
    match command {
        DamageCommand::List { place, keyspace, key, json } => match (&place.data, keyspace) {
            (Some(data), _) => list(data, &key.keyring()?, json),
            (None, Some(keyspace)) => live::list_keys(&place.admin()?, keyspace, json),
            (None, None) => live::list(&place.admin()?, json),
        },
        DamageCommand::Accept { place, vnode, key, yes, json } => match &place.data {
            Some(data) => accept(data, &key.keyring()?, yes, json),
            None => live::accept(&place.admin()?, vnode.as_deref(), yes, json),
        },
    }
}

fn list(data: &Path, keyring: &Keyring, json: bool) -> Outcome {
    let identity = Identity::read(data)?;
    let shards: Vec<_> = (0..identity.shards).map(|shard| damage_of(data, keyring, &identity, shard, None)).collect();
    let aside = set_aside_in(data);
    let object = json!({
        "data": data.display().to_string(), "node": identity.node_name, "shards": &shards,
        "set_aside": aside.iter().map(|(path, bytes)| aside_json(path, *bytes)).collect::<Vec<_>>(),
    });
    show(json, &object, |out| {
        if is_whole(&shards) {
            writeln!(out, "nothing is missing")?;
        }
        describe(out, &shards)?;
        let mut aside = aside.iter();
        aside.try_for_each(|(path, bytes)| writeln!(out, "set aside: {} ({bytes} bytes on disk)", path.display()))
    })
}

fn accept(data: &Path, keyring: &Keyring, yes: bool, json: bool) -> Outcome {
    let directory = NodeDir::open_for_tool(data, keyring, unix_millis() / 1000)?;
    let accepted = accept_in(data, keyring, directory.identity(), yes);
    directory.close_as_found(false)?;
    let shards = accepted?;
    show(json, &json!({ "data": data.display().to_string(), "accepted": &shards }), |out| {
        let count = shards.iter().flat_map(|shard| &shard.wounds).count();
        writeln!(
            out,
            "accepted the data loss in {count} damaged key ranges: their keys return the remaining data, or are absent \
             if there is none"
        )
    })
}

/// Accepts the losses of all shards of a locked data directory, and returns them.
fn accept_in(data: &Path, keyring: &Keyring, identity: &Identity, yes: bool) -> Result<Vec<ShardDamage>, Failure> {
    let failed = |shard: u16| move |error: StorageError| Failure::new(Exit::Failed, format!("shard {shard}: {error}"));
    let plan = |shard| LossAcceptance::plan(&identity.shard_path(data, shard), keyring).map_err(failed(shard));
    let plans = (0..identity.shards).map(plan).collect::<Result<Vec<_>, _>>()?;
    let listed = |(shard, plan): (u16, &LossAcceptance)| damage_of(data, keyring, identity, shard, Some(plan.wounds()));
    let shards: Vec<ShardDamage> = (0..).zip(&plans).map(listed).collect();
    if !yes && !is_whole(&shards) {
        confirm(|out| describe(out, &shards))?;
    }
    (0..).zip(plans).try_for_each(|(shard, plan)| plan.apply(identity.engine).map_err(failed(shard)))?;
    Ok(shards)
}

/// Asks the user on the terminal to accept a data loss. The callback `told` first prints what was lost. Fails unless
/// the user types `yes`.
fn confirm(told: impl FnOnce(&mut dyn Write) -> std::io::Result<()>) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        let what = "accepting data loss needs confirmation: pass --yes; `rondo damage list` shows what was lost";
        return Err(Failure::new(Exit::BadInput, what));
    }
    let mut out = std::io::stderr().lock();
    told(&mut out)?;
    write!(out, "From now on these keys read as absent or return older values. Accept that? Type yes: ")?;
    out.flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if answer.trim() == "yes" { Ok(()) } else { Err(Failure::new(Exit::Refused, "cancelled: no loss was accepted")) }
}

/// Returns the token ranges in which a shard has lost data: `planned`, or else the recorded ones. Changes nothing on
/// disk.
fn damage_of(data: &Path, keyring: &Keyring, identity: &Identity, shard: u16, planned: Option<&Wounds>) -> ShardDamage {
    let path = identity.shard_path(data, shard);
    let read = || {
        // Check that the shard's directory exists, because `StdDisk::open` would create a missing one.
        if !path.is_dir() {
            return Err(format!("{} does not exist", path.display()));
        }
        let disk = StdDisk::open(&path, keyring).map_err(|error| error.to_string())?;
        run_ready(Wounds::read(&disk)).map_err(|error| error.to_string())
    };
    let recorded = match read() {
        Ok(wounds) => wounds,
        Err(problem) => return ShardDamage { shard, wounds: Vec::new(), problem: Some(problem) },
    };
    let wounds = planned.unwrap_or(&recorded);
    let names = damaged_keys(&path, keyring, wounds);
    let problem = match missing_files(&path, keyring).as_deref() {
        Ok([]) => names.as_ref().err().map(|error| format!("cannot read the names of the damaged keys: {error}")),
        Ok(files) => Some(format!("missing or replaced: {}; the next start records the loss", files.join(", "))),
        Err(error) => Some(error.to_string()),
    };
    let names = names.unwrap_or_default();
    let key_of = |wound: &Wound| DamagedKey::of_routed(names.get(&wound.from).filter(|_| wound.from == wound.to)?);
    let wounds = wounds.iter().map(|wound| listed_wound(wound, key_of(wound), shard, identity)).collect();
    ShardDamage { shard, wounds, problem }
}

fn listed_wound(wound: &Wound, key: Option<DamagedKey>, shard: u16, identity: &Identity) -> ListedWound {
    let vnode = |token: Token| (token.0 >> (128 - u32::from(identity.vnode_bits))) as u16;
    let touched = vnode(wound.from)..=vnode(wound.to);
    ListedWound {
        from: format!("{:032x}", wound.from),
        to: format!("{:032x}", wound.to),
        upto: wound.upto.0,
        keys: wound.keys,
        cause: wound.cause.name(),
        what: wound.what.clone(),
        found_at_unix: wound.found_at_unix,
        vnodes: touched.filter(|&vnode| vnode % identity.shards == shard).collect(),
        key,
    }
}

fn is_whole(shards: &[ShardDamage]) -> bool {
    shards.iter().all(|shard| shard.problem.is_none() && shard.wounds.is_empty())
}

fn describe(out: &mut dyn Write, shards: &[ShardDamage]) -> std::io::Result<()> {
    for ShardDamage { shard, wounds, problem } in shards {
        if let Some(problem) = problem {
            writeln!(out, "shard {shard}: {problem}")?;
        }
        for ListedWound { from, to, keys, cause, what, found_at_unix, vnodes, key, .. } in wounds {
            let keys = keys.map_or("an unknown number of".to_owned(), |keys| keys.to_string());
            let place = match vnodes.as_slice() {
                [] => "no vnode of this shard".to_owned(),
                [one] => format!("vnode {one}"),
                [first, .., last] => format!("{} vnodes from {first} to {last}", vnodes.len()),
            };
            writeln!(out, "shard {shard}: {keys} keys of {place}, tokens {from} to {to}")?;
            writeln!(out, "    {cause}, found at {found_at_unix}: {what}")?;
            key.iter().try_for_each(|key| writeln!(out, "    {key}"))?;
        }
    }
    Ok(())
}

fn aside_json(path: &Path, bytes: u64) -> Value {
    let said = path.file_name().and_then(|name| name.to_str()).and_then(SetAside::parse);
    json!({
        "path": path.display().to_string(), "bytes": bytes, "name": said.as_ref().map(|said| &said.name),
        "reason": said.as_ref().map(|said| &said.reason), "unix_seconds": said.as_ref().map(|said| said.unix_seconds),
    })
}
