//! `rondo keyspace`: lists, creates, changes and drops keyspaces.

use std::io::{self, Write};

use indicatif::{HumanBytes, HumanCount};
use rondo_common::admin_api::cluster::{CLUSTER, MovePlan};
use rondo_common::admin_api::json_of;
use rondo_common::admin_api::keyspaces::{
    ALTER_KEYSPACE, CREATE_KEYSPACE, DROP_KEYSPACE, KeyspaceParams, KeyspaceSettings, KeyspaceSize,
};
use rondo_common::exit::{Exit, Failure, Outcome};
use serde_json::{Value, json};

use super::members::{print_can_lose, print_needs};
use crate::Table;
use crate::connection::admin_port::{AdminTarget, NodeParams};
use crate::output::table::{cells, or_unknown};
use crate::show;

/// The subcommands of `rondo keyspace`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum KeyspaceCommand {
    /// List the keyspaces with their key count and the size of one copy; ~ marks an estimate
    List(AdminTarget),
    /// Create a keyspace
    #[command(
        after_help = "Examples:\n  rondo keyspace create carts --policy siblings\n  rondo keyspace create counters --policy register\n  rondo keyspace create sessions --ttl 30m --ttl-max 7d"
    )]
    Create(NodeParams<KeyspaceParams>),
    /// Change the default settings or the number of replicas of a keyspace; the policy cannot change
    #[command(after_help = ALTER_HELP)]
    Alter {
        #[command(flatten)]
        arguments: NodeParams<KeyspaceParams>,
        /// Raise the number of replicas even if the new copies do not fit on the disks; puts may then be refused
        #[arg(long)]
        even_if_full: bool,
    },
    /// Delete a keyspace with all its keys
    #[command(after_help = DROP_HELP)]
    Drop {
        /// The name of the keyspace
        name: String,
        /// Apply the change instead of only showing the plan
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        target: AdminTarget,
    },
}

const DROP_HELP: &str = "Example:
  rondo keyspace drop carts --yes

Requests to it are refused at once, and rights for it are revoked. Its keys are deleted in the background; the name cannot be
reused until every member has finished (`rondo keyspace list` shows this).";

const ALTER_HELP: &str = "Examples:
  rondo keyspace alter carts --write all
  rondo keyspace alter carts --replicas 5
  rondo keyspace alter carts --compression zstd

Omitted settings are unchanged; the defaults above are those of `create`. Changing the number of replicas adds or
removes copies while requests are served.";

/// Runs `rondo keyspace`.
pub(crate) fn keyspace(command: KeyspaceCommand) -> Outcome {
    match command {
        KeyspaceCommand::List(target) => list(&target),
        KeyspaceCommand::Create(NodeParams { params, target }) => {
            let (name, refused) = (params.name.clone(), refused_to_redis_clients(&params));
            target.send_command(&CREATE_KEYSPACE, params, |out, answer| {
                writeln!(out, "keyspace {name} created (epoch {})", answer.epoch)?;
                print_policy(out, &answer.policy)?;
                refused.iter().try_for_each(|refused| writeln!(out, "{refused}"))?;
                print_users(out, "These users already have permissions for it", &answer.users)?;
                print_can_lose(out, &answer.can_lose)
            })
        }
        KeyspaceCommand::Alter { arguments: NodeParams { params, target }, even_if_full } => {
            let params = KeyspaceParams { even_if_full, ..params };
            let (name, replicas) = (params.name.clone(), params.replicas);
            target.send_command(&ALTER_KEYSPACE, params, |out, answer| {
                writeln!(out, "{name} has changed (epoch {})", or_unknown(answer.epoch))?;
                if let Some(replicas) = replicas.filter(|_| answer.steps != 0) {
                    print_replicas(out, answer, replicas)?;
                }
                print_needs(out, answer)?;
                answer.can_lose.iter().try_for_each(|can_lose| print_can_lose(out, can_lose))
            })
        }
        KeyspaceCommand::Drop { name, yes: true, target } => {
            target.send_command(&DROP_KEYSPACE, name.clone(), |out, answer| {
                writeln!(out, "{name} is dropped (epoch {})", answer.epoch)?;
                print_users(out, "These users have lost their permissions for it", &answer.users)?;
                print_can_lose(out, &answer.can_lose)
            })
        }
        KeyspaceCommand::Drop { name, yes: false, target } => {
            let cluster = target.call(&CLUSTER, ())?.value;
            let known: Vec<&str> = cluster.keyspaces.iter().map(|known| known.name.as_str()).collect();
            if !known.contains(&name.as_str()) {
                let what = format!("there is no keyspace {name}; there are: {}", known.join(", "));
                return Err(Failure::new(Exit::BadInput, what));
            }
            show(target.json, &json!({ "epoch": null }), |out| {
                writeln!(out, "All keys of {name} would be permanently deleted on all nodes. Pass --yes to confirm.")
            })
        }
    }
}

/// Returns a warning if Redis clients cannot fully use the new keyspace. That happens if its name maps to a Redis
/// database, and its conflict policy does not support all Redis commands.
fn refused_to_redis_clients(params: &KeyspaceParams) -> Option<String> {
    let (database, policy) = (rondo_shards::database_of(&params.name)?, params.policy.as_deref().unwrap_or("lww"));
    let refused = match policy {
        "lww" => "commands that read and write, such as INCR, SET NX, EXPIRE, HSET and WATCH",
        "siblings" => "all commands",
        _ => return None,
    };
    Some(format!(
        "Redis clients see this keyspace as database {database}. With the policy {policy} it refuses {refused}. If \
         Redis clients need these, drop the keyspace: their first command recreates it with the policy register."
    ))
}

/// A keyspace with its size, unless it is so new that the node has none yet.
type SizedKeyspace<'a> = (&'a KeyspaceSettings, Option<&'a KeyspaceSize>);

fn list(target: &AdminTarget) -> Outcome {
    let cluster = target.call(&CLUSTER, ())?.value;
    let size_of = |name: &str| cluster.keyspace_sizes.iter().find(|size| size.name == name);
    let keyspaces: Vec<SizedKeyspace<'_>> = cluster.keyspaces.iter().map(|one| (one, size_of(&one.name))).collect();
    let dropped = &cluster.dropped_keyspaces;
    let listed: Vec<Value> = keyspaces.iter().copied().map(keyspace_json).collect();
    show(target.json, &json!({ "keyspaces": listed, "dropped_keyspaces": dropped }), |out| {
        writeln!(out, "{}", keyspace_table(&keyspaces))?;
        if dropped.is_empty() {
            return Ok(());
        }
        writeln!(out, "Keys of dropped keyspaces are still being deleted: {}.", dropped.join(", "))?;
        let away = cluster.members.iter().filter(|member| member.standing == "suspected");
        match away.map(|member| member.name.as_str()).collect::<Vec<_>>().as_slice() {
            [] => Ok(()),
            away => writeln!(out, "All members must delete them, and these are not responding: {}.", away.join(", ")),
        }
    })?;
    let lacking = keyspaces.iter().filter_map(|(_, size)| size.filter(|size| size.lacks_keys));
    let lacking: Vec<&str> = lacking.map(|size| size.name.as_str()).collect();
    if lacking.is_empty() {
        return Ok(Exit::Done);
    }
    let what = format!(
        "keys may be missing from the counts of {}: a node has lost data; see `rondo status`",
        lacking.join(", ")
    );
    Err(Failure::new(Exit::Damaged, what))
}

/// Returns the settings of a keyspace with the fields of its size, which are null if they are unknown.
fn keyspace_json((settings, size): SizedKeyspace<'_>) -> Value {
    let mut keyspace = json_of(settings);
    keyspace["keys"] = size.and_then(|size| size.keys).into();
    keyspace["bytes"] = size.and_then(|size| size.bytes).into();
    keyspace["is_estimate"] = size.map(|size| size.is_estimate).into();
    keyspace["lacks_keys"] = size.map(|size| size.lacks_keys).into();
    keyspace["compression_ratio"] = size.and_then(|size| size.compression_ratio).into();
    keyspace
}

fn keyspace_table(keyspaces: &[SizedKeyspace<'_>]) -> Table {
    let is_changing = keyspaces.iter().any(|(one, _)| one.replicas != one.replicas_then);
    let first = ["name", "policy", "replicas"].into_iter().chain(is_changing.then_some("replicas then"));
    let is_compressing = keyspaces.iter().any(|keyspace| compression_cell(*keyspace) != "off");
    let rest = ["read", "write", "quorum", "ttl", "ttl max", "keys", "size"];
    let mut table = Table::new(first.chain(rest).chain(is_compressing.then_some("compression")));
    for (one, size) in keyspaces {
        let mark = if size.is_some_and(|size| size.is_estimate) { "~" } else { "" };
        let keys = or_unknown(size.and_then(|size| size.keys).map(|keys| format!("{mark}{}", HumanCount(keys))));
        let bytes = or_unknown(size.and_then(|size| size.bytes).map(|bytes| format!("{mark}{}", HumanBytes(bytes))));
        let then = is_changing.then(|| one.replicas_then.to_string());
        let first = cells![one.name, one.policy, one.replicas].into_iter().chain(then);
        let rest = cells![one.read, one.write, one.quorum, one.ttl, one.ttl_max, keys, bytes];
        table.add_row(first.chain(rest).chain(is_compressing.then(|| compression_cell((one, *size)))));
    }
    table
}

/// The setting, and the ratio if there is compressed data: `zstd, 3.1 x`.
fn compression_cell((settings, size): SizedKeyspace<'_>) -> String {
    let setting = &settings.compression;
    let ratio = size.and_then(|size| size.compression_ratio);
    ratio.map_or_else(|| setting.clone(), |ratio| format!("{setting}, {ratio:.1} x"))
}

/// Prints what the keyspace's conflict policy means, because it cannot be changed later.
fn print_policy(out: &mut dyn Write, policy: &str) -> io::Result<()> {
    let meaning = match policy {
        "lww" => "the last of concurrent writes to a key wins, and the others are dropped",
        "siblings" => "concurrent writes to a key are all kept until a client merges them",
        "register" => "a majority of the replicas agrees on each change of a key",
        _ => return Ok(()),
    };
    writeln!(out, "Its policy is {policy}: {meaning}.")
}

fn print_users(out: &mut dyn Write, sentence: &str, users: &[String]) -> io::Result<()> {
    match users {
        [] => Ok(()),
        users => writeln!(out, "{sentence}: {}.", users.join(", ")),
    }
}

/// Prints the consequences of changing a keyspace's number of replicas.
fn print_replicas(out: &mut dyn Write, answer: &MovePlan, replicas: u8) -> io::Result<()> {
    let owners = answer.members.iter().filter(|member| member.owned_vnodes_then != 0).count();
    if owners < replicas.into() {
        let who = match owners {
            1 => "There is 1 node with keys: it".to_owned(),
            _ => format!("There are {owners} nodes with keys: each"),
        };
        writeln!(out, "{who} gets a copy, and more copies are made when there are more nodes.")?;
    }
    match answer.bytes {
        0 => writeln!(out, "`rondo cluster status` shows the progress."),
        bytes => {
            let bytes = HumanBytes(bytes);
            writeln!(out, "At most {bytes} will be copied; `rondo cluster status` shows the progress.")
        }
    }
}
