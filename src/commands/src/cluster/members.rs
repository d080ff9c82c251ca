//! `rondo cluster`: shows and changes the members and their shares of the keys.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use rondo_common::admin_api::cluster::{
    ABORT, ADVISE, AbortedMove, CLUSTER, ClusterMember, ClusterReport, CommittedChange, FaultTolerance, INIT,
    LACKS_SPACE, MemberShares, MovePlan, REBALANCE, RECOVER, REMOVE_MEMBER, REPLACE, RackParams, RebalanceParams,
    RecoveryParams, ReplaceParams, SET_RACK, SPACE_REMEDY,
};
use rondo_common::exit::{Exit, Outcome};

use super::{advice, authorities, recovery};
use crate::Table;
use crate::connection::admin_port::{AdminTarget, NodeParams};
use crate::output::report::completeness;
use crate::output::table::{cells, or_unknown};
use crate::status::node_status::print_sweeps;

/// The subcommands of `rondo cluster`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum ClusterCommand {
    /// Create a cluster from nodes that are waiting to join each other (`join` in their settings); run it once, on one
    /// node
    #[command(after_help = INIT_HELP)]
    Init(AdminTarget),
    /// Show the members, their shares of the keys, and whether keys are moving
    #[command(after_help = "Example:\n  rondo cluster status\n\nExits with 6 while keys are moving.")]
    Status(AdminTarget),
    /// Redistribute the keys by the members' weights; gives newly joined members their share
    #[command(visible_alias = "add", after_help = REBALANCE_HELP)]
    Rebalance(MoveArguments),
    /// Make members leave the cluster, moving their keys to the other members
    #[command(after_help = LEAVE_HELP)]
    Leave {
        /// The names of the members
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        arguments: MoveArguments,
    },
    /// Give a member a larger or smaller share of the keys
    #[command(
        after_help = "Example:\n  rondo cluster set-weight n4 2 --yes\n\nA new member has weight 1. With 2 it keeps twice as much as one with 1; with 0 it leaves."
    )]
    SetWeight {
        /// The name of the member
        name: String,
        /// The member's new weight, relative to the weights of the other members
        weight: u16,
        #[command(flatten)]
        arguments: MoveArguments,
    },
    /// Transfer the keys and the weight of a member to a new node
    #[command(after_help = REPLACE_HELP)]
    Replace(NodeParams<ReplaceParams>),
    /// Change the rack of a member
    #[command(after_help = "Example:\n  rondo cluster set-rack n4 zone-b\n\nKeys move so that their copies are in \
            different racks again.")]
    SetRack(NodeParams<RackParams>),
    /// Continue without permanently lost members, when too few are left to agree on changes
    #[command(after_help = recovery::HELP)]
    Recover(NodeParams<RecoveryParams>),
    /// Advise whether another node is needed, and what it would change
    #[command(after_help = advice::HELP)]
    Advise(AdminTarget),
    /// Print the CA certificates with which clients verify the nodes, as a PEM file
    #[command(after_help = authorities::HELP)]
    Ca(authorities::CaArguments),
    /// Stop moving keys, and keep the current ring
    #[command(
        after_help = "Example:\n  rondo cluster abort\n\nThe current step is rolled back automatically; completed \
            steps are kept. Give the aborted command again to\ncontinue, or `rondo cluster add` to distribute the keys evenly."
    )]
    Abort(AdminTarget),
    /// Remove a member that stores no keys and will not return
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// The name of the member
        name: String,
        #[command(flatten)]
        target: AdminTarget,
    },
}

const INIT_HELP: &str = "Example, on three machines whose settings name all three in `join`:
  rondo serve --config /etc/rondo/rondo.toml   (on each)
  rondo cluster init                           (on one)

On nodes with a cluster key run it as the node's user or as root: sudo rondo cluster init

All nodes must be reachable, so that no second cluster is created while a stopped node belongs to the first. Nodes that start
later join through these, and get their share of the keys by `rondo cluster add`.";

const REBALANCE_HELP: &str = "Examples:
  rondo serve --data ./n4 --name n4 --rack d --join 10.0.0.1:7601 --listen 10.0.0.4:7600 --peer-listen 10.0.0.4:7601 \\
    --insecure-no-auth      (on the new machine; it becomes a member without keys)
  rondo cluster add
  rondo cluster add --yes

Without --yes it only prints the plan. Requests are served while keys move; each write is stored on the usual number of
replicas, in both the current ring and the next one.";

const LEAVE_HELP: &str = "Examples:
  rondo cluster leave n2
  rondo cluster leave n2 --yes

Without --yes it only prints the plan. The node exits once the others have all its keys. A permanently lost node
leaves in the same way, and is then removed with `rondo cluster remove`.";

const REPLACE_HELP: &str = "Examples:
  rondo serve --data ./n4 --name n4 --rack r2 --join 127.0.0.1:7601   (on the new machine, in the rack of the old one)
  rondo cluster replace n2 n4
  rondo cluster replace n2 n4 --yes
  rondo cluster remove n2                                            (when no keys move any more: `rondo cluster status`)

For a permanently lost node: only its keys are copied, from the other replicas. A running node must leave instead
(`rondo cluster leave`).";

const REMOVE_HELP: &str = "Example:
  rondo cluster leave n2 --yes
  rondo cluster remove n2        (when no keys move any more: `rondo cluster status`)

For permanently lost nodes. A running node is removed automatically once it has handed off its data. Data held only by the lost
node is lost; if restarted, the node is rejected and must join with an empty directory.";

/// The flags of a command that moves keys.
#[derive(clap::Args, Debug)]
pub(crate) struct MoveArguments {
    /// Apply the change instead of only showing the plan
    #[arg(long)]
    yes: bool,
    /// Start the change even if the keys do not fit on the disks; puts may then be refused
    #[arg(long)]
    even_if_full: bool,
    #[command(flatten)]
    pub(crate) target: AdminTarget,
}

/// Runs `rondo cluster`.
pub(crate) fn cluster(command: ClusterCommand) -> Outcome {
    match command {
        ClusterCommand::Init(target) => init(&target),
        ClusterCommand::Status(target) => status(&target),
        ClusterCommand::Rebalance(arguments) => rebalance(&arguments, []),
        ClusterCommand::Leave { names, arguments } => rebalance(&arguments, names.into_iter().map(|name| (name, 0))),
        ClusterCommand::SetWeight { name, weight, arguments } => rebalance(&arguments, [(name, weight)]),
        ClusterCommand::SetRack(NodeParams { params, target }) => target.send_command(&SET_RACK, params, print),
        ClusterCommand::Replace(NodeParams { params, target }) => target.send_command(&REPLACE, params, print),
        ClusterCommand::Recover(NodeParams { params, target }) => {
            target.send_command(&RECOVER, params, recovery::print)
        }
        ClusterCommand::Advise(target) => {
            let answer = target.call(&ADVISE, ())?;
            answer.show(target.json, advice::print)?;
            Ok(completeness(&answer.value.unanswered))
        }
        ClusterCommand::Ca(arguments) => authorities::ca(&arguments),
        ClusterCommand::Abort(target) => target.send_command(&ABORT, (), print_abort),
        ClusterCommand::Remove { name, target } => {
            let done = format!("{name} is no longer a member");
            target.send_command(&REMOVE_MEMBER, name, |out, change| print_change(out, &done, change))
        }
    }
}

fn rebalance(
    MoveArguments { yes, even_if_full, target }: &MoveArguments,
    weights: impl IntoIterator<Item = (String, u16)>,
) -> Outcome {
    let params = RebalanceParams { weights: weights.into_iter().collect(), even_if_full: *even_if_full, commit: *yes };
    target.send_command(&REBALANCE, params, print)
}

/// Prints the message `done` for a command that is applied immediately, without a preview.
fn print_change(out: &mut dyn Write, done: &str, change: &CommittedChange) -> io::Result<()> {
    writeln!(out, "{done} (epoch {})", change.epoch)?;
    print_can_lose(out, &change.can_lose)
}

fn print_abort(out: &mut dyn Write, aborted: &AbortedMove) -> io::Result<()> {
    writeln!(
        out,
        "The move is aborted (epoch {}). Its current step is undone; earlier steps and a split stay.",
        aborted.epoch
    )?;
    aborted.left_behind.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    print_can_lose(out, &aborted.can_lose)?;
    writeln!(out, "Give the aborted command again to continue, or `rondo cluster add` to distribute the keys evenly.")
}

/// Prints how many nodes the cluster can lose once an admin command has taken effect.
pub(super) fn print_can_lose(
    out: &mut dyn Write,
    FaultTolerance { refused, text, .. }: &FaultTolerance,
) -> io::Result<()> {
    refused.iter().try_for_each(|refused| writeln!(out, "{refused}"))?;
    writeln!(out, "Afterwards: {text}")
}

/// Prints the disk space that a change takes on each member, and the members for which it waits.
pub(super) fn print_needs(out: &mut dyn Write, plan: &MovePlan) -> io::Result<()> {
    plan.space.iter().map(|member| &member.text).chain(&plan.waits_for).try_for_each(|text| writeln!(out, "{text}"))
}

fn init(target: &AdminTarget) -> Outcome {
    target.send_command(&INIT, (), |out, founded| {
        let (cluster, members) = (&founded.cluster, founded.members.join(", "));
        writeln!(out, "Created cluster {cluster}. Its members: {members}. Run `rondo status` to check them.")
    })
}

fn status(target: &AdminTarget) -> Outcome {
    let cluster = target.call(&CLUSTER, ())?;
    cluster.show(target.json, print_status)?;
    Ok(if cluster.value.steps_left == 0 { Exit::Done } else { Exit::Unwell })
}

fn print_status(out: &mut dyn Write, cluster: &ClusterReport) -> io::Result<()> {
    let names_where = |is_meant: fn(&ClusterMember) -> bool| -> Vec<&str> {
        cluster.members.iter().filter(|member| is_meant(member)).map(|member| member.name.as_str()).collect()
    };
    let waiting = names_where(|member| member.has_what_it_needs == Some(false));
    match cluster.steps_left {
        0 => writeln!(out, "No keys are moving (epoch {}).", cluster.epoch)?,
        1 if waiting.is_empty() => writeln!(out, "Keys have moved; the ring is about to change.")?,
        steps if waiting.is_empty() => {
            writeln!(out, "Keys are moving; steps left: {steps}. The next one begins soon.")?
        }
        steps => writeln!(out, "Keys are moving; steps left: {steps}. Still receiving data: {}.", waiting.join(", "))?,
    }
    if let Some(moving) = cluster.moving {
        let bytes = cluster.bytes_left.map(|bytes| format!("; the steps left move about {}", HumanBytes(bytes)));
        writeln!(out, "{} {}{}", moving.bar(), moving.in_words(), bytes.unwrap_or_default())?;
    }
    cluster.waits_for.iter().try_for_each(|text| writeln!(out, "{text}"))?;
    let paused = names_where(|member| member.waits_for_space);
    if !paused.is_empty() {
        writeln!(
            out,
            "The move is paused for lack of disk space on {}. It continues when there is space; `rondo cluster abort` \
             cancels it.",
            paused.join(", ")
        )?;
    }
    let heading = ["name", "rack", "weight", "standing", "owned vnodes", "kept vnodes", "is keeper", "peer address"];
    let table = Table::of(heading, &cluster.members, |member| {
        let ClusterMember { name, rack, weight, standing, owned_vnodes, kept_vnodes, .. } = member;
        cells![name, rack, weight, standing, owned_vnodes, kept_vnodes, member.is_keeper, member.peer_address]
    });
    writeln!(out, "{table}")?;
    let new = names_where(|member| member.is_new_to_others);
    if !new.is_empty() {
        let (names, list) = (new.join(", "), new.join(","));
        writeln!(
            out,
            "{names}: rejoined with a new data directory and cannot vote on cluster changes until a majority of \
             the\nvoting members (keepers) accepts it. If no such majority is left, run: rondo cluster recover \
             --lost {list} --force"
        )?;
    }
    print_sweeps(out, &cluster.sweeps)
}

/// Prints the data movements that a cluster command causes. `plan` is the node's response. If it has an `epoch`, the
/// movements have started; otherwise this is only a preview.
fn print(out: &mut dyn Write, plan: &MovePlan) -> io::Result<()> {
    plan.unequal_shards.iter().try_for_each(|text| writeln!(out, "{text}"))?;
    match (plan.steps, plan.steps_in_progress) {
        (0, 0) => return writeln!(out, "Nothing to do: the keys are already distributed according to the weights."),
        (0, left) => {
            writeln!(out, "Nothing to do: the move in progress already does that; steps left: {left}.")?;
            return print_needs(out, plan);
        }
        (_, 0) => {}
        (_, _) => writeln!(out, "Keys are already moving. This plan includes the rest of that move, and replaces it.")?,
    }
    let moves = Table::of(["from", "to", "vnodes", "bytes"], &plan.moves, |one| {
        cells![or_unknown(one.from.as_ref()), one.to, one.vnodes, one.bytes]
    });
    let heading = [
        "name",
        "kept vnodes",
        "kept vnodes then",
        "kept vnodes wanted",
        "owned vnodes",
        "owned vnodes then",
        "stored",
        "stored then",
    ];
    let shares = Table::of(heading, &plan.members, |one| {
        let MemberShares { name, kept_vnodes, kept_vnodes_then, owned_vnodes, owned_vnodes_then, .. } = one;
        let [now, then] = [one.stored_bytes, one.stored_bytes_then].map(|bytes| or_unknown(bytes.map(HumanBytes)));
        let wanted = or_unknown(one.kept_vnodes_wanted);
        cells![name, kept_vnodes, kept_vnodes_then, wanted, owned_vnodes, owned_vnodes_then, now, then]
    });
    writeln!(out, "{moves}\n{shares}")?;
    if let Some(vnodes) = plan.split_to_vnodes {
        writeln!(
            out,
            "The ring is first split into {vnodes} virtual nodes, to load the shards evenly. That moves no key."
        )?;
    }
    let rate = if plan.is_rate_measured { "at the measured rate" } else { "at the usual rate" };
    let time = HumanDuration(Duration::from_secs(plan.seconds.max(1)));
    let bytes = match plan.bytes {
        0 => "Almost no data moves".to_owned(),
        bytes => format!("About {} move", HumanBytes(bytes)),
    };
    let steps = match plan.steps {
        1 => "one step".to_owned(),
        steps => format!("{steps} steps"),
    };
    let copies = match (plan.copies, plan.copies_then) {
        (now, then) if then < now => format!("Each key has up to {now} copies now, and {then} afterwards."),
        _ => "No key loses a copy during the move.".to_owned(),
    };
    writeln!(out, "{bytes} in {steps}, which takes about {time} {rate}. {copies}")?;
    print_needs(out, plan)?;
    plan.can_lose.iter().try_for_each(|can_lose| print_can_lose(out, can_lose))?;
    for rack in &plan.uneven_racks {
        writeln!(
            out,
            "Rack {rack:?} has too many or too few nodes compared with the others: its keys cannot be distributed \
             according to the weights."
        )?;
    }
    match plan.epoch {
        None if plan.space.iter().any(|member| member.verdict == LACKS_SPACE) => {
            writeln!(out, "Nothing has changed, and --yes alone is refused for lack of disk space. {SPACE_REMEDY}")
        }
        None if io::stdout().is_terminal() => {
            writeln!(out, "Nothing has changed yet: repeat the command with --yes to apply it.")
        }
        None => writeln!(out, "Nothing has changed yet; pass --yes to apply it."),
        Some(epoch) => {
            writeln!(out, "The change has started (epoch {epoch}); `rondo cluster status` shows the progress.")
        }
    }
}
