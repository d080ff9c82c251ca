//! `rondo dev --standby`: a second cluster that follows the first.

use rondo_common::admin_api::standby::{FOLLOW, FollowParams, SITE};
use rondo_common::admin_api::status::NodeReport;
use rondo_common::exit::{Exit, Failure};

use super::child::Child;
use super::plan::{Plan, shell_word};
use super::{DevArguments, node_table, wait_until_well};
use crate::connection::admin_client::call;

/// The distance between the ports of the two clusters. Each has room for 16 nodes.
const PORTS_APART: u16 = 200;

/// The arguments of the second cluster, if there is to be one.
pub(super) fn arguments(first: &DevArguments) -> Result<Option<DevArguments>, Failure> {
    let too_high =
        || Failure::new(Exit::BadInput, "the standby needs ports that are 200 higher: choose a lower --base-port");
    let second = || {
        let base_port = first.base_port.checked_add(PORTS_APART).ok_or_else(too_high)?;
        Ok(DevArguments { base_port, data: first.data.join("standby"), ..first.clone() })
    };
    first.standby.then(second).transpose()
}

/// Links the clusters, unless an earlier run has done so. Returns the startup message, or `None` after a signal.
pub(super) fn link(
    [first, second]: [&Plan; 2],
    children: &mut [Child],
    stop: &flume::Receiver<&'static str>,
) -> Result<Option<String>, Failure> {
    let admin = second.nodes[0].admin_address();
    let site = call(&admin, &SITE, ())?.value;
    if site.term == 0 && site.links.is_empty() {
        let addresses = first.addresses().split(',').map(str::to_owned).collect();
        call(&admin, &FOLLOW, FollowParams { addresses, ..FollowParams::default() })?;
        let problem = |status: NodeReport| (!status.site.is_well).then(|| status.site.sentences.join(" "));
        if !wait_until_well(children, stop, problem)? {
            return Ok(None);
        }
    }
    let (one, other) = children.split_at(first.nodes.len());
    let [(primary, serving), (standby, following)] = match site.role.as_str() {
        "primary" if site.term != 0 => [(second, other), (first, one)],
        _ => [(first, one), (second, other)],
    };
    let program = shell_word(&primary.nodes[0].program.display().to_string());
    Ok(Some(format!(
        "Site A, the primary:
{}

Site B, its standby:
{}

Ready. In another terminal:

  alias rondo={program}
  A={} B={}

  rondo put greeting hello --addr $A
  rondo standby status --addr $B  # how far it is
  rondo standby verify --addr $B
  rondo get greeting --addr $B
  rondo put greeting again --addr $B  # refused
  rondo standby switch --addr $B  # exchanges the roles
  rondo put greeting again --addr $B

Try `kill -9` on all pids of the primary, and `rondo standby promote` at the other site.
Ctrl-C stops all nodes; their data stays.
",
        node_table(serving),
        node_table(following),
        primary.addresses(),
        standby.addresses(),
    )))
}
