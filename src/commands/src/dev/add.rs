//! `rondo dev add`: adds a node to a cluster that `rondo dev` runs in another terminal.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rondo_common::admin_api::cluster::{CLUSTER, REBALANCE, RebalanceParams};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::signals;
use rondo_common::signals::Hangup;

use super::child::Child;
use super::plan::Plan;
use super::{stay, stop_all, wait_until_well};
use crate::connection::admin_client::call;
use crate::eprint_line;
use crate::limits::DEV_READY_WITHIN;

/// Starts the new node, rebalances the cluster, and runs until a signal arrives or the node leaves the cluster.
pub(super) fn add(plan: &Plan) -> Outcome {
    let Some((node, running)) = plan.nodes.split_last() else {
        return Err(Failure::new(Exit::BadInput, "there is no cluster here; start one with `rondo dev`"));
    };
    let stop = signals::listen(Hangup::Ends)?;
    let (name, directory) = (&node.name, plan.directory.display());
    let is_new = !node.data.is_dir();
    plan.write(std::slice::from_ref(node))?;
    match is_new {
        true => eprint_line(format!("{name} joins the cluster in {directory}")),
        false => eprint_line(format!("{name} was stopped, and rejoins the cluster in {directory}")),
    }
    let mut children = vec![Child::start(node)?];
    if wait_until_well(&mut children, &stop, |status| status.unready_reason)? {
        let admin = node.admin_address();
        let members = call(&admin, &CLUSTER, ())?.value.members;
        let has_keys = members.iter().any(|member| member.name == *name && member.owned_vnodes != 0);
        let params = RebalanceParams { weights: BTreeMap::new(), even_if_full: false, commit: true };
        if !has_keys && let Err(failure) = call(&admin, &REBALANCE, params) {
            stop_all(&mut children);
            return Err(failure);
        }
        let started = Instant::now();
        while call(&admin, &CLUSTER, ())?.value.steps_left != 0 && started.elapsed() < DEV_READY_WITHIN {
            if stop.recv_timeout(Duration::from_millis(100)).is_ok() {
                return Ok(stop_all(&mut children));
            }
        }
        let member = running.first().unwrap_or(node).client;
        eprint_line(format!("{name} has its share of the keys. To see the distribution:"));
        eprint_line(format!("  rondo cluster status --addr {member}"));
        eprint_line(format!("To remove it again:\n  rondo cluster leave {name} --yes --addr {member}"));
        eprint_line("Ctrl-C stops it; its data stays, and the same command starts it again.");
        stay(&mut children, &stop);
        if children.is_empty() && node.has_left() {
            return Ok(Exit::Done);
        }
    }
    Ok(stop_all(&mut children))
}
