//! `rondo keyspace`: lists, creates, changes and drops keyspaces.

use std::io::{self, Write};

use indicatif::{HumanBytes, HumanCount};
use serde_json::{Value, json};

use super::cluster::table;
use super::members::{MoveArguments, print_can_lose};
use super::{AdminTarget, Exit, Failure, Fields, NodeOrder, Outcome, show};
use crate::admin::cluster::{CLUSTER_PATH, ClusterOrder, KeyspaceOrder};
use crate::cli::http_client;

/// The subcommands of `rondo keyspace`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum KeyspaceCommand {
    /// List the keyspaces with their key count and the size of one copy; ~ marks an estimate
    List(AdminTarget),
    /// Create a keyspace
    #[command(
        after_help = "Examples:\n  rondo keyspace create carts --policy siblings\n  rondo keyspace create counters --policy register\n  rondo keyspace create sessions --ttl 30m --ttl-max 7d"
    )]
    Create(NodeOrder<KeyspaceOrder>),
    /// Change the default settings or the number of replicas of a keyspace; the policy cannot change
    #[command(after_help = ALTER_HELP)]
    Alter(NodeOrder<KeyspaceOrder>),
    /// Delete a keyspace with all its keys
    #[command(after_help = DROP_HELP)]
    Drop {
        /// The name of the keyspace
        name: String,
        #[command(flatten)]
        arguments: MoveArguments,
    },
}

const DROP_HELP: &str = "Example:
  rondo keyspace drop carts --yes

Requests to it are refused at once, and rights for it are revoked. Its keys are deleted in the background; the name cannot be
reused until every member has finished (`rondo keyspace list` shows this).";

const ALTER_HELP: &str = "Examples:
  rondo keyspace alter carts --write all
  rondo keyspace alter carts --replicas 5

Omitted settings are unchanged; the defaults above are those of `create`. Changing the number of replicas adds or
removes copies while requests are served.";

/// Runs `rondo keyspace`.
pub(crate) fn keyspace(command: KeyspaceCommand) -> Outcome {
    match command {
        KeyspaceCommand::List(target) => list(&target),
        KeyspaceCommand::Create(NodeOrder { order, target }) => {
            let (name, refused) = (order.name.clone(), refused_to_redis_clients(&order));
            target.order(&ClusterOrder::CreateKeyspace(order), |out, answer| {
                writeln!(out, "keyspace {name} created (epoch {})", answer["epoch"])?;
                print_policy(out, answer.text("policy"))?;
                refused.iter().try_for_each(|refused| writeln!(out, "{refused}"))?;
                print_users(out, "These users already have permissions for it", answer)?;
                print_can_lose(out, answer)
            })
        }
        KeyspaceCommand::Alter(NodeOrder { order, target }) => {
            let (name, replicas) = (order.name.clone(), order.replicas);
            target.order(&ClusterOrder::AlterKeyspace(order), |out, answer| {
                writeln!(out, "{name} has changed (epoch {})", answer["epoch"])?;
                if let Some(replicas) = replicas.filter(|_| answer["steps"] != 0) {
                    print_replicas(out, answer, replicas)?;
                }
                print_can_lose(out, answer)
            })
        }
        KeyspaceCommand::Drop { name, arguments: MoveArguments { yes: true, target } } => {
            target.order(&ClusterOrder::DropKeyspace { name: name.clone() }, |out, answer| {
                writeln!(out, "{name} is dropped (epoch {})", answer["epoch"])?;
                print_users(out, "These users have lost their permissions for it", answer)?;
                print_can_lose(out, answer)
            })
        }
        KeyspaceCommand::Drop { name, arguments: MoveArguments { yes: false, target } } => {
            let cluster = http_client::get_json(&target.admin.find()?, CLUSTER_PATH)?;
            let known: Vec<&str> = cluster.list("keyspaces").iter().map(|known| known.text("name")).collect();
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
fn refused_to_redis_clients(order: &KeyspaceOrder) -> Option<String> {
    let (database, policy) = (rondo_shards::database_of(&order.name)?, order.policy.as_deref().unwrap_or("lww"));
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

fn list(target: &AdminTarget) -> Outcome {
    let cluster = http_client::get_json(&target.admin.find()?, CLUSTER_PATH)?;
    let keyspaces: Vec<Value> = cluster.list("keyspaces").iter().map(|one| with_size(one, &cluster)).collect();
    let object = json!({ "keyspaces": keyspaces, "dropped_keyspaces": &cluster["dropped_keyspaces"] });
    show(target.json, &object, |out| {
        let is_changing = keyspaces.iter().any(|one| one["replicas"] != one["replicas_then"]);
        let then = if is_changing { " replicas_then" } else { "" };
        let rows: Vec<Value> = keyspaces.iter().map(size_in_words).collect();
        writeln!(
            out,
            "{}",
            table(&format!("name policy replicas{then} read write quorum ttl ttl_max keys size"), &rows)
        )?;
        let dropped = cluster.words("dropped_keyspaces");
        if dropped.is_empty() {
            return Ok(());
        }
        writeln!(out, "Keys of dropped keyspaces are still being deleted: {}.", dropped.join(", "))?;
        let away = cluster.list("members").iter().filter(|member| member["standing"] == "suspected");
        match away.map(|member| member.text("name")).collect::<Vec<_>>().as_slice() {
            [] => Ok(()),
            away => writeln!(out, "All members must delete them, and these are not responding: {}.", away.join(", ")),
        }
    })?;
    let lacking: Vec<&str> =
        keyspaces.iter().filter(|one| one["lacks_keys"] == true).map(|one| one.text("name")).collect();
    if lacking.is_empty() {
        return Ok(Exit::Done);
    }
    let what = format!(
        "keys may be missing from the counts of {}: a node has lost data; see `rondo status`",
        lacking.join(", ")
    );
    Err(Failure::new(Exit::Damaged, what))
}

/// Returns a copy of `keyspace` with its key count and size in bytes added. The numbers come from `cluster`, the node's
/// response. They are null if the node is still counting, or is too old to report them.
fn with_size(keyspace: &Value, cluster: &Value) -> Value {
    let size = cluster.list("keyspace_sizes").iter().find(|size| size["name"] == keyspace["name"]);
    let mut keyspace = keyspace.clone();
    for field in ["keys", "bytes", "is_estimate", "lacks_keys"] {
        keyspace[field] = size.map_or(Value::Null, |size| size[field].clone());
    }
    keyspace
}

fn size_in_words(keyspace: &Value) -> Value {
    let mark = if keyspace["is_estimate"] == true { "~" } else { "" };
    let mut row = keyspace.clone();
    row["keys"] = keyspace["keys"].as_u64().map(|keys| format!("{mark}{}", HumanCount(keys))).into();
    row["size"] = keyspace["bytes"].as_u64().map(|bytes| format!("{mark}{}", HumanBytes(bytes))).into();
    row
}

/// Prints what the keyspace's conflict policy means, because it cannot be changed later. Prints nothing for older
/// nodes, which do not report the policy.
fn print_policy(out: &mut dyn Write, policy: &str) -> io::Result<()> {
    let meaning = match policy {
        "lww" => "the last of concurrent writes to a key wins, and the others are dropped",
        "siblings" => "concurrent writes to a key are all kept until a client merges them",
        "register" => "a majority of the replicas agrees on each change of a key",
        _ => return Ok(()),
    };
    writeln!(out, "Its policy is {policy}: {meaning}.")
}

fn print_users(out: &mut dyn Write, sentence: &str, answer: &Value) -> io::Result<()> {
    match answer.words("users").as_slice() {
        [] => Ok(()),
        users => writeln!(out, "{sentence}: {}.", users.join(", ")),
    }
}

/// Prints the consequences of changing a keyspace's number of replicas.
fn print_replicas(out: &mut dyn Write, answer: &Value, replicas: u8) -> io::Result<()> {
    let owners = answer.list("members").iter().filter(|member| member["owned_vnodes_then"] != 0).count();
    if owners < replicas.into() {
        writeln!(
            out,
            "There are {owners} nodes with keys: each gets a copy, and more copies are made when there are more nodes."
        )?;
    }
    match answer.number("bytes") {
        0 => writeln!(out, "`rondo cluster status` shows the progress."),
        bytes => {
            let bytes = HumanBytes(bytes);
            writeln!(out, "At most {bytes} will be copied; `rondo cluster status` shows the progress.")
        }
    }
}
