//! Pings each node once a second, on a thread of its own, and notes when it does not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;

use rondo_client::{Client, Login};
use rondo_wire::message::TopologyNode;
use tokio::task::JoinSet;

use crate::limits::NODE_PING_EVERY;
use crate::results::metrics;
use crate::results::outages::{NodeOutage, Outages};
use crate::units::wall_clock;

/// The thread ends soon after the drop. No command waits for it, because a ping of a dead node takes seconds.
#[derive(Default, Debug)]
pub(super) struct NodePings(Arc<Mutex<Outages>>);

impl NodePings {
    pub(super) fn start(&self, login: Login, addresses: Vec<String>) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let outages = Arc::downgrade(&self.0);
        let work = move || metrics::unobserved(|| runtime.block_on(ping_all(login, &addresses, outages)));
        thread::Builder::new().name("pings".to_owned()).spawn(work).map(drop)
    }

    pub(super) fn outages(&self) -> Outages {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

async fn ping_all(login: Login, addresses: &[String], outages: Weak<Mutex<Outages>>) {
    let (mut client, mut tasks, mut pinged) = (None, JoinSet::new(), BTreeSet::new());
    // For each node that is down, the time of its last failed ping.
    let mut failed_at = BTreeMap::new();
    let mut tick = tokio::time::interval(NODE_PING_EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    while outages.strong_count() != 0 {
        tokio::select! {
            _ = tick.tick() => {
                if client.is_none() {
                    client = Client::connect_as(login.clone(), addresses).await.ok();
                }
                let Some(client) = &client else { continue };
                for node in client.routing().nodes().iter().filter(|node| pinged.insert(node.id)) {
                    tasks.spawn(ping(client.clone(), node.clone()));
                }
            }
            Some(Ok((node, failed_from))) = tasks.join_next() => {
                pinged.remove(&node.id);
                let now = wall_clock().as_secs_f64();
                let last = if failed_from.is_some() { failed_at.insert(node.id, now) } else { failed_at.remove(&node.id) };
                let (Some(from), Some(outages)) = (last.or(failed_from), outages.upgrade()) else { continue };
                let outage = NodeOutage { node: node.name, rack: node.rack, began_at_unix_seconds: from, ended_at_unix_seconds: now };
                outages.lock().unwrap_or_else(PoisonError::into_inner).add(outage);
            }
        }
    }
}

/// Returns the start of the ping if the node does not answer. It asks twice, because one failure may come from an old
/// connection, or from a stall of this machine.
async fn ping(client: Client, node: TopologyNode) -> (TopologyNode, Option<f64>) {
    let (asked_at, address) = (wall_clock().as_secs_f64(), node.client_addr.as_deref());
    let is_up = address.is_some() && (client.ping(address).await.is_ok() || client.ping(address).await.is_ok());
    (node, (!is_up).then_some(asked_at))
}
