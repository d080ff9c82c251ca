//! `rondo keyspace`: lists, creates, changes and drops keyspaces.

use std::io::{self, Write};

use indicatif::HumanBytes;
use serde_json::{Value, json};

use super::cluster::table;
use super::members::{MoveArguments, print_can_lose, simple};
use super::{AdminTarget, Exit, Failure, Fields, NodeOrder, Outcome, show};
use crate::admin::cluster::{CLUSTER_PATH, ClusterOrder, KeyspaceOrder};
use crate::cli::http_client;

/// `rondo keyspace`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum KeyspaceCommand {
    /// List the keyspaces
    List(AdminTarget),
    /// Create a keyspace
    #[command(
        after_help = "Examples:\n  rondo keyspace create carts --policy siblings\n  rondo keyspace create counters --policy register\n  rondo keyspace create sessions --ttl 30m --ttl-max 7d"
    )]
    Create(NodeOrder<KeyspaceOrder>),
    /// Change what requests to a keyspace mean that do not say, or how many nodes keep its keys; its policy stays
    #[command(after_help = ALTER_HELP)]
    Alter(NodeOrder<KeyspaceOrder>),
    /// Delete a keyspace with all its keys
    #[command(after_help = DROP_HELP)]
    Drop {
        /// Its name
        name: String,
        #[command(flatten)]
        arguments: MoveArguments,
    },
}

const DROP_HELP: &str = "Example:
  rondo keyspace drop carts --yes

Requests to it are refused at once, as to one that never was. Its keys are removed little by little; until every member has done that no
keyspace can have its name (`rondo keyspace list` says so).";

const ALTER_HELP: &str = "Examples:
  rondo keyspace alter carts --write all
  rondo keyspace alter carts --replicas 5

What is not said stays as it is; the defaults above are those of `create`. With another number of replicas keys are copied, or copies
removed, while requests go on.";

/// Does what `rondo keyspace` was told.
pub(crate) fn keyspace(command: KeyspaceCommand) -> Outcome {
    match command {
        KeyspaceCommand::List(target) => list(&target),
        KeyspaceCommand::Create(NodeOrder { order, target }) => {
            let done = format!("there is a keyspace {}", order.name);
            simple(&target, &ClusterOrder::CreateKeyspace(order), &done)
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
            let done = format!("{name} is dropped");
            simple(&target, &ClusterOrder::DropKeyspace { name }, &done)
        }
        KeyspaceCommand::Drop { name, arguments: MoveArguments { yes: false, target } } => {
            let cluster = http_client::get_json(&target.admin.find()?, CLUSTER_PATH)?;
            let known: Vec<&str> = cluster.list("keyspaces").iter().map(|known| known.text("name")).collect();
            if !known.contains(&name.as_str()) {
                let what = format!("there is no keyspace {name}; there are: {}", known.join(", "));
                return Err(Failure::new(Exit::BadInput, what));
            }
            show(target.json, &json!({ "epoch": null }), |out| {
                writeln!(out, "All keys of {name} would be deleted on all nodes, for good. --yes does it.")
            })
        }
    }
}

fn list(target: &AdminTarget) -> Outcome {
    let cluster = http_client::get_json(&target.admin.find()?, CLUSTER_PATH)?;
    let keyspaces = cluster.list("keyspaces");
    let object = json!({ "keyspaces": keyspaces, "dropped_keyspaces": &cluster["dropped_keyspaces"] });
    show(target.json, &object, |out| {
        let is_changing = keyspaces.iter().any(|one| one["replicas"] != one["replicas_then"]);
        let then = if is_changing { " replicas_then" } else { "" };
        writeln!(out, "{}", table(&format!("name policy replicas{then} read write quorum ttl ttl_max"), keyspaces))?;
        let dropped = cluster.words("dropped_keyspaces");
        if dropped.is_empty() {
            return Ok(());
        }
        writeln!(out, "Keys are still being removed of: {}.", dropped.join(", "))?;
        let away = cluster.list("members").iter().filter(|member| member["standing"] == "suspected");
        match away.map(|member| member.text("name")).collect::<Vec<_>>().as_slice() {
            [] => Ok(()),
            away => writeln!(out, "All members have to do that, and these do not answer: {}.", away.join(", ")),
        }
    })
}

/// What another N comes to.
fn print_replicas(out: &mut dyn Write, answer: &Value, replicas: u8) -> io::Result<()> {
    let owners = answer.list("members").iter().filter(|member| member["owned_vnodes_then"] != 0).count();
    if owners < replicas.into() {
        writeln!(
            out,
            "There are {owners} nodes with keys: each gets a copy, and more copies are made when there are more nodes."
        )?;
    }
    match answer.number("bytes") {
        0 => writeln!(out, "`rondo cluster status` shows how far its keys are."),
        bytes => {
            let bytes = HumanBytes(bytes);
            writeln!(out, "At most {bytes} are copied meanwhile; `rondo cluster status` shows how far that is.")
        }
    }
}
