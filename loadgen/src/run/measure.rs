//! Runs one load: checks the plan, connects, starts the threads, and returns the result.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use rondo_client::blocking::Client;
use rondo_client::{Error, Login, Routing};
use rondo_command_line::LOGIN_REMEDY;
use rondo_wire::message::TopologyReply;
use rondo_wire::ring::{Ring, RingNode, VNodeBits};
use rondo_wire::view::ConflictPolicy;

use crate::cli::{CommonArguments, ValueArguments};
use crate::console::say;
use crate::file_error::of_file;
use crate::interrupt;
use crate::limits::{CONNECT_AHEAD, RESUME_PROBE_KEYS, STAMP_BYTES, WINDOWS_MAX};
use crate::plan::expectations::Expectations;
use crate::plan::{Plan, Work};
use crate::record::file::RecordWriter;
use crate::results::metrics;
use crate::results::server_cpu;
use crate::results::summary::Summary;
use crate::run::open_files;
use crate::run::progress::LoadProgress;
use crate::run::threads::Threads;
use crate::run::watch::Watch;
use crate::transport::dialogue::try_redis;
use crate::transport::server_clock;
use crate::units::wall_clock;
use crate::workload::ValueSizes;
use crate::workload::pass::Pass;

/// Runs the load that `plan` describes.
pub(crate) fn measure(mut plan: Plan) -> io::Result<Summary> {
    check(&plan)?;
    plan.common.metrics_listen.map_or(Ok(()), metrics::listen)?;
    let routing = match (&plan.common.target, &plan.login) {
        (Some(address), _) => Arc::new(meet_redis(address)?),
        (None, login) => meet_rondo(&plan.common, login.clone().unwrap_or_else(Login::anonymous))?,
    };
    plan.expectations = Expectations::of(&plan, &routing);
    open_files::check(&plan, &routing)?;
    let setup = plan.setup(routing.cluster_id());
    let progress = plan.resume().map(|path| LoadProgress::open(path, &setup, plan.common.part)).transpose()?;
    if let (Work::Load { pass, .. }, Some(progress)) = (&mut plan.work, &progress) {
        pass.skip(progress.written);
        let policy = routing.keyspace(plan.common.keyspace()).map(|keyspace| keyspace.policy);
        pass.replaces = progress.is_resumed && policy == Some(ConflictPolicy::Siblings);
    }
    check_skipped(&plan, RESUME_PROBE_KEYS)?;
    let path = plan.values.record.as_deref();
    let record = path.map(|path| RecordWriter::open(path, &plan.record_header())).transpose()?;
    let is_closed_part = plan.common.part.count != 1 && plan.run().is_some_and(|run| run.rate.is_none());
    if is_closed_part && !plan.hot_keys().is_empty() {
        say("each key has one writer, so in a closed loop the hottest keys get too few writes: use --rate");
    }
    interrupt::listen()?;
    if let Some(at) = plan.common.start_at {
        if !plan.common.quiet {
            say(&format!("starting in {:.0?}", at.saturating_sub(wall_clock())));
        }
        interrupt::sleep_until(at.saturating_sub(CONNECT_AHEAD))?;
    }
    let clocks = (plan.common.part.count != 1).then(|| server_clock::read(&routing, plan.login.as_ref()));
    let plan = Arc::new(plan);
    let threads = Threads::start(&plan, &routing)?;
    let summary = Watch::new(&plan, record, progress).follow(&threads, setup)?;
    if summary.problems().is_empty() {
        check_skipped(&plan, u64::MAX)?;
    }
    Ok(Summary { clocks: clocks.unwrap_or_default(), ..summary })
}

/// Reads the first `count_max` of the keys that a resumed load skips, and fails unless each has an intact value.
///
/// A few keys at the start reveal an emptied keyspace. All are read last, so that a series of short runs advances.
fn check_skipped(load: &Plan, count_max: u64) -> io::Result<()> {
    let count = load.pass().map_or(0, |pass| pass.skipped).min(count_max);
    let Some(path) = load.resume().filter(|_| count != 0) else {
        return Ok(());
    };
    let quiet = load.common.quiet || count <= RESUME_PROBE_KEYS;
    if !quiet {
        say(&format!("reading the {count} keys that were written before this load resumed"));
    }
    let common = CommonArguments { start_at: None, quiet, ..load.common.clone() };
    let mut plan = Plan::of_verify(common, ValueArguments { record: None, ..load.values.clone() }, None)?;
    plan.work = Work::Verify { pass: Pass::new(count, None, plan.common.part), record: None, sample: None };
    let found = measure(plan)?;
    let problems = found.problems();
    if problems.is_empty() {
        return Ok(());
    }
    let are_changed = !found.wrong_data().is_empty() || found.is_undecided() && found.tally.own_limit().is_none();
    let remedy = if are_changed { "delete this file to begin again" } else { "repeat the command" };
    let why = format!("of the keys that were written before this load resumed, {}; {remedy}", problems.join(", "));
    Err(of_file(path, &io::Error::other(why)))
}

/// Connects to the cluster, checks that the keyspace exists, and returns the topology.
fn meet_rondo(common: &CommonArguments, login: Login) -> io::Result<Arc<Routing>> {
    let is_anonymous = login.user().is_none();
    let client = metrics::unobserved(|| Client::connect_as(login, &common.addr)).map_err(|error| {
        let remedy = match &error {
            Error::Rejected { .. } if is_anonymous => LOGIN_REMEDY,
            // This error's message already says how to fix the problem, so add no advice.
            Error::Rejected { .. } => return io::Error::other(error),
            _ => "--addr must be a node's client address (port 7600 by default)",
        };
        io::Error::other(format!("{error}; {remedy}"))
    })?;
    let routing = client.routing();
    if !routing.keyspaces().iter().any(|keyspace| keyspace.name == common.keyspace()) {
        return Err(io::Error::other(format!("the cluster has no keyspace {:?}", common.keyspace())));
    }
    let racks = BTreeSet::from_iter(routing.nodes().iter().map(|node| &*node.rack));
    if let Some(rack) = common.rack.as_deref().filter(|rack| !racks.contains(rack)) {
        let racks = Vec::from_iter(racks).join(", ");
        return Err(io::Error::other(format!("--rack {rack}: no node is in that rack; the cluster has {racks}")));
    }
    Ok(routing)
}

/// Checks the Redis server at `address`, and returns a topology of one node that owns all keys.
fn meet_redis(address: &str) -> io::Result<Routing> {
    try_redis(address).map_err(|error| io::Error::new(error.kind(), format!("{address}: {error}")))?;
    let node = RingNode::new("redis", "redis");
    let ring = Ring::lay_out(VNodeBits::DEFAULT, vec![node]).map_err(io::Error::other)?;
    let topology = TopologyReply::new(0, &ring, &[], |node| node.client_addr = Some(address.into()));
    Routing::new(0, topology).map_err(io::Error::other)
}

/// Validates the arguments that clap cannot check.
fn check(plan: &Plan) -> io::Result<()> {
    let common = &plan.common;
    if !common.cpus.is_empty() && common.cpus.len() != plan.threads() {
        return Err(io::Error::other("--cpus must list as many processors as there are --threads"));
    }
    let usable: Vec<usize> = core_affinity::get_core_ids().unwrap_or_default().iter().map(|core| core.id).collect();
    if let Some(cpu) = common.cpus.iter().find(|cpu| !usable.contains(cpu)) {
        return Err(io::Error::other(format!("--cpus {cpu}: this process may only use CPUs {usable:?}")));
    }
    if let Some(run) = plan.run() {
        if let Some(late) = common.start_at.and_then(|at| wall_clock().checked_sub(at)) {
            return Err(io::Error::other(format!("--start-at was {late:.1?} ago: give all parts a later time")));
        }
        if plan.workload.keys.get() < common.part.count {
            return Err(io::Error::other("each --part needs a key: raise --keys"));
        }
        if let Some(slo) = run.slo.iter().find(|slo| slo.needs_offered_rate() && run.rate.is_none()) {
            return Err(io::Error::other(format!("--slo {} needs --rate, or a number as in rate=5000", slo.text)));
        }
        if plan.window_borders().nth(WINDOWS_MAX as usize - 1).is_some() {
            return Err(io::Error::other(format!("a run has at most {WINDOWS_MAX} windows: lengthen --slo-window")));
        }
    }
    if plan.is_recording() && plan.workload.ttl.values().any(|ttl| ttl.0.is_some()) {
        return Err(io::Error::other(
            "--record cannot tell an expired key from a lost one: remove the workload's `ttl`",
        ));
    }
    let listed = plan.keys.file.sizes().filter(|_| plan.has_listed_sizes());
    let mut sizes = plan.workload.value_size.values().map(ValueSizes::least).chain(listed);
    if plan.is_recording() && sizes.any(|bytes| bytes < STAMP_BYTES) {
        let needed = format!("--record needs values of at least {STAMP_BYTES} bytes, so that they can be verified");
        return Err(io::Error::other(needed));
    }
    server_cpu::time_of(&common.server_pid).map(|_| ())
}
