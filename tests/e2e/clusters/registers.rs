//! Registers on real processes: each increment is applied exactly once, whichever nodes die meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rondo_client::{Action, Changed, Client, Condition, Options};
use tokio::task::JoinSet;

use crate::support::{REGISTERS, TestCluster, eventually};

const CLIENTS: usize = 20;
/// Each node is killed twice.
const KILLS: usize = 6;

/// The outcomes of all increments.
#[derive(Default)]
struct Count {
    acknowledged: AtomicU64,
    unknown: AtomicU64,
    is_over: AtomicBool,
}

impl Count {
    fn wait_for_more(&self, more: u64) {
        let target = self.acknowledged.load(Ordering::SeqCst) + more;
        let is_reached = eventually(|| target <= self.acknowledged.load(Ordering::SeqCst));
        assert!(is_reached, "nothing is counted any more: {target} were to be");
    }

    /// Increments the counter from clients at each node until the test ends.
    #[tokio::main(flavor = "current_thread")]
    async fn count(self: Arc<Count>, addresses: Vec<String>) {
        let routing = Client::connect(&addresses).await.expect("a node answers").routing();
        let mut clients = JoinSet::new();
        for (_, node) in (0..CLIENTS).zip(routing.nodes().iter().cycle()) {
            let address = node.client_addr.clone().expect("all nodes serve");
            let client = Client::connect_beside(node.id, &address).await.expect("it answers");
            clients.spawn(Arc::clone(&self).count_at(client));
        }
        clients.join_all().await;
    }

    async fn count_at(self: Arc<Count>, client: Client) {
        while !self.is_over.load(Ordering::SeqCst) {
            match client.change("visits", Condition::Always, Action::Add(1), &options()).await {
                Ok(change) => self.acknowledged.fetch_add(u64::from(change.is_made), Ordering::SeqCst),
                Err(error) => self.unknown.fetch_add(u64::from(error.changed() == Changed::Perhaps), Ordering::SeqCst),
            };
        }
    }
}

fn options() -> Options {
    Options::new().keyspace("registers").timeout(Duration::from_secs(20))
}

#[test]
fn a_counter_is_right_to_the_last_visit_though_nodes_are_killed_again_and_again() {
    count_beside_kills(3);
}

#[test]
#[ignore = "second tier: slow"]
fn a_counter_on_five_nodes_is_right_though_each_is_killed() {
    count_beside_kills(5);
}

fn count_beside_kills(nodes: usize) {
    let mut cluster = TestCluster::start_with(nodes, 1, REGISTERS);

    let count = Arc::new(Count::default());
    let (counting, addresses) = (Arc::clone(&count), cluster.addresses());
    let clients = std::thread::spawn(move || counting.count(addresses));
    for index in (0..nodes).cycle().take(KILLS.max(nodes)) {
        count.wait_for_more(50);
        cluster.node(index).kill();
        count.wait_for_more(50);
        cluster.node(index).restart();
    }
    count.is_over.store(true, Ordering::SeqCst);
    clients.join().expect("no client panics");

    let client = cluster.connect();
    let visits = client.get("visits", &options()).expect("an answer");
    let visits: u64 = String::from_utf8_lossy(visits.value().expect("a number")).parse().expect("a number");
    let (acknowledged, unknown) = (count.acknowledged.load(Ordering::SeqCst), count.unknown.load(Ordering::SeqCst));
    assert_eq!((visits, unknown), (acknowledged, 0), "visits and unknown ones, and what was acknowledged");
}
