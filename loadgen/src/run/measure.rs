//! Runs one load: checks the plan, connects, starts the threads, and judges the result.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use rondo_client::blocking::Client;
use rondo_client::{Error, Login, Routing};
use rondo_command_line::LOGIN_REMEDY;
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::TopologyReply;

use crate::cli::CommonArguments;
use crate::file_error::of_file;
use crate::interrupt;
use crate::limits::STAMP_BYTES;
use crate::plan::{Plan, Work};
use crate::record;
use crate::results::metrics;
use crate::results::server_cpu;
use crate::results::slo::{Slo, Verdict};
use crate::run::threads::Threads;
use crate::run::watch::{Result, Watch};
use crate::transport::dialogue::try_redis;

/// A finished run: its plan, its result, and the verdicts on its objectives.
#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) plan: Arc<Plan>,
    pub(crate) result: Result,
    pub(crate) verdicts: Vec<Verdict>,
}

/// Runs the load that `plan` describes, and checks the result against the plan's objectives.
pub(crate) fn measure(plan: Plan) -> io::Result<Measured> {
    check(&plan)?;
    plan.common.metrics_listen.map_or(Ok(()), metrics::listen)?;
    let path = plan.values.as_ref().and_then(|values| values.record.as_deref());
    let record = path.map(|path| record::open(path).map_err(|error| of_file(path, &error))).transpose()?;
    let routing = match (&plan.common.target, &plan.login) {
        (Some(address), _) => Arc::new(meet_redis(address)?),
        (None, login) => meet_rondo(&plan.common, login.clone().unwrap_or_else(Login::anonymous))?,
    };
    interrupt::listen()?;
    let plan = Arc::new(plan);
    let threads = Threads::start(&plan, &routing)?;
    let result = Watch::new(&plan, record).follow(&threads)?;
    let slos: &[Slo] = match &plan.work {
        Work::Run(run, _) => &run.slo,
        Work::Load | Work::Verify { .. } => &[],
    };
    let verdicts = slos.iter().map(|slo| slo.judge(&result.measured)).collect();
    Ok(Measured { plan, result, verdicts })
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
    if !routing.keyspaces().iter().any(|keyspace| keyspace.name == common.keyspace) {
        return Err(io::Error::other(format!("the cluster has no keyspace {:?}", common.keyspace)));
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
    let me = node.id;
    let ring = Ring::lay_out(VNodeBits::DEFAULT, vec![node]).map_err(io::Error::other)?;
    let view = ClusterView::new(0, 0, me, ring, Vec::new());
    let topology = TopologyReply::of_view(&view, |node| node.client_addr = Some(address.into()));
    Routing::new(0, topology).map_err(io::Error::other)
}

impl Measured {
    /// Returns true if all objectives were met, no write of `load` failed, and `verify` found no wrong key.
    pub(crate) fn is_good(&self) -> bool {
        let is_complete = match &self.plan.work {
            Work::Run(..) => true,
            Work::Load => self.result.measured.failed_total() == 0,
            Work::Verify { .. } => self.result.measured.wrong_keys.is_empty(),
        };
        is_complete && self.verdicts.iter().all(|verdict| verdict.is_met)
    }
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
    if plan.is_recording() && plan.workload.value_size.least() < STAMP_BYTES {
        let needed = format!("--record needs values of at least {STAMP_BYTES} bytes, so that they can be verified");
        return Err(io::Error::other(needed));
    }
    server_cpu::time_of(&common.server_pid).map(|_| ())
}
