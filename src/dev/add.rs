//! `rondo dev add`: adds a node to a cluster that `rondo dev` runs in another terminal.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::child::Child;
use super::plan::Plan;
use super::{stay, stop_all, wait_until_well};
use crate::cli::http_client;
use crate::cli::{Exit, Failure, Fields, Outcome, eprint_line};
use crate::limits::DEV_READY_WITHIN;
use crate::signals::{self, Hangup};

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
    if wait_until_well(&mut children, &stop, &["/unready_reason"])? {
        let cluster = http_client::get_json(&node.admin_address(), "/admin/cluster")?;
        let has_keys =
            cluster.list("members").iter().any(|member| member["name"] == name.as_str() && member["owned_vnodes"] != 0);
        let order = json!({ "do": "rebalance", "commit": true });
        if let Err(failure) =
            if has_keys { Ok(Value::Null) } else { http_client::order(&node.admin_address(), "/admin/cluster", &order) }
        {
            stop_all(&mut children);
            return Err(failure);
        }
        let started = Instant::now();
        while http_client::get_json(&node.admin_address(), "/admin/cluster")?["steps_left"] != 0
            && started.elapsed() < DEV_READY_WITHIN
        {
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
