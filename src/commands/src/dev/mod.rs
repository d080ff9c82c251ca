//! `rondo dev`: a cluster on this machine, to try things out.
//!
//! Each node is an ordinary process with its own configuration file. The command creates the files, waits until the
//! nodes are ready, prints example commands, and stops the nodes at the end. It does not restart a node that dies, so
//! that the user can watch the others continue.

mod add;
mod child;
mod plan;
mod standby;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use rondo_common::admin_api::cluster::INIT;
use rondo_common::admin_api::status::{NodeReport, STATUS};
use rondo_common::config::usable_cores;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::logging;
use rondo_common::logging::LogFormat;
use rondo_common::signals;
use rondo_common::signals::Hangup;
use rondo_common::text::counted;
use rondo_common::version;

use crate::Table;
use crate::connection::admin_client::send;
use crate::eprint_line;
use crate::limits::{DEV_LOOK_INTERVAL, DEV_NODES_MAX, DEV_READY_WITHIN, DEV_STOP_WITHIN};
use child::Child;
use plan::Plan;

pub(crate) const HELP: &str = "Node i (n1, n2, …) is in rack r<i> and serves clients, peers, admin HTTP and REST on base-port + 10 (i - 1) and the \
     three ports after it: n1 on 7600 to 7603, n2 on 7610 to 7613, and so on. Redis clients connect on 6379, 6380, and so on; with another --base-port \
     on the port after REST. All listen on 127.0.0.1 only.

The data directory is kept from one run to the next. In it, n1/ is the data of n1, n1.toml its configuration, and n1.log \
     its log. There are three keyspaces: `default` (last write wins), `carts` (concurrent writes stay as siblings) and `registers` \
     (a majority of the replicas agrees on each change).

Ctrl-C stops all nodes and loses nothing; a second one kills them immediately, which loses nothing that was acknowledged \
     either. A node that dies is not restarted, and the command that restarts it is printed.

Examples:
  rondo dev
  rondo dev --nodes 5 --data /tmp/five --base-port 9000
  rondo dev --standby  (a second cluster on 7800 and above follows the first)
  rondo dev add        (while it runs: n4 joins, and gets its share of the keys)";

const SLOW_BUILD: &str =
    "This build is only partly optimised, and not for benchmarks. For the fast one: cargo run --release -- dev\n";

/// The arguments of `rondo dev`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct DevArguments {
    #[command(subcommand)]
    command: Option<DevCommand>,
    /// Number of nodes, 1 to 16 [default: the number of nodes that have data in --data, or 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(DEV_NODES_MAX)))]
    nodes: Option<u16>,
    /// Shards per node; with more than one, nodes share the cores
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    shards: u16,
    /// Where to keep the data of all nodes
    #[arg(long, value_name = "DIR", default_value = "./rondo-dev", global = true)]
    data: PathBuf,
    /// The client port of the first node
    #[arg(long, value_name = "PORT", default_value_t = 7600, value_parser = clap::value_parser!(u16).range(1..))]
    base_port: u16,
    /// Also run a standby cluster, on ports that are 200 higher
    #[arg(long)]
    standby: bool,
}

/// The subcommands of `rondo dev`.
#[derive(clap::Subcommand, Clone, Debug)]
enum DevCommand {
    /// Add a node to the cluster that runs in --data and give it its share of the keys, or restart a stopped node that
    /// was added this way
    Add,
}

/// Runs the cluster until a signal ends it.
pub(crate) fn run(arguments: &DevArguments) -> Outcome {
    logging::begin(LogFormat::Text)?;
    if let Some(DevCommand::Add) = arguments.command {
        return add::add(&Plan::of_running(&arguments.data, &usable_cores())?);
    }
    let sites = [Some(arguments.clone()), standby::arguments(arguments)?].into_iter().flatten();
    let mut plans = sites.map(|site| Plan::new(&site, &usable_cores())).collect::<Result<Vec<_>, _>>()?;
    for plan in &mut plans {
        plan.check_directory()?;
        plan.check_ports()?;
        for address in plan.give_up_redis_ports() {
            eprint_line(format!("{address} is in use: the node that would listen there starts without a Redis port"));
        }
    }
    let (stop, mut children) = (signals::listen(Hangup::Ends)?, Vec::new());
    for plan in &plans {
        plan.write(&plan.nodes)?;
        eprint_line(format!("starting {} in {}", counted(plan.nodes.len(), "node"), plan.directory.display()));
        let first = children.len();
        for node in &plan.nodes {
            children.push(Child::start(node)?);
        }
        found(&mut children[first..], &stop);
    }
    // Wait until every node is ready and in sync with its replicas.
    let problem = |status: NodeReport| status.unready_reason.or(status.missing_replicas).or(status.sync.behind);
    let ready = wait_until_well(&mut children, &stop, problem).and_then(|is_ready| match &plans[..] {
        _ if !is_ready => Ok(None),
        [first, second] => standby::link([first, second], &mut children, &stop),
        _ => Ok(Some(welcome(&plans[0], &children))),
    });
    match ready {
        Ok(Some(welcome)) => {
            logging::say_on_stdout(if version::PROFILE == "release" { welcome } else { welcome + SLOW_BUILD });
            stay(&mut children, &stop);
        }
        Ok(None) => {}
        Err(failure) => {
            stop_all(&mut children);
            return Err(failure);
        }
    }
    Ok(stop_all(&mut children))
}

/// Asks the first node to create the cluster, and retries until it succeeds. Gives up silently on a timeout, on a
/// signal, or if a node exits. The caller must check for those three cases.
fn found(children: &mut [Child], stop: &flume::Receiver<&'static str>) {
    let started = Instant::now();
    while started.elapsed() < DEV_READY_WITHIN
        && stop.is_empty()
        && children.iter_mut().all(|child| child.end().is_none())
    {
        // The node refuses this request until all nodes are waiting to join. A 409 means that the cluster already
        // exists, and counts as success.
        let admin = children[0].node.admin_address();
        if send(&admin, &INIT, ()).is_ok_and(|reply| matches!(reply.http.status, 200 | 409)) {
            break;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Polls each node's `/status` until `problem` finds nothing in any of them. Returns false if a signal arrives
/// first.
fn wait_until_well(
    children: &mut [Child],
    stop: &flume::Receiver<&'static str>,
    problem: fn(NodeReport) -> Option<String>,
) -> Result<bool, Failure> {
    let started = Instant::now();
    let failed = |what: String| Err(Failure::new(Exit::Failed, what));
    loop {
        let mut unready = None;
        for child in children.iter_mut() {
            if let Some(how) = child.end() {
                let (name, log) = (&child.node.name, child.node.log_tail());
                return failed(format!("{name} exited before it was ready ({how}); its log ends with:\n{log}"));
            }
            unready = unready.or(unready_reason(child, problem)?.map(|reason| (&child.node, reason)));
        }
        let Some((node, reason)) = unready else { return Ok(true) };
        if started.elapsed() > DEV_READY_WITHIN {
            let (name, log) = (&node.name, node.log.display());
            return failed(format!("{name} is not ready after {DEV_READY_WITHIN:?}: {reason}; see {log}"));
        }
        if stop.recv_timeout(Duration::from_millis(50)).is_ok() {
            return Ok(false);
        }
    }
}

/// Returns why the node `child` is not ready yet, or `None` if it is ready. Fails if a different process is listening
/// on the node's admin address.
fn unready_reason(child: &Child, problem: fn(NodeReport) -> Option<String>) -> Result<Option<String>, Failure> {
    let admin = child.node.admin_address();
    let status = match send(&admin, &STATUS, ()) {
        Ok(reply) if reply.http.status == 200 => reply.answer(),
        Ok(reply) => return Ok(Some(reply.http.body.trim().to_owned())),
        Err(failure) => return Ok(Some(failure.message)),
    };
    match status {
        Ok(status) if status.value.pid == child.pid() => Ok(problem(status.value)),
        Ok(_) | Err(_) => Err(plan::taken(child.node.admin)),
    }
}

/// Waits for a termination signal, and meanwhile reports node processes that exit. Also returns when the last node has
/// left the cluster.
fn stay(children: &mut Vec<Child>, stop: &flume::Receiver<&'static str>) {
    let mut has_left = false;
    while !(has_left && children.is_empty()) && stop.recv_timeout(DEV_LOOK_INTERVAL).is_err() {
        children.retain_mut(|child| {
            let Some(how) = child.end() else { return true };
            let (node, name) = (&child.node, &child.node.name);
            has_left = node.has_left();
            if has_left {
                let data = plan::shell_word(&node.data.display().to_string());
                eprint_line(format!("\n{name} has left the cluster and exited. Its data is no longer needed:"));
                eprint_line(format!("  rm -r {data}"));
            } else {
                eprint_line(format!(
                    "\n{name} has ended ({how}). The others keep serving as long as the quorum allows."
                ));
                eprint_line(format!("To restart it, in another terminal:\n  {}", node.restart_command()));
            }
            false
        });
    }
}

/// Asks all nodes to stop, and kills those that do not stop in time.
fn stop_all(children: &mut [Child]) -> Exit {
    eprint_line("\nstopping");
    for child in children.iter_mut() {
        child.ask_to_stop();
    }
    let started = Instant::now();
    let mut exit = Exit::Done;
    for child in children {
        while child.end().is_none() && started.elapsed() < DEV_STOP_WITHIN {
            std::thread::sleep(Duration::from_millis(20));
        }
        if child.end().is_none() {
            eprint_line(format!("{} did not stop and is being killed; no acknowledged write is lost", child.node.name));
            child.kill();
            exit = Exit::CutShort;
        }
    }
    eprint_line("stopped");
    exit
}

fn node_table(children: &[Child]) -> Table {
    let mut table = Table::new(["node", "pid", "clients", "admin, page", "REST", "Redis"]);
    for child in children {
        let node = &child.node;
        table.add_row([
            node.name.clone(),
            child.pid().to_string(),
            node.client.to_string(),
            format!("http://{}", node.admin),
            node.http.to_string(),
            node.redis.map_or("-".to_owned(), |address| address.to_string()),
        ]);
    }
    table
}

/// The startup message: a table of the nodes, and example commands.
fn welcome(plan: &Plan, children: &[Child]) -> String {
    let (table, addresses, logs) = (node_table(children), plan.addresses(), plan.directory.display());
    let [program, data] =
        [&plan.nodes[0].program, &plan.directory].map(|path| plan::shell_word(&path.display().to_string()));
    format!(
        "{table}
Ready. In another terminal:
  alias rondo={program}
  export RONDO_ADDR={addresses}
  rondo put greeting hello  # store and read
  rondo get greeting
  rondo put basket 'milk' --keyspace carts  # two concurrent writes
  rondo put basket 'bread' --keyspace carts
  rondo get basket --keyspace carts  # both siblings, and the context for merging them
  rondo put basket 'milk, bread' --keyspace carts --context CONTEXT
  rondo add visits 1 --keyspace registers  # counters and conditional writes
  rondo put leader n1 --keyspace registers --if-absent
  rondo status  # members and key ownership
  rondo ring
  rondo dev add --data {data}  # one more node, which gets its share of the keys
Try `kill -9` on the pid of a node, and the others keep serving. Logs: {logs}/*.log
Ctrl-C stops all nodes; their data stays.
"
    )
}
